import { compareBytes, toHex } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { readTs, tsBytes, tsZero } from '../../common/keys/ts-codec.js'
import { isTxnValueKey } from '../../common/keys/row-kinds.js'
import { Cf, type EngineReader, type Row } from '../../engine/api.js'
import type { MemEngine } from '../../engine/mem-engine.js'
import { longValueKey } from '../../mvcc/gc.js'
import { engineKeyOfVersion, versionKey, versionKeyOfBytes } from '../../mvcc/keys.js'
import { decodeLock, LockType } from '../../mvcc/lock.js'
import { decodeWrite, isBehindFence, isData, writeStartTsAt, WriteType } from '../../mvcc/write.js'
import { OracleFailure } from '../failure.js'
import { hashBytes } from '../trace.js'

const file = 'sim/cluster/version-book.ts'
const everything = { start: new Uint8Array(0), end: new Uint8Array(0) }

/**
 * An independent model of what GC must keep, which shares no code with mvcc/gc.ts. A reader at or above the safe point may need
 * every version above it, and the newest version at or below it unless that is a delete.
 */
class Readable {
  readonly #safePoint: Ts
  #settled = ''

  constructor(safePoint: Ts) {
    this.#safePoint = safePoint
  }

  /** Call it with the rows of CF write in key order. */
  has({ key, value }: Row): boolean {
    if (readTs(key, key.length - tsBytes) > this.#safePoint) return true
    const write = decodeWrite(value)
    const engineKey = toHex(engineKeyOfVersion(key))
    if (!isData(write) || engineKey === this.#settled) return false
    this.#settled = engineKey
    return write.type === WriteType.Put && !isBehindFence(write, this.#safePoint)
  }
}

/** A leader's engine and its region's range. */
export interface LedRange {
  readonly engine: EngineReader
  readonly start: Uint8Array
  readonly end: Uint8Array
}

/**
 * Records every version that any store has written, because GC removes versions that the transaction checker needs. Also checks
 * that GC keeps everything readable at or above the safe point.
 */
export class VersionBook {
  readonly #writes = new Map<string, Row>()
  readonly #values = new Map<string, Uint8Array>()
  /** The highest safe point that any node knows. */
  safePoint = tsZero

  /** Called for each row written to an engine. */
  onPut(cf: Cf, key: Uint8Array, value: Uint8Array): void {
    if (cf === Cf.Write && !this.#replacesCollected(key, value)) this.#writes.set(toHex(key), { key, value })
    else if (cf === Cf.Default && isTxnValueKey(key.length)) this.#values.set(toHex(key), value)
  }

  /**
   * A computed commit timestamp can equal another transaction's start timestamp. If that transaction rolls back after GC
   * removed the version, the rollback record reuses its key, which is harmless. Overwriting a readable version is a lost write.
   */
  #replacesCollected(key: Uint8Array, value: Uint8Array): boolean {
    const before = this.#writes.get(toHex(key))
    if (before === undefined || value[0] !== WriteType.Rollback || !isData(decodeWrite(before.value))) return false
    const readable = new Readable(this.safePoint)
    return !this.writes.filter(row => readable.has(row)).includes(before)
  }

  /** The writes, in key order, newest first. */
  get writes(): readonly Row[] {
    return [...this.#writes.values()].sort((left, right) => compareBytes(left.key, right.key))
  }
  valueAt(key: Uint8Array): Uint8Array | undefined {
    return this.#values.get(toHex(key))
  }

  /** Checks that the leaders hold every version that is still readable. */
  checkKept(leaders: readonly LedRange[], regions: readonly number[]): void {
    const readable = new Readable(this.safePoint)
    const kept = this.writes.filter(row => readable.has(row) && isData(decodeWrite(row.value)))
    for (const { engine, start, end } of leaders) {
      for (const row of kept) {
        if (compareBytes(row.key, start) < 0 || (end.length > 0 && compareBytes(row.key, end) >= 0)) continue
        const valueKey = longValueKey(row)
        const hasValue = valueKey === undefined || engine.get(Cf.Default, valueKey) !== undefined
        const isThere = hasValue && engine.get(Cf.Write, row.key) !== undefined
        if (isThere) continue
        throw new OracleFailure(
          'what can be read at the safe point stays',
          file,
          `version ${toHex(row.key)} is gone, and the safe point is ${this.safePoint}`,
          regions,
        )
      }
    }
  }
}

/** A hash that is equal for replicas that return the same results at or above the safe point, whatever each has collected. */
export function visibleHash(engine: MemEngine, { start, end }: Omit<LedRange, 'engine'>, safePoint: Ts): number {
  const readable = new Readable(safePoint)
  let hash = 0
  engine.walk(Cf.Write, start, end, (key, value) => {
    const row = { key, value }
    if (!readable.has(row)) return true
    const valueKey = longValueKey(row)
    const long = valueKey && engine.get(Cf.Default, valueKey)
    hash = Math.imul(hash ^ hashBytes(key), 0x01000193) ^ hashBytes(value) ^ (long === undefined ? 0 : hashBytes(long))
    return true
  })
  return hash >>> 0
}

/** Finds a row of CF default that no commit record or lock refers to, and that GC would therefore never delete. */
export function leakedValue(engine: EngineReader): string | undefined {
  const owned = new Set<string>()
  const all = { ...everything, rowsMax: 1e6, bytesMax: Infinity }
  for (const { key, value } of engine.scan({ cf: Cf.Write, ...all }).rows) {
    if (value[0] === WriteType.Put) owned.add(toHex(versionKeyOfBytes(engineKeyOfVersion(key), value, writeStartTsAt)))
  }
  for (const { key, value } of engine.scan({ cf: Cf.Lock, ...all }).rows) {
    const lock = decodeLock(value)
    if (lock.type === LockType.Put) owned.add(toHex(versionKey(key, lock.startTs)))
  }
  const leaked = engine
    .scan({ cf: Cf.Default, ...all })
    .rows.find(({ key }) => isTxnValueKey(key.length) && !owned.has(toHex(key)))
  return leaked && toHex(leaked.key)
}
