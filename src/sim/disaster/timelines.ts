/**
 * What the cluster held at each timestamp, against which restores and consumers are checked.
 *
 * A disaster that loses data ends a *timeline* and begins another, so there is no single history to compare with. A restore or a
 * consumer is right if it equals one timeline, and wrong if it mixes two. The record comes from the rows that the stores write to
 * their engines, and from snapshot reads. It shares nothing with the way in which the product detects a break.
 */
import { emptyBytes, fromUtf8, toHex } from '../../common/encoding/bytes.js'
import { isTxnValueKey } from '../../common/keys/row-kinds.js'
import { readTs, tsMax } from '../../common/keys/ts-codec.js'
import { Cf } from '../../engine/api.js'
import { engineKeyOfVersion, userKey, versionKey } from '../../mvcc/keys.js'
import { decodeWrite, isData, WriteType } from '../../mvcc/write.js'
import { textOfKey } from '../../verify/transactions/txn-keys.js'

/** The value of each key that has one. */
export type Rows = ReadonlyMap<string, string>

export interface Write {
  readonly key: string
  /** Undefined for a delete. */
  readonly value: string | undefined
}

export interface Version extends Write {
  readonly commitTs: bigint
}

export interface Snapshot {
  readonly ts: bigint
  readonly rows: Rows
}

/** Values are padded with dots. */
const shown = (value: string | undefined): string => value?.replace(/\.+$/, '') ?? 'nothing'
export const describeVersion = ({ key, value, commitTs }: Version): string => `${key}=${shown(value)} at ${commitTs}`

export function withVersions(rows: Rows, versions: readonly Version[]): Rows {
  const result = new Map(rows)
  for (const { key, value } of versions.toSorted((left, right) => Number(left.commitTs - right.commitTs))) {
    if (value === undefined) result.delete(key)
    else result.set(key, value)
  }
  return result
}

/** @returns undefined if the rows are equal in the given keys */
export function difference(found: Rows, expected: Rows, keys: readonly string[]): string | undefined {
  const texts = keys
    .filter(key => found.get(key) !== expected.get(key))
    .map(key => `${key} is ${shown(found.get(key))} instead of ${shown(expected.get(key))}`)
  return texts.length === 0 ? undefined : texts.join(', ')
}

export interface Timeline {
  /** The rows from which it begins. It says nothing about the rows at earlier timestamps. */
  start: Snapshot
  /** Its last timestamp. */
  untilTs: bigint
  /** The commit records that any store has written, by their key in hex. */
  readonly records: Map<string, { readonly key: Uint8Array; readonly value: Uint8Array }>
  /** The transactions whose commit was acknowledged. */
  readonly acknowledged: Map<readonly Write[], bigint>
}

export class Timelines {
  readonly all: Timeline[] = [
    { start: { ts: 0n, rows: new Map() }, untilTs: tsMax, records: new Map(), acknowledged: new Map() },
  ]
  readonly #longValues = new Map<string, Uint8Array>()
  /** The writes of each transaction, by each of its values, which are unique. */
  readonly #transactions = new Map<string, readonly Write[]>()

  get current(): Timeline {
    return this.all.at(-1)!
  }

  readonly onPut = (cf: Cf, key: Uint8Array, value: Uint8Array): void => {
    if (cf === Cf.Default && isTxnValueKey(key.length)) this.#longValues.set(toHex(key), value)
    else if (cf === Cf.Write && isData(decodeWrite(value))) this.current.records.set(toHex(key), { key, value })
  }

  onBegin(writes: readonly Write[]): void {
    for (const { value } of writes) if (value !== undefined) this.#transactions.set(value, writes)
  }

  /** The current timeline as a copy of all disks holds it now. */
  copy(): Timeline {
    const { current } = this
    return { ...current, records: new Map(current.records), acknowledged: new Map(current.acknowledged) }
  }

  /** Ends the current timeline. */
  branch(untilTs: bigint, next: Timeline): void {
    this.current.untilTs = untilTs
    this.all.push(next)
  }

  /** Takes back the last `branch`, after a recovery that had nothing to do. */
  rejoin(): void {
    this.all.pop()
    this.current.untilTs = tsMax
  }

  /** The versions in (`afterTs`, `toTs`] that the stores have written. */
  stored({ records }: Timeline, afterTs: bigint, toTs: bigint): Version[] {
    return [...records.values()].flatMap(row => {
      const key = engineKeyOfVersion(row.key)
      const commitTs = readTs(row.key, key.length)
      if (commitTs <= afterTs || commitTs > toTs) return []
      const { type, shortValue, startTs } = decodeWrite(row.value)
      const bytes = shortValue ?? this.#longValues.get(toHex(versionKey(key, startTs))) ?? emptyBytes
      return { key: textOfKey(userKey(key)), value: type === WriteType.Delete ? undefined : fromUtf8(bytes), commitTs }
    })
  }

  storedRowsAt(timeline: Timeline, ts: bigint): Rows {
    return withVersions(timeline.start.rows, this.stored(timeline, timeline.start.ts, ts))
  }

  /**
   * The rows with every committed transaction whole, also where a disaster took a lock before it became a version.
   * @returns undefined if the timestamp is outside the timeline
   */
  rowsAt(timeline: Timeline, ts: bigint): Rows | undefined {
    const { start, untilTs, acknowledged } = timeline
    if (ts < start.ts || ts > untilTs) return undefined
    const versions = this.stored(timeline, start.ts, ts)
    const committed = new Map([...acknowledged].filter(([, commitTs]) => commitTs > start.ts && commitTs <= ts))
    for (const { value, commitTs } of versions) committed.set(this.#transactions.get(value ?? '') ?? [], commitTs)
    const whole = [...committed].flatMap(([writes, commitTs]) => writes.map(write => ({ ...write, commitTs })))
    return withVersions(start.rows, [...versions, ...whole])
  }
}
