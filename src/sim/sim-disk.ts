import { assert } from '../common/assert.js'
import { StorageError } from '../common/errors.js'
import type { LogIndex, RegionId, Term } from '../common/ids.js'
import type { Cf, Engine, LogBatch, LogSpace, LogStateKind, RaftLog, ReadDone, RegionLog } from '../engine/api.js'
import { OpBatch } from '../engine/log-batch.js'
import type { LogOp } from '../engine/log-records.js'
import { MemEngine } from '../engine/mem-engine.js'
import { MemRaftLog } from '../engine/mem-raft-log.js'
import { RegionIndex } from '../engine/region-index.js'
import { versionRules } from '../mvcc/gc.js'
import type { Entry } from '../raft/types.js'
import type { SimRandom } from './random.js'
import { Rot, rottenEngine } from './rot.js'
import type { SimEnv } from './sim-env.js'

/** How a disk behaves in a run. Times are in ms. */
export interface DiskQuality {
  readonly syncMeanMs: number
  readonly flushMeanMs: number
  /** Batches larger than this are applied on the engine's apply thread. */
  readonly inlineBytesMax: number
  /** The probability that a batch stalls the engine, and the mean duration. It and all later batches wait on the apply thread. */
  readonly stallChance: number
  readonly stallMeanMs: number
  /** The probability that an asynchronous read takes seconds, during which the safe point moves and compactions run. */
  readonly slowReadChance: number
}

interface Pending {
  readonly sequence: number
  readonly ops: readonly LogOp[]
}

/** The fraction of reads that miss the cache. They take about as long as a flush. */
const coldReadChance = 0.2
/** A read starts again after each miss. Without a limit, one of a thousand keys would take longer than its client waits. */
const coldReadsInRowMax = 64
/** The entries of each region that the log has in memory. A follower that lacks more waits for a background read. */
const cachedEntries = 8
const slowReadMsMax = 3_000
/** The probability that a record is in the files that a compaction processes. */
const compactedChance = 0.8

/** The longest engine stall. Healing does not shorten a stall in progress, and a healed cluster must accept writes soon. */
const stallMsMax = 8_000

/** The free space of a disk that is not full. It is enough for PD to place replicas there, however many the store has. */
const ampleBytes = 9e11
const capacityBytes = 1e12

export const calmDisk: DiskQuality = {
  syncMeanMs: 0.6,
  flushMeanMs: 4,
  inlineBytesMax: 16 << 10,
  stallChance: 0,
  stallMeanMs: 0,
  slowReadChance: 0,
}

/** Receives every batch appended to a log, in order. `log` already shows it. */
export type LogObserver = (disk: SimDisk, ops: readonly LogOp[]) => void

/**
 * A machine's disk: a Raft log and an engine that outlive the process. Synced batches survive a crash, and of the rest a prefix
 * of whole batches does. A failed sync behaves like ext4, which marks the pages clean: pending writes are lost, although this
 * process can still read them.
 */
export class SimDisk {
  quality: DiskQuality = calmDisk
  /** No sync completes before this simulated time. */
  stuckUntil = 0
  /** Extra latency for each sync. */
  syncDelayMs = 0
  /** If set, it draws the time of each sync and flush. Syncs then run one at a time, and appends that wait share the next. */
  slowSyncMs: (() => number) | undefined
  /** The engine applies nothing before this simulated time. */
  stalledUntil = 0
  /** A stall of the engine that a restart does not end. */
  engineHangsUntil = 0
  /** Reads that start before this time miss the cache, and take seconds. */
  slowReadsUntil = 0
  /** The number of appends to the log that had Raft entries. */
  entryAppends = 0
  /** The next sync fails. */
  failNextSync = false
  /** Every sync fails, also after a restart. */
  isReadOnly = false
  /** Set when a sync has failed, after which the process must exit. */
  syncFailedAt: number | undefined
  /** The durable part of the log is corrupt, so it can be neither read nor reopened. */
  isLogDamaged = false
  availableBytes = ampleBytes
  /** The free space at the store's last poll, and when a poll first found that value. */
  reportedSpace: { readonly bytes: number; readonly since: number } | undefined
  /** The engine's corrupt blocks; undefined until the engine is opened. */
  rot: Rot | undefined
  observer: LogObserver | undefined
  /** Like `observer`, but called before the log shows the batch. */
  previewer: LogObserver | undefined

  /** Called for each row written to the engine. */
  onPut: ((cf: Cf, key: Uint8Array, value: Uint8Array) => void) | undefined
  onIngest: ((key: Uint8Array) => void) | undefined

