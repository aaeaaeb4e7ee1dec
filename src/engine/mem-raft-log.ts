import { assert } from '../common/assert.js'
import { StorageError } from '../common/errors.js'
import { logIndex, type LogIndex, type RegionId, type Term } from '../common/ids.js'
import { ok } from '../common/result.js'
import type { Entry } from '../raft/types.js'
import type { LogBatch, LogSpace, LogStateKind, RaftLog, ReadDone, RegionLog } from './api.js'
import { OpBatch } from './log-batch.js'
import type { LogOp } from './log-records.js'
import { MemLogSpace } from './mem-log-space.js'
import { RegionIndex } from './region-index.js'

export interface MemRaftLogOptions {
  /**
   * The simulated disk, called for each synced append with its size. `run` reports that this sync and all earlier appends are
   * durable. With an error the disk has failed, and nothing becomes durable any more.
   */
  readonly schedule: (run: (error?: StorageError) => void, bytes: number) => void
  /** Schedules the end of a background read. By default it takes as long as a sync. */
  readonly deferRead?: (run: () => void) => void
  /** How many of each region's last entries count as cached. Default: all. */
  readonly cachedEntries?: number
  /** Called at most once, when a sync fails. Production would exit here; the simulator kills the node. */
  readonly onError?: (error: StorageError) => void
  /** The segment size for the space statistics; default as in NativeRaftLog. `reopen` does not change it. */
  readonly segmentBytes?: number
}

interface Pending {
  readonly sequence: number
  readonly ops: readonly LogOp[]
  readonly bytes: number
  readonly sync: boolean
  readonly onDurable: () => void
}

/**
 * An in-memory RaftLog that behaves like a disk: batches become durable in order when the simulator says so, and a crash keeps
 * any prefix of those in flight. It uses no clock, and no promise except in close().
 */
export class MemRaftLog implements RaftLog {
  #options: MemRaftLogOptions
  #visible = new RegionIndex(Infinity)
  #durable = new RegionIndex(Infinity)
  #visibleSpace: MemLogSpace
  #durableSpace: MemLogSpace
  #pending: Pending[] = []
  #sequence = 0
  #unsyncedBytes = 0
  #incarnation = 0
  #failed = false
  #closed = false

  constructor(options: MemRaftLogOptions) {
    this.#options = options
    this.#visibleSpace = new MemLogSpace(options.segmentBytes ?? 64 << 20)
    this.#durableSpace = new MemLogSpace(options.segmentBytes ?? 64 << 20)
  }

  batch(): LogBatch {
    return new OpBatch()
  }

