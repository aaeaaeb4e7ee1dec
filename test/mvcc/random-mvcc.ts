import type { Random } from '../../src/common/env.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { ts, type Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { changeAt, noChange, unknownChange, type LastChange } from '../../src/mvcc/last-change.js'
import { afterVersions, versionKey } from '../../src/mvcc/keys.js'
import { encodeLock, LockType, newLock, type Lock } from '../../src/mvcc/lock.js'
import type { GetRead, Isolation, ReadAt, ScanRead } from '../../src/mvcc/read.js'
import { encodeWrite, newRollback, newWrite, shortValueBytesMax, WriteType, type Write } from '../../src/mvcc/write.js'

/**
 * Random MVCC data as transactions leave it, and random reads of it: for whoever wants to hold a reader to another one.
 * Timestamps are few, so that they meet.
 */
export interface HistoryRecord {
  readonly cf: Cf
  readonly key: Uint8Array
  readonly value: Uint8Array
}

/** What one key has; `writes` newest first. */
export interface KeyHistory {
  readonly key: Uint8Array
  readonly lock: Lock | undefined
  readonly writes: readonly { readonly commitTs: Ts; readonly write: Write }[]
  /** Values that stand in CF default, by start ts. */
  readonly longValues: readonly { readonly startTs: Ts; readonly value: Uint8Array }[]
}

export const tsEnd = 60
const keyBytes = [0x00, 0x61, 0x62, 0xff]

export function randomKey(random: Random): Uint8Array {
  const length = [1, 1, 2, 7, 8, 9, 16, 17][random.below(8)]!
  return Uint8Array.from({ length }, (_, at) => (at < length - 2 ? 0x61 : keyBytes[random.below(keyBytes.length)]!))
}

/** Values up to a kilobyte ride in the record, most of the time. */
function randomValue(random: Random): Uint8Array {
  return random.bytes([0, 1, 3, 8, 255, 256, shortValueBytesMax, shortValueBytesMax + 1][random.below(8)]!)
}

export function randomHistory(random: Random, key: Uint8Array): KeyHistory {
  const writes: { commitTs: Ts; write: Write }[] = []
  const longValues: { startTs: Ts; value: Uint8Array }[] = []
  let change: LastChange = noChange
  const keep = (startTs: Ts): Uint8Array | undefined => {
    const value = randomValue(random)
    if (value.length <= shortValueBytesMax) return value
    longValues.push({ startTs, value })
    return undefined
  }
  const dull = random.below(3) === 0 // long rows of records that change nothing, to be jumped over
  for (let at = 1 + random.below(8); at < tsEnd - 4; at += 2 + random.below(dull ? 1 : 9)) {
    const startTs = ts(BigInt(at - 1))
    const commitTs = ts(BigInt(at))
    const kind = dull && at > 6 ? 3 + random.below(2) : random.below(5)
    const known = random.below(4) === 0 ? unknownChange : change
    let write: Write
    if (kind <= 1) write = newWrite(WriteType.Put, startTs, keep(startTs), unknownChange, 0n)
    else if (kind === 2) write = newWrite(WriteType.Delete, startTs, undefined, unknownChange, 0n)
    else if (kind === 3) write = newWrite(WriteType.Lock, startTs, undefined, known, BigInt(random.below(2)))
    else write = newRollback(commitTs, random.below(2) === 0)
    const isData = kind <= 2
    if (kind !== 4 && random.below(6) === 0)
      write = { ...write, hasOverlappedRollback: true, gcFence: isData ? tsZero : undefined }
    writes.unshift({ commitTs, write })
    change = isData
      ? changeAt(commitTs, 1)
      : change.versions === 0
        ? change
        : { ts: change.ts, versions: change.versions + 1 }
  }
  return { key, lock: randomLock(random, key, longValues), writes: withResurrected(random, writes), longValues }
}

/** Sometimes GC has taken away what a fence speaks of, and a late replica has brought the older record back. */
function withResurrected(
  random: Random,
  writes: { commitTs: Ts; write: Write }[],
): readonly { commitTs: Ts; write: Write }[] {
  const isData = ({ write }: { write: Write }): boolean =>
    write.type === WriteType.Put || write.type === WriteType.Delete
  const resurrected = writes.findIndex((each, at) => at > 0 && isData(each))
  if (resurrected < 0 || random.below(4) !== 0) return writes
  const fence = writes.slice(0, resurrected).findLast(isData)?.commitTs
  if (fence === undefined) return writes
  const [{ commitTs, write }] = writes.slice(resurrected) as [{ commitTs: Ts; write: Write }]
  return [{ commitTs, write: { ...write, hasOverlappedRollback: true, gcFence: fence } }]
}

