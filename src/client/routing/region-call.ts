import { unreachable } from '../../common/assert.js'
import type { Env, Timer } from '../../common/env.js'
import {
  heldIngestMsMax,
  isHeldIngest,
  isRegionError,
  refusesCertificate,
  type RequestError,
  type ServerError,
} from '../../common/errors.js'
import type { StoreId } from '../../common/ids.js'
import type { PeerRef } from '../../common/cluster/region.js'
import type { AbortListeners } from '../../transport/outgoing/abort-listeners.js'
import { PdRefusedError, PdUnavailableError } from '../../pd/api.js'
import type { CallFailure, CallResult, RpcChannel } from '../../transport/api.js'
import { noExtras } from '../../wire/context.js'
import type { RequestContext, RequestExtras, RpcName, Requests, Responses } from '../../wire/messages.js'
import { rowOf } from '../../wire/requests.js'
import type { Priority, ReadFrom } from '../arguments.js'
import { Backoff, type BackoffKind } from '../flow/backoff.js'
import {
  AbortedError,
  ClosedError,
  ClusterMismatchError,
  givenMsOf,
  InvalidArgumentError,
  KeyspaceReplacedError,
  LimitExceededError,
  MissedIngestError,
  oldServerError,
  OverloadedError,
  PdUnreachableError,
  TimeoutError,
  PermissionDeniedError,
  RefusedError,
  TooOldError,
  UndeterminedError,
  UnsupportedError,
  type KarstError,
} from '../errors.js'
import type { QueuedCall } from '../flow/call-queue.js'
import type { Counts } from '../counts.js'
import { Flight, isOverload, mayWaitForLock } from '../flow/flight.js'
import type { Lane } from '../flow/lane.js'
import type { CallDeadlines, WaitingCall } from './call-deadlines.js'
import { CallState, type CallKind, type Wait } from './call-state.js'
import type { Lifetime } from './lifetime.js'
import type { LocalStores } from './local-stores.js'
import { countRequest, Rank, sameDeadlineMs, sharesDeadline, type FirstCall } from '../progress.js'
import type { Refusals } from '../refusals.js'
import type { RegionCache } from './region-cache.js'
import type { Route } from './route.js'
import { reactTo, type Reaction } from './region-errors.js'
import type { RetryPauses } from '../flow/retry-pauses.js'
import type { Place, RouteFinder } from './route-finder.js'
import type { StorePool, StoreRefusal } from './store-pool.js'
import type { LaneChoice } from '../flow/store-window.js'
import type { ResponseTime } from '../flow/response-time.js'
import type { RequestMessage, Tracing } from '../tracing.js'

export type { CallKind }

/** `local` is `nearest` for a timestamp so old that a replica needs neither its leader nor PD. */
export type ReadSource = ReadFrom | 'local'

export interface CallSettings extends LaneChoice {
  readonly kind: CallKind
  /** The time limit for the whole call, including region lookups and retries. */
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
  /** For retryable requests: how long to wait without progress before trying another peer. Default: 2 s for reads, otherwise no limit. */
  readonly attemptMs?: number
  /**
   * For a request that the store ends itself when it makes no progress: how long to wait for its response while the
   * store responds to pings. What an attempt takes beyond `attemptMs` does not count against `timeoutMs`.
   */
  readonly waitMs?: number | undefined
  /** For transactional reads. If a follower cannot serve the read, it goes to the leader. Default `leader`. */
  readonly readFrom?: ReadSource | undefined
  readonly priority?: Priority | undefined
  /** For a request that may decide a commit: it is not sent if its response would probably come too late. */
  readonly responseTime?: ResponseTime | undefined
  /** Called for each attempt whose outcome is unknown. */
  readonly onUndetermined?: (() => void) | undefined
}

/** The settings for a further request of the same call. */
export const withTimeLeft = (settings: CallSettings, timeoutMs: number): CallSettings => ({
  ...settings,
  timeoutMs,
  givenMs: givenMsOf(settings),
})

/** Builds the request for one region. Returns undefined if the region no longer matches the caller's plan. */
export type Build<N extends RpcName> = (context: RequestContext, route: Route) => Requests[N] | undefined