  append(batch: LogBatch, sync: boolean, onDurable: () => void): void {
    this.#assertOpen()
    assert(batch instanceof OpBatch, 'a batch comes from this log')
    const ops = batch.take()
    this.#visible.apply(ops)
    this.#visibleSpace.append(ops, batch.bytes)
    const sequence = ++this.#sequence
    this.#pending.push({ sequence, ops, bytes: batch.bytes, sync, onDurable })
    this.#unsyncedBytes += batch.bytes
    if (!sync) return
    const incarnation = this.#incarnation
    const bytes = this.#unsyncedBytes
    this.#unsyncedBytes = 0
    this.#options.schedule(error => {
      if (this.#incarnation !== incarnation || this.#failed) return
      if (error === undefined) this.#settle(sequence)
      else this.#fail(error)
    }, bytes)
  }

  /** Batches that a crash may lose or keep. */
  get pendingCount(): number {
    return this.#pending.length
  }

  /**
   * Simulates a power failure. The first `keep` pending batches survive, the others are lost, and no pending callback runs. The
   * log stays usable; see `reopen`.
   * @param found  replaces the disk's contents, whatever it had confirmed as durable
   */
  crash(keep = 0, found?: RegionIndex): void {
    this.#incarnation++
    for (const pending of this.#pending.slice(0, keep)) this.#keep(pending)
    if (found !== undefined) this.#durable = found.clone()
    this.#visible = this.#durable.clone()
    this.#visibleSpace = this.#durableSpace.clone()
    this.#pending = []
    this.#unsyncedBytes = 0
    this.#failed = false
    this.#closed = false
  }

  /** Simulates opening the same disk again, after a crash or close. */
  reopen(options: MemRaftLogOptions): void {
    this.#options = options
    this.#closed = false
  }

  regions(): readonly RegionLog[] {
    return this.#visible.regions()
  }
  region(regionId: RegionId): RegionLog | undefined {
    return this.#visible.region(regionId)
  }
  state(regionId: RegionId, kind: LogStateKind): Uint8Array | undefined {
    return this.#visible.state(regionId, kind)
  }
  term(regionId: RegionId, index: LogIndex): Term | undefined {
    return this.#visible.term(regionId, index)
  }

  entries(regionId: RegionId, low: LogIndex, high: LogIndex, bytesMax: number): Entry[] {
    this.#assertOpen()
    this.#visible.assertHas(regionId, low, high)
    const entries: Entry[] = []
    this.#visible.takeCached(regionId, low, high, bytesMax, entries, 0)
    return entries
  }

  entriesLater(regionId: RegionId, low: LogIndex, high: LogIndex, bytesMax: number, done: ReadDone<Entry[]>): void {
    const entries = this.entries(regionId, low, high, bytesMax)
    this.#afterRead(() => {
      done(ok(entries))
    })
  }

  #afterRead(run: () => void): void {
    const { deferRead, schedule } = this.#options
    const incarnation = this.#incarnation
    const end = (): void => {
      if (this.#incarnation === incarnation && !this.#failed) run()
    }
    if (deferRead === undefined) schedule(end, 0)
    else deferRead(end)
  }

  firstCached(regionId: RegionId): LogIndex {
    const { truncatedIndex = 0, lastIndex = 0 } = this.region(regionId) ?? {}
    return logIndex(Math.max(truncatedIndex, lastIndex - (this.#options.cachedEntries ?? Infinity)) + 1)
  }
  cache(): void {}
  uncache(): void {}

  oldestRegions(limit: number): readonly RegionId[] {
    return this.#visibleSpace.oldestRegions(limit)
  }
  entryBytes(regionId: RegionId): number {
    return this.#visibleSpace.entryBytes(regionId)
  }
  /** Entries that are appended during the read count as unwritten while a sync is in progress, as the native log's writer is busy then. */
  rewrite(regionId: RegionId, done: ReadDone<boolean>): void {
    this.#assertOpen()
    const readSequence = this.#sequence
    const hasNewEntries = ({ sequence, ops }: Pending): boolean =>
      sequence > readSequence && ops.some(op => op.kind === 'entries' && op.regionId === regionId)
    this.#afterRead(() => {
      const isPostponed = this.#pending.some(({ sync }) => sync) && this.#pending.some(hasNewEntries)
      if (!isPostponed) this.#visibleSpace.rewrite(regionId)
      done(ok(!isPostponed))
    })
  }
  rewriteOnlyOnce(): void {
    this.#visibleSpace.rewritesOnce = this.#durableSpace.rewritesOnce = true
  }
  get space(): LogSpace {
    return this.#visibleSpace.usage
  }

  close(): Promise<void> {
    if (!this.#closed) {
      this.#closed = true
      if (!this.#failed) this.#settle(this.#sequence)
      this.#visibleSpace = this.#visibleSpace.clone()
      this.#incarnation++
    }
    return Promise.resolve()
  }

  #assertOpen(): void {
    if (this.#closed) throw new StorageError('closed', 'raft log is closed')
    if (this.#failed) throw new StorageError('io', 'raft log has failed')
  }

  #settle(sequence: number): void {
    const incarnation = this.#incarnation
    while (this.#pending.length > 0 && this.#pending[0]!.sequence <= sequence && this.#incarnation === incarnation) {
      const pending = this.#pending.shift()!
      this.#keep(pending)
      pending.onDurable()
    }
  }

  #keep({ ops, bytes }: Pending): void {
    this.#durable.apply(ops)
    this.#durableSpace.append(ops, bytes)
  }

  #fail(error: StorageError): void {
    this.#failed = true
    this.#options.onError?.(error)
  }
}