function randomLock(
  random: Random,
  key: Uint8Array,
  longValues: { startTs: Ts; value: Uint8Array }[],
): Lock | undefined {
  if (random.below(2) === 0) return undefined
  const startTs = ts(BigInt(random.below(3) === 0 ? tsEnd - 2 : 2 + 5 * random.below(10)))
  if (longValues.some(each => each.startTs === startTs)) return undefined
  const type = (1 + random.below(4)) as LockType
  const value = type === LockType.Put ? randomValue(random) : undefined
  if (value !== undefined && value.length > shortValueBytesMax) longValues.push({ startTs, value })
  const useAsyncCommit = type !== LockType.Pessimistic && random.below(3) === 0
  return newLock({
    type,
    startTs,
    ttl: BigInt(random.below(3000)),
    primary: random.below(2) === 0 ? key : randomKey(random),
    shortValue: value !== undefined && value.length <= shortValueBytesMax ? value : undefined,
    useAsyncCommit,
    secondaries: useAsyncCommit ? Array.from({ length: random.below(3) }, () => randomKey(random)) : [],
    minCommitTs: random.below(2) === 0 ? tsZero : ts(startTs + BigInt(1 + random.below(20))),
    forUpdateTs: type === LockType.Pessimistic ? startTs : tsZero,
    txnSize: BigInt(random.below(20)),
  })
}

/** Keys are distinct and in order. */
export function randomHistories(random: Random): KeyHistory[] {
  const keys = new Map(
    Array.from({ length: 1 + random.below(12) }, () => randomKey(random)).map(key => [String(key), key]),
  )
  return [...keys.values()].sort((left, right) => Buffer.compare(left, right)).map(key => randomHistory(random, key))
}

export function recordsOf(histories: readonly KeyHistory[]): HistoryRecord[] {
  return histories.flatMap(({ key, lock, writes, longValues }) => {
    const engineKey = encodeBytes(key)
    return [
      ...(lock === undefined ? [] : [{ cf: Cf.Lock, key: engineKey, value: encodeLock(lock) }]),
      ...writes.map(({ commitTs, write }) => ({
        cf: Cf.Write,
        key: versionKey(engineKey, commitTs),
        value: encodeWrite(write),
      })),
      ...longValues.map(({ startTs, value }) => ({ cf: Cf.Default, key: versionKey(engineKey, startTs), value })),
    ]
  })
}

export function randomReadAt(random: Random, histories: readonly KeyHistory[]): ReadAt {
  const isolation = (['SI', 'SI', 'SI', 'RC', 'RcCheckTs'] satisfies Isolation[])[random.below(5)]!
  const some = (): Ts[] =>
    histories.flatMap(({ lock }) => (lock !== undefined && random.below(3) === 0 ? [lock.startTs] : []))
  return {
    ts: random.below(4) === 0 ? tsMax : ts(BigInt(1 + random.below(tsEnd))),
    isolation,
    resolvedLocks: some(),
    committedLocks: some(),
    isReplicaRead: random.below(4) === 0,
    needCommitTs: random.below(3) === 0,
  }
}

const anyLimit = (random: Random, small: number): number =>
  random.below(2) === 0 ? Number.MAX_SAFE_INTEGER : 1 + random.below(small)

export function randomGet(random: Random, histories: readonly KeyHistory[]): GetRead {
  const keys = Array.from({ length: 1 + random.below(6) }, () =>
    random.below(4) === 0 ? randomKey(random) : histories[random.below(histories.length)]!.key,
  )
  return { ...randomReadAt(random, histories), kind: 'get', keys, bytesMax: anyLimit(random, 600) }
}

export function randomScan(random: Random, histories: readonly KeyHistory[]): ScanRead {
  const bound = (): Uint8Array => {
    const engineKey = encodeBytes(
      random.below(3) === 0 ? randomKey(random) : histories[random.below(histories.length)]!.key,
    )
    return [emptyBytes, engineKey, afterVersions(engineKey)][random.below(3)]!
  }
  return {
    ...randomReadAt(random, histories),
    kind: 'scan',
    start: bound(),
    end: bound(),
    isReverse: random.below(2) === 0,
    rowsMax: anyLimit(random, 5),
    bytesMax: anyLimit(random, 600),
    keysMax: anyLimit(random, 6),
    keysOnly: random.below(3) === 0,
    sampleStep: random.below(4),
  }
}
