import type { Env } from '../../common/env.js'
import { peerId, type LogIndex, type RegionId, type Term, type Ts } from '../../common/ids.js'
import { afterKey } from '../../common/keys/key-range.js'
import { regionContains, sameEpoch, type Region } from '../../common/cluster/region.js'
import { wholeRegion } from '../../common/keys/request-range.js'
import type { Result } from '../../common/result.js'
import { tsMax, tsPrevious } from '../../common/keys/ts-codec.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { Cf, type Row } from '../../engine/api.js'
import type { ConcurrencyManager } from '../../mvcc/concurrency-manager.js'
import { largeLocks, LockIndex, storeLocks, type LockBudget, type OpenTxn } from '../../mvcc/lock-index.js'
import { lockScanKnobs, scanLocks } from '../../mvcc/lock-scan.js'
import type { RecordSource } from '../../mvcc/source.js'
import type { RegionObserver, RegionStore } from '../../store/api.js'
import type { RequestContext } from '../../wire/messages.js'
import { readRecords } from '../records.js'

/** The lock state of a region during one leadership. */
export interface LedRegion {
  region: Region
  readonly term: Term
  /** The index of the last transactional write, or of the last split or merge that takes keys away, counted from its proposal. */
  index: LogIndex
  readonly locks: LockIndex
  /** An `index` at which the region had no lock of any kind. While `index` is unchanged, no lock scan is needed. */
  locklessAt: LogIndex | undefined
}

const knobs = {
  /** The number of regions whose locks are scanned at once. After a failover, a store may have thousands to scan. */
  readingMax: knob('txn.resolved-ts.scans', { usual: 8, least: 1 }),
  /** The locks that such a scan reads in one event-loop iteration. */
  initialRows: knob('txn.resolved-ts.scan-rows', { usual: 1_024, least: 1 }),
  largeLocksMin: largeLocks,
  storeLocks,
  ...lockScanKnobs,
}
const pageBytes = 1 << 20
const againMs = 50
const timeoutMs = 10_000

type RegionAt = Pick<LedRegion, 'region' | 'index'>

/** A large transaction that may have finished, and its count of lock writes when the scan began. */
interface Candidate {
  readonly txn: OpenTxn
  readonly more: number
}

interface LockRows {
  readonly rows: readonly Row[]
  readonly resume: Uint8Array | undefined
}

/**
 * Computes each local leader's resolved timestamp, up to which all commits are in the region's log. That requires the locks of all
 * prewritten transactions. Those that exist when the leadership begins are scanned once, and the rest are tracked from the log.
 */
export class ResolvedTs implements RegionObserver {
  readonly #env: Env
  readonly #limits: KnobValues<typeof knobs>
  readonly #store: RegionStore
  readonly #concurrency: ConcurrencyManager
  readonly #led = new Map<RegionId, LedRegion>()
  readonly #lockBudget: LockBudget
  /** The regions that changed since the last round or are held back by a lock. All others advance with PD's time. */
  readonly moving = new Set<LedRegion>()
  readonly #unread: LedRegion[] = []
  #reading = 0
  /** The large transactions whose scan has gone past its first page. It may outlast a round. */
  readonly #checking = new WeakSet<OpenTxn>()

  constructor(env: Env, store: RegionStore, concurrency: ConcurrencyManager) {
    this.#env = env
    this.#limits = knobValues(knobs, env.knobs)
    this.#lockBudget = { left: this.#limits.storeLocks }
    this.#store = store
    this.#concurrency = concurrency
  }

  get(regionId: RegionId): LedRegion | undefined {
    return this.#led.get(regionId)
  }
  get all(): Iterable<LedRegion> {
    return this.#led.values()
  }
  isLed(led: LedRegion): boolean {
    return this.#led.get(led.region.regionId) === led
  }

