import { assert } from '../../common/assert.js'
import { decodeBytes } from '../../common/encoding/memcomparable.js'
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { wholeRegion } from '../../common/keys/request-range.js'
import {
  isDestruction,
  isOpen,
  lastIngestTs,
  type IngestedRange,
  type IngestHistory,
} from '../../meta/files/ingest-history.js'
import type { RegionId, Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { knob, type KnobValues } from '../../common/knobs.js'
import { err, type Result } from '../../common/result.js'
import type { Change } from '../../mvcc/changes.js'
import type { ChangeValues, NewerPage } from '../../mvcc/packed-changes.js'
import type { RegionStore, RegionView } from '../../store/api.js'
import type { CommittedChange, ConsumerKind, StreamError, SubscribeRequest, Subscription } from './api.js'
import { ChangeQueue } from './change-queue.js'
import { contextOf } from './followed-regions.js'
import { bulkWritesAfter, ingestGap, safePointGap } from './gaps.js'
import { isFromClock, recoveryGap } from './history-breaks.js'
import { IngestSearch } from './ingest-search.js'
import { pageCostBytes, type PageReader, type ScanQueue } from './scan-queue.js'
import { readChangeValues, readNewer } from './stored-changes.js'
import type { SubscribedRegion, Subscriber } from './subscribed-region.js'

export const subscriptionKnobs = {
  pageRows: knob('txn.stream.page-rows', { usual: 1_024, least: 1 }),
  /** The limits of one delivery. */
  batchChangesMax: knob('txn.stream.batch-changes', { usual: 256, least: 1 }),
  batchBytes: knob('txn.stream.batch-bytes', { usual: 1 << 20, least: 1 }),
}
const timeoutMs = 10_000
const againMs = 50

export interface StreamCounters {
  changes: number
  scannedRows: number
  overflows: number
}

/** What all subscriptions of a store share. */
export interface StreamParts {
  readonly env: Env
  readonly store: RegionStore
  readonly scans: ScanQueue
  readonly counters: StreamCounters
  readonly limits: KnobValues<typeof subscriptionKnobs>
}

/** A subscription's session. */
export interface Owner {
  readonly name: string
  readonly kind: ConsumerKind
  readonly isPaused: boolean
  /** The store's queues are so far beyond their limit that they cannot wait for the next eviction. */
  readonly isOutOfMemory: boolean
  /** The subscription has something to deliver. @param isUrgent  false: it can wait for the next resolved timestamp */
  onReady(subscription: RegionSubscription, isUrgent: boolean): void
  onBytes(added: number): void
  /** Whether the session has room for a page. If not, it calls `requestPage` again when it has. */
  admitsPage(subscription: RegionSubscription): boolean
  /** @param error  undefined if the consumer has closed the subscription */
  onEnded(subscription: RegionSubscription, error: StreamError | undefined): void
  withdrawError(subscription: RegionSubscription): void
}

/** The first changes of a queue, with their values. `changes` lacks those that a range destruction has removed. */
export interface Batch {
  readonly changes: readonly CommittedChange[]
  readonly count: number
  readonly bytes: number
}

/** One range of one region for one consumer: its queue, and the reads that fill it and complete its changes. */
export class RegionSubscription implements Subscription<unknown>, Subscriber, PageReader {
  readonly tag: unknown
  readonly regionId: RegionId
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly owner: Owner
  readonly region: SubscribedRegion<RegionSubscription>
  readonly queue: ChangeQueue
  readonly isProgressOnly: boolean
  readonly checkpointTs: Ts
  readonly #parts: StreamParts
  readonly #wantsOldValues: boolean
  #position: Ts
  isEnded = false
  /** Whether the consumer has been told that the first scan is complete. */
  isCaughtUp = false
  isReading = false
  /** An exception has interrupted a delivery, so the consumer may lack what the queue counts as taken. */
  mayHaveLostEvent = false
  #batch: Batch | undefined
  /** The bytes that the owner has been told about. */
  #countedBytes = 0
  /** The ingest history that was last checked, and what it has for a log backup that has not been reported. */
  #history: IngestHistory | undefined
  #bulkWrites: IngestedRange[] = []
  /** The bulk writes up to here have been reported. The history may coalesce them later, and that is no new write. */
  #reportedTs = tsZero
  /** A feed scans nothing until it is known to have missed no ingest. */
  #isCleared = false
  #search: IngestSearch | undefined

  constructor(
    parts: StreamParts,
    owner: Owner,
    region: SubscribedRegion<RegionSubscription>,
    request: SubscribeRequest,
    tag: unknown,
  ) {
    this.#parts = parts
    this.owner = owner
    this.region = region
    this.regionId = request.regionId
    this.tag = tag
    this.#position = this.checkpointTs = request.checkpointTs
    this.#wantsOldValues = request.wantsOldValues
    this.isProgressOnly = request.isProgressOnly === true
    this.start = request.start
    this.end = request.end
    this.queue = new ChangeQueue(request.start, request.checkpointTs)
  }

  /** The last resolved timestamp that the consumer has received, or else its checkpoint. */
  get position(): Ts {
    return this.#position
  }
  get isEager(): boolean {
    return this.owner.kind === 'feed'
  }
  get bytes(): number {
    return this.#countedBytes
  }
  get scanned(): Subscription<unknown>['scanned'] {
    if (this.mayHaveLostEvent) return undefined
    const { scanned } = this.queue
    const keyBytes = scanned && decodeBytes(scanned.cursor)?.taken
    if (scanned === undefined || keyBytes === undefined || this.#bulkWrites.length > 0) return undefined
    return { end: scanned.cursor.slice(0, keyBytes), ts: scanned.coversTs }
  }

  close(): void {
    this.stop(undefined)
    this.owner.withdrawError(this)
  }

  stop(error: StreamError | undefined): void {
    if (this.isEnded) return
    this.isEnded = true
    this.#free()
    this.#parts.scans.delete(this)
    this.#search?.cancel()
    this.owner.onEnded(this, error)
  }

  /** Frees the queue. The subscription reads those changes from the engine when its consumer is ready. */
  overflow(): void {
    this.#parts.counters.overflows++
    this.#free()
    this.requestPage()
  }

  #free(): void {
    this.region.stopListening(this)
    this.queue.drop()
    this.#batch = undefined
    this.#count()
  }

  #count(): void {
    const added = this.queue.bytes + (this.#batch?.bytes ?? 0) - this.#countedBytes
    this.#countedBytes += added
    if (added !== 0) this.owner.onBytes(added)
  }

  // Hot path: measure changes with bench feed.
  onCommit(change: Change): void {
    const { queue, owner } = this
    queue.addApplied(change)
    this.#count()
    if (owner.isOutOfMemory) this.overflow()
    else if (queue.length > 0) owner.onReady(this, queue.length >= this.#parts.limits.batchChangesMax)
  }

  onResolved(): void {
    this.owner.onReady(this, true)
  }

  // --- gaps ------------------------------------------------------------------------------------------------------------

  /**
   * Ends the subscription if changes after its position may be missing. Call it after each read.
   * @returns whether it goes on
   */
  verify(): boolean {
    if (this.isEnded) return false
    const { store } = this.#parts
    const { position } = this
    const history = store.ingestHistory(this.regionId)
    let gap = safePointGap(position, laterTs(store.safePoint, history.floorTs))
    if (history !== this.#history && !this.isProgressOnly) {
      this.#history = history
      gap ??= recoveryGap(history, this, position)
      if (this.owner.kind === 'backup')
        this.#bulkWrites = bulkWritesAfter(history, this, laterTs(position, this.#reportedTs))
    }
    if (gap !== undefined) this.stop(gap)
    return gap === undefined
  }

  /** Begins the first scan. A feed searches for the ingests that it has missed first. From then on, the leader refuses them. */
  begin(): void {
    if (this.owner.kind === 'feed' && !this.isProgressOnly) this.#searchIngests()
    else if (this.verify()) this.#clear()
  }

  #clear(): void {
    this.#isCleared = true
    this.requestPage()
  }

  /** @param closedBefore  the time of the region's last finished ingest, when the subscription began to wait for an open one */
  #searchIngests(closedBefore?: Ts): void {
    if (!this.verify()) return
    const { env, store, scans, limits } = this.#parts
    const { position } = this
    const history = store.ingestHistory(this.regionId)
    const suspects = bulkWritesAfter(history, this, position).filter(one => !isDestruction(one))
    if (suspects.length === 0) return this.#clear()
    // One entry closes all open ranges. Those that are opened after it have been checked against this subscription.
    const closedTs = lastIngestTs(history.ranges.filter(one => !isOpen(one)))
    if (suspects.some(isOpen) && closedTs <= (closedBefore ?? closedTs))
      return void env.setTimer(againMs, () => this.#searchIngests(closedBefore ?? closedTs))
    const request = { led: this.region.led, range: this, position, suspects, countsLater: true }
    this.#search = new IngestSearch({ store, scans, pageRows: limits.pageRows }, request, missed => {
      if (!missed.ok) this.#retry(missed.error, () => this.#searchIngests(closedBefore))
      else if (missed.value === undefined) this.#clear()
      else if (this.verify()) this.stop(ingestGap(missed.value, position))
    })
  }

  /** The finished bulk writes that a log backup has to be told about, oldest first. One entry ends all that are open. */
  takeBulkWrites(): IngestedRange[] {
    if (this.#bulkWrites.length === 0) return []
    const finished = this.#bulkWrites.filter(one => !isOpen(one))
    this.#bulkWrites = this.#bulkWrites.filter(isOpen)
    this.#reportedTs = laterTs(this.#reportedTs, lastIngestTs(finished))
    return finished.sort((one, other) => Number(one.ingestedTs - other.ingestedTs))
  }

  /**
   * The resolved timestamp to send; undefined if there is no new one. A bulk write in progress holds it back: its time
   * is not known yet.
   */
  dueTs(): Ts | undefined {
    this.queue.resolve(this.region.resolvedTs)
    const ts = this.queue.deliveredTs
    if (this.owner.kind === 'feed' && isFromClock(ts)) return undefined
    return ts > this.position && this.#bulkWrites.length === 0 ? ts : undefined
  }

  /** Records that the consumer is about to receive a timestamp from `dueTs`. */
  advanceTo(ts: Ts): void {
    assert(this.isCaughtUp && ts <= this.queue.deliveredTs, 'a resolved timestamp follows all changes up to it')
    assert(ts >= this.#position, 'a resolved timestamp never goes back')
    this.#position = ts
  }

  // --- reads -----------------------------------------------------------------------------------------------------------

  requestPage(): void {
    if (this.#isCleared && !this.isEnded && this.queue.needsPage) this.#parts.scans.add(this)
  }

  /** Runs a step, which counts as background work while the subscription catches up. */
  charged<T>(step: () => T): T {
    return this.queue.isPaging || this.queue.status === 'draining' ? this.#parts.scans.run(step) : step()
  }

  readPage(done: (bytes: number) => void): void {
    const { queue } = this
    if (!queue.needsPage || !this.verify() || !this.owner.admitsPage(this)) return done(0)
    const { generation } = queue
    this.region.listen(this)
    const start = queue.beginPage(this.region.resolvedTs)
    const scan = { start, end: this.end, afterTs: queue.deliveredTs, rowsMax: this.#parts.limits.pageRows }
    this.#read<NewerPage>(
      (view, then) => readNewer(view, scan, then),
      found => {
        if (found.ok) this.#parts.counters.scannedRows += found.value.examined
        done(pageCostBytes(found.ok ? found.value : undefined))
        if (generation !== queue.generation || !this.verify()) return
        queue.endPage(found.ok ? found.value : undefined)
        this.#count()
        if (!found.ok) return this.#retry(found.error, () => this.requestPage())
        this.requestPage()
        this.owner.onReady(this, true)
      },
    )
  }

  get hasBatch(): boolean {
    return this.#batch !== undefined
  }

  /** Completes the first changes of the queue with their values. @param done  called now or later */
  readBatch(done: () => void): void {
    const { queue } = this
    const { generation } = queue
    const { batchChangesMax, batchBytes } = this.#parts.limits
    const changes = queue.peek(batchChangesMax)
    if (!this.#wantsOldValues && changes.every(({ value }) => value !== undefined)) {
      const values = changes.map(({ value }) => ({ value: value!, oldValue: undefined }))
      this.#keep(changes, values)
      return done()
    }
    this.isReading = true
    const finish = (): void => {
      this.isReading = false
      done()
    }
    this.#read<(ChangeValues | undefined)[]>(
      (view, then) =>
        this.verify()
          ? readChangeValues(view, changes, this.#wantsOldValues, batchBytes, then)
          : then(err({ kind: 'StaleCommand' })),
      found => {
        if (generation !== queue.generation || !this.verify()) return finish()
        if (!found.ok) return this.#retry(found.error, finish)
        this.#keep(changes, found.value)
        finish()
      },
    )
  }

  #keep(read: readonly Change[], values: readonly (ChangeValues | undefined)[]): void {
    const changes: CommittedChange[] = []
    let bytes = 0
    for (let at = 0; at < values.length; at++) {
      if (values[at] === undefined) continue
      const { value, oldValue } = values[at]!
      const { engineKey, startTs, commitTs, isDelete, txnSource } = read[at]!
      changes.push({ engineKey, startTs, commitTs, isDelete, value, oldValue, txnSource })
      bytes += engineKey.length + value.length + (oldValue?.length ?? 0)
    }
    if (this.queue.status === 'draining') this.#parts.scans.charge(bytes)
    this.#batch = { changes, count: values.length, bytes }
    this.#count()
  }

  /** Removes the batch, which the caller delivers at once. */
  takeBatch(): Batch {
    const batch = this.#batch!
    for (const { commitTs } of batch.changes)
      assert(commitTs > this.#position, 'no change is sent at or below a resolved timestamp that was sent')
    this.#batch = undefined
    this.queue.take(batch.count)
    this.#parts.counters.changes += batch.changes.length
    this.#count()
    this.requestPage()
    return batch
  }

  /** Runs a read on a state that has every commit that has been applied. `done` runs once, even if it throws. */
  #read<T>(
    read: (view: RegionView, then: (found: Result<T, ServerError>) => void) => void,
    done: (found: Result<T, ServerError>) => void,
  ): void {
    const { led } = this.region
    let isDone = false
    const once = (found: Result<T, ServerError>): void => {
      if (!isDone) {
        isDone = true
        this.charged(() => done(found))
      } else if (!found.ok) this.stop({ kind: 'region', error: found.error })
    }
    this.#parts.store.readReplica(contextOf(led, timeoutMs), wholeRegion, led.index, viewed => {
      if (viewed.ok) this.charged(() => read(viewed.value, once))
      else once(viewed)
    })
  }

  #retry(error: ServerError, again: () => void): void {
    if (error.kind === 'ServerIsBusy') return void this.#parts.env.setTimer(againMs, again)
    const gap = error.kind === 'BelowSafePoint' ? safePointGap(this.position, error.safeTs) : undefined
    this.stop(gap ?? { kind: 'region', error })
    again()
  }
}
