/** The fields of a kvrpcpb.Context that matter only to a request that has to wait. They are parsed then, and not before. */
import { emptyBytes, fromUtf8 } from '../../common/encoding/bytes.js'
import type { Urgency } from '../../common/flow/claim.js'
import type { ReadHints } from '../../common/flow/waiting-request.js'
import { Context } from '../../kvproto/generated/field-numbers.js'
import { CommandPri } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { LoadHints } from '../../transport/api.js'
import { delimited, FastReader, giveUp, unusual, varint } from './fast-reader.js'

type Fields = Pick<
  kvrpcpb.Context,
  'priority' | 'isRetryRequest' | 'busyThresholdMs' | 'requestSource' | 'resourceControlContext'
>

const tags = {
  /** The context is the first field of every command. */
  context: delimited(1),
  commandPriority: varint(Context.priority),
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
const noHints: ReadHints = { isRetry: false, busyThresholdMs: 0, group: '', priority: 0, source: '' }

const urgencyOf = (priority: number | undefined): Urgency =>
  priority === CommandPri.Low ? 'low' : priority === CommandPri.High ? 'high' : 'normal'

const retryHints: ReadHints = { ...noHints, isRetry: true }
/** For a context that is known to have no hint but `is_retry_request`. */
export const plainHints = { first: { read: (): ReadHints => noHints }, retry: { read: (): ReadHints => retryHints } }

export const withoutRetry = (hints: CommandHints): Pick<LoadHints, 'read'> => ({
  read: withGroup => Object.assign(hints.read(withGroup), { isRetry: false }),
})

export class CommandHints implements LoadHints {
  isAdmitted = false
  hasStarted = false
  readonly #source: Uint8Array | Fields

  /** @param source  an encoded tikvpb.BatchedRequest, or a decoded context */
  constructor(source: Uint8Array | Fields = emptyBytes) {
    this.#source = source
  }

  read(withGroup: boolean): ReadHints {
    const source = this.#source
    if (source instanceof Uint8Array) return contextIn(source)?.read(withGroup) ?? noHints
    const hints = {
      ...noHints,
      isRetry: source.isRetryRequest,
      busyThresholdMs: source.busyThresholdMs,
      urgency: urgencyOf(source.priority),
    }
    if (!withGroup) return hints
    hints.source = sourceOf(source.requestSource)
    readGroup(source.resourceControlContext, hints)
    return hints
  }
}

/** The hints of an encoded context. Its texts are decoded only if they are used. */
class ContextHints implements ReadHints {
  isRetry = false
  busyThresholdMs = 0
  group = ''
  priority = 0
  urgency: Urgency = 'normal'
  readonly #bytes: Uint8Array
  /** The positions of two fields' lengths, or 0. */
  #sourceAt = 0
  #controlAt = 0
  #withGroup = false

  /** @param reader  at the context's length. It is left behind the context. @throws `unusual` */
  constructor(reader: FastReader) {
    this.#bytes = reader.buf
    const end = reader.end()
    while (reader.pos < end) {
      const tag = reader.small()
      if (tag === tags.isRetry) this.isRetry = reader.small() !== 0
      else if (tag === tags.busyThresholdMs) this.busyThresholdMs = reader.number()
      else {
        const first = reader.buf[reader.pos]
        if (tag === tags.source) this.#sourceAt = reader.pos
        else if (tag === tags.control) this.#controlAt = first === 0 ? 0 : reader.pos
        else if (tag === tags.commandPriority) this.urgency = urgencyOf(first)
        reader.skip(tag)
      }
    }
    if (reader.pos !== end) giveUp()
  }

  get source(): string {
    return this.#withGroup && this.#sourceAt > 0 ? sourceOf(this.#fieldAt(this.#sourceAt)) : ''
  }

  /** Call it once. */
  read(withGroup: boolean): ReadHints {
    this.#withGroup = withGroup
    if (withGroup && this.#controlAt > 0) readGroup(this.#fieldAt(this.#controlAt), this)
    return this
  }

  #fieldAt(at: number): Uint8Array {
    const reader = new FastReader(this.#bytes)
    reader.pos = at
    return reader.bytes()
  }
}

const sourceOf = (bytes: Uint8Array): string => fromUtf8(bytes.subarray(-nameBytesMax))

function contextIn(command: Uint8Array): ContextHints | undefined {
  if (command.length === 0) return undefined
  const reader = new FastReader(command)
  return leniently(() => {
    reader.small()
    reader.end()
    for (let tag = reader.small(); tag !== tags.context; tag = reader.small()) reader.skip(tag)
    return new ContextHints(reader)
  })
}

/** @param control  a kvrpcpb.ResourceControlContext */
function readGroup(control: Uint8Array, hints: { group: string; priority: number }): void {
  const reader = new FastReader(control)
  leniently(() => {
    while (reader.pos < reader.len) {
      const tag = reader.small()
      if (tag === tags.group) hints.group = fromUtf8(reader.bytes().subarray(0, nameBytesMax))
      else if (tag === tags.priority) hints.priority = reader.number()
      else reader.skip(tag)
    }
  })
}

/** A malformed hint is ignored, because it cannot change a result. */
function leniently<Value>(parse: () => Value): Value | undefined {
  try {
    return parse()
  } catch (error) {
    if (error !== unusual) throw error
    return undefined
  }
}