export type Outcome<N extends RpcName> =
  | { readonly kind: 'done'; readonly value: Responses[N]; readonly route: Route }
  /** `build` rejected the route, so plan again. `mayHaveHappened`: an earlier attempt of an idempotent write has an unknown outcome. */
  | { readonly kind: 'reroute'; readonly mayHaveHappened: boolean }
  | { readonly kind: 'failed'; readonly error: KarstError }

export interface CallParts {
  readonly env: Env
  readonly cache: RegionCache
  readonly finder: RouteFinder
  readonly pool: StorePool
  readonly lifetime: Lifetime
  readonly aborts: AbortListeners
  readonly localStores: LocalStores
  readonly retries: RetryPauses
  readonly refusals: Refusals
  readonly deadlines: CallDeadlines
  readonly counts: Counts
  readonly tracing?: Tracing | undefined
  readonly isMaintenance?: boolean | undefined
  /** Returns `RequestExtras.restoreRun`. */
  readonly restoreRun?: () => number | undefined
}

interface QueuedAttempt extends QueuedCall {
  readonly lane: Lane
  readonly route: Route
  readonly peer: PeerRef
}

/** A read tries another peer after this long without a response, because the leader may be paused or partitioned. */
const readAttemptMs = 2000
/** An attempt gets at least this long for each request ahead of it. Repeating a queued request would only lengthen the store's queue. */
const queuedRequestMs = 1
/** Nothing is sent with less time left than this, because a write would most likely end undetermined. */
const attemptMsMin = 10
/** With less time left, a write is not retried on a full disk. Space rarely returns so soon, and a late response would hide the cause. */
const diskFullLeftMsMin = 800
const noResponse = 'no response'
const ofReplica: RequestExtras = { ...noExtras, readMode: 'replica' }
const ofPriority: Readonly<Record<Priority, RequestExtras | undefined>> = {
  normal: undefined,
  low: { ...noExtras, priority: 'low' },
  high: { ...noExtras, priority: 'high' },
}
const ofLaterStep: RequestExtras = { ...noExtras, continues: true }
/** Errors that mean only that this replica cannot serve the read now. They say nothing about the route. */
const replicaTroubles: ReadonlySet<ServerError['kind']> = new Set<ServerError['kind']>([
  'ReadIndexNotReady',
  'DataIsNotReady',
  'ServerIsBusy',
  'RegionNotInitialized',
  'StaleCommand',
  'MaxTimestampNotSynced',
  'DeadlineExceeded',
])
/** A replica that takes this long to fail a read has probably waited for a leader that it cannot reach. */
const slowReplicaMs = 500
/** The most consecutive retries without a back-off. More would spin between stores that redirect to each other. */
const hopsMax = 4
/** After this many requests, a transaction's reads queue like new calls. Workers that share one would otherwise crowd those out. */
const preferredReadsMax = 64
const queueIsLong = 'too many calls are queued in the client'
const refusalText = (storeId: StoreId, reason: string): string => `ServerIsBusy at store ${storeId}: ${reason}`

/**
 * One request to one region, retried until it succeeds or times out. `#attempt` finds a route and a channel, and sends. Each
 * response leads to `#finish`, or to another `#attempt`, at once or after a back-off. CallState has the states.
 */
export class RegionCall<N extends RpcName> implements WaitingCall {
  readonly #parts: CallParts
  readonly #name: N
  readonly #place: Place
  readonly #build: Build<N>
  readonly #settings: CallSettings
  readonly #done: (outcome: Outcome<N>) => void
  readonly #state: CallState
  #message: RequestMessage | undefined
  #deadlineMs: number
  #heldUntilMs: number | undefined
  #backoff: Backoff | undefined
  #hops = 0
  /** The attempts that ran out of time. */
  #lateAttempts = 0
  /** The last attempt went to an overloaded store, with less than half of the call's time. */
  #isSentLate = false
  /** Set while the attempt is a replica read, which the peer serves whether or not it leads. */
  #replica: PeerRef | undefined
  #replicaAtMs = 0
  #skipsReplicas = false
  #obstacle = noResponse
  #pdError: unknown
  /** The lane of the last attempt. */
  #lane: Lane | undefined
  /** Set while the call is queued in a lane. */
  #queued: QueuedAttempt | undefined
  /** Set while other requests of the same transaction or batch wait for this one. */
  #asFirst: FirstCall | undefined
  /** The store that refused the last attempt for overload. */
  #refusedBy: StoreId | undefined
  /** See `#arm`. */
  #isArmed = false
  #pause: Timer | undefined
  #onAbort: (() => void) | undefined

