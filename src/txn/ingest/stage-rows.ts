/** StageRows: turns a client's ascending rows into records, and adds them to a staged file. */
import { compareBytes, copyBytes, emptyBytes, toHex } from '../../common/encoding/bytes.js'
import type { RequestError, ServerError } from '../../common/errors.js'
import { limits } from '../../common/flow/limits.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { err, ok, type Result } from '../../common/result.js'
import type { Row } from '../../common/encoding/rows.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { Cf } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { FileUpload, StoreApi } from '../../store/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'
import { boundsOf, recordsOf } from '../direct-ingest.js'

/** Returns why a raw row cannot be stored. The value is in its stored form, and undefined for a delete. */
export type RawRowCheck = (key: Uint8Array, value: Uint8Array | undefined) => RequestError | undefined

type Store = Pick<StoreApi, 'ingests'>

interface Stream {
  readonly upload: FileUpload
  /** The sequence number that the next request must have. Undefined while a request is in progress. */
  sequence: number | undefined
  lastKey: Uint8Array
}

/** The value limit leaves space in a Raft entry or a snapshot page for the key, which is stored twice for a long value. */
const stagedValueBytesMax = limits.entryBytesMax - (31 << 10)

const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })

const unknown = err<ServerError>({
  kind: 'ServerIsBusy',
  reason: 'no such file is being staged: write it again',
  backoffMs: 3_000,
})

export function stageRows(store: Store, checkRaw: RawRowCheck): RpcHandler<'StageRows'> {
  const streams = new Map<string, Stream>()
  const begin = ({
    fileId,
    context: {
      regionId,
      epoch: { version },
    },
  }: Requests['StageRows']): Result<Stream, ServerError> => {
    streams.get(toHex(fileId))?.upload.discard()
    for (const [id, { upload }] of streams) if (!upload.isOpen) streams.delete(id)
    const opened = store.ingests.open(fileId, { regionId, version })
    if (!opened.ok) return opened
    const stream = { upload: opened.value, sequence: 0, lastKey: emptyBytes }
    streams.set(toHex(fileId), stream)
    return ok(stream)
  }
  return (request, respond) => {
    const { fileId, sequence, isLast } = request
    const found = sequence === 0 ? begin(request) : ok(streams.get(toHex(fileId)))
    if (!found.ok) return respond(found)
    const stream = found.value
    if (stream === undefined) return respond(unknown)
    const { upload } = stream
    const records =
      stream.sequence === sequence
        ? convert(request, stream, checkRaw)
        : invalid(`request ${sequence} of the file is out of order: write the file again`)
    if (!records.ok) {
      upload.discard()
      return respond(records)
    }
    stream.sequence = undefined
    const onAdded = (added: Result<undefined, ServerError>): void => {
      if (!added.ok) return respond(added)
      if (isLast)
        return upload.seal(sealed => {
          respond(sealed.ok ? ok({}) : sealed)
        })
      stream.sequence = sequence + 1
      respond(ok({}))
    }
    upload.add(records.value, onAdded, true)
  }
}

function convert(
  { rows, commitTs, isDelete }: Requests['StageRows'],
  stream: Stream,
  checkRaw: RawRowCheck,
): Result<Uint8Array, ServerError> {
  if (rows.length === 0) return ok(emptyBytes)
  if (isDelete.length > 0 && isDelete.length !== rows.length)
    return invalid('is_delete must be empty, or have a byte for each row')
  const large =
    rows.bytes.length > stagedValueBytesMax
      ? rows.unpack().find(({ value }) => value.length > stagedValueBytesMax)
      : undefined
  if (large !== undefined) return invalid(`a value has ${large.value.length} bytes, at most ${stagedValueBytesMax}`)
  if (commitTs === tsZero) return rawRecords(rows.unpack(), isDelete, stream, checkRaw)
  const bounds = boundsOf(rows)
  if ('kind' in bounds) return err(bounds)
  if (compareBytes(bounds[0]!, stream.lastKey) <= 0) return unsorted
  stream.lastKey = copyBytes(bounds[1]!)
  return ok(recordsOf(rows, commitTs, isDelete))
}

const unsorted = invalid('the keys must be ascending')

function rawRecords(
  rows: readonly Row[],
  isDelete: Uint8Array,
  stream: Stream,
  checkRaw: RawRowCheck,
): Result<Uint8Array, ServerError> {
  const writer = new BatchWriter()
  let last = stream.lastKey
  for (const [at, { key, value }] of rows.entries()) {
    const refusal = checkRaw(key, isDelete[at] === 1 ? undefined : value)
    if (refusal !== undefined) return err(refusal)
    if (compareBytes(key, last) <= 0) return unsorted
    last = key
    if (isDelete[at] === 1) writer.del(Cf.Default, encodeBytes(key))
    else writer.put(Cf.Default, encodeBytes(key), value)
  }
  stream.lastKey = copyBytes(last)
  return ok(writer.view())
}
