/** Encodes the successful responses of txn-requests.ts, each as a BatchCommandsResponse without an id. Field numbers are kvrpcpb's. */
import { ByteSlab } from '../../common/byte-slab.js'
import { rowHeaderBytes } from '../../common/rows.js'
import { readU32 } from '../../common/u32.js'
import type { ReadStatistics } from '../../mvcc/read.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { LockResult } from '../generated/kvrpcpb.js'
import { TxnCommand } from './txn-requests.js'

const slab = new ByteSlab()
const word = new BigUint64Array(1)
const halves = new Uint32Array(word.buffer)
const digits = new Uint8Array(10)
/** Upper bounds of what surrounds the keys and values: for a response, and for each of its keys. */
const [responseBytes, itemBytes] = [96, 32]

/** Writes from the end to the start, so that the length of a nested message is known when its header is written. */
// hot path: client-go transactions
class BackwardWriter {
  readonly #bytes: Uint8Array
  at: number

  constructor(bytesMax: number) {
    this.#bytes = slab.take(bytesMax)
    this.at = bytesMax
  }

  /** Like protobuf, it omits a zero. */
  number(field: number, value: number): void { if (value > 0) this.#field(field, value >>> 0, Math.floor(value / 2 ** 32)) }

  big(field: number, value: bigint): void {
    word[0] = value
    if (value !== 0n) this.#field(field, halves[0]!, halves[1]!)
  }

  /** An item of a repeated field, which is written even if it is false. */
  flag(field: number, isSet: boolean): void { this.#field(field, isSet ? 1 : 0, 0) }

  bytes(field: number, value: Uint8Array): void {
    const end = this.at
    this.#bytes.set(value, this.at -= value.length)
    this.wrap(field, end)
  }

  /** Makes a nested message of all that was written since `at` was `end`. */
  wrap(field: number, end: number): void {
    this.#varint(end - this.at, 0)
    this.#varint(field << 3 | 2, 0)
  }

  /** A kvrpcpb.ExecDetailsV2, as StoreCalls.execDetails fills it. */
  details(field: number, ns: number, statistics?: ReadStatistics): void {
    const end = this.at
    this.number(5, ns)
    this.number(2, ns)
    this.wrap(4, end)
    if (statistics !== undefined) {
      const scanEnd = this.at
      this.number(8, statistics.processedVersionsSize)
      this.number(2, statistics.totalVersions)
      this.number(1, statistics.processedVersions)
      this.wrap(2, scanEnd)
    }
    this.wrap(field, end)
  }

  finish(command: TxnCommand): Uint8Array {
    const { length } = this.#bytes
    this.wrap(command, length)
    this.wrap(1, length)
    return this.#bytes.subarray(this.at)
  }

  #field(field: number, low: number, high: number): void {
    this.#varint(low, high)
    this.#varint(field << 3, 0)
  }

  #varint(low: number, high: number): void {
    let count = 0
    for (; high > 0 || low > 0x7f; high >>>= 7) {
      digits[count++] = low | 0x80
      low = (low >>> 7 | high << 25) >>> 0
    }
    this.#bytes[--this.at] = low
    while (count > 0) this.#bytes[--this.at] = digits[--count]!
  }
}

export function prewritten({ minCommitTs, onePcCommitTs }: Responses['KvPrewrite'], ns: number): Uint8Array {
  const writer = new BackwardWriter(responseBytes)
  writer.details(5, ns)
  writer.big(4, onePcCommitTs)
  writer.big(3, minCommitTs)
  return writer.finish(TxnCommand.Prewrite)
}

export function committed({ commitTs }: Requests['KvCommit'], ns: number): Uint8Array {
  const writer = new BackwardWriter(responseBytes)
  writer.details(4, ns)
  writer.big(3, commitTs)
  return writer.finish(TxnCommand.Commit)
}

/**
 * The rows are in the order of the keys, without the missing ones.
 * @param stored  the keys that were read @param asked  the same keys as the client sent them
 */
export function batchRead(
  { rows: { bytes, length }, statistics }: Responses['KvGet'], stored: readonly Uint8Array[], asked: readonly Uint8Array[], ns: number,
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
  writer.details(4, ns, statistics)
  while (pairs.length > 0) {
    const end = writer.at
    writer.bytes(3, pairs.pop()!)
    writer.bytes(2, pairs.pop()!)
    writer.wrap(2, end)
  }
  return writer.finish(TxnCommand.BatchGet)
}

export function locked(request: Requests['KvPessimisticLock'], { locked: keys }: Responses['KvPessimisticLock'], ns: number): Uint8Array {
  const writer = new BackwardWriter(keys.reduce((sum, { value }) => sum + itemBytes + (value?.length ?? 0), responseBytes))
  writer.details(7, ns)
  for (let at = keys.length - 1; at >= 0; at--) {
    const { value, exists, lockedWithConflictTs } = keys[at]!
    if (request.allowLockWithConflict) {
      const end = writer.at
      writer.big(4, lockedWithConflictTs)
      writer.flag(3, exists)
      if (value !== undefined) writer.bytes(2, value)
      if (lockedWithConflictTs !== 0n) writer.number(1, LockResult.LockResultLockedWithConflict)
      writer.wrap(8, end)
      continue
    }
    if (request.returnValues || request.checkExistence) writer.flag(6, !exists)
    if (request.returnValues) writer.bytes(5, value ?? new Uint8Array())
  }
  return writer.finish(TxnCommand.PessimisticLock)
}
