/** KvIngest into a range that no client uses: the rows become records in one pass, without latches or reads. */
import { emptyBytes } from '../common/encoding/bytes.js'
import type { RequestError, ServerError } from '../common/errors.js'
import type { Term, Ts } from '../common/ids.js'
import { limits } from '../common/flow/limits.js'
import { encodeBytes, encodedLength } from '../common/encoding/memcomparable.js'
import type { RequestRange } from '../common/keys/request-range.js'
import { err, type Result } from '../common/result.js'
import { rowHeaderBytes, type PackedRows } from '../common/encoding/rows.js'
import { tsBytes, writeTs } from '../common/keys/ts-codec.js'
import { batchRecordHeaderBytes, BatchOp, Cf } from '../engine/api.js'
import { unknownChange } from '../mvcc/last-change.js'
import { writeHead } from '../mvcc/record-bytes.js'
import { encodeWrite, newWrite, shortValueBytesMax, writeValueAt, WriteType } from '../mvcc/write.js'
import { allocateRecords, type RegionStore } from '../store/api.js'
import type { Requests } from '../wire/messages.js'
import { checkIngestKeys, isIngestKey } from './limits.js'

/** The smallest and the largest key, which is all that the range check and the watch check need. */
export function boundsOf({ bytes, length }: PackedRows): readonly Uint8Array[] | RequestError {
  if (length > limits.batchKeysMax)
    return { kind: 'LimitExceeded', limit: 'batchKeysMax', actual: length, max: limits.batchKeysMax }
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let start = 0
  let end = 0
  for (let at = 0; at < bytes.length;) {
    const keyAt = at + rowHeaderBytes
    const keyEnd = keyAt + view.getUint32(at, true)
    if (!isIngestKey(keyEnd - keyAt, bytes[keyAt])) return checkIngestKeys([bytes.subarray(keyAt, keyEnd)])!
    if (!isBelow(bytes, start, end, keyAt, keyEnd))
      return { kind: 'InvalidArgument', reason: 'the keys must be ascending' }
    start = keyAt
    end = keyEnd
    at = keyEnd + view.getUint32(at + 4, true)
  }
  return [bytes.subarray(rowHeaderBytes, rowHeaderBytes + view.getUint32(0, true)), bytes.subarray(start, end)]
}

function isBelow(bytes: Uint8Array, left: number, leftEnd: number, right: number, rightEnd: number): boolean {
  for (; left < leftEnd && right < rightEnd; left++, right++)
    if (bytes[left] !== bytes[right]) return bytes[left]! < bytes[right]!
  return right < rightEnd
}

/** The same records as actions/ingest.ts writes for keys that have none. @param isDelete  has a 1 for each row that deletes its key */
// Hot path: measure changes with npm run test:backup.
export function recordsOf({ bytes }: PackedRows, commitTs: Ts, isDelete = emptyBytes): Uint8Array {
  const rows = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let size = 0
  for (let at = 0; at < bytes.length;) {
    const keyBytes = rows.getUint32(at, true)
    const valueBytes = rows.getUint32(at + 4, true)
    const count = valueBytes > shortValueBytesMax ? 2 : 1
    size += count * (batchRecordHeaderBytes + encodedLength(keyBytes) + tsBytes) + writeValueAt + valueBytes
    at += rowHeaderBytes + keyBytes + valueBytes
  }
  const records = allocateRecords(size)
  const view = new DataView(records.buffer, records.byteOffset, size)
  const suffix = new Uint8Array(tsBytes)
  writeTs(suffix, 0, commitTs)
  const headOf = (value: Uint8Array | undefined): Uint8Array =>
    encodeWrite(newWrite(WriteType.Put, commitTs, value, unknownChange, 0n))
  const shortHead = headOf(new Uint8Array())
  const longHead = headOf(undefined)
  let to = 0
  const append = (few: Uint8Array): void => {
    for (let at = 0; at < few.length; at++) records[to++] = few[at]!
  }
  const begin = (cf: Cf, key: Uint8Array, valueBytes: number): void => {
    view.setUint32(to, BatchOp.Put | (cf << 8), true)
    view.setUint32(to + 4, key.length + tsBytes, true)
    view.setUint32(to + 8, valueBytes, true)
    to += batchRecordHeaderBytes
    append(key)
    append(suffix)
  }
  const deleteRecord = encodeWrite(newWrite(WriteType.Delete, commitTs, undefined, unknownChange, 0n))
  for (let at = 0, row = 0; at < bytes.length; row++) {
    const valueAt = at + rowHeaderBytes + rows.getUint32(at, true)
    const valueBytes = rows.getUint32(at + 4, true)
    const key = encodeBytes(bytes.subarray(at + rowHeaderBytes, valueAt))
    at = valueAt + valueBytes
    if (row < isDelete.length && isDelete[row] === 1) {
      begin(Cf.Write, key, writeValueAt)
      append(deleteRecord)
      continue
    }
    if (valueBytes > shortValueBytesMax) {
      begin(Cf.Write, key, writeValueAt)
      append(longHead)
      begin(Cf.Default, key, valueBytes)
    } else {
      begin(Cf.Write, key, writeValueAt + valueBytes)
      writeHead(shortHead, WriteType.Put, shortHead[1]!, valueBytes)
      append(shortHead)
    }
    records.set(bytes.subarray(valueAt, at), to)
    to += valueBytes
  }
  return records.subarray(0, to)
}

export function ingestDirectly(
  store: RegionStore,
  { context, commitTs, rows }: Requests['KvIngest'],
  range: RequestRange,
  term: Term,
  done: (result: Result<unknown, ServerError>) => void,
): void {
  const records = recordsOf(rows, commitTs)
  const { entryBytesMax: limitBytes } = limits
  if (records.length <= limitBytes) store.write(context, range, records, done, { term })
  else done(err({ kind: 'RaftEntryTooLarge', regionId: context.regionId, entryBytes: records.length, limitBytes }))
}