  readonly #random: SimRandom
  readonly #stalls: SimRandom
  #engine: MemEngine | undefined
  #memLog: MemRaftLog
  #durable = new RegionIndex(Infinity)
  #pending: Pending[] = []
  #sequence = 0
  /** The log has a hole. Recovery will stop there, whatever is written after it. */
  #hasHole = false
  #lastSyncAt = 0
  /** When the latest slow sync starts. */
  #lastSyncFrom = 0
  #engineFullUntil = 0
  /** Continues each read that hangs; undefined while reads work. */
  #hungReads: (() => void)[] | undefined

  constructor(
    readonly name: string,
    random: SimRandom,
  ) {
    this.#random = random
    this.#stalls = random.fork('stalls')
    this.#memLog = new MemRaftLog({ schedule: () => {} })
  }

  /** What would certainly survive a power loss now. */
  get durable(): RegionIndex {
    return this.#durable
  }
  get log(): MemRaftLog {
    return this.#memLog
  }
  get engine(): MemEngine {
    assert(this.#engine !== undefined, 'the disk was opened')
    return this.#engine
  }

  /** @throws StorageError('corruption') if the log is damaged, because using it would break Raft's guarantees */
  openLog(env: SimEnv, onError: (error: StorageError) => void): RaftLog {
    this.#mustReadLog()
    this.#memLog.reopen({
      schedule: (run, bytes) => {
        this.#scheduleSync(env, run, bytes)
      },
      deferRead: run => {
        env.post(this.quality.flushMeanMs, run)
      },
      cachedEntries,
      onError,
    })
    return new WatchedLog(
      this.#memLog,
      (batch, onDurable) => {
        this.previewer?.(this, (batch as OpBatch).ops)
        return this.#watch(batch, onDurable)
      },
      ops => this.observer?.(this, ops),
      () => {
        this.#mustReadLog()
      },
    )
  }

  #mustReadLog(): void {
    if (this.isLogDamaged)
      throw new StorageError('corruption', 'raft log: a group before the durable end is damaged (simulated)')
  }

  get isFull(): boolean {
    return this.availableBytes < ampleBytes
  }
  /** @param engineUntil  the engine cannot flush and accepts no writes until this time; 0 if it is not affected */
  fill(availableBytes: number, engineUntil: number): void {
    this.availableBytes = availableBytes
    this.stalledUntil = Math.max(this.stalledUntil, engineUntil)
    this.#engineFullUntil = engineUntil
  }
  free(): void {
    this.availableBytes = ampleBytes
    this.#engineFullUntil = 0
  }

  /** Reads that miss the cache do not return until `resumeReads`, also after a restart. Writes and the log still work. */
  hangReads(): void {
    this.#hungReads ??= []
  }
  resumeReads(): void {
    const reads = this.#hungReads ?? []
    this.#hungReads = undefined
    for (const resume of reads) resume()
  }

  /**
   * Answers the store's query for disk space.
   * @param isFresh  the query is for one snapshot or upload. The store rates its disk only by its polls.
   */
  space(now: number, isFresh = false): { readonly capacityBytes: number; readonly availableBytes: number } {
    const { availableBytes: bytes } = this
    if (!isFresh && this.reportedSpace?.bytes !== bytes) this.reportedSpace = { bytes, since: now }
    return { capacityBytes, availableBytes: bytes }
  }

  /** The engine for runs with corrupt blocks or full disks. */
  failingEngine(env: SimEnv, persistChance: number): Engine {
    assert(this.rot !== undefined, 'the disk was opened')
    return rottenEngine(
      this.watchedEngine(persistChance),
      this.rot,
      () => env.node.world.scheduler.now < this.#engineFullUntil,
    )
  }

  /** The engine as a store gets it. A write sometimes fills a memtable, which is then flushed before the next write. */
  watchedEngine(persistChance: number): Engine {
    const { engine } = this
    if (persistChance === 0) return engine
    const random = this.#random
    return new Proxy(engine, {
      get: (target, name) => {
        const value: unknown = Reflect.get(target, name, target)
        if (typeof value !== 'function') return value
        const fills = (): void => {
          if (random.chance(persistChance)) target.persist()
        }
        switch (name) {
          case 'write':
            return (batch: Uint8Array): void => {
              target.write(batch)
              fills()
            }
          case 'tryWrite':
            return (batch: Uint8Array): boolean => {
              const isDone = target.tryWrite(batch)
              if (isDone) fills()
              return isDone
            }
          case 'submit':
            return (batch: Uint8Array, onDone: () => void, lead?: Uint8Array): void => {
              target.submit(
                batch,
                () => {
                  fills()
                  onDone()
                },
                lead,
              )
            }
          default:
            return value.bind(target) as unknown
        }
      },
    })
  }

  openEngine(env: SimEnv): MemEngine {
    const stallMs = (): number => Math.max(0, this.stalledUntil - env.node.world.scheduler.now)
    const inlineBytesMax = (): number => (this.#isStalled(env) ? -1 : this.quality.inlineBytesMax)
    let missesInRow = 0
    const deferRead = (run: () => void): void => {
      const misses = missesInRow + 1
      const resume = (): void => {
        missesInRow = misses
        run()
        missesInRow = 0
      }
      if (this.#hungReads === undefined) return env.post(this.#readMs(env), resume)
      this.#hungReads.push(() => {
        deferRead(run)
      })
    }
    const options = {
      defer: (run: () => void) => {
        env.post(stallMs() + 0.02 + this.#random.float() * 0.2, run)
      },
      deferFlush: (run: () => void) => {
        env.post(this.#random.exponential(this.quality.flushMeanMs) + (this.slowSyncMs?.() ?? 0), run)
      },
      get inlineBytesMax() {
        return inlineBytesMax()
      },
      isCold: () => (missesInRow < coldReadsInRowMax && this.#random.chance(coldReadChance)) || this.#areReadsSlow(env),
      versions: versionRules,
      onPut: (cf: Cf, key: Uint8Array, value: Uint8Array) => {
        this.onPut?.(cf, key, value)
      },
      onIngest: (key: Uint8Array) => {
        this.onIngest?.(key)
      },
      isCompacted: () => this.#random.chance(compactedChance),
      deferRead,
      deferProbe: (run: () => void) => {
        if (this.#hungReads === undefined) run()
        else deferRead(run)
      },
    }
    if (this.#engine === undefined) this.rot = new Rot((this.#engine = new MemEngine(options)))
    else this.#engine.reopen(options)
    return this.#engine
  }

  #areReadsSlow(env: SimEnv): boolean {
    return env.node.world.scheduler.now < this.slowReadsUntil
  }

  #readMs(env: SimEnv): number {
    const { slowReadChance, flushMeanMs } = this.quality
    const isSlow = this.#areReadsSlow(env) || (slowReadChance > 0 && this.#stalls.chance(slowReadChance))
    if (isSlow) return this.#stalls.between(slowReadMsMax / 3, slowReadMsMax)
    return 0.05 + this.#random.exponential(flushMeanMs)
  }

  /** Called for each batch. Starts a stall at random. */
  #isStalled(env: SimEnv): boolean {
    const { now } = env.node.world.scheduler
    const { stallChance, stallMeanMs } = this.quality
    if (stallChance > 0 && now >= this.stalledUntil && this.#stalls.chance(stallChance)) {
      this.stalledUntil = now + Math.min(this.#stalls.exponential(stallMeanMs), stallMsMax)
    }
    return now < this.stalledUntil
  }

  #scheduleSync(env: SimEnv, run: (error?: StorageError) => void, bytes: number): void {
    const { now } = env.node.world.scheduler
    const took = 0.05 + this.syncDelayMs + this.#random.exponential(this.quality.syncMeanMs) + bytes / 200_000
    const at = Math.max(now + took, this.#lastSyncAt + 0.001, this.stuckUntil, this.#slowSyncEnd(now))
    this.#lastSyncAt = at
    env.post(at - now, () => {
      this.#endSync(env, run)
    })
  }

  /** When a new slow sync ends; 0 if none is needed, because one has yet to start or syncs are not slow. */
  #slowSyncEnd(now: number): number {
    if (this.slowSyncMs === undefined || now < this.#lastSyncFrom) return 0
    this.#lastSyncFrom = Math.max(now, this.#lastSyncAt)
    return this.#lastSyncFrom + this.slowSyncMs()
  }

  #endSync(env: SimEnv, run: (error?: StorageError) => void): void {
    if (!this.failNextSync && !this.isReadOnly) {
      run()
      return
    }
    this.failNextSync = false
    this.#hasHole = true
    env.node.note('sync-failed', 'EIO')
    this.syncFailedAt = env.node.world.scheduler.now
    run(new StorageError('io', 'fsync failed: EIO (simulated)'))
  }

  #watch(batch: LogBatch, onDurable: () => void): () => void {
    assert(batch instanceof OpBatch, 'a batch of this log')
    const sequence = ++this.#sequence
    if (batch.ops.some(({ kind }) => kind === 'entries')) this.entryAppends++
    this.#pending.push({ sequence, ops: [...batch.ops] })
    return () => {
      this.#settleThrough(sequence)
      onDurable()
    }
  }

  #settleThrough(sequence: number): void {
    while (this.#pending.length > 0 && this.#pending[0]!.sequence <= sequence) {
      const { ops } = this.#pending.shift()!
      if (this.#hasHole) continue
      this.#durable.apply(ops)
    }
  }

  /** Simulates an automatic flush, which makes the engine's contents durable. */
  persist(): void {
    this.#engine?.persist()
  }

  /**
   * Simulates the end of the process. With `power`, unsynced batches are usually lost; without, they usually survive in the
   * page cache. The engine reverts to its last flush.
   */
  crash(power: boolean): { readonly kept: number; readonly pending: number } {
    const pending = this.#pending.length
    const all = this.#random.chance(power ? 0.1 : 0.7)
    const kept = this.#hasHole ? 0 : all ? pending : this.#random.below(pending + 1)
    if (kept > 0) this.#settleThrough(this.#pending[kept - 1]!.sequence)
    this.#pending = []
    this.#hasHole = false
    this.syncFailedAt = undefined
    this.failNextSync = false
    this.stalledUntil = Math.max(this.#engineFullUntil, this.engineHangsUntil)
    this.reportedSpace = undefined
    this.#lastSyncAt = this.#lastSyncFrom = 0
    this.#memLog.crash(kept, this.#durable)
    this.#engine?.crash()
    return { kept, pending }
  }

  /** Copies what is durable, except for staged files. @returns a function that puts the copy back while the machine is off */
  copy(): () => void {
    const log = this.#durable.clone()
    const rows = this.#engine?.flushed ?? new MemEngine({ defer: () => {} }).flushed
    return () => {
      this.#durable = log.clone()
      this.#memLog.crash(0, log)
      this.#engine?.crash(rows)
    }
  }

  /** A new, empty disk in the same machine. */
  wipe(): void {
    this.crash(true)
    this.#memLog = new MemRaftLog({ schedule: () => {} })
    this.#durable = new RegionIndex(Infinity)
    this.#engine = this.rot = undefined
    this.isLogDamaged = false
  }
}

/** The log as the node sees it. Each append is passed to the disk's observer after it has become visible. */
class WatchedLog implements RaftLog {
  readonly #inner: MemRaftLog
  readonly #watch: (batch: LogBatch, onDurable: () => void) => () => void
  readonly #appended: (ops: readonly LogOp[]) => void
  readonly #mustRead: () => void

  constructor(
    inner: MemRaftLog,
    watch: (batch: LogBatch, onDurable: () => void) => () => void,
    appended: (ops: readonly LogOp[]) => void,
    mustRead: () => void,
  ) {
    this.#inner = inner
    this.#watch = watch
    this.#appended = appended
    this.#mustRead = mustRead
  }

  batch(): LogBatch {
    return this.#inner.batch()
  }
  append(batch: LogBatch, sync: boolean, onDurable: () => void): void {
    this.#inner.append(batch, sync, this.#watch(batch, onDurable))
    this.#appended((batch as OpBatch).ops)
  }
  regions(): readonly RegionLog[] {
    return this.#inner.regions()
  }
  region(regionId: RegionId): RegionLog | undefined {
    return this.#inner.region(regionId)
  }
  state(regionId: RegionId, kind: LogStateKind): Uint8Array | undefined {
    return this.#inner.state(regionId, kind)
  }
  term(regionId: RegionId, index: LogIndex): Term | undefined {
    return this.#inner.term(regionId, index)
  }
  entries(regionId: RegionId, low: LogIndex, high: LogIndex, bytesMax: number): Entry[] {
    this.#mustRead()
    return this.#inner.entries(regionId, low, high, bytesMax)
  }
  entriesLater(regionId: RegionId, low: LogIndex, high: LogIndex, bytesMax: number, done: ReadDone<Entry[]>): void {
    this.#mustRead()
    this.#inner.entriesLater(regionId, low, high, bytesMax, done)
  }
  firstCached(regionId: RegionId): LogIndex {
    return this.#inner.firstCached(regionId)
  }
  cache(): void {
    this.#inner.cache()
  }
  uncache(): void {
    this.#inner.uncache()
  }
  oldestRegions(limit: number): readonly RegionId[] {
    return this.#inner.oldestRegions(limit)
  }
  entryBytes(regionId: RegionId): number {
    return this.#inner.entryBytes(regionId)
  }
  rewrite(regionId: RegionId, done: ReadDone<boolean>): void {
    this.#inner.rewrite(regionId, done)
  }
  rewriteOnlyOnce(): void {
    this.#inner.rewriteOnlyOnce()
  }
  get space(): LogSpace {
    return this.#inner.space
  }
  close(): Promise<void> {
    return this.#inner.close()
  }
}
