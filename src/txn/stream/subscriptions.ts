import type { BackgroundBudget } from '../../common/flow/background-budget.js'
import { endWithin, type Region } from '../../common/cluster/region.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import { type KeyRange, afterKey, isBeforeEnd, overlaps } from '../../common/keys/key-range.js'
import { wholeRegion } from '../../common/keys/request-range.js'
import { composeTs, peerId, physicalOf, tsLogicalBits, type RegionId, type Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { knob, knobValue, knobValues } from '../../common/knobs.js'
import type { Change } from '../../mvcc/changes.js'
import type { RegionObserver } from '../../store/api.js'
import type { RequestContext } from '../../wire/messages.js'
import type { LedRegion } from '../resolved-ts/resolved-ts.js'
import type { SafeTs } from '../resolved-ts/safe-ts.js'
import type { SafeTsRounds } from '../resolved-ts/safe-ts-rounds.js'
import {
  defaultStreamSettings,
  type ChangeConsumer,
  type ChangeSession,
  type ChangeStream,
  type ConsumerKind,
  type StreamError,
  type StreamSettings,
  type SubscribeRequest,
  type SubscriptionInfo,
} from './api.js'
import { FloorRaiser } from './floor-raiser.js'
import { contextOf, type FollowedRegions, type FollowPorts } from './followed-regions.js'
import { lateCommitGap, upgradeGap } from './gaps.js'
import { isFromClock, justStarted, knownRewindGap, restoreGap, rewindGap, type KnownRewinds } from './history-breaks.js'
import type { LeaderCalls } from '../leader-calls.js'
import { LockClearer } from './lock-clearer.js'
import { ScanQueue } from './scan-queue.js'
import { Session, sessionKnobs, type SessionHost } from './session.js'
import { CommitPace, SubscribedRegion } from './subscribed-region.js'
import { RegionSubscription, subscriptionKnobs, type Owner, type StreamParts } from './subscription.js'

const subscriptionsMax = 200_000
/**
 * Each subscription lengthens the interval at which idle regions advance by this much, which bounds the CPU time that
 * they take.
 */
const intervalMsPerSubscription = 0.05
const intervalMsMax = 1_000
/** A log backup flushes every few seconds, so without a feed the regions advance at most this often. */
const backupIntervalMs = 300
/**
 * A log backup flushes when its regions have passed a multiple of its interval, which is usually a whole second of PD's
 * time. So on a store with many regions and no feed, a region that has reached one such step rests until the next.
 */
const backupStepMs = 1_000
const steppedRegionsMin = knob('txn.stream.stepped-regions', { usual: 1_024, least: 1 })
/**
 * A region that is this far behind PD's time has its transactions checked and its leadership confirmed, at the interval
 * `checkMs`.
 */
const lagMsMax = 1_000
const checkMs = 500
const evictedToShare = 0.75
/** How far the commits of one iteration of the event loop may take the queues beyond their limit. */
const overshootBytesMax = 32 << 20

type Followed = SubscribedRegion<RegionSubscription>

/** A read compares only the version of an epoch. */
const contextAt = (regionId: RegionId, version: number): RequestContext => ({
  regionId,
  epoch: { version, confVer: 0 },
  peerId: peerId(0),
  timeoutMs: 1_000,
})

const msBefore = (now: Ts, ms: number): Ts => (now - (BigInt(ms) << tsLogicalBits)) as Ts

export interface SubscriptionPorts extends FollowPorts {
  readonly followed: FollowedRegions
  readonly safe: SafeTs
  readonly rounds: SafeTsRounds
  readonly calls: LeaderCalls
  readonly budget: BackgroundBudget
  /** See `TxnPorts`. */
  readonly historySinceMs: () => number | undefined
  readonly rewinds: KnownRewinds
}

/**
 * The subscriptions of a store: their admission, their memory, and the progress of their regions while those have no
 * commits.
 */
export class Subscriptions implements ChangeStream, RegionObserver {
  readonly #ports: SubscriptionPorts
  readonly #parts: StreamParts
  readonly #host: SessionHost
  readonly #floors: FloorRaiser
  readonly #clearer: LockClearer
  readonly #pace = new CommitPace()
  readonly #sessions = new Set<Session>()
  readonly #regions = new Map<RegionId, Followed>()
  readonly #steppedRegionsMin: number
  /** The timestamp that all regions are to reach, and those that were below it at the last round. */
  #stepTs = tsZero
  #behind = new Set<Followed>()
  /** The subscriptions that have not caught up yet, by session. */
  readonly #starting = new Map<Owner, Set<RegionSubscription>>()
  #startingCount = 0
  #settings = defaultStreamSettings
  #count = 0
  #bytes = 0
  #isEvictionDue = false
  #isTicking = false
  #hasRoundEnded = true
  /** The GC safe point that the subscriptions were last checked against. */
  #safePoint = tsZero
  /** The same for the last known rewind. */
  #rewoundMs = 0

  constructor(ports: SubscriptionPorts) {
    const { env, store } = ports
    this.#ports = ports
    this.#steppedRegionsMin = knobValue(steppedRegionsMin, env.knobs)
    const scans = new ScanQueue(env, () => this.#settings, ports.budget)
    const counters = { changes: 0, scannedRows: 0, overflows: 0 }
    this.#parts = { env, store, scans, counters, limits: knobValues(subscriptionKnobs, env.knobs) }
    this.#floors = new FloorRaiser(ports, led => this.#prompt(led))
    this.#clearer = new LockClearer(ports.calls, this.#floors, led => this.#prompt(led))
    this.#host = {
      env,
      limits: knobValues(sessionKnobs, env.knobs),
      admit: (owner, request, tag) => this.#admit(owner, request, tag),
      release: subscription => this.#release(subscription),
      onCaughtUp: subscription => this.#endStart(subscription),
      onBytes: added => this.#onBytes(added),
      isOutOfMemory: () => this.#bytes > this.#settings.memoryBytes + overshootBytesMax,
      onClosed: session => this.#sessions.delete(session),
    }
  }

  get settings(): StreamSettings {
    return this.#settings
  }

  configure(settings: Partial<StreamSettings>): void {
    const before = this.#settings
    this.#settings = { ...before, ...settings }
    if (this.#settings.scanBytesPerSecond !== before.scanBytesPerSecond) this.#parts.scans.onRateChanged()
    this.#evictSoon()
  }

  open<Tag>(name: string, kind: ConsumerKind, consumer: ChangeConsumer<Tag>): ChangeSession<Tag> {
    const session = new Session(this.#host, name, kind, consumer)
    this.#sessions.add(session)
    return session as ChangeSession<unknown> as ChangeSession<Tag>
  }

  /** The ranges of a region in which ingests are refused. */
  feedRanges(regionId: RegionId): KeyRange[] {
    const subscriptions = [...(this.#regions.get(regionId)?.subscribers ?? [])]
    return subscriptions.filter(({ owner, isProgressOnly }) => owner.kind === 'feed' && !isProgressOnly)
  }

  /** A log backup gets them at once, while the history still has each one's own range and time. */
  onBulkWrites(regionId: RegionId): void {
    for (const one of this.#regions.get(regionId)?.subscribers ?? [])
      if (one.owner.kind === 'backup') one.owner.onReady(one, true)
  }

  // --- admission -------------------------------------------------------------------------------------------------------

  #admit(owner: Session, request: SubscribeRequest, tag: unknown): RegionSubscription | StreamError {
    const { regionId, version } = request
    const led = this.#ports.resolved.get(regionId)
    if (led?.region.epoch.version !== version) {
      // Like any request to a follower, this moves the region's election forward if it has no leader.
      if (led === undefined) this.#ports.store.read(contextAt(regionId, version), wholeRegion, () => {})
      return { kind: 'region', error: this.#notLed(regionId, version) }
    }
    const { region } = led
    const { scansMax } = this.#settings
    const rewinds = this.#ports.rewinds()
    const historySinceMs = this.#ports.historySinceMs()
    if (rewinds === undefined || historySinceMs === undefined) return { kind: 'busy', reason: justStarted }
    const { checkpointTs } = request
    const gap =
      upgradeGap(checkpointTs, composeTs(historySinceMs, 0)) ??
      // A log backup compares the cluster with its location instead.
      (owner.kind === 'feed' ? knownRewindGap(rewinds.rewoundMs, checkpointTs) : undefined) ??
      (owner.kind === 'feed' ? restoreGap(rewinds, request.start, checkpointTs) : undefined) ??
      (isFromClock(checkpointTs) ? undefined : rewindGap(rewinds.tsoGaps, checkpointTs))
    if (gap !== undefined) return gap
    if (this.#count >= subscriptionsMax)
      return { kind: 'busy', reason: `this store has reached its limit of ${subscriptionsMax} subscriptions` }
    if (this.#startingCount >= scansMax && this.#startingAhead(owner) >= scansMax)
      return { kind: 'busy', reason: `this store has reached its limit of ${scansMax} subscriptions that catch up` }
    const start = compareBytes(request.start, region.startKey) > 0 ? request.start : region.startKey
    const end = endWithin(request.end, region)
    if (!isBeforeEnd(start, end)) {
      const { startKey, endKey } = region
      return { kind: 'region', error: { kind: 'KeyNotInRegion', regionId, key: request.start, startKey, endKey } }
    }
    const followed = this.#follow(led)
    // The bounds are copied, because they may be views of a large buffer.
    const clipped = { ...request, start: new Uint8Array(start), end: new Uint8Array(end) }
    const subscription = new RegionSubscription(this.#parts, owner, followed, clipped, tag)
    followed.subscribers.add(subscription)
    this.#starting.set(owner, (this.#starting.get(owner) ?? new Set<RegionSubscription>()).add(subscription))
    this.#startingCount++
    this.#count++
    this.#tickSoon()
    return subscription
  }

  /** The first scans that count against a session. Those of another one that is paused may never end. */
  #startingAhead(session: Owner): number {
    let count = 0
    for (const [owner, { size }] of this.#starting) if (owner === session || !owner.isPaused) count += size
    return count
  }

  #endStart(subscription: RegionSubscription): void {
    const starting = this.#starting.get(subscription.owner)
    if (starting?.delete(subscription) !== true) return
    this.#startingCount--
    if (starting.size === 0) this.#starting.delete(subscription.owner)
  }

  #notLed(regionId: RegionId, version: number): ServerError {
    const leader = this.#ports.store.leaderOf(contextAt(regionId, version), wholeRegion)
    return leader.ok ? { kind: 'NotLeader', regionId, leader: leader.value } : leader.error
  }

  #follow(led: LedRegion): Followed {
    const { env, followed } = this.#ports
    const { regionId } = led.region
    let region = this.#regions.get(regionId)
    if (region !== undefined) return region
    region = new SubscribedRegion(led, env.clock.monotonicMs(), this.#pace, () => followed.countResponses(1))
    this.#regions.set(regionId, region)
    this.#behind.add(region)
    followed.follow(region)
    this.#followSafeTs(region)
    return region
  }

  #release(subscription: RegionSubscription): void {
    const { region, regionId } = subscription
    this.#count--
    this.#endStart(subscription)
    region.subscribers.delete(subscription)
    if (region.subscribers.size > 0) return
    this.#regions.delete(regionId)
    this.#behind.delete(region)
    this.#ports.followed.unfollow(region)
  }

  // --- region events ---------------------------------------------------------------------------------------------------

  onLeading(region: Region): void {
    this.#floors.onLeading(region)
  }

  onFollowing(regionId: RegionId): void {
    const region = this.#regions.get(regionId)
    if (region === undefined) return
    const { version } = region.led.region.epoch
    // The cause is looked up when the error is sent. By then the store may know the new leader, or have finished a merge.
    let cause: ServerError | undefined
    const causeOf = (): ServerError => (cause ??= this.#notLed(regionId, version))
    this.#endAll(region, {
      kind: 'region',
      get error() {
        return causeOf()
      },
    })
  }

  onSplit(regions: readonly Region[]): void {
    const region = this.#regions.get(regions.at(-1)!.regionId)
    if (region !== undefined)
      this.#endAll(region, { kind: 'region', error: { kind: 'EpochNotMatch', currentRegions: regions } })
  }

  /** Ends the subscriptions whose range has one of these commits. @param kind  only those of this kind */
  onLateCommits({ region }: LedRegion, late: readonly Change[], kind?: ConsumerKind): void {
    for (const subscription of this.#regions.get(region.regionId)?.subscribers ?? []) {
      if (kind !== undefined && subscription.owner.kind !== kind) continue
      const missed = late.find(({ engineKey: start }) => overlaps({ start, end: afterKey(start) }, subscription))
      if (missed !== undefined && !subscription.isProgressOnly) subscription.stop(lateCommitGap(missed))
    }
  }

  #endAll(region: Followed, error: StreamError): void {
    for (const subscription of region.subscribers) subscription.stop(error)
  }

  // --- memory ----------------------------------------------------------------------------------------------------------

  #onBytes(added: number): void {
    this.#bytes += added
    if (added > 0) this.#evictSoon()
  }

  #evictSoon(): void {
    if (this.#isEvictionDue || this.#bytes <= this.#settings.memoryBytes) return
    this.#isEvictionDue = true
    this.#ports.env.defer(this.#evict)
  }

  /**
   * Drops the longest queues of the largest sessions. A consumer that is reading keeps the pages of its scans, so that
   * it advances.
   */
  readonly #evict = (): void => {
    this.#isEvictionDue = false
    const bySize = (left: { bytes: number }, right: { bytes: number }): number => right.bytes - left.bytes
    // Some headroom keeps a stalled consumer from causing an eviction with every commit.
    let excess = this.#bytes - this.#settings.memoryBytes * evictedToShare
    for (const session of [...this.#sessions].sort(bySize)) {
      for (const subscription of [...session.subscriptions].filter(({ bytes }) => bytes > 0).sort(bySize)) {
        if (excess <= 0) return
        excess -= subscription.bytes
        if (session.isPaused || subscription.queue.hasApplied) subscription.overflow()
      }
    }
  }

  // --- regions without commits -----------------------------------------------------------------------------------------

  get #hasFeed(): boolean {
    return [...this.#sessions].some(({ kind }) => kind === 'feed')
  }

  get #intervalMs(): number {
    const leastMs = Math.min(intervalMsMax, this.#count * intervalMsPerSubscription)
    return Math.max(this.#settings.resolvedIntervalMs, leastMs, this.#hasFeed ? 0 : backupIntervalMs)
  }

  #tickSoon(): void {
    if (this.#isTicking || this.#count === 0) return
    this.#isTicking = true
    this.#ports.env.setTimer(this.#intervalMs, this.#tick, true)
  }

  readonly #tick = (): void => {
    this.#isTicking = false
    this.#tickSoon()
    const { rounds, store } = this.#ports
    // Changes leave with their resolved timestamp. While rounds fail, they leave without it.
    const isStuck = !this.#hasRoundEnded
    this.#hasRoundEnded = false
    this.#pace.onInterval()
    rounds.runNow(this.#onRound)
    for (const session of this.#sessions) {
      if (store.safePoint !== this.#safePoint) for (const subscription of session.subscriptions) subscription.verify()
      if (isStuck) session.flushSoon()
    }
    this.#safePoint = store.safePoint
    this.#endRewoundFeeds()
  }

  /** It compares the checkpoint and not the position, which may have passed the bound if this store has learnt of it late. */
  #endRewoundFeeds(): void {
    const rewoundMs = this.#ports.rewinds()?.rewoundMs ?? 0
    if (rewoundMs === this.#rewoundMs) return
    this.#rewoundMs = rewoundMs
    for (const { kind, subscriptions } of this.#sessions) {
      for (const subscription of kind === 'feed' ? subscriptions : []) {
        const gap = knownRewindGap(rewoundMs, subscription.checkpointTs)
        if (gap !== undefined) subscription.stop(gap)
      }
    }
  }

  /** Advances each region to its safe timestamp, which took no message in the region and did not wake it. */
  readonly #onRound = (now: Ts): void => {
    const nowMs = this.#ports.env.clock.monotonicMs()
    const laggingTs = msBefore(now, lagMsMax)
    const isStepped = this.#regions.size >= this.#steppedRegionsMin && !this.#hasFeed
    const stepTs = composeTs(physicalOf(now) - (physicalOf(now) % backupStepMs), 0)
    const regions = isStepped && stepTs === this.#stepTs ? this.#behind : this.#regions.values()
    this.#stepTs = stepTs
    this.#behind = new Set()
    for (const region of regions) {
      region.led.locks.noteIssued(now)
      this.#followSafeTs(region)
      if (region.resolvedTs < stepTs) this.#behind.add(region)
      if (region.onInterval()) this.#prompt(region.led)
      if (region.resolvedTs >= laggingTs || nowMs - region.checkedAtMs < checkMs) continue
      region.checkedAtMs = nowMs
      this.#clearer.clear(region.led, msBefore(now, checkMs), now)
      this.#prompt(region.led)
    }
    this.#hasRoundEnded = true
    for (const session of this.#sessions) session.flushSoon()
  }

  /** Checks the transactions that hold a region back, where a watcher's own findings do not count. */
  checkLocks(regionId: RegionId, which: 'all' | 'guarded'): void {
    const { timestamps, resolved } = this.#ports
    if (which === 'guarded' && resolved.get(regionId)?.locks.open.some(txn => txn.isGuarded) !== true) return
    timestamps.fresh(now => {
      const led = resolved.get(regionId)
      if (now !== undefined && led !== undefined) this.#clearer.clear(led, msBefore(now, checkMs), now)
    })
  }

  #followSafeTs(region: Followed): void {
    const { store, safe, resolved } = this.#ports
    const { led } = region
    const { ts, index } = safe.of(led.region)
    // A newer leader's safe timestamp may refer to entries that are missing here.
    if (ts <= region.resolvedTs || index > led.index) return region.announce(region.resolvedTs)
    if (index <= region.visibleIndex) return region.announce(ts)
    store.readReplica(contextOf(led), wholeRegion, index, viewed => {
      if (!viewed.ok || !resolved.isLed(led)) return
      region.visibleIndex = index
      region.announce(ts)
    })
  }

  /** Resolves the region with a leader read. That also makes a leader that has lost its majority step down. */
  #prompt(led: LedRegion): void {
    const region = this.#regions.get(led.region.regionId)
    if (region?.led !== led) return
    region.prompt()
    this.#ports.followed.advanceSoon(region)
  }

  // --- status ----------------------------------------------------------------------------------------------------------

  #delayMs(ts: Ts): number {
    return Math.max(0, Math.round(this.#ports.timestamps.ageMs(ts)))
  }

  list(): SubscriptionInfo[] {
    return [...this.#sessions].flatMap(({ name, kind, isPaused, subscriptions }) =>
      [...subscriptions].map(({ regionId, start, end, queue, bytes, position }) => ({
        consumer: name,
        kind,
        regionId,
        start,
        end,
        state: queue.isLive ? 'live' : queue.status === 'unscanned' ? 'waiting' : 'catching-up',
        isPaused,
        resolvedTs: position,
        delayMs: this.#delayMs(position),
        queuedBytes: bytes,
      })),
    )
  }

  metrics(): Readonly<Record<string, number>> {
    let oldestTs: Ts | undefined
    let catchingUp = 0
    for (const { kind, subscriptions } of this.#sessions) {
      for (const { queue, position } of subscriptions) {
        if (!queue.isLive) catchingUp++
        if (kind === 'feed' && (oldestTs === undefined || position < oldestTs)) oldestTs = position
      }
    }
    const { changes, scannedRows, overflows } = this.#parts.counters
    return {
      change_stream_subscriptions: this.#count,
      change_stream_catching_up: catchingUp,
      change_stream_bytes: this.#bytes,
      change_stream_delay_seconds: oldestTs === undefined ? 0 : this.#delayMs(oldestTs) / 1_000,
      change_stream_changes_total: changes,
      change_stream_scanned_rows_total: scannedRows,
      change_stream_overflows_total: overflows,
      change_stream_resolved_locks_total: this.#clearer.resolvedCount,
    }
  }
}
