import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { RegionId, Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { singleKey, wholeRegion } from '../../common/keys/request-range.js'
import { ingestsIn, lastIngestTs, type IngestHistory } from '../../meta/files/ingest-history.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { endWithin, type Region } from '../../common/cluster/region.js'
import { err, ok } from '../../common/result.js'
import { laterTs, tsMax, tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import { knob, knobValue } from '../../common/knobs.js'
import { afterAll, ChangeLog, firstPart, type Part } from '../../mvcc/changes.js'
import { raiseBound, sampleOf } from '../../mvcc/lock-index.js'
import { lockInfo } from '../../mvcc/lock.js'
import type { RegionObserver, RegionStore } from '../../store/api.js'
import type { Requests } from '../../wire/messages.js'
import { checkBounds } from '../limits.js'
import type { LedRegion, ResolvedTs } from '../resolved-ts/resolved-ts.js'
import type { SafeTs } from '../resolved-ts/safe-ts.js'
import { defaultStreamSettings } from '../stream/api.js'
import { contextOf, type FollowedRegions, type RegionReader } from '../stream/followed-regions.js'
import { type KnownRewinds, knownRewindGap } from '../stream/history-breaks.js'
import { IngestSearch, type SearchPorts, type SearchRequest } from '../stream/ingest-search.js'
import { ScanQueue } from '../stream/scan-queue.js'
import type { Timestamps } from '../timestamps.js'
import { RecentRanges } from './recent-ranges.js'
import { watchResponse, WatchResponses, type RespondToWatch, type WatchResponse } from './watch-responses.js'
import {
  destructionRefusal,
  floorRefusal,
  historyRefusal,
  missedIngest,
  pastRestore,
  positionOf,
  suspectsOf,
  wireCursorOf,
  type Position,
} from './watch-ingests.js'
import { watchMemory } from './watch-memory.js'
import { WatchPolls, type Poll } from './watch-polls.js'

/** The size limit of one region's change log. */
const logBytes = knob('txn.watch.log-bytes', { usual: 8 << 20, least: 0 })
const againMs = 50
/** Each sweep sends expired polls the current resolved timestamp, and drops the change logs of regions that are no longer watched. */
const sweepMs = 100
const idleMs = 10_000
export const waitMsMax = 30_000
/** Watchers are shown the locks of transactions older than this, to resolve or push them: their clients may be gone. */
const heldMsMin = 1_500
/** Limits on the blocking locks in one response. */
const blockersMax = 1_024
const blockerBytesMax = 1 << 20
/**
 * The number of a region's polls that get all blocking locks in one sweep. The rest get one, because one client is enough to resolve
 * them.
 */
const resolversMax = 2
/** The limit on a store's open polls. Polls outlive their connection, so the connection's limits do not bound them. */
const openMax = 65_536
const rawMode = 0x72

const overloaded = err<ServerError>({
  kind: 'ServerIsBusy',
  reason: `this store has reached its limit of ${openMax} open watch requests`,
  backoffMs: 200,
})
const noVersions = err<ServerError>({
  kind: 'InvalidArgument',
  reason: 'raw keys have no versions: only transactional keys can be watched',
})

export interface WatchPorts {
  readonly env: Env
  readonly store: RegionStore
  readonly timestamps: Timestamps
  readonly resolved: ResolvedTs
  readonly safe: SafeTs
  readonly followed: FollowedRegions
  readonly rewinds: KnownRewinds
  readonly memoryBytes?: number | undefined
}

interface WatchedRegion extends RegionReader {
  log: ChangeLog
  readonly polls: WatchPolls
  usedAtMs: number
  /** The log was started after the ingests up to this time. */
  ingestedTs: Ts
}

/**
 * Serves watches on the regions that this store leads. A change is sent once no transaction can commit before it. Watchers that
 * are up to date are served from an in-memory change log, and older or slower ones from the engine's stored versions.
 */
export class WatchHub implements RegionObserver {
  readonly #ports: WatchPorts
  readonly #logBytesMax: number
  readonly #responses: WatchResponses
  readonly #searches: SearchPorts
  readonly #regions = new Map<RegionId, WatchedRegion>()
  readonly #recent = new RecentRanges()
  /** The number of polls that have not been answered. */
  #open = 0
  #isSweeping = false
  #changesSent = 0

  constructor(ports: WatchPorts) {
    this.#ports = ports
    this.#logBytesMax = knobValue(logBytes, ports.env.knobs)
    this.#responses = new WatchResponses(ports.env, ports.store, ports.rewinds, ports.memoryBytes)
    const scans = new ScanQueue(ports.env, () => defaultStreamSettings)
    this.#searches = { store: ports.store, scans, pageRows: this.#responses.limits.searchRows }
  }

  get #nowMs(): number {
    return this.#ports.env.clock.monotonicMs()
  }

  /** The ranges of a region's open polls, and of this store's recently answered ones. */
  watchedRanges(regionId: RegionId): KeyRange[] {
    return [...(this.#regions.get(regionId)?.polls.all ?? []), ...this.#recent.all(this.#nowMs)]
  }

  watch(request: Requests['KvWatch'], respond: RespondToWatch): void {
    const { context, start, end, after, afterKey, wanted, waitMs, bounds = [], withOldValues = false } = request
    const rewinds = this.#ports.rewinds()
    const position = pastRestore(positionOf(after, afterKey), rewinds, start)
    const { cursor } = position
    const refusal = checkBounds(start, end, cursor.key)
    if (refusal !== undefined) return respond(err(refusal))
    if (start[0] === rawMode) return respond(noVersions)
    const leader = this.#ports.store.leaderOf(context, singleKey(start))
    if (!leader.ok) return respond(leader)
    const { regionId } = context
    const led = this.#ports.resolved.get(regionId)
    if (leader.value !== undefined || led === undefined)
      return respond(err({ kind: 'NotLeader', regionId, leader: leader.value }))
    const tooOld = this.#responses.tooOld(cursor)
    if (tooOld !== undefined) return respond(tooOld)
    const range = { start, end: endWithin(end, led.region) }
    const history = this.#ports.store.ingestHistory(regionId)
    const { timestamps } = this.#ports
    const missed = historyRefusal(history, rewinds, range, position, timestamps) ?? floorRefusal(history, position)
    if (missed !== undefined) return respond(err(missed))
    if (this.#open >= openMax) return respond(overloaded)
    const ingestedTs = lastIngestTs(ingestsIn(history, range))
    const destroyed = ingestedTs === tsMax ? undefined : destructionRefusal(history, range, position)
    if (destroyed !== undefined) return respond(err(destroyed))
    this.#open++
    if (ingestedTs === tsMax) return this.#awaitIngest(position, Math.min(waitMs, againMs), respond)
    const suspects = suspectsOf(history, range, position)
    if (suspects.length > 0) {
      const search = { led, range, position: cursor.ts, suspects, countsLater: false }
      return this.#searchIngests(request, search, { cursor, seenTs: ingestedTs }, respond)
    }
    const region = this.#regionOf(led)
    if (ingestedTs > region.ingestedTs) this.#restartLog(region)
    region.ingestedTs = laterTs(region.ingestedTs, ingestedTs)
    const poll: Poll = {
      led,
      epoch: led.region.epoch,
      start,
      end: range.end,
      cursor,
      ingestedTs,
      wanted,
      withOldValues,
      untilMs: this.#nowMs + Math.min(waitMs, waitMsMax),
      respond: response => {
        this.#open--
        this.#recent.add(poll, this.#nowMs)
        respond(this.#checked(response, poll, position, history))
      },
    }
    region.usedAtMs = this.#nowMs
    this.#sweepSoon()
    if (bounds.length > 0) push(led, bounds)
    region.polls.add(poll)
    if (!this.#serve(region, poll)) this.#ports.followed.advanceSoon(region)
  }

  /** Serves a poll if its watch has missed none of the suspects. @param cleared  its position then, which spares later polls the search */
  #searchIngests(
    request: Requests['KvWatch'],
    search: SearchRequest,
    cleared: Position,
    respond: RespondToWatch,
  ): void {
    const untilMs = this.#nowMs + request.waitMs
    new IngestSearch(this.#searches, search, missed => {
      this.#open--
      if (!missed.ok) return respond(missed)
      if (missed.value !== undefined) return respond(err(missedIngest(missed.value, cleared)))
      const { ts: after, key: afterKey } = wireCursorOf(cleared)
      this.watch({ ...request, after, afterKey, waitMs: Math.max(0, untilMs - this.#nowMs) }, respond)
    })
  }

  /** Makes no progress while versions may still arrive in the range. The client polls again. */
  #awaitIngest(position: Position, waitMs: number, respond: RespondToWatch): void {
    this.#ports.env.setTimer(waitMs, () => {
      this.#open--
      respond(noProgress(position))
    })
  }

  /**
   * Discards a response if an ingest into its range may have begun since the poll arrived, or the store has learnt of a rewind.
   * The next poll then decides whether the watch can continue.
   * @param before  the region's ingest history when the poll arrived
   */
  #checked(response: WatchResponse, poll: Poll, position: Position, before: IngestHistory): WatchResponse {
    if (!response.ok) return response
    if (knownRewindGap(this.#ports.rewinds()?.rewoundMs ?? 0, position.cursor.ts)) return noProgress(position)
    const { store, resolved } = this.#ports
    const { led, epoch, ingestedTs } = poll
    const history = store.ingestHistory(led.region.regionId)
    // A replica that has been removed has an empty history.
    if (history !== before || store.termOf(led.region.regionId) === undefined) {
      const isUnaffected =
        resolved.isLed(led) &&
        led.region.epoch.version === epoch.version &&
        lastIngestTs(ingestsIn(history, poll)) === ingestedTs &&
        floorRefusal(history, position) === undefined &&
        suspectsOf(history, poll, position).length === 0
      if (!isUnaffected) return noProgress(position)
    }
    const { next, nextKey } = response.value
    if (ingestedTs <= position.cursor.ts) return response
    const { ts, key } = wireCursorOf({ cursor: { ts: next, key: nextKey }, seenTs: ingestedTs })
    return ok({ ...response.value, next: ts, nextKey: key, ingestedTs })
  }

  #regionOf(led: LedRegion): WatchedRegion {
    const { regionId } = led.region
    const known = this.#regions.get(regionId)
    if (known?.led === led) return known
    const region: WatchedRegion = {
      led,
      log: new ChangeLog(this.#logBytesMax),
      polls: new WatchPolls(),
      usedAtMs: 0,
      ingestedTs: tsZero,
      get isWaiting() {
        return isNeedy(region)
      },
      get resolvedTs() {
        return region.log.mark
      },
      // A log that is created during a round may lack commits above the round's timestamp.
      get generation() {
        return region.log
      },
      onCommits: changes => {
        region.log.add(changes)
        if (region.log.isOverfull) this.#restartLog(region)
      },
      onRound: (now, resolvedTs) => {
        region.log.begin(now)
        this.#resolve(region, resolvedTs ?? region.log.mark)
      },
    }
    this.#regions.set(regionId, region)
    this.#ports.followed.follow(region)
    return region
  }

  /** Responds to an active poll, or parks it if it can. @returns false: there is nothing to send yet */
  #serve(region: WatchedRegion, poll: Poll): boolean {
    const { log, polls } = region
    const { cursor, start, end, wanted, respond } = poll
    if (!log.reaches(cursor)) {
      if (cursor.ts > log.mark || (cursor.ts === log.mark && cursor.key.length === 0)) return false
      polls.delete(poll, log.mark)
      this.#responses.search(poll, log.mark, respond)
      return true
    }
    const part = log.after(cursor, start, end, this.#responses.limits.responseBytesMax)
    if (part.changes.length === 0 && (wanted === 0n || part.next.ts < wanted)) {
      poll.cursor = part.next
      if (wanted === 0n && part.next.ts === log.mark && part.next.key.length === 0) polls.park(poll)
      return false
    }
    polls.delete(poll, log.mark)
    this.#send(poll, part)
    return true
  }

  #send(poll: Poll, part: Part): void {
    this.#changesSent += part.changes.length
    this.#responses.send(poll, part, poll.respond)
  }

  /** Drops the region's changes. Its watchers continue from the stored versions, after a round has begun the new log. */
  #restartLog(region: WatchedRegion): void {
    region.polls.activateAll(region.log.mark)
    region.log = new ChangeLog(region.log.bytesMax)
    this.#ports.followed.advanceSoon(region)
  }

  // ---- region events

  /** Restarts the region's change log, so that watchers get the ingested versions from the engine. */
  onIngested(regionId: RegionId): void {
    const region = this.#regions.get(regionId)
    if (region !== undefined) this.#restartLog(region)
  }

  onFollowing(regionId: RegionId): void {
    const region = this.#regions.get(regionId)
    if (region !== undefined) this.#forget(region)
    this.#refuse(region, { kind: 'NotLeader', regionId, leader: undefined })
  }

  onSplit(regions: readonly Region[]): void {
    this.#refuse(this.#regions.get(regions.at(-1)!.regionId), { kind: 'EpochNotMatch', currentRegions: regions })
  }

  #forget(region: WatchedRegion): void {
    this.#regions.delete(region.led.region.regionId)
    this.#ports.followed.unfollow(region)
  }

  #refuse(region: WatchedRegion | undefined, error: ServerError): void {
    if (region === undefined || region.polls.size === 0) return
    const polls = region.polls.all
    for (const poll of polls) region.polls.delete(poll, region.log.mark)
    this.#ports.env.defer(() => {
      for (const { respond } of polls) respond(err(error))
    })
  }

  // --- advancing the resolved timestamp ----------------------------------------------------------------------------

  #resolve(region: WatchedRegion, ts: Ts): void {
    const { log, polls } = region
    const before = log.mark
    if (ts <= before) return
    let responses = 0
    for (const [{ items }, changes] of polls.affectedBy(log.resolve(ts))) {
      const part = firstPart(changes, afterAll(ts), this.#responses.limits.responseBytesMax)
      for (const poll of [...items]) {
        polls.delete(poll, before)
        this.#send(poll, part)
        responses++
      }
    }
    for (const poll of [...polls.active]) if (this.#serve(region, poll)) responses++
    this.#ports.followed.countResponses(responses)
  }

  #sweepSoon(): void {
    if (this.#isSweeping) return
    this.#isSweeping = true
    this.#ports.env.setTimer(sweepMs, () => {
      this.#isSweeping = false
      this.#sweep()
      if (this.#regions.size > 0) this.#sweepSoon()
    })
  }

  #sweep(): void {
    const nowMs = this.#nowMs
    this.#recent.sweep(nowMs)
    const bytesMax = watchMemory(this.#ports.memoryBytes).logs
    let bytes = 0
    for (const region of this.#regions.values()) {
      if (region.polls.size === 0 && nowMs - region.usedAtMs > idleMs) {
        this.#forget(region)
        continue
      }
      this.#followSafeTs(region)
      this.#expire(
        region,
        region.polls.all.filter(({ untilMs }) => untilMs <= nowMs),
      )
      bytes += region.log.bytes
      if (bytes > bytesMax) this.#restartLog(region)
    }
  }

  /**
   * Advances an idle region to its safe timestamp, without a request to PD. A newer leader's may refer to entries that are missing here.
   */
  #followSafeTs(region: WatchedRegion): void {
    const { led, log } = region
    const { store, safe, resolved } = this.#ports
    const { ts, index } = safe.of(led.region)
    if (!log.hasBegun || ts <= log.mark || index > led.index) return
    store.readReplica(contextOf(led), wholeRegion, index, viewed => {
      if (viewed.ok && resolved.isLed(led) && region.log === log) this.#resolve(region, ts)
    })
  }

  #expire({ led, log, polls }: WatchedRegion, expired: readonly Poll[]): void {
    if (expired.length === 0) return
    const blockers = this.#blockers(led)
    for (const [at, poll] of expired.entries()) {
      polls.delete(poll, log.mark)
      // Choose the latest polls, because the client of an earlier one may have left.
      const isResolver = at >= expired.length - resolversMax
      poll.respond(watchResponse({ changes: [], next: poll.cursor }, isResolver ? blockers : blockers.slice(0, 1)))
    }
  }

  /** A lock of each old transaction, starting with the one that holds watches back the furthest. */
  #blockers({ locks }: LedRegion): LockInfo[] {
    const old = locks.open.filter(({ startTs }) => this.#ports.timestamps.ageMs(startTs) > heldMsMin)
    const blockers: LockInfo[] = []
    let bytes = 0
    for (const txn of old.sort((left, right) => Number(left.commitsAbove - right.commitsAbove))) {
      const sample = sampleOf(txn)
      if (sample === undefined) continue
      const { key, lock } = sample
      bytes += key.length + lock.primary.length
      if (blockers.length === blockersMax || bytes > blockerBytesMax) break
      blockers.push({ ...lockInfo(key, lock), secondaries: [] })
    }
    return blockers
  }

  metrics(): Readonly<Record<string, number>> {
    let watchers = 0
    let bytes = this.#responses.backlogs.bytes
    for (const { polls, log } of this.#regions.values()) {
      watchers += polls.size
      bytes += log.bytes
    }
    return {
      txn_watched_regions: this.#regions.size,
      txn_watchers: watchers,
      txn_watch_bytes: bytes,
      txn_watch_changes_total: this.#changesSent,
    }
  }
}

const noProgress = (position: Position): WatchResponse => watchResponse({ changes: [], next: wireCursorOf(position) })

/** Records the lower bounds of commit timestamps that a watcher found at the primary keys of open transactions. */
function push({ locks }: LedRegion, bounds: readonly Ts[]): void {
  const byStart = new Map<Ts, Ts>()
  for (let at = 0; at + 1 < bounds.length; at += 2) byStart.set(bounds[at]!, bounds[at + 1]!)
  for (const txn of locks.open) raiseBound(txn, tsPrevious(byStart.get(txn.startTs) ?? txn.startTs))
}

const isNeedy = ({ log, polls }: WatchedRegion): boolean => polls.wanting > 0 || (polls.size > 0 && log.isPending)
