/**
 * Lets a transaction's many small inserts share their reads. Each call must find out whether its primary keys and unique values are
 * taken, because it is the call that fails on a duplicate. What these reads find absent is kept with the snapshot.
 *
 * - Calls that run concurrently queue up, and the first reads the keys of all.
 * - A loop that awaits each call has no later keys to show. So its reads become scans, which cover the keys that are likely to follow.
 *   That works for keys in either order, and for any keys in a small table. The scans become rarer while they do not help.
 *
 * A pessimistic transaction reads each key with its lock, and one with read committed has no snapshot to keep anything with.
 */
import { ignore } from '../../common/assert.js'
import { limits } from '../../common/flow/limits.js'
import { nextKey } from '../arguments.js'
import { KarstError } from '../errors.js'
import type { ReadOptions } from '../raw-client.js'
import { AbsentKeys } from '../txn/absent-keys.js'
import type { Deadline } from '../txn/calls.js'
import { pageRange, type ReadAccess, type SnapshotReads } from '../txn/snapshot-reads.js'
import { prefixEnd } from './keys.js'
import { wireKeyOf } from './sources.js'
import { latin1Of } from './values.js'

/** A key that an insert claims, and the prefix of the rows or of the unique index to which it belongs. */
export interface ClaimedKey {
  readonly key: string
  readonly prefix: string
}

/** The first calls of a transaction do not scan, and those with more rows than this have a request of their own. */
const callsBeforeScan = 3
export const sharingRowsMax = 16
const scanKeys = 512
/** The most keys of later calls that one call reads. */
const aheadKeysMax = 4_096
/** Reading ahead is optional, so it does not wait long for the locks of other transactions. */
const aheadMsMax = 1_000

/** How the calls have fared in one prefix. */
interface Trend {
  lastKey: string
  /** The keys that are left to a get before the next scan, and that number after it. */
  getsLeft: number
  gets: number
  /** The keys that needed no request since the last scan. */
  hits: number
}

export class ClaimReads {
  /** The claims of the calls that wait for their turn, in order. */
  readonly #queued = new Set<() => readonly ClaimedKey[]>()
  readonly #trends = new Map<string, Trend>()
  #calls = 0

  /**
   * Announces a call. @param claimsOf  does not run in a transaction with few calls
   * @returns what the call awaits when its turn has come
   */
  expect(access: ReadAccess, claimsOf: () => readonly ClaimedKey[], options: ReadOptions = {}): () => Promise<void> {
    if (access.isPessimistic || access.plainReads === undefined) return () => Promise.resolve()
    this.#queued.add(claimsOf)
    return async () => {
      if (this.#queued.size === 1 && ++this.#calls <= callsBeforeScan) this.#queued.delete(claimsOf)
      if (!this.#queued.has(claimsOf)) return
      const claims = this.#takeQueued()
      const reads = await access.reads(options)
      const whole = access.deadline(options)
      const deadline = reads.calls.deadline(
        Math.min(aheadMsMax, whole.timeoutMs / 4),
        whole.signal,
        whole,
        whole.priority,
      )
      const read =
        claims.length > 1
          ? getAll(access, reads, claims.flat(), deadline)
          : this.#scanAround(access, reads, claims[0]!, deadline)
      await read.catch((error: unknown) => {
        if (!(error instanceof KarstError)) throw error
        ignore(error, "the call's own read reports an error that lasts")
      })
    }
  }

  #takeQueued(): (readonly ClaimedKey[])[] {
    const taken: (readonly ClaimedKey[])[] = []
    let keys = 0
    for (const claimsOf of this.#queued) {
      this.#queued.delete(claimsOf)
      taken.push(claimsOf().filter(({ key }) => key.length < limits.keyBytesMax))
      if ((keys += taken.at(-1)!.length) >= aheadKeysMax) break
    }
    return taken
  }

  async #scanAround(
    access: ReadAccess,
    reads: SnapshotReads,
    claims: readonly ClaimedKey[],
    deadline: Deadline,
  ): Promise<void> {
    const scans = Array.from(
      Map.groupBy(claims, ({ prefix }) => prefix),
      ([prefix, [first, ...others]]) => {
        const { key } = first!
        const trend = this.#trends.get(prefix) ?? { lastKey: key, getsLeft: 0, gets: 0, hits: 1 }
        const isReverse = key < trend.lastKey
        this.#trends.set(prefix, trend)
        trend.lastKey = key
        // The rows of one call share a request anyway.
        if (others.length > 0) return undefined
        if (reads.absent?.has(wireKeyOf(access.keyspace, key)) === true) return void trend.hits++
        if (trend.getsLeft-- > 0) return undefined
        trend.getsLeft = trend.gets = trend.hits > 0 ? 0 : 2 * trend.gets + 1
        trend.hits = 0
        return scanFrom(access, reads, { key, prefix }, isReverse, deadline)
      },
    )
    await Promise.all(scans)
  }
}

async function getAll(
  access: ReadAccess,
  reads: SnapshotReads,
  claims: readonly ClaimedKey[],
  deadline: Deadline,
): Promise<void> {
  const keys = claims.map(({ key }) => wireKeyOf(access.keyspace, key))
  const values = await reads.batchGet(keys, deadline)
  const absent = (reads.absent ??= new AbsentKeys())
  for (const [at, key] of keys.entries()) if (values[at] === undefined) absent.add(key)
}

/** Reads one page of keys, from this one on or down. */
async function scanFrom(
  { keyspace }: ReadAccess,
  reads: SnapshotReads,
  { key, prefix }: ClaimedKey,
  isReverse: boolean,
  deadline: Deadline,
): Promise<void> {
  const wireOf = (text: string): Uint8Array => wireKeyOf(keyspace, text)
  let [start, end] = isReverse ? [wireOf(prefix), nextKey(wireOf(key))] : [wireOf(key), wireOf(prefixEnd(prefix))]
  let present: Uint8Array[] = []
  for await (const rows of reads.pages(pageRange({ start, end }, isReverse, true, scanKeys), () => deadline)) {
    present = rows.map(row => wireOf(latin1Of(row.key)))
    if (isReverse) start = present.at(-1)!
    else end = present.at(-1)!
    break
  }
  ;(reads.absent ??= new AbsentKeys()).addAllBut(start, end, present)
}