  onLeading(region: Region, term: Term, applied: LogIndex): void {
    this.#led.get(region.regionId)?.locks.leaveBudget()
    const led: LedRegion = {
      region,
      term,
      index: applied,
      locks: new LockIndex(this.#limits.largeLocksMin, this.#lockBudget),
      locklessAt: undefined,
    }
    this.#led.set(region.regionId, led)
    this.moving.add(led)
    this.#unread.push(led)
    this.#env.defer(this.#readNext)
  }

  onFollowing(regionId: RegionId): void {
    const led = this.#led.get(regionId)
    if (led === undefined) return
    led.locks.leaveBudget()
    this.#led.delete(regionId)
    this.moving.delete(led)
  }

  // Hot path: measure changes with bench put, bench txn.
  onApplied(regionId: RegionId, index: LogIndex, records: Uint8Array): void {
    const led = this.#led.get(regionId)
    if (led?.locks.apply(records) !== true) return
    this.#move(led, index)
  }

  /**
   * Other replicas may apply the split or merge first and commit in those keys. Advance the index, so that a follower that
   * relies on a later safe timestamp must have applied the entry too.
   */
  onReshaping(regionId: RegionId, index: LogIndex): void {
    const led = this.#led.get(regionId)
    if (led !== undefined) this.#move(led, index)
  }

  /** A follower must have applied the ingest before it serves reads at a later safe timestamp. */
  onIngested(regionId: RegionId, index: LogIndex): void {
    this.onReshaping(regionId, index)
  }

  #move(led: LedRegion, index: LogIndex): void {
    if (index > led.index) led.index = index
    this.moving.add(led)
  }

  onSplit(regions: readonly Region[], index: LogIndex): void {
    const region = regions.at(-1)!
    const led = this.#led.get(region.regionId)
    if (led === undefined) return
    led.region = region
    led.locks.keep(region.startKey, region.endKey)
    this.#move(led, index)
  }

  onMembers(region: Region): void {
    const led = this.#led.get(region.regionId)
    if (led === undefined) return
    led.region = region
    this.moving.add(led)
  }

  /** Marks the regions that have an async commit in flight, whose lock is not in any log yet. */
  moveLocked(): void {
    for (const { engineKey } of this.#concurrency.held) {
      const led = this.#led.get(this.#store.regionAt(engineKey)?.regionId ?? (0 as RegionId))
      if (led !== undefined) this.moving.add(led)
    }
  }

  /**
   * The region's resolved timestamp.
   * @param now  a timestamp from PD that all future calculated commit timestamps exceed (`Timestamps.fresh`)
   * @returns the timestamp up to which all commits are in the log at `led.index`; undefined until the initial scan ends
   */
  upTo(led: LedRegion, now: Ts): Ts | undefined {
    const oldest = led.locks.oldest
    return this.#below(led, oldest !== undefined && oldest.startTs < now ? oldest.startTs : now)
  }

  /** The resolved timestamp for watches. A lock holds it back only to the lowest timestamp at which its transaction can still commit. */
  upToForWatches(led: LedRegion, now: Ts): Ts | undefined {
    let ts = now
    for (const { startTs, commitsAbove } of led.locks.open) {
      if (startTs >= ts) break
      if (commitsAbove < ts) ts = commitsAbove
    }
    return this.#below(led, ts)
  }

