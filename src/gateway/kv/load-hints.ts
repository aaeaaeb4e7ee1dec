/** The fields of a kvrpcpb.Context that matter only to a request that has to wait. They are parsed then, and not before. */
import { emptyBytes, fromUtf8 } from '../../common/encoding/bytes.js'
import { Context } from '../../kvproto/generated/field-numbers.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { LoadHints, ReadHints } from '../../transport/api.js'
import { delimited, FastReader, unusual, varint } from './fast-reader.js'

type Fields = Pick<kvrpcpb.Context, 'isRetryRequest' | 'busyThresholdMs' | 'requestSource' | 'resourceControlContext'>

const tags = {
  /** The context is the first field of every command. */
  context: delimited(1),
  isRetry: varint(Context.isRetryRequest),
  busyThresholdMs: varint(Context.busyThresholdMs),
  source: delimited(Context.requestSource),
  control: delimited(Context.resourceControlContext),
  /** Of kvrpcpb.ResourceControlContext. */
  group: delimited(1),
  priority: varint(3),
}
/** The longest name that is told from others. TiDB allows 32 characters. */
const nameBytesMax = 128

export class CommandHints implements LoadHints {
  hasStarted = false
  readonly #source: Uint8Array | Fields

  /** @param source  an encoded tikvpb.BatchedRequest, or a decoded context */
  constructor(source: Uint8Array | Fields = emptyBytes) {
    this.#source = source
  }

  read(withGroup: boolean): ReadHints {
    const fields = this.#source instanceof Uint8Array ? fieldsOf(this.#source, withGroup) : this.#source
    const { isRetryRequest: isRetry, busyThresholdMs } = fields
    const hints = { isRetry, busyThresholdMs, group: '', priority: 0, source: '' }
    if (!withGroup) return hints
    hints.source = fromUtf8(fields.requestSource.subarray(-nameBytesMax))
    const reader = new FastReader(fields.resourceControlContext)
    leniently(() => {
      while (reader.pos < reader.len) {
        const tag = reader.small()
        if (tag === tags.group) hints.group = fromUtf8(reader.bytes().subarray(0, nameBytesMax))
        else if (tag === tags.priority) hints.priority = reader.number()
        else reader.skip(tag)
      }
    })
    return hints
  }
}

function fieldsOf(command: Uint8Array, withGroup: boolean): Fields {
  const fields = {
    isRetryRequest: false,
    busyThresholdMs: 0,
    requestSource: emptyBytes,
    resourceControlContext: emptyBytes,
  }
  if (command.length === 0) return fields
  const reader = new FastReader(command)
  leniently(() => {
    reader.small()
    reader.end()
    for (let tag = reader.small(); tag !== tags.context; tag = reader.small()) reader.skip(tag)
    for (const end = reader.end(); reader.pos < end; ) {
      const tag = reader.small()
      if (tag === tags.isRetry) fields.isRetryRequest = reader.small() !== 0
      else if (tag === tags.busyThresholdMs) fields.busyThresholdMs = reader.number()
      else if (withGroup && tag === tags.source) fields.requestSource = reader.bytes()
      else if (withGroup && tag === tags.control) fields.resourceControlContext = reader.bytes()
      else reader.skip(tag)
    }
  })
  return fields
}

/** A malformed hint is ignored, because it cannot change a result. */
function leniently(parse: () => void): void {
  try {
    parse()
  } catch (error) {
    if (error !== unusual) throw error
  }
}
