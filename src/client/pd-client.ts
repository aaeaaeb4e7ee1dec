import { unreachable } from '../common/assert.js'
import { copyBytes, emptyBytes } from '../common/encoding/bytes.js'
import type { Env, Timer } from '../common/env.js'
import type { DialRefusal, ServerError } from '../common/errors.js'
import { composeTs, type RegionId, type StoreId, type Ts } from '../common/ids.js'
import type { Region } from '../common/cluster/region.js'
import { backoffMs } from '../common/flow/backoffs.js'
import {
  PdRefusedError,
  PdUnavailableError,
  type KeyspaceChange,
  type KeyspaceQuery,
  type PdClient,
  type PdPath,
  type StoreIncarnation,
} from '../pd/api.js'
import type {
  ClusterHealth,
  GcStatus,
  LedRegions,
  Member,
  Operator,
  PlacementReport,
  RegionBeat,
  RegionRoute,
  Requests,
  Responses,
  RouteAnswer,
  PdPosition,
  RpcName,
  StoreMeta,
  StoreStats,
} from '../wire/messages.js'
import type { Explanation, HotRegion, OperatorRecord, Rejection, SchedulingStatus } from '../wire/schedule-messages.js'
import { InvalidArgumentError, oldServerError } from './errors.js'
import { isOverload } from './flow/flight.js'
import { PdLeader, searchMsMax, type PdLeaderOptions } from './pd-leader.js'
import { PdWrites } from './pd-writes.js'
import { nextSample } from './wall-time.js'
import { RetryBudget } from './flow/retry-budget.js'
import { WindowSize } from './flow/window-size.js'

export interface PdClientOptions extends PdLeaderOptions {
  /** How long a call retries before it rejects. Default 15 s. */
  readonly deadlineMs?: number
  /** Until the leader first responds, up to 30 s of resolving names do not count against `deadlineMs`. Default false. */
  readonly awaitsLookUps?: boolean
}

const defaultDeadlineMs = 15_000
/** The most time for resolving names that a deadline does not count, and the steps in which it is measured. */
const lookUps = { msMax: 30_000, stepMs: 100 }
const defaultAttemptMs = 3_000
/** The most that a store's registration waits beyond the usual time limit. */
const registrationMsMax = 120_000
const backoffMsMin = 20
const backoffMsMax = 120
/** The most timestamps in one request, as in TiKV's clients. Larger batches gain nothing. */
const tsoBatchMax = 10_000
/** The window for batches of timestamps: its largest size, and its target beyond the round trip to PD. */
const tsoWindow = { most: 16_000, targetMs: 100 }
/** While the window is full, requests for timestamps gather into one batch, for at most this long. */
const tsoGatherMs = 100
/** The pause after a refusal for overload, once the retry budget is used up. */
const unbudgetedRetryMs = 500

type Attempt<N extends RpcName> =
  | { readonly kind: 'answer'; readonly value: Responses[N] }
  | { readonly kind: 'refused'; readonly error: ServerError }
  | {
      readonly kind: 'retry'
      readonly reason: string
      readonly refusal?: DialRefusal | undefined
      readonly lostLeader: boolean
      readonly isLate?: boolean
      readonly leastMs?: number
    }

interface Deadline {
  readonly atMs: number
  /** How much later look-ups may still set it. */
  readonly spareMs: number
}

interface TsoWaiter {
  readonly count: number
  readonly resolve: (first: Ts) => void
  readonly reject: (error: Error) => void
}

export function createPdClient(options: PdClientOptions): PdClient {
  return new RemotePdClient(options)
}

/** PD waits for the stores before it responds to a change of a keyspace. A repeated `create` would find its own keyspace, and fail. */
const keyspaceChangeMs = 5_000

/** The wire would wrap a larger number around, to that of another keyspace. */
function toUint32(value: number, what: string): number {
  if (value >>> 0 !== value) throw new InvalidArgumentError(`${what} must be a keyspace's number, not ${value}`)
  return value
}

/**
 * A PdClient over RPC. Every request is safe to repeat, so failures are retried at the current leader, with jittered back-off,
 * until the deadline. Calls fail earlier, with UnsupportedError, if PD runs a release that is too old.
 */