  /** Lowers `ts` below the earliest commit timestamp of the async commits in flight; undefined until the initial lock scan ends. */
  #below({ region: { startKey, endKey }, locks }: LedRegion, ts: Ts): Ts | undefined {
    if (!locks.isComplete) return undefined
    const earliest = this.#concurrency.earliestCommitTs(startKey, endKey)
    return earliest !== undefined && earliest <= ts ? tsPrevious(earliest) : ts
  }

  // --- initial lock scan ----

  readonly #readNext = (): void => {
    while (this.#reading < this.#limits.readingMax) {
      const led = this.#unread.shift()
      if (led === undefined) return
      if (!this.isLed(led)) continue
      this.#reading++
      this.#read(led, led.region.startKey)
    }
  }

  #read(led: LedRegion, start: Uint8Array): void {
    if (!this.isLed(led)) return this.#readOther()
    const {
      region: { startKey, endKey },
      index,
    } = led
    this.#see(
      led,
      source => lockRows(source, start, endKey, this.#limits.initialRows),
      found => {
        if (!found.ok) {
          this.#env.setTimer(againMs, () => {
            this.#read(led, start)
          })
          return
        }
        const { rows, resume } = found.value
        // A split may have given keys away since the scan began, and this region's log would never release their locks.
        for (const { key, value } of rows) if (regionContains(led.region, key)) led.locks.found(key, value)
        if (resume !== undefined)
          return this.#env.defer(() => {
            this.#read(led, resume)
          })
        led.locks.complete()
        if (start === startKey && rows.length === 0) led.locklessAt = index
        this.#readOther()
      },
    )
  }

  /** A cached scan ends during its call. Starting the next one from there would overflow the stack in a large store. */
  #readOther(): void {
    if (this.#unread.length === 0) return void this.#reading--
    this.#env.defer(() => {
      this.#reading--
      this.#readNext()
    })
  }

  /** Runs a read on the engine once the entries up to `led.index` are visible. */
  #see<T>(led: RegionAt, read: (source: RecordSource) => T, done: (found: Result<T, unknown>) => void): void {
    const {
      region: { regionId, epoch },
      index,
    } = led
    const context: RequestContext = { regionId, epoch, peerId: peerId(0), timeoutMs }
    this.#store.readReplica(context, wholeRegion, index, viewed => {
      if (viewed.ok) readRecords(viewed.value, true, read, done)
      else done(viewed)
    })
  }

  /**
   * @param done  gets true if no transaction that began at or before `maxTs` has a lock, with at least the entries up to `index` applied
   */
  isFree({ region, index }: RegionAt, maxTs: Ts, done: (isFree: boolean) => void): void {
    const led = this.#led.get(region.regionId)
    if (led === undefined) return done(false)
    if (led.locklessAt === led.index && index <= led.index && sameEpoch(led.region.epoch, region.epoch))
      return done(true)
    const scan = {
      start: region.startKey,
      end: region.endKey,
      maxTs,
      startTs: undefined,
      forUpdateTsMax: undefined,
      locksMax: 1,
    }
    this.#see(
      { region, index: index > led.index ? index : led.index },
      source => scanLocks(source, scan, this.#limits),
      found => {
        done(found.ok && found.value.locks.length === 0 && found.value.resume === undefined)
      },
    )
  }

  /** Scans for the locks of large transactions, to find those that have finished. Call it periodically. */
  checkLarge(): void {
    for (const led of this.moving) {
      // A transaction with a tracked lock has not finished.
      const txns = led.locks.large.filter(txn => txn.locks === 0 && !this.#checking.has(txn))
      if (txns.length === 0) continue
      const candidates = txns.map(txn => ({ txn, more: txn.more }))
      this.#scanLocks(led, candidates, led.region.startKey)
    }
  }

  /** One scan serves all of a region's candidates: beyond the store's budget, there may be hundreds. */
  #scanLocks(led: LedRegion, candidates: readonly Candidate[], start: Uint8Array): void {
    const scan = {
      start,
      end: led.region.endKey,
      maxTs: tsMax,
      startTs: candidates.map(({ txn }) => txn.startTs),
      forUpdateTsMax: undefined,
      locksMax: this.#limits.pageRows,
    }
    this.#see(
      led,
      source => scanLocks(source, scan, this.#limits),
      found => {
        for (const { txn } of candidates) this.#checking.delete(txn)
        if (!found.ok || !this.isLed(led)) return
        const { locks, resume } = found.value
        const holders = new Set(locks.map(({ lock }) => lock.startTs))
        const left = candidates.filter(({ txn, more }) => txn.more === more && !holders.has(txn.startTs))
        if (resume === undefined || left.length === 0) {
          for (const { txn } of left) led.locks.isOver(txn)
          return
        }
        // One page per iteration, because a cached page ends during its call, and other transactions may hold millions of locks.
        for (const { txn } of left) this.#checking.add(txn)
        this.#env.defer(() => {
          this.#scanLocks(led, left, resume)
        })
      },
    )
  }
}

/** Reads the next page of undecoded locks in a range. */
function lockRows(source: RecordSource, start: Uint8Array, end: Uint8Array, rowsMax: number): LockRows {
  const page = source.scan({ cf: Cf.Lock, start, end, rowsMax, bytesMax: pageBytes })
  return { rows: page.rows, resume: page.more ? afterKey(page.rows.at(-1)!.key) : undefined }
}
