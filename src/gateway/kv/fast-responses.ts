/** Encodes the responses of the fast path, each as a BatchCommandsResponse without an id. */
import { rowHeaderBytes, type PackedRows } from '../../common/encoding/rows.js'
import { readU32 } from '../../common/encoding/u32.js'
import type { ReadStatistics } from '../../mvcc/read.js'
import type { Requests, Responses } from '../../wire/messages.js'
import {
  BatchCommandsResponse,
  BatchedResponse,
  BatchGetResponse,
  BatchRollbackResponse,
  CommitResponse,
  ExecDetailsV2,
  GetResponse,
  KvPair,
  PessimisticLockKeyResult,
  PessimisticLockResponse,
  PrewriteResponse,
  RawGetResponse,
  RawScanResponse,
  ScanDetailV2,
  TimeDetailV2,
} from '../../kvproto/generated/field-numbers.js'
import { LockResult } from '../../kvproto/generated/kvrpcpb.js'
import { BackwardWriter } from '../../kvproto/backward-writer.js'
import { processNs } from './process-time.js'

/** Upper bounds of the encoding overhead, beyond keys and values: per response, and per key. */
const responseBytes = 112
const itemBytes = 32

/** A kvrpcpb.ExecDetailsV2, as StoreCalls.execDetails fills it. */
function details(writer: BackwardWriter, field: number, ns: number, statistics?: ReadStatistics): void {
  const end = writer.at
  writer.number(TimeDetailV2.totalRpcWallTimeNs, ns)
  const busyNs = processNs(ns, statistics)
  writer.number(TimeDetailV2.processWallTimeNs, busyNs)
  writer.number(TimeDetailV2.waitWallTimeNs, ns - busyNs)
  writer.wrap(ExecDetailsV2.timeDetailV2, end)
  if (statistics !== undefined) {
    const scanEnd = writer.at
    writer.number(ScanDetailV2.processedVersionsSize, statistics.processedVersionsSize)
    writer.number(ScanDetailV2.totalVersions, statistics.totalVersions)
    writer.number(ScanDetailV2.processedVersions, statistics.processedVersions)
    writer.wrap(ExecDetailsV2.scanDetailV2, scanEnd)
  }
  writer.wrap(field, end)
}

function finish(writer: BackwardWriter, command: number): Uint8Array {
  writer.wrap(command, writer.bytesMax)
  writer.wrap(BatchCommandsResponse.responses, writer.bytesMax)
  return writer.written
}

export const rawWritten = finish(new BackwardWriter(itemBytes), BatchedResponse.RawPut)

export function rolledBack(ns: number): Uint8Array {
  const writer = new BackwardWriter(responseBytes)
  details(writer, BatchRollbackResponse.execDetailsV2, ns)
  return finish(writer, BatchedResponse.BatchRollback)
}

export function rawRead(value: Uint8Array | undefined): Uint8Array {
  const writer = new BackwardWriter(itemBytes + (value?.length ?? 0))
  if (value === undefined) writer.flag(RawGetResponse.notFound, true)
  else writer.bytes(RawGetResponse.value, value)
  return finish(writer, BatchedResponse.RawGet)
}

/** @param prefixBytes  the part of each key that the client does not see */
export function rawScanned(rows: PackedRows, prefixBytes: number): Uint8Array {
  const writer = new BackwardWriter(itemBytes + rows.bytes.length + rows.length * itemBytes)
  for (const { key, value } of rows.unpack(prefixBytes).reverse()) {
    const end = writer.at
    writer.bytes(KvPair.value, value)
    writer.bytes(KvPair.key, key)
    writer.wrap(RawScanResponse.kvs, end)
  }
  return finish(writer, BatchedResponse.RawScan)
}

/** Encodes the response to a read of one key. */
export function read({ rows: { bytes, length }, statistics }: Responses['KvGet'], ns: number): Uint8Array {
  const writer = new BackwardWriter(responseBytes + bytes.length)
  details(writer, GetResponse.execDetailsV2, ns, statistics)
  if (length === 0) writer.flag(GetResponse.notFound, true)
  else {
    const valueAt = rowHeaderBytes + readU32(bytes, 0)
    writer.bytes(GetResponse.value, bytes.subarray(valueAt, valueAt + readU32(bytes, 4)))
  }
  return finish(writer, BatchedResponse.Get)
}

export function prewritten({ minCommitTs, onePcCommitTs }: Responses['KvPrewrite'], ns: number): Uint8Array {
  const writer = new BackwardWriter(responseBytes)
  details(writer, PrewriteResponse.execDetailsV2, ns)
  writer.number(PrewriteResponse.onePcCommitTs, onePcCommitTs)
  writer.number(PrewriteResponse.minCommitTs, minCommitTs)
  return finish(writer, BatchedResponse.Prewrite)
}

export function committed({ commitTs }: Requests['KvCommit'], ns: number): Uint8Array {
  const writer = new BackwardWriter(responseBytes)
  details(writer, CommitResponse.execDetailsV2, ns)
  writer.number(CommitResponse.commitVersion, commitTs)
  return finish(writer, BatchedResponse.Commit)
}

/**
 * The rows are in the order of the keys, without the missing ones.
 * @param stored  the keys that were read
 * @param clientKeys  the same keys as the client sent them
 */
export function batchRead(
  { rows: { bytes, length }, statistics }: Responses['KvGet'],
  stored: readonly Uint8Array[],
  clientKeys: readonly Uint8Array[],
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
    pairs.push(clientKeys[at]!, bytes.subarray(valueAt, row))
  }
  const writer = new BackwardWriter(responseBytes + bytes.length + length * itemBytes)
  details(writer, BatchGetResponse.execDetailsV2, ns, statistics)
  while (pairs.length > 0) {
    const end = writer.at
    writer.bytes(KvPair.value, pairs.pop()!)
    writer.bytes(KvPair.key, pairs.pop()!)
    writer.wrap(BatchGetResponse.pairs, end)
  }
  return finish(writer, BatchedResponse.BatchGet)
}

export function locked(
  request: Requests['KvPessimisticLock'],
  { locked: keys }: Responses['KvPessimisticLock'],
  ns: number,
): Uint8Array {
  const writer = new BackwardWriter(
    keys.reduce((sum, { value }) => sum + itemBytes + (value?.length ?? 0), responseBytes),
  )
  details(writer, PessimisticLockResponse.execDetailsV2, ns)
  for (let at = keys.length - 1; at >= 0; at--) {
    const { value, exists, lockedWithConflictTs } = keys[at]!
    if (request.allowLockWithConflict) {
      const end = writer.at
      writer.number(PessimisticLockKeyResult.lockedWithConflictTs, lockedWithConflictTs)
      if (exists) writer.flag(PessimisticLockKeyResult.existence, true)
      if (value !== undefined) writer.bytes(PessimisticLockKeyResult.value, value)
      if (lockedWithConflictTs !== 0n)
        writer.number(PessimisticLockKeyResult.type, LockResult.LockResultLockedWithConflict)
      writer.wrap(PessimisticLockResponse.results, end)
      continue
    }
    if (request.returnValues || request.checkExistence) writer.flag(PessimisticLockResponse.notFounds, !exists)
    if (request.returnValues) writer.item(PessimisticLockResponse.values, value ?? new Uint8Array())
  }
  return finish(writer, BatchedResponse.PessimisticLock)
}