class RemotePdClient extends PdWrites implements PdClient {
  readonly #env: Env
  readonly #deadlineMs: number
  readonly #attemptMs: number
  readonly #leader: PdLeader
  readonly #awaitsLookUps: boolean
  readonly #isNode: boolean
  /** How much longer than usual the next registration waits. */
  #registrationExtraMs = 0
  #isClosed = false
  #onClose = new Set<() => void>()
  #tsoWaiting: TsoWaiter[] = []
  #isTsoDeferred = false
  readonly #tsoWindow: WindowSize
  #tsoInFlight = 0
  #tsoGathering: Timer | undefined
  readonly #retries = new RetryBudget()
  #lastTs = 0n as Ts

  constructor(options: PdClientOptions) {
    super((name, request) => this.#call(name, request))
    this.#env = options.env
    this.#deadlineMs = options.deadlineMs ?? defaultDeadlineMs
    this.#attemptMs = options.attemptMs ?? defaultAttemptMs
    this.#awaitsLookUps = options.awaitsLookUps === true
    this.#isNode = options.isNode === true
    this.#leader = new PdLeader(options)
    this.#tsoWindow = new WindowSize(tsoWindow.most, options.env.knobs)
  }

  get clusterId(): bigint {
    return this.#leader.clusterId
  }
  get path(): PdPath {
    return this.#leader
  }
  answering(clusterId: bigint): Promise<readonly string[]> {
    return this.#leader.answering(clusterId)
  }
  obey(generation: number): void {
    this.#leader.obey(generation)
  }

  get #nowMs(): number {
    return this.#env.clock.monotonicMs()
  }

  // --- retries -----------------------------------------------------------------------------------------------------

  #call<N extends RpcName>(name: N, request: Requests[N], extraMs = 0): Promise<Responses[N]> {
    const deadline = { atMs: this.#nowMs + this.#deadlineMs + extraMs, spareMs: 0 }
    if (!this.#awaitsLookUps || this.#leader.wasReached) return this.#retry(name, request, extraMs, deadline)
    deadline.spareMs = lookUps.msMax
    const step = (): void => {
      if (this.#leader.wasReached) deadline.spareMs = 0
      if (deadline.spareMs === 0) return
      if (this.#leader.isResolving) {
        deadline.atMs += lookUps.stepMs
        deadline.spareMs -= lookUps.stepMs
      }
      timer = this.#env.setTimer(lookUps.stepMs, step)
    }
    let timer = this.#env.setTimer(lookUps.stepMs, step)
    return this.#retry(name, request, extraMs, deadline).finally(() => {
      timer.cancel()
    })
  }

