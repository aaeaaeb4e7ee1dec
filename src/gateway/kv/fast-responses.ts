/** Encodes the responses of the fast path, each as a BatchCommandsResponse without an id. Field numbers are kvrpcpb's. */
import { rowHeaderBytes } from '../../common/rows.js'
import { readU32 } from '../../common/u32.js'
import type { ReadStatistics } from '../../mvcc/read.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { LockResult } from '../generated/kvrpcpb.js'
import { BackwardWriter } from '../grpc/backward-writer.js'
import { TxnCommand } from './txn-requests.js'

/** Upper bounds of the encoding overhead, beyond keys and values: per response, and per key. */
const [responseBytes, itemBytes] = [96, 32]
/** The field number of each command in a batch. */
const PointCommand = { Get: 1, RawGet: 13, RawPut: 15 } as const

/** A kvrpcpb.ExecDetailsV2, as StoreCalls.execDetails fills it. */
function details(writer: BackwardWriter, field: number, ns: number, statistics?: ReadStatistics): void {
  const end = writer.at
  writer.number(5, ns)
  writer.number(2, ns)
  writer.wrap(4, end)
  if (statistics !== undefined) {
    const scanEnd = writer.at
    writer.number(8, statistics.processedVersionsSize)
    writer.number(2, statistics.totalVersions)
    writer.number(1, statistics.processedVersions)
    writer.wrap(2, scanEnd)
  }
  writer.wrap(field, end)
}

function finish(writer: BackwardWriter, command: number): Uint8Array {
  writer.wrap(command, writer.bytesMax)
  writer.wrap(1, writer.bytesMax)
  return writer.written
}

export const rawWritten = finish(new BackwardWriter(itemBytes), PointCommand.RawPut)

export function rolledBack(ns: number): Uint8Array {
  const writer = new BackwardWriter(responseBytes)
  details(writer, 3, ns)
  return finish(writer, TxnCommand.BatchRollback)
}

export function rawRead(value: Uint8Array | undefined): Uint8Array {
  const writer = new BackwardWriter(itemBytes + (value?.length ?? 0))
  if (value === undefined) writer.flag(4, true)
  else writer.bytes(3, value)
  return finish(writer, PointCommand.RawGet)
}

/** Encodes the response to a read of one key. */
export function read({ rows: { bytes, length }, statistics }: Responses['KvGet'], ns: number): Uint8Array {
  const writer = new BackwardWriter(responseBytes + bytes.length)
  details(writer, 6, ns, statistics)
  if (length === 0) writer.flag(4, true)
  else {
    const valueAt = rowHeaderBytes + readU32(bytes, 0)
    writer.bytes(3, bytes.subarray(valueAt, valueAt + readU32(bytes, 4)))
  }
  return finish(writer, PointCommand.Get)
}

export function prewritten({ minCommitTs, onePcCommitTs }: Responses['KvPrewrite'], ns: number): Uint8Array {
  const writer = new BackwardWriter(responseBytes)
  details(writer, 5, ns)
  writer.number(4, onePcCommitTs)
  writer.number(3, minCommitTs)
  return finish(writer, TxnCommand.Prewrite)
}

export function committed({ commitTs }: Requests['KvCommit'], ns: number): Uint8Array {
  const writer = new BackwardWriter(responseBytes)
  details(writer, 4, ns)
  writer.number(3, commitTs)
  return finish(writer, TxnCommand.Commit)
}

/**
 * The rows are in the order of the keys, without the missing ones.
 * @param stored  the keys that were read @param asked  the same keys as the client sent them
 */
export function batchRead(
  { rows: { bytes, length }, statistics }: Responses['KvGet'],
  stored: readonly Uint8Array[],
  asked: readonly Uint8Array[],
  ns: number,
): Uint8Array {
  const pairs: Uint8Array[] = []
  for (let at = 0, row = 0; at < stored.length && row < bytes.length; at++) {
    const key = stored[at]!
    const valueAt = row + rowHeaderBytes + key.length
    let same = readU32(bytes, row) === key.length ? 0 : Infinity
    while (same < key.length && bytes[row + rowHeaderBytes + same] === key[same]) same++
    if (same !== key.length) continue
    row = valueAt + readU32(bytes, row + 4)
    pairs.push(asked[at]!, bytes.subarray(valueAt, row))
  }
  const writer = new BackwardWriter(responseBytes + bytes.length + length * itemBytes)
  details(writer, 4, ns, statistics)
  while (pairs.length > 0) {
    const end = writer.at
    writer.bytes(3, pairs.pop()!)
    writer.bytes(2, pairs.pop()!)
    writer.wrap(2, end)
  }
  return finish(writer, TxnCommand.BatchGet)
}

export function locked(
  request: Requests['KvPessimisticLock'],
  { locked: keys }: Responses['KvPessimisticLock'],
  ns: number,
): Uint8Array {
  const writer = new BackwardWriter(
    keys.reduce((sum, { value }) => sum + itemBytes + (value?.length ?? 0), responseBytes),
  )
  details(writer, 7, ns)
  for (let at = keys.length - 1; at >= 0; at--) {
    const { value, exists, lockedWithConflictTs } = keys[at]!
    if (request.allowLockWithConflict) {
      const end = writer.at
      writer.number(4, lockedWithConflictTs)
      if (exists) writer.flag(3, true)
      if (value !== undefined) writer.bytes(2, value)
      if (lockedWithConflictTs !== 0n) writer.number(1, LockResult.LockResultLockedWithConflict)
      writer.wrap(8, end)
      continue
    }
    if (request.returnValues || request.checkExistence) writer.flag(6, !exists)
    if (request.returnValues) writer.item(5, value ?? new Uint8Array())
  }
  return finish(writer, TxnCommand.PessimisticLock)
}
