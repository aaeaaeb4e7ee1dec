/** What one subscription of a change feed has received, and the invariants that it must meet. */
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { LogType, OpType, type Row } from '../../kvproto/generated/cdcpb.js'
import type { StoredVersion } from '../../verify/isolation/stored-versions.js'
import { OracleFailure } from '../failure.js'

const file = 'sim/feed/feed-history.ts'

export const feedRules = {
  complete: 'a feed sends every commit before its resolved timestamp',
  above: 'a feed sends no row at or below its resolved timestamp',
  order: 'a feed is initialized once, before it resolves, and ends with its error',
  oldValue: 'the old value of a row is the previous version',
  real: 'a row of a feed is a committed version, with its start timestamp',
  gap: 'a feed stops only at a gap',
  ingest: 'a feed delivers ingested versions or fails',
  live: 'a feed keeps up with a healthy cluster',
  idle: 'a closed feed holds nothing',
} as const

/** Keys as the workloads name them. */
export interface TextRange {
  readonly start: string
  readonly end: string
}

export const contains = ({ start, end }: TextRange, key: string): boolean => start <= key && key < end

interface VersionId {
  readonly key: string
  readonly commitTs: bigint
}

interface ReceivedRow extends StoredVersion {
  readonly oldValue: string
}

/** The versions of a run, by key and commit timestamp, each with the value before it. */
export class Versions {
  readonly #byId = new Map<string, ReceivedRow>()

  constructor(readonly all: readonly StoredVersion[]) {
    const latest = new Map<string, string | undefined>()
    for (const version of all.toSorted((left, right) => Number(left.commitTs - right.commitTs))) {
      this.#byId.set(idOf(version), { ...version, oldValue: latest.get(version.key) ?? '' })
      latest.set(version.key, version.value)
    }
  }

  like(row: StoredVersion): ReceivedRow | undefined {
    return this.#byId.get(idOf(row))
  }
}

const idOf = ({ key, commitTs }: VersionId): string => `${key} at ${commitTs}`
const shown = (value: string | undefined): string => (value === undefined ? 'a delete' : `"${value.slice(0, 200)}"`)

export class FeedHistory {
  isInitialized = false
  /** The last resolved timestamp, or the checkpoint before the first. */
  position: bigint
  readonly #rows = new Map<string, ReceivedRow[]>()

  /**
   * @param requested  the range of the request, which every row must be in
   * @param owed  the part of it that lies in the region, and for which the consumer relies on this subscription
   */
  constructor(
    readonly name: string,
    readonly regionId: number,
    readonly requested: TextRange,
    readonly owed: TextRange,
    readonly checkpointTs: bigint,
  ) {
    this.position = checkpointTs
  }

  failure(rule: string, facts: string): OracleFailure {
    const { name, regionId, owed, checkpointTs } = this
    const who = `${name} follows [${owed.start}, ${owed.end}) in region ${regionId} from ${checkpointTs}`
    return new OracleFailure(rule, file, `${who}: ${facts}`, [regionId])
  }

  get rows(): readonly StoredVersion[] {
    return [...this.#rows.values()].flat()
  }

  get rowCount(): number {
    return this.#rows.size
  }

  has(version: VersionId): boolean {
    return this.#rows.has(idOf(version))
  }

  /** @param key  the row's key as the workloads name it @throws OracleFailure */
  onRow(key: string, { type, opType, startTs, commitTs, value, oldValue }: Row): void {
    if (type === LogType.INITIALIZED) {
      if (this.isInitialized) throw this.failure(feedRules.order, 'a second INITIALIZED')
      this.isInitialized = true
      return
    }
    const isDelete = opType === OpType.DELETE
    const row = { key, startTs, commitTs, value: isDelete ? undefined : fromUtf8(value), oldValue: fromUtf8(oldValue) }
    const id = idOf(row)
    if (type !== LogType.COMMITTED || (!isDelete && opType !== OpType.PUT) || !contains(this.requested, key))
      throw this.failure(feedRules.real, `${id} has type ${type} and operation ${opType}, or is out of range`)
    if (commitTs <= this.position) throw this.failure(feedRules.above, `${id} came after ${this.position}`)
    this.#rows.set(id, [...(this.#rows.get(id) ?? []), row as ReceivedRow])
  }

  /** @throws OracleFailure */
  onResolved(ts: bigint): void {
    if (!this.isInitialized) throw this.failure(feedRules.order, `${ts} was resolved before INITIALIZED`)
    if (ts < this.position) throw this.failure(feedRules.order, `${ts} was resolved after ${this.position}`)
    this.position = ts
  }

  /** @throws OracleFailure if a row differs from the version that was stored */
  checkRows(versions: Versions): void {
    for (const row of [...this.#rows.values()].flat()) {
      const stored = versions.like(row)
      if (stored?.startTs !== row.startTs || stored.value !== row.value) {
        const real = stored === undefined ? 'nothing' : `${shown(stored.value)} of ${stored.startTs}`
        throw this.failure(feedRules.real, `${idOf(row)} is ${shown(row.value)} of ${row.startTs}; stored is ${real}`)
      }
      if (stored.oldValue !== row.oldValue)
        throw this.failure(feedRules.oldValue, `${idOf(row)} has ${shown(row.oldValue)}, not ${shown(stored.oldValue)}`)
    }
  }

  /** A row that came too late has been reported by `onRow`. @throws OracleFailure */
  checkComplete({ all }: Versions): void {
    const missed = all.find(
      one =>
        contains(this.owed, one.key) &&
        one.commitTs > this.checkpointTs &&
        one.commitTs <= this.position &&
        !this.has(one),
    )
    if (missed !== undefined)
      throw this.failure(feedRules.complete, `it is at ${this.position} without ${idOf(missed)}`)
  }
}