  constructor(
    parts: CallParts,
    name: N,
    place: Place,
    build: Build<N>,
    settings: CallSettings,
    done: (outcome: Outcome<N>) => void,
  ) {
    this.#parts = parts
    this.#name = name
    this.#place = place
    this.#build = build
    this.#settings = settings
    this.#done = done
    this.#state = new CallState(settings.kind)
    this.#deadlineMs = parts.env.clock.monotonicMs() + settings.timeoutMs
  }

  /**
   * A write's limit doubles with each late attempt. On slow disks it waits longer than the limit for its latches, and each retry
   * would join the end of that queue again, behind its own transaction's heartbeats.
   */
  get #attemptMs(): number {
    const { attemptMs, kind } = this.#settings
    return kind === 'read' ? (attemptMs ?? readAttemptMs) : (attemptMs ?? Infinity) * 2 ** this.#lateAttempts
  }

  /** `done` runs once. It runs synchronously only if `build` rejects the first route, the signal is aborted or no time is left. */
  start(message?: RequestMessage): void {
    this.#message = message
    this.#attempt()
  }

  #attempt(): void {
    if (this.#settings.signal?.aborted) return this.#abort()
    const route = this.#parts.finder.find(this.#place)
    if (route === undefined) return this.#load()
    this.#approach(route)
  }

  #approach(route: Route): void {
    const { cache } = this.#parts
    const { readFrom = 'leader' } = this.#settings
    this.#replica = readFrom === 'leader' ? undefined : this.#replicaOf(route, readFrom)
    const peer = this.#replica ?? route.leader ?? this.#guessLeader(route)
    if (peer === undefined) {
      cache.invalidate(route)
      return this.#wait('regionMiss', 'the region has no voters')
    }
    const channel = this.#channelTo(peer)
    if (channel !== undefined) this.#send(channel, route, peer)
    else this.#connect(route, peer)
  }

  #channelTo(peer: PeerRef): RpcChannel | undefined {
    const channel = this.#parts.pool.ready(peer.storeId)
    // A write that cannot be repeated would end undetermined on a dead connection, so a ping goes first.
    return this.#settings.kind === 'write' && channel?.isUnproven === true ? undefined : channel
  }

  #guessLeader(route: Route): PeerRef | undefined {
    const { pool } = this.#parts
    return route.target(storeId => pool.isSuspect(storeId) || pool.isUnfit(storeId, true))
  }

  #connect(route: Route, peer: PeerRef): void {
    this.#arm('connecting')
    this.#parts.pool.connect(peer.storeId, connected => {
      if (!this.#state.resumes('connecting')) return
      if (connected !== undefined) return this.#send(connected, route, peer)
      const { pool, finder } = this.#parts
      if (this.#parts.lifetime.isClosed) return this.#fail(new ClosedError())
      // One store may only be behind the others in its settings, its grants or its release.
      const refusals = route.region.peers.map(({ storeId }) => pool.refusalOf(storeId))
      const refusal = refusals.find(one => one !== undefined)
      if (refusal !== undefined && (!refusals.includes(undefined) || pool.pdRefusal !== undefined))
        return this.#fail(refusalError(refusal))
      this.#leave(route, peer)
      // The cached route may lack a store that joined the region later, so refresh it from PD.
      if (route.missed()) finder.refresh(route)
      this.#hop('storeLost', refusal?.reason ?? pool.pdRefusal ?? `store ${peer.storeId} is unreachable`)
    })
  }

  /** Chooses the peer for a replica read. Returns undefined to use the leader, as every second attempt does. */
  #replicaOf(route: Route, readFrom: ReadSource): PeerRef | undefined {
    this.#skipsReplicas = !this.#skipsReplicas
    if (!this.#skipsReplicas) return undefined
    const { env, pool, finder } = this.#parts
    const isStale = readFrom === 'local'
    const isUnfit = (storeId: StoreId): boolean => pool.isUnfit(storeId, isStale)
    this.#replicaAtMs = env.clock.monotonicMs()
    if (readFrom === 'follower') return route.replica(isUnfit)
    const follower = route.nearest(isUnfit, storeId => pool.nearness(storeId))
    const nearest = follower ?? route.leader
    if (nearest === undefined || pool.hasNearer(nearest.storeId)) finder.review(route, this.#replicaAtMs, isStale)
    // A partitioned leader has no lease, but it still serves stale reads as a replica.
    return isStale ? nearest : follower
  }

  #load(): void {
    this.#arm('locating')
    this.#parts.finder.load(
      this.#place,
      (route, error) => {
        if (!this.#state.resumes('locating')) return
        this.#pdError = error
        if (route !== undefined) return this.#approach(route)
        if (this.#parts.lifetime.isClosed) return this.#fail(new ClosedError())
        const denial = pdDenial(error)
        if (denial !== undefined) return this.#fail(denial)
        if (error === undefined) this.#wait('pd', 'no region holds the key yet')
        else this.#wait('pd', error instanceof Error ? error.message : 'PD does not answer')
      },
      this.#settings.readFrom === 'local',
    )
  }

  #send(channel: RpcChannel, route: Route, peer: PeerRef): void {
    const { responseTime, progress } = this.#settings
    if (progress?.first !== undefined && progress.first !== this.#asFirst)
      return this.#follow(progress.first, route, peer)
    const window = this.#parts.pool.window(peer.storeId)
    const nowMs = this.#nowMs
    const lane = (this.#lane = window.laneOf(rowOf(this.#name), this.#settings, nowMs))
    const rank = this.#rankIn(lane, nowMs)
    if (lane?.admits(rank) === false) return this.#enqueue(lane, rank, route, peer)
    if (window.isFull) {
      this.#obstacle = `too many requests to store ${peer.storeId} are in flight`
      this.#arm('windowFull')
      return window.wait(() => {
        if (this.#state.resumes('windowFull')) this.#attempt()
      })
    }
    let timeoutMs = this.#settings.timeoutMs
    if (this.#isArmed || this.#hops > 0) {
      timeoutMs = Math.ceil(this.#deadlineMs - nowMs)
      if (timeoutMs < attemptMsMin) return this.#expire()
    }
    // Once the outcome is unknown, another attempt can only help.
    if (responseTime !== undefined && !this.#state.mayHaveHappened) {
      if (timeoutMs < responseTime.marginMs(givenMsOf(this.#settings))) {
        if (this.#obstacle === noResponse) this.#obstacle = 'too little time was left to commit'
        return this.#expire()
      }
    }
    const attemptMs = Math.max(this.#attemptMs, window.inFlight * queuedRequestMs)
    let limitMs = timeoutMs
    if (timeoutMs > attemptMs) timeoutMs = attemptMs
    const context = route.context(peer, timeoutMs, limitMs)
    const extras = this.#extrasFor(lane, rank)
    const request = this.#build(extras === undefined ? context : { ...context, extras }, route)
    if (request === undefined) return this.#finish({ kind: 'reroute', mayHaveHappened: this.#state.mayHaveHappened })
    this.#state.send()
    if (this.#message !== undefined) {
      this.#message.attempts++
      Object.assign(this.#message, { regionId: route.region.regionId, storeId: peer.storeId })
    }
    this.#refusedBy = undefined
    this.#isSentLate = lane?.isLimited === true && limitMs <= attemptMs && 2 * limitMs < givenMsOf(this.#settings)
    const { signal, waitMs, bytes = 0 } = this.#settings
    const flight =
      lane &&
      new Flight(this.#parts.env, {
        window,
        lane,
        channel,
        rank,
        bytes,
        writes: rowOf(this.#name).writes,
        waitsForLock: mayWaitForLock(this.#name, request),
        isRaw: this.#name.startsWith('Raw'),
        limitMs: givenMsOf(this.#settings),
        sentAtMs: nowMs,
      })
    if (progress !== undefined) countRequest(progress, { atMs: nowMs, deadlineMs: this.#deadlineMs, lane })
    const dueAtMs = waitMs === undefined ? undefined : nowMs + timeoutMs
    if (waitMs !== undefined) timeoutMs = limitMs = waitMs
    channel.send(this.#name, request, { timeoutMs, limitMs, signal, upload: flight }, result => {
      const endMs = this.#nowMs
      if (result.answered && result.result.ok) this.#settings.responseTime?.observe(endMs - nowMs)
      flight?.observe(result, endMs)
      if (this.#state.resumes('sent')) {
        if (dueAtMs !== undefined) this.#postpone(endMs - dueAtMs)
        this.#take(result, route, peer)
      }
      window.leave()
      flight?.leave()
    })
    window.enter()
    if (this.#asFirst !== undefined) this.#releaseFollowers(false)
  }

  get #nowMs(): number {
    return this.#parts.env.clock.monotonicMs()
  }

  #extrasFor(lane: Lane | undefined, rank: Rank): RequestExtras | undefined {
    let extras = this.#replica === undefined ? ofPriority[this.#settings.priority ?? 'normal'] : ofReplica
    if (this.#parts.isMaintenance === true) extras = { ...(extras ?? noExtras), isMaintenance: true }
    if (this.#parts.restoreRun !== undefined) extras = { ...(extras ?? noExtras), restoreRun: this.#parts.restoreRun() }
    const mayQueue = lane !== undefined && (lane.isLimited || lane.inFlight >= lane.size.least)
    const continues = mayQueue && rank === Rank.continuing && this.#settings.progress?.stage === 'served'
    if (!continues) return extras
    return extras === undefined ? ofLaterStep : { ...extras, continues }
  }

  /**
   * A later step goes first if the earlier ones have used its time, or if calls are failing. Otherwise it has a time limit of its own,
   * and waits its turn: if it went first, a new call would have to wait for all steps of every transaction ahead of it.
   */
  #rankIn(lane: Lane | undefined, nowMs: number): Rank {
    const { progress, priority = 'normal' } = this.#settings
    const row = rowOf(this.#name)
    if (row.priority === 'finishing') return Rank.finishing
    if (progress === undefined || progress.stage === 'new') return Rank[priority]
    if (!row.writes && progress.requests > preferredReadsMax) return Rank[priority]
    const goesFirst =
      sharesDeadline(progress, this.#deadlineMs) || lane?.sheds(givenMsOf(this.#settings), nowMs) === true
    return goesFirst ? Rank.continuing : Rank[priority]
  }

  /** Waits for a place in the lane, or fails if the call could not be sent in time. */
  #enqueue(lane: Lane, rank: Rank, route: Route, peer: PeerRef): void {
    const { progress, kind } = this.#settings
    const { storeId } = peer
    const isNew = progress?.stage === 'new'
    const queued: QueuedAttempt = {
      rank,
      limitMs: givenMsOf(this.#settings),
      deadlineMs: this.#deadlineMs,
      writes: kind !== 'read',
      stage: progress === undefined ? 'only' : isNew ? 'first' : 'later',
      owner: this,
      previous: undefined,
      next: undefined,
      lane,
      route,
      peer,
    }
    const isQueued = lane.enqueue(queued)
    if (isNew) progress.first = this.#asFirst ??= { storeId, deadlineMs: this.#deadlineMs, followers: [] }
    if (!isQueued) return this.#refuse(storeId)
    this.#queued = queued
    this.#obstacle = lane.isLimited ? queueIsLong : `too many requests to store ${storeId} are in flight`
    this.#arm('queued')
  }

  onTurn(isInTime: boolean): void {
    if (!this.#state.resumes('queued')) return
    const { lane, route, peer } = this.#queued!
    this.#queued = undefined
    if (!isInTime) return this.#refuse(peer.storeId)
    if (lane.isLimited) this.#refusedBy = peer.storeId
    this.#resume(route, peer)
  }

  /** Fails the call soon. If it has waited and its deadline comes sooner, it fails then, with the same error. */
  #refuse(storeId: StoreId): void {
    this.#obstacle = queueIsLong
    this.#refusedBy = storeId
    const fail = (): void => {
      if (this.#state.resumes('refused')) this.#overloaded(storeId, queueIsLong)
    }
    this.#state.wait('refused')
    this.#parts.refusals.add(fail, !this.#isArmed)
  }

  /** Waits until the first request of the same transaction or batch is sent, and fails with it unless this call has more time. */
  #follow({ storeId, deadlineMs, followers }: FirstCall, route: Route, peer: PeerRef): void {
    this.#obstacle = queueIsLong
    this.#refusedBy = storeId
    this.#arm('following')
    followers.push(isRefused => {
      if (!this.#state.resumes('following')) return
      this.#refusedBy = undefined
      if (isRefused && this.#deadlineMs < deadlineMs + sameDeadlineMs) this.#overloaded(storeId, queueIsLong)
      else this.#resume(route, peer)
    })
  }

  #releaseFollowers(isRefused: boolean): void {
    const { followers } = this.#asFirst!
    this.#asFirst = this.#settings.progress!.first = undefined
    for (const follower of followers) follower(isRefused)
  }

  /** Sends to the peer that the call has queued for, unless the route has changed meanwhile. */
  #resume(route: Route, peer: PeerRef): void {
    const channel = this.#channelTo(peer)
    if (channel !== undefined && route.isCurrent && (route.isLedBy(peer) || peer === this.#replica))
      this.#send(channel, route, peer)
    else this.#attempt()
  }

  #overloaded(storeId: StoreId, obstacle: string): void {
    const { pool, counts } = this.#parts
    const isSilent = pool.ready(storeId)?.isSilent === true
    const refusal = obstacle === queueIsLong ? pool.window(storeId).refusalAt(this.#nowMs) : undefined
    let cause = refusal === undefined ? obstacle : `${obstacle}, after ${refusalText(storeId, refusal)}`
    if (isSilent) cause += ', and the store does not respond: it may also be down'
    counts.add('client_overloaded_calls_total')
    this.#fail(pool.window(storeId).overloadedError(this.#nowMs, givenMsOf(this.#settings), `store ${storeId}`, cause))
  }

  #postpone(byMs: number): void {
    const { deadlines } = this.#parts
    if (this.#isArmed) deadlines.delete(this)
    this.#deadlineMs += Math.max(0, byMs)
    if (this.#isArmed) deadlines.add(this)
  }

  /** A store that holds an ingest is working, so the call gets its whole time again, within `heldIngestMsMax`. */
  #restartTimeLimit(): void {
    const fromMs = Math.min(this.#nowMs, (this.#heldUntilMs ??= this.#nowMs + heldIngestMsMax))
    this.#postpone(fromMs + this.#settings.timeoutMs - this.#deadlineMs)
  }

  #take(result: CallResult<N>, route: Route, peer: PeerRef): void {
    if (!result.answered) return this.#onFailure(result.failure, route, peer)
    const response = result.result
    if (!response.ok) return this.#onError(response.error, route, peer)
    const { progress } = this.#settings
    if (progress !== undefined) progress.stage = 'served'
    if (route.isContradicted && this.#replica === undefined) this.#parts.cache.confirm(route)
    this.#finish({ kind: 'done', value: response.value, route })
  }

  #onFailure(failure: CallFailure, route: Route, peer: PeerRef): void {
    const reason = `${failure.kind} at store ${peer.storeId}: ${failure.reason}`
    const isOpen = failure.sent && this.#settings.kind !== 'read'
    if (failure.kind === 'Aborted') {
      if (isOpen) this.#state.onUnknownOutcome()
      return this.#abort()
    }
    if (failure.kind === 'Timeout') this.#lateAttempts++
    // Such a timeout says nothing about the leader. Without a leader, the route would send all queued calls to the followers.
    const isOverdue =
      failure.kind === 'Timeout' && this.#isSentLate && this.#parts.pool.ready(peer.storeId)?.isSilent !== true
    if (isOverdue) this.#refusedBy = peer.storeId
    else if (failure.kind !== 'QueueFull') this.#leave(route, peer)
    if (failure.kind === 'ConnectionLost' || failure.kind === 'Refused') this.#parts.pool.lost(peer.storeId)
    else if (failure.kind === 'Timeout' && this.#replica !== undefined) this.#parts.pool.doubt(peer.storeId)
    if (failure.sent) this.#settings.onUndetermined?.()
    if (isOpen && !this.#outlives(reason)) return
    if (this.#parts.lifetime.isClosed) return this.#fail(new ClosedError())
    if (failure.kind === 'QueueFull') return this.#wait('busy', reason)
    this.#hop(isOpen ? 'undetermined' : 'storeLost', reason)
  }

  #onError(error: ServerError, route: Route, peer: PeerRef): void {
    const isReplicaRead = this.#replica !== undefined
    if (isReplicaRead && this.#isOfReplica(error, route, peer))
      return this.#hop('readIndex', `${error.kind} at store ${peer.storeId}`)
    if (isOverload(error)) {
      this.#refusedBy = peer.storeId
      return this.#wait('busy', refusalText(peer.storeId, error.reason), error.backoffMs)
    }
    if (isHeldIngest(error)) this.#restartTimeLimit()
    if (isRegionError(error)) {
      const reaction = reactTo(error, route, peer, this.#parts, isReplicaRead)
      // The cached route was stale and the replica is not at fault, so try replica reads again.
      if (isReplicaRead && !route.isCurrent) this.#skipsReplicas = false
      return this.#react(reaction)
    }
    if (error.kind === 'Undetermined') {
      this.#settings.onUndetermined?.()
      if (this.#outlives(error.reason)) this.#wait('undetermined', error.reason)
      return
    }
    if (error.kind === 'DeadlineExceeded' && this.#attemptMs < Infinity) {
      this.#lateAttempts++
      return this.#wait('stale', `the deadline expired at store ${peer.storeId}`)
    }
    if (error.kind === 'DeadlineExceeded') this.#obstacle = `the deadline expired at store ${peer.storeId}`
    this.#fail(errorOf(error, givenMsOf(this.#settings), this.#obstacle))
  }

  /** Handles an error that concerns only the replica that was read. @returns false for any other error */
  #isOfReplica(error: ServerError, route: Route, peer: PeerRef): boolean {
    const { env, pool, cache, finder } = this.#parts
    const nowMs = env.clock.monotonicMs()
    if (error.kind === 'RegionNotFound' || error.kind === 'MismatchPeerId') {
      if (this.#settings.readFrom === 'local' && cache.doubt(route)) this.#skipsReplicas = false
      else finder.review(route, nowMs, false)
      return true
    }
    if (error.kind === 'ReadIndexNotReady' && nowMs - this.#replicaAtMs >= slowReplicaMs) pool.doubt(peer.storeId)
    return (
      replicaTroubles.has(error.kind) ||
      (error.kind === 'NotLeader' && error.leader === undefined && !route.isLedBy(peer))
    )
  }

  #react(reaction: Reaction): void {
    if (reaction.then === 'fail') this.#fail(reaction.error)
    else if (reaction.then === 'hop') this.#hop(reaction.pause, reaction.reason)
    else this.#wait(reaction.pause, reaction.reason, reaction.leastMs)
  }

  /** Records an attempt with an unknown outcome. @returns false if that ends the call */
  #outlives(reason: string): boolean {
    if (this.#state.onUnknownOutcome()) return true
    this.#fail(new UndeterminedError(reason))
    return false
  }

  /** Stops treating the peer as the leader. */
  #leave(route: Route, peer: PeerRef): void {
    if (route.isLedBy(peer)) route.setLeader(undefined)
  }

  /** Retries at once, but backs off after every `hopsMax` such retries. */
  #hop(pause: BackoffKind, reason: string): void {
    if (this.#parts.lifetime.isClosed) return this.#fail(new ClosedError())
    this.#hops++
    if (this.#hops % (hopsMax + 1) === 0) return this.#wait(pause, reason)
    this.#obstacle = reason
    if (this.#parts.env.clock.monotonicMs() >= this.#deadlineMs) return this.#expire()
    this.#parts.retries.add(pause, 0)
    this.#attempt()
  }

  #wait(kind: BackoffKind, reason: string, leastMs = 0): void {
    if (this.#parts.lifetime.isClosed) return this.#fail(new ClosedError())
    this.#obstacle = reason
    this.#backoff ??= new Backoff(this.#parts.env.random, this.#parts.retries)
    const leftMs = this.#deadlineMs - this.#parts.env.clock.monotonicMs()
    if (leftMs <= attemptMsMin) return this.#expire()
    this.#arm('backingOff')
    if (kind === 'diskFull' && leftMs < diskFullLeftMsMin) return
    // Delays shrink towards the deadline, so that a late recovery is not missed.
    const pauseMs = Math.min(this.#backoff.nextMs(kind, leastMs), leftMs / 2)
    this.#pause = this.#parts.env.setTimer(pauseMs, () => {
      this.#pause = undefined
      if (this.#state.resumes('backingOff')) this.#attempt()
    })
  }

  /** Begins a wait. From the first on, the call watches its deadline and signal itself. While a request is in flight, the channel does. */
  #arm(wait: Wait): void {
    this.#state.wait(wait)
    if (this.#isArmed) return
    this.#isArmed = true
    this.#parts.deadlines.add(this)
    if (this.#settings.signal !== undefined) this.#watchSignal(this.#settings.signal)
  }

  #watchSignal(signal: AbortSignal): void {
    this.#onAbort = () => {
      if (this.#state.interrupts()) this.#abort()
    }
    this.#parts.aborts.add(signal, this.#onAbort)
  }

  get deadlineMs(): number {
    return this.#deadlineMs
  }

  onDeadline(): void {
    if (this.#state.expires()) this.#expire()
  }

  onClientClosed(): void {
    if (this.#state.interrupts()) this.#fail(new ClosedError())
  }

  #abort(): void {
    this.#fail(new AbortedError({ cause: this.#settings.signal?.reason }))
  }

  #expire(): void {
    if (this.#queued?.lane.isLimited === true) {
      this.#refusedBy = this.#queued.peer.storeId
      this.#obstacle = queueIsLong
    }
    if (this.#refusedBy !== undefined) this.#lane?.onExpired(givenMsOf(this.#settings))
    if (this.#refusedBy !== undefined) return this.#overloaded(this.#refusedBy, this.#obstacle)
    const { pdRefusal } = this.#parts.pool
    if (pdRefusal !== undefined && this.#lane === undefined) return this.#fail(new PermissionDeniedError(pdRefusal))
    if (this.#pdError !== undefined) {
      return this.#fail(new PdUnreachableError(this.#obstacle, { cause: this.#pdError }))
    }
    this.#fail(new TimeoutError(givenMsOf(this.#settings), this.#obstacle))
  }

  #fail(error: KarstError): void {
    this.#finish({ kind: 'failed', error: this.#state.errorFor(error) })
  }

  #finish(outcome: Outcome<N>): void {
    this.#state.finish()
    this.#queued?.lane.withdraw(this.#queued)
    this.#queued = undefined
    if (this.#isArmed) this.#parts.deadlines.delete(this)
    this.#pause?.cancel()
    if (this.#onAbort) this.#parts.aborts.remove(this.#settings.signal!, this.#onAbort)
    if (this.#asFirst !== undefined)
      this.#releaseFollowers(outcome.kind === 'failed' && outcome.error instanceof OverloadedError)
    this.#done(outcome)
  }
}

const refusalError = ({ code, address, reason }: StoreRefusal): KarstError =>
  code === 'TooOld' ? oldServerError(address, reason) : new PermissionDeniedError(reason)

export function errorOf(error: RequestError, timeoutMs: number, obstacle: string): KarstError {
  switch (error.kind) {
    case 'LimitExceeded':
      return new LimitExceededError(error.limit, error.actual, error.max)
    case 'InvalidArgument':
      if (error.code === 'MissedIngest') return new MissedIngestError(error.reason)
      if (error.code === 'KeyspaceReplaced') return new KeyspaceReplacedError(error.reason)
      return new InvalidArgumentError(error.reason, error.code && { cause: error.code })
    case 'ClusterIdMismatch':
      return new ClusterMismatchError(error.requested, error.actual)
    case 'DeadlineExceeded':
      return new TimeoutError(timeoutMs, obstacle)
    case 'Unimplemented':
      return new UnsupportedError(error.what)
    case 'PermissionDenied':
      return new PermissionDeniedError(error.reason)
    case 'BelowSafePoint':
      return new TooOldError(error.safeTs)
    case 'OtherFailure':
      return new RefusedError(error.reason)
    default:
      return unreachable(error, 'request error')
  }
}

/**
 * The error to end a call with if PD is too old, or has denied its route lookup, as it does for a keyspace that the certificate has no
 * grant for.
 */
export function pdDenial(error: unknown): PermissionDeniedError | UnsupportedError | undefined {
  if (error instanceof UnsupportedError) return error
  if (error instanceof PdUnavailableError && refusesCertificate(error.refusal))
    return new PermissionDeniedError(error.message)
  const refusal = error instanceof PdRefusedError ? error.error : undefined
  return refusal?.kind === 'PermissionDenied' ? new PermissionDeniedError(refusal.reason) : undefined
}