  async #retry<N extends RpcName>(
    name: N,
    request: Requests[N],
    extraMs: number,
    deadline: Deadline,
  ): Promise<Responses[N]> {
    let last: Extract<Attempt<N>, { kind: 'retry' }> | undefined
    let wasBusy = false
    // A leader that is far from its quorum needs one round trip to it for a read, and two for a write.
    let attemptMs = this.#attemptMs + this.#leader.lastResponseMs + extraMs
    for (let failures = 0; !this.#isClosed;) {
      const leader = this.#leader.address
      const attempt: Attempt<N> =
        leader === undefined
          ? { kind: 'retry', reason: '', lostLeader: false }
          : await this.#attempt(leader, name, request, attemptMs, deadline)
      if (attempt.kind === 'answer') return attempt.value
      if (attempt.kind === 'refused') throw new PdRefusedError(name, attempt.error)
      // The deadline usually cuts the last attempt to a distant leader short. That must not hide why the leader was busy.
      const isCutShort = attempt.isLate === true && this.#nowMs >= deadline.atMs
      if (leader !== undefined && !(isCutShort && wasBusy)) last = attempt
      wasBusy = leader !== undefined && !attempt.lostLeader
      if (attempt.isLate === true) attemptMs *= 2
      if (attempt.lostLeader) this.#leader.forget(leader)
      if (this.#isClosed || this.#nowMs >= deadline.atMs) break
      if (this.#leader.address === undefined && (await this.#findLeader(deadline.atMs)) && failures === 0) {
        failures++
        continue
      }
      if (this.#leader.oldServer?.isFinal === true) break
      const pauseMs = this.#backoffMs(failures++) + (attempt.leastMs ?? 0)
      await this.#sleep(Math.min(pauseMs, deadline.atMs - this.#nowMs))
    }
    if (this.#isClosed) throw new PdUnavailableError(`${name}: the PD client is closed`)
    const { oldServer } = this.#leader
    if (oldServer !== undefined) {
      const error = oldServerError(oldServer.address, oldServer.reason)
      throw this.#isNode ? new PdUnavailableError(error.message, { refusal: 'TooOld' }) : error
    }
    if (this.#leader.certificateRefusal !== undefined) last = undefined
    const { reason, refusal } = last ?? { reason: this.#leader.whyNone, refusal: this.#leader.dialRefusal }
    throw new PdUnavailableError(`${name}: ${reason}`, { refusal })
  }

  /**
   * Sends a request without which a store cannot start. It may wait for a sync of PD's log, or bring a long list over a slow link. So
   * the time limit doubles after each failure, until it suits them.
   */
  async #register<N extends RpcName>(name: N, request: Requests[N]): Promise<Responses[N]> {
    try {
      return await this.#call(name, request, this.#registrationExtraMs)
    } catch (error) {
      this.#registrationExtraMs = Math.min(2 * this.#registrationExtraMs + this.#deadlineMs, registrationMsMax)
      throw error
    }
  }

  /** Waits for the search for PD's leader, at most until the deadline. The search is shared with other calls, and has its own timeout. */
  #findLeader(deadlineMs: number): Promise<boolean> {
    const search = this.#leader.find()
    const leftMs = deadlineMs - this.#nowMs
    if (leftMs >= searchMsMax) return search
    return new Promise(resolve => {
      const timer = this.#env.setTimer(leftMs, () => {
        resolve(false)
      })
      void search.then(isFound => {
        timer.cancel()
        resolve(isFound)
      })
    })
  }

  async #attempt<N extends RpcName>(
    address: string,
    name: N,
    request: Requests[N],
    attemptMs: number,
    { atMs: deadlineMs, spareMs }: Deadline,
  ): Promise<Attempt<N>> {
    const timeoutMs = Math.max(1, Math.min(attemptMs, deadlineMs - this.#nowMs))
    const sentAtMs = this.#nowMs
    const response = await this.#leader
      .begin(address)
      .call(name, request, { timeoutMs, limitMs: deadlineMs + spareMs - this.#nowMs })
    this.#leader.end(response.answered, sentAtMs)
    if (!response.answered) {
      const { kind, reason, refusal } = response.failure
      return {
        kind: 'retry',
        reason: `${address}: ${kind} ${reason}`,
        refusal,
        lostLeader: true,
        isLate: kind === 'Timeout',
      }
    }
    const { result } = response
    if (result.ok) {
      this.#retries.addSuccess()
      return { kind: 'answer', value: result.value as Responses[N] }
    }
    const { error } = result
    if (error.kind === 'NotLeader') this.#leader.onNotLeader(address)
    if (!isOverload(error)) return classify(address, error)
    this.#leader.onOverload(error.reason)
    this.#tsoWindow.cut(this.#nowMs, this.#tsoInFlight)
    const leastMs = Math.max(error.backoffMs, this.#retries.take(this.#nowMs) ? 0 : unbudgetedRetryMs)
    return { kind: 'retry', reason: `${address} is overloaded: ${error.reason}`, lostLeader: false, leastMs }
  }

  #backoffMs(failures: number): number {
    return backoffMs(backoffMsMin, backoffMsMax, failures, this.#env.random.float())
  }

  /** Sleeps for `delayMs`, or until the client is closed. */
  #sleep(delayMs: number): Promise<void> {
    if (this.#isClosed) return Promise.resolve()
    return new Promise(resolve => {
      const wake = (): void => {
        timer.cancel()
        this.#onClose.delete(wake)
        resolve()
      }
      const timer = this.#env.setTimer(Math.max(1, delayMs), wake)
      this.#onClose.add(wake)
    })
  }

  // --- timestamps --------------------------------------------------------------------------------------------------

  tso(count: number): Promise<Ts> {
    if (!Number.isSafeInteger(count) || count < 1 || count > tsoBatchMax) {
      const reason = `count of timestamps must be in [1, ${tsoBatchMax}], not ${count}`
      return Promise.reject(new PdRefusedError('Tso', { kind: 'InvalidArgument', reason }))
    }
    if (this.#isClosed) return Promise.reject(new PdUnavailableError('Tso: the PD client is closed'))
    return new Promise((resolve, reject) => {
      this.#tsoWaiting.push({ count, resolve, reject })
      if (this.#isTsoDeferred) return
      this.#isTsoDeferred = true
      this.#env.defer(() => {
        this.#isTsoDeferred = false
        if (this.#tsoInFlight < this.#tsoWindow.limit) this.#sendTso()
        else
          this.#tsoGathering ??= this.#env.setTimer(tsoGatherMs, () => {
            this.#sendTso()
          })
      })
    })
  }

  /**
   * Sends all waiting requests in as few batches as possible. A batch costs PD the same whatever its size, so a client relieves a late
   * PD by sending fewer and larger ones, and refuses no call.
   */
  #sendTso(): void {
    this.#tsoGathering?.cancel()
    this.#tsoGathering = undefined
    const waiting = this.#tsoWaiting
    this.#tsoWaiting = []
    for (let at = 0; at < waiting.length;) {
      const batch: TsoWaiter[] = []
      let count = 0
      while (at < waiting.length && count + waiting[at]!.count <= tsoBatchMax) {
        count += waiting[at]!.count
        batch.push(waiting[at++]!)
      }
      this.#tsoBatch(batch, count).catch((error: unknown) => {
        for (const waiter of batch) waiter.reject(error instanceof Error ? error : new Error(String(error)))
      })
    }
  }

  async #tsoBatch(batch: readonly TsoWaiter[], count: number): Promise<void> {
    const above = this.#lastTs
    const ahead = ++this.#tsoInFlight
    const sentAtMs = this.#nowMs
    this.#tsoWindow.onSend(sentAtMs, ahead >= this.#tsoWindow.limit)
    let response: Responses['Tso']
    try {
      response = await this.#call('Tso', { count })
      this.#leader.historyMark = response.historyMark
      const times = { sentAtMs, nowMs: this.#nowMs }
      this.#leader.wallSample = nextSample(this.#leader.wallSample, response, times)
      const tookMs = times.nowMs - sentAtMs
      const serverMs = Math.max(0, tookMs - (this.#leader.roundTripMs ?? 0))
      this.#tsoWindow.observe(this.#nowMs, { ahead, tookMs, serverMs, hasBase: true, targetMs: tsoWindow.targetMs })
    } finally {
      if (--this.#tsoInFlight < this.#tsoWindow.limit && this.#tsoGathering !== undefined) this.#sendTso()
    }
    if (response.count !== count)
      throw new PdUnavailableError(`Tso: requested ${count} timestamps, got ${response.count}`)
    let next = composeTs(response.physicalMs, response.logical - count + 1)
    if (next <= above) {
      // Reject timestamps that go back: a caller would read stale data with them, and could not detect it.
      this.#env.log('error', 'pd-client.tso-went-back', { before: above, now: next })
      throw new PdUnavailableError(`Tso: went back from ${above} to ${next}`)
    }
    for (const waiter of batch) {
      waiter.resolve(next)
      next = (next + BigInt(waiter.count)) as Ts
    }
    if (next - 1n > this.#lastTs) this.#lastTs = (next - 1n) as Ts
  }

  // --- other requests ----------------------------------------------------------------------------------------------

  async getMembers(): Promise<readonly Member[]> {
    return (await this.#call('GetMembers', {})).members
  }

  async isBootstrapped(): Promise<boolean> {
    return (await this.#call('IsBootstrapped', {})).bootstrapped
  }

  async bootstrap(store: StoreMeta, region: Region): Promise<boolean> {
    return (await this.#register('Bootstrap', { store, region })).bootstrapped
  }

  async allocIds(count: number): Promise<number> {
    return (await this.#call('AllocId', { count })).first
  }

  async putStore(store: StoreMeta, force = false, instance?: StoreIncarnation): Promise<void> {
    const { incarnation = 0, previous = [], position } = instance ?? {}
    const request = { store, force, incarnation, previous, position }
    await (instance === undefined ? this.#call('PutStore', request) : this.#register('PutStore', request))
  }

  async getStores(isJoining = false): Promise<readonly StoreMeta[]> {
    return (await (isJoining ? this.#register('GetStores', {}) : this.#call('GetStores', {}))).stores
  }

  async getStore(storeId: number): Promise<Responses['GetStores']> {
    return await this.#call('GetStores', { storeId })
  }

  async storeHeartbeat(
    stats: StoreStats,
    incarnation = 0,
    tsoBoundMs = 0,
    position?: PdPosition,
    registryRevision?: number,
    storesDigest?: number,
  ): Promise<Responses['StoreHeartbeat']> {
    return await this.#call('StoreHeartbeat', {
      stats,
      incarnation,
      tsoBoundMs,
      position,
      registryRevision,
      storesDigest,
    })
  }

  async regionHeartbeat(beats: readonly RegionBeat[], led?: LedRegions): Promise<Responses['RegionHeartbeat']> {
    return await this.#call('RegionHeartbeat', { beats, led })
  }

  async listKeyspaces({ name, startId = 0 }: KeyspaceQuery = {}): Promise<Responses['ListKeyspaces']> {
    return await this.#call('ListKeyspaces', { name, startId: toUint32(startId, 'startId'), limit: 0 })
  }

  async getHistory(keyspace: number): Promise<Responses['GetHistory']> {
    return await this.#call('GetHistory', { keyspace: toUint32(keyspace, 'keyspace') })
  }

  async changeKeyspace({ action, name, id, incarnation }: KeyspaceChange): Promise<Responses['ChangeKeyspace']> {
    const request = { action, name, id: id === undefined ? id : toUint32(id, 'id'), config: {}, deletedSettings: [] }
    return await this.#call('ChangeKeyspace', { ...request, incarnation }, keyspaceChangeMs)
  }

  async askSplit(region: Region, count: number): Promise<Responses['AskSplit']['ids']> {
    return (await this.#call('AskSplit', { region, count })).ids
  }

  async reportSplit(regions: readonly Region[], isAutomatic = false): Promise<void> {
    await this.#call('ReportSplit', { regions, isAutomatic })
  }

  async getRegion(key: Uint8Array): Promise<Responses['GetRegion']['route']> {
    return routeOf(await this.#call('GetRegion', { key: copyBytes(key) }))
  }

  async getPreviousRegion(key: Uint8Array): Promise<Responses['GetPreviousRegion']['route']> {
    return routeOf(await this.#call('GetPreviousRegion', { key: copyBytes(key) }))
  }

  async getRegionById(regionId: RegionId): Promise<Responses['GetRegionById']['route']> {
    return routeOf(await this.#call('GetRegionById', { regionId }))
  }

  async scanRegions(start: Uint8Array, end: Uint8Array, limit: number): Promise<Responses['ScanRegions']['routes']> {
    const { routes, heardStoreIds, heardMsAgo } = await this.#call('ScanRegions', {
      start: copyBytes(start),
      end: copyBytes(end),
      limit,
    })
    return routes.map((route, at) => withLastReport(route, heardStoreIds[at] ?? 0, heardMsAgo[at] ?? 0))
  }

  async replaceMember(name: string, peerUrls: readonly string[]): Promise<number> {
    return (await this.#call('ReplaceMember', { name, peerUrls })).memberId
  }

  async addMember(name: string): Promise<number> {
    return (await this.#call('AddMember', { name })).memberId
  }
  async removeMember(memberId: number): Promise<void> {
    await this.#call('RemoveMember', { memberId })
  }
  async transferPdLeader(memberId: number): Promise<void> {
    await this.#call('TransferPdLeader', { memberId })
  }
  async setLeaderPriority(memberId: number, priority: number): Promise<void> {
    await this.#call('SetLeaderPriority', { memberId, priority })
  }

  async addOperator(operator: Operator): Promise<void> {
    await this.#call('AddOperator', { operator })
  }

  async pollOperators(): Promise<Responses['PollOperators']> {
    return await this.#call('PollOperators', {})
  }
  async getOperators(regionIds: readonly RegionId[] = []): Promise<readonly OperatorRecord[]> {
    return (await this.#call('GetOperators', { regionIds })).operators
  }
  async getScheduling(): Promise<SchedulingStatus> {
    return await this.#call('GetScheduling', {})
  }
  async changeScheduling(request: Parameters<PdClient['changeScheduling']>[0]): Promise<void> {
    await this.#call('ChangeScheduling', {
      scheduler: '',
      start: emptyBytes,
      end: emptyBytes,
      storeId: 0,
      limit: 0,
      ...request,
    })
  }
  async explain(subject: string, name: string): Promise<Explanation> {
    return await this.#call('Explain', { subject, name })
  }
  async scatterRegions(regionIds: readonly RegionId[], group = '', holder?: string): Promise<readonly Rejection[]> {
    return (await this.#call('ScatterRegions', { regionIds, group, holder })).refused
  }
  async getHotRegions(): Promise<readonly HotRegion[]> {
    return (await this.#call('GetHotRegions', {})).regions
  }

  async getEvents(query: Requests['GetEvents']): Promise<Responses['GetEvents']> {
    return await this.#call('GetEvents', query)
  }
  async reportEvents(report: Requests['ReportEvents']): Promise<void> {
    const { clock } = this.#env
    const startMs = clock.monotonicMs()
    await this.#call('ReportEvents', {
      ...report,
      // PD dates the events by their age, which grows with each retry.
      get sentAtMs() {
        return report.sentAtMs + clock.monotonicMs() - startMs
      },
    })
  }
  async getHealth(): Promise<ClusterHealth> {
    return await this.#call('GetHealth', {})
  }

  async getGcStatus(isPoll = false): Promise<GcStatus> {
    return await this.#call('GetGcStatus', { isPoll })
  }
  async checkRestore(restoreRun: number): Promise<void> {
    await this.#call('CheckRestore', { restoreRun })
  }
  async acquireTokens(request: Requests['AcquireTokens']): Promise<Responses['AcquireTokens']> {
    return await this.#call('AcquireTokens', request)
  }
  async syncLogBackup(report: Requests['SyncLogBackup']): Promise<Responses['SyncLogBackup']> {
    return await this.#call('SyncLogBackup', report)
  }
  async getPlacement(): Promise<string> {
    return (await this.#call('GetPlacement', {})).rules
  }
  async checkPlacement(): Promise<PlacementReport> {
    return await this.#call('CheckPlacement', {})
  }
  async setStoreLabels(storeId: StoreId, labels: Readonly<Record<string, string>>): Promise<void> {
    await this.#call('SetStoreLabels', { storeId, labels })
  }
  async setGrants(
    changes: Requests['SetGrants']['changes'],
    { despiteRoles = false } = {},
  ): Promise<readonly number[]> {
    // PD waits for the other nodes to check the names, and to confirm the change. A keyspace's first read-write grant does both twice.
    return (await this.#call('SetGrants', { changes, despiteRoles }, 12_000)).unconfirmed
  }
  async getRegistry(): Promise<Uint8Array> {
    return (await this.#call('GetRegistry', {})).registry
  }
  async configure(changes: string): Promise<Responses['Configure']> {
    return await this.#call('Configure', { changes })
  }

  /** Rejects the calls in progress. Idempotent. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    for (const wake of [...this.#onClose]) wake()
    this.#leader.close()
  }
}

const routeOf = ({ route, heardStoreId, heardMsAgo }: RouteAnswer): RegionRoute | undefined =>
  route && withLastReport(route, heardStoreId, heardMsAgo)

function withLastReport(route: RegionRoute, storeId: StoreId | 0, msAgo: number): RegionRoute {
  return storeId === 0 ? route : { ...route, heard: { storeId, msAgo } }
}

function classify(
  address: string,
  error: ServerError,
): { kind: 'refused'; error: ServerError } | { kind: 'retry'; reason: string; lostLeader: boolean } {
  switch (error.kind) {
    case 'NotLeader':
      return { kind: 'retry', reason: `${address} is not the PD leader`, lostLeader: true }
    case 'ServerIsBusy':
      return { kind: 'retry', reason: `${address} is busy: ${error.reason}`, lostLeader: false }
    case 'DeadlineExceeded':
    case 'Undetermined':
    case 'OtherRegionError':
      return { kind: 'retry', reason: `${address}: ${error.kind}`, lostLeader: false }
    case 'RegionNotFound':
    case 'KeyNotInRegion':
    case 'EpochNotMatch':
    case 'StaleCommand':
    case 'StoreNotMatch':
    case 'RaftEntryTooLarge':
    case 'ReadIndexNotReady':
    case 'RegionNotInitialized':
    case 'MismatchPeerId':
    case 'DataIsNotReady':
    case 'MaxTimestampNotSynced':
    case 'ProposalInMergingMode':
    case 'RecoveryInProgress':
    case 'FlashbackInProgress':
    case 'FlashbackNotPrepared':
    case 'IsWitness':
    case 'BucketVersionNotMatch':
    case 'DiskFull':
    case 'LimitExceeded':
    case 'InvalidArgument':
    case 'ClusterIdMismatch':
    case 'Unimplemented':
    case 'PermissionDenied':
    case 'BelowSafePoint':
    case 'OtherFailure':
      return { kind: 'refused', error }
    default:
      return unreachable(error, 'PD error')
  }
}
