import { emptyBytes } from '../common/bytes.js'
import type { Env } from '../common/env.js'
import type { RequestError, ServerError } from '../common/errors.js'
import type { KeyError } from '../common/key-error.js'
import { storeId, ts } from '../common/ids.js'
import type { RegionId, StoreId, Ts } from '../common/ids.js'
import type { Region } from '../common/region.js'
import { afterKey } from '../common/key-range.js'
import { err, ok } from '../common/result.js'
import type { Result } from '../common/result.js'
import { laterTs, tsMax, tsZero } from '../common/ts-codec.js'
import type { PrewriteRequest } from '../mvcc/commands.js'
import { ConcurrencyManager } from '../mvcc/concurrency-manager.js'
import type { ReadAt } from '../mvcc/read.js'
import type { RegionStore, RegionView } from '../store/api.js'
import type { RpcHandlerContext, RpcHandlers } from '../transport/api.js'
import type { RequestContext, Requests, Responses, RpcName, RpcResult } from '../wire/messages.js'
import { acquirePessimisticLock, conflictAfterWait } from './actions/acquire-pessimistic-lock.js'
import type { LockedKey } from './actions/acquire-pessimistic-lock.js'
import { checkSecondaryLocks } from './actions/check-secondary-locks.js'
import { checkTxnStatus } from './actions/check-txn-status.js'
import { batchRollback, cleanup } from './actions/cleanup.js'
import { commit } from './actions/commit.js'
import type { Action, Outcome } from './actions/decide.js'
import { flush } from './actions/flush.js'
import { ingest } from './actions/ingest.js'
import { pessimisticRollback } from './actions/pessimistic-rollback.js'
import { prewrite } from './actions/prewrite.js'
import { resolveLock, resolvedLocks } from './actions/resolve-lock.js'
import { txnHeartBeat } from './actions/txn-heart-beat.js'
import type { RangeRead, RangeReadOutcomes, RangeReads } from './api.js'
import { Commits } from './commit/commits.js'
import type { IngestGuards } from './ingest/ingest-files.js'
import { IngestRecorder } from './ingest/ingest-recorder.js'
import { ingestRows } from './ingest/ingest-rows.js'
import type { RowIngestPorts } from './ingest/ingest-rows.js'
import { DeadlockDetector } from './lock-wait/deadlock-detector.js'
import { defaultLeaderLockLimits, LeaderLocks } from './leader-locks.js'
import type { LeaderLockLimits } from './leader-locks.js'
import { LeaderQueries } from './read/leader-queries.js'
import type { ChannelTo, ReplicaRead } from './read/leader-queries.js'
import { checkBounds, checkKeys, locksPageMax, queuesPageMax, queueWaitersMax, unpagedKeysMax } from './limits.js'
import { LockRequests } from './lock-wait/lock-requests.js'
import { LockWaits } from './lock-wait/lock-waits.js'
import { ObtainedTimestamps } from './obtained-timestamps.js'
import { FreshReads } from './read/fresh-reads.js'
import { readWaitMsMax, ReadWaits } from './read/read-waits.js'
import { ReplicaReads } from './read/replica-reads.js'
import { ResolvedTs } from './resolved-ts/resolved-ts.js'
import { SafeTs } from './resolved-ts/safe-ts.js'
import { advanceMsDefault, SafeTsRounds } from './resolved-ts/safe-ts-rounds.js'
import { Scheduler } from './scheduler.js'
import { Timestamps } from './timestamps.js'
import type { RequestTimestamp } from './timestamps.js'
import { TxnReads } from './read/txn-reads.js'
import { WaitReports } from './lock-wait/wait-reports.js'
import type { FindDetector } from './lock-wait/wait-reports.js'
import { waitMsMax as pollWaitMsMax, WatchHub } from './watch/watch-hub.js'

type Respond<N extends RpcName> = (result: RpcResult<N>) => void
type RespondErrors = (result: Result<{ readonly errors: readonly KeyError[] }, ServerError>) => void
type Refuse = (error: Result<never, ServerError>) => void
type Adapt<Request> = (request: Request, view: RegionView) => Result<Request, ServerError>
type Done<Value> = (result: Result<Outcome<Value>, ServerError>) => void

const timeoutMsDefault = 10_000
/** A watcher sends its next poll within this time of a response. */
const nextPollMs = 1_000
/** A watch has already passed the commit timestamp of an ingest, so it would never see the rows. */
const watchedRange: RequestError = {
  kind: 'InvalidArgument',
  reason: 'cannot ingest into a range that is being watched: stop the watch first',
}

export interface TxnPorts {
  readonly env: Env
  readonly store: RegionStore
  readonly storeId: StoreId
  readonly requestTimestamp: RequestTimestamp
  readonly findDetector: FindDetector
  readonly channelTo: ChannelTo
  readonly leaderLocks?: LeaderLockLimits
  /** The memory for watches. Absent: the default. */
  readonly watchBytes?: number | undefined
  /** The interval at which followers get new safe timestamps. */
  readonly advanceMs?: () => number
}

/** A store's transaction service. */
export interface Txns extends RangeReads {
  readonly handlers: RpcHandlers
  readonly ingestGuards: IngestGuards
  /** The timestamp up to which the local replica serves reads without contacting the leader; 0 if there is none. */
  safeTs(region: Region): Ts
  /** The term of the leader that confirmed `safeTs`. A replica that missed an election can have it from a later leader. */
  safeTsTerm(region: Region): number
  /**
   * Checks a region that this store recently led for old locks, without sending messages or waking it from hibernation.
   * @param done  gets true if no transaction that began at or before `maxTs` has a lock there
   */
  isFree(region: Region, maxTs: Ts, done: (isFree: boolean) => void): void
  /** What the store knows of PD, for a client's Ping. */
  pdView(): Pick<Responses['Ping'], 'pdTime' | 'pdRoundTripMs'>
  resolved(): ReturnType<SafeTsRounds['report']>
  metrics(): Readonly<Record<string, number>>
}

export function openTxns(ports: TxnPorts): Txns {
  const service = new TxnService(ports)
  return {
    handlers: handlersOf(service),
    safeTs: region => service.safe.of(region).ts,
    resolved: () => service.rounds.report(),
    safeTsTerm: region => service.safe.of(region).leaderTerm,
    pdView: () => service.pdView(),
    ingestGuards: service.ingestGuards(),
    isFree: (region, maxTs, done) => {
      service.isFree(region, maxTs, done)
    },
    openRanges: (read, outcomes) => {
      service.openRanges(read, outcomes)
    },
    metrics: () => ({
      ...service.rounds.metrics(),
      ...service.hub.metrics(),
      ...service.obtained.metrics(),
      ...service.commits.delayed.metrics(),
      txn_lock_waiters: service.waits.count,
      txn_oldest_blocker_seconds: service.rounds.secondsSince(service.waits.oldestHolder ?? tsZero),
    }),
  }
}

function handlersOf(service: TxnService): RpcHandlers {
  return {
    KvWatch: (request, respond) => {
      // Stop delaying commits while the region is watched, because any lock holds back its resolved timestamp.
      service.commits.delayed.suspend(request.context.regionId, Math.min(request.waitMs, pollWaitMsMax) + nextPollMs)
      service.hub.watch(request, respond)
    },
    TellSafeTs: (request, respond, rpc) => {
      service.observe(request.closedTs)
      respond(service.safe.learn(request, storeId(rpc.nodeId)))
    },
    ReportWaits: (request, respond, rpc) => {
      respond(service.detector.report(request, storeId(rpc.nodeId)))
    },
    ListLockWaits: ({ queuesMax, waitersMax }, respond, { protocol }) => {
      if (protocol === 'kvproto') return respond(ok({ queues: service.waits.queues(queuesMax, waitersMax) }))
      respond(
        ok({ queues: service.waits.queues(Math.min(queuesMax, queuesPageMax), Math.min(waitersMax, queueWaitersMax)) }),
      )
    },
    KvReadIndex: (request, respond) => {
      service.readIndex(request, respond)
    },
    KvGet: (request, respond, rpc) => {
      service.get(request, respond, rpc)
    },
    KvScan: (request, respond) => {
      service.scan(request, respond)
    },
    KvScanLock: (request, respond) => {
      service.inTime(request.maxTs, respond, () => {
        service.reads.scanLock(request, respond)
      })
    },
    KvBufferGet: (request, respond) => {
      service.reads.bufferGet(request, respond)
    },
    KvInspect: (request, respond) => {
      service.reads.inspect(request, respond)
    },
    KvPrewrite: (request, respond, rpc) => {
      service.prewrite(request, respond, rpc)
    },
    KvFlush: (request, respond, rpc) => {
      service.write(flush, request, rpc, replyErrors(respond))
    },
    KvIngest: (request, respond, rpc) => {
      service.ingest(request, respond, rpc)
    },
    KvCommit: (request, respond, rpc) => {
      service.commit(request, respond, rpc)
    },
    KvCleanup: (request, respond, rpc) => {
      service.plain(cleanup, request, [request.key], respond, rpc, true)
    },
    KvBatchRollback: (request, respond, rpc) => {
      service.plain(batchRollback, request, request.keys, respond, rpc, true)
    },
    KvPessimisticLock: (request, respond, rpc) => {
      service.lock(request, respond, rpc)
    },
    KvPessimisticRollback: (request, respond, rpc) => {
      service.pessimisticRollback(request, respond, rpc)
    },
    KvResolveLock: (request, respond, rpc) => {
      service.resolveLock(request, respond, rpc)
    },
    KvDeleteRange: (request, respond) => {
      service.deleteRange(request, respond)
    },
    KvTxnHeartBeat: (request, respond, rpc) => {
      service.run(
        txnHeartBeat,
        request,
        [request.primary],
        rpc,
        reply(respond, { lockTtl: 0n }, lock => ({ lockTtl: lock.lockTtl })),
        true,
      )
    },
    KvCheckTxnStatus: (request, respond, rpc) => {
      const nothing = { action: 'NoAction', lockTtl: 0n, commitTs: tsZero, lock: undefined } as const
      service.run(
        checkTxnStatus,
        request,
        [request.primary],
        rpc,
        reply(respond, nothing, status => status),
        true,
      )
    },
    KvCheckSecondaryLocks: (request, respond, rpc) => {
      service.run(
        checkSecondaryLocks,
        request,
        request.keys,
        rpc,
        reply(respond, { locks: [], commitTs: tsZero }, found => found),
        true,
      )
    },
  }
}

/** Converts a command's outcome to a response. Key errors are part of a successful response. */
const reply =
  <Value, Fields extends object>(
    respond: (result: Result<Fields & { readonly errors: readonly KeyError[] }, ServerError>) => void,
    nothing: Fields,
    fields: (value: Value) => Fields,
  ): Done<Value> =>
  result => {
    if (!result.ok) respond(result)
    else
      respond(
        ok(
          result.value.ok ? { errors: [], ...fields(result.value.value) } : { errors: result.value.error, ...nothing },
        ),
      )
  }

const noErrors = ok({ errors: [] })
const replyErrors =
  (respond: RespondErrors): Done<undefined> =>
  result => {
    respond(!result.ok ? result : result.value.ok ? noErrors : ok({ errors: result.value.error }))
  }

class TxnService {
  readonly #env: Env
  readonly #store: RegionStore
  readonly #concurrency = new ConcurrencyManager()
  readonly #timestamps: Timestamps
  readonly #scheduler: Scheduler
  readonly #locks: LockRequests
  readonly #replicaReads: ReplicaReads
  readonly #readWaits: ReadWaits
  readonly commits: Commits
  readonly waits: LockWaits
  readonly detector: DeadlockDetector
  readonly safe: SafeTs
  readonly #resolved: ResolvedTs
  readonly rounds: SafeTsRounds
  readonly hub: WatchHub
  readonly #ingests: IngestRecorder
  readonly reads: TxnReads
  readonly obtained: ObtainedTimestamps
  readonly fresh: FreshReads

  constructor(ports: TxnPorts) {
    const { env, store, storeId: own, requestTimestamp, findDetector, channelTo, leaderLocks } = ports
    const { advanceMs = () => advanceMsDefault } = ports
    this.#env = env
    this.#store = store
    const waits = (this.waits = new LockWaits(env))
    const locks = new LeaderLocks(env.clock, leaderLocks ?? defaultLeaderLockLimits)
    this.#timestamps = new Timestamps(env, requestTimestamp, this.#concurrency)
    this.detector = new DeadlockDetector(env.clock)
    this.#locks = new LockRequests(env, waits, new WaitReports(env, this.detector, findDetector))
    this.reads = new TxnReads(store, this.#concurrency)
    this.obtained = new ObtainedTimestamps(env, this.#timestamps)
    this.fresh = new FreshReads(this.reads, this.obtained)
    const resolved = new ResolvedTs(env, store, this.#concurrency)
    this.safe = new SafeTs(store)
    this.#resolved = resolved
    this.hub = new WatchHub({
      env,
      store,
      timestamps: this.#timestamps,
      resolved,
      safe: this.safe,
      memoryBytes: ports.watchBytes,
    })
    this.#ingests = new IngestRecorder({ env, store, timestamps: this.#timestamps, resolved, hub: this.hub })
    this.rounds = new SafeTsRounds({
      env,
      storeId: own,
      timestamps: this.#timestamps,
      resolved,
      safe: this.safe,
      channelTo,
      advanceMs,
    })
    this.#replicaReads = new ReplicaReads(
      store,
      this.reads,
      this.fresh,
      this.safe,
      new LeaderQueries(env, store, channelTo),
    )
    this.#readWaits = new ReadWaits(env, issued => this.#timestamps.ageMs(issued))
    const onReleased = (keys: readonly Uint8Array[]): void => {
      for (const key of keys) {
        waits.next(key)
        this.#readWaits.onReleased(key)
      }
    }
    this.#scheduler = new Scheduler({ env, store, concurrency: this.#concurrency, locks, onReleased })
    const isAwaited = (key: Uint8Array): boolean => waits.has(key) || this.#readWaits.has(key)
    const { delayed } = (this.commits = new Commits({ env, store, scheduler: this.#scheduler, isAwaited }))
    // Start the lock's delayed commit, which may have arrived while the waiter's command was running.
    waits.onWait = ({ regionId, lock }) => {
      delayed.beforeCommand(regionId, [lock.key])
    }
    const wakeAll = (regionId: RegionId): void => {
      env.defer(() => {
        waits.wakeAll(regionId)
      })
    }
    this.reads.unwritten = (view, scan) => locks.within(view, scan)
    store.observe(locks)
    store.observe(delayed)
    store.observe({
      before: (_event, { regionId }, term, ready) => {
        this.#scheduler.saveLocks(regionId, term, ready)
      },
    })
    store.observe(this.#timestamps)
    store.observe(this.detector)
    // The order matters: the observers that publish resolved timestamps must see an event after the one that computes them.
    for (const observer of [resolved, this.rounds, this.safe, this.hub, this.#ingests]) store.observe(observer)
    store.observe({
      onFollowing: wakeAll,
      onSplit: regions => {
        wakeAll(regions.at(-1)!.regionId)
      },
    })
  }

  isFree(region: Region, maxTs: Ts, done: (isFree: boolean) => void): void {
    const { ts: safeTs, index } = this.safe.of(region)
    if (safeTs >= maxTs) this.#resolved.isFree({ region, index }, maxTs, done)
    else done(false)
  }

  observe(issued: Ts): void {
    this.#timestamps.observe(issued)
  }

  pdView(): ReturnType<Txns['pdView']> {
    const { estimate, roundTripMs } = this.#timestamps
    return { pdTime: estimate, pdRoundTripMs: roundTripMs === undefined ? undefined : Math.round(roundTripMs) }
  }

  read(at: ReadAt, refuse: Refuse, then: () => void): void {
    this.inTime(latestOf(at), refuse, then)
  }

  get(request: Requests['KvGet'], respond: Respond<'KvGet'>, rpc: RpcHandlerContext): void {
    this.commits.delayed.beforeGet(request.context.regionId, request.keys, () => {
      this.#get(request, respond, rpc)
    })
  }

  #get(request: Requests['KvGet'], respond: Respond<'KvGet'>, rpc: RpcHandlerContext): void {
    const reads = this.readsOf(request)
    if (request.obtainsTs === true) return (reads === this.reads ? this.fresh : reads).get(request, respond)
    this.read(request.at, respond, () => {
      if (rpc.protocol !== 'kvproto' || reads !== this.reads) return reads.get(request, respond)
      const waitMs = Math.min(readWaitMsMax, (deadlineOf(request.context, rpc) - rpc.arrivedAtMs) / 2)
      this.#readWaits.run(
        done => {
          reads.get(request, result => {
            done(result)
            // Start the locks' delayed commits, which may have arrived during the read.
            if (result.ok && result.value.errors.length > 0)
              this.commits.delayed.beforeCommand(request.context.regionId, request.keys)
          })
        },
        respond,
        rpc.arrivedAtMs + waitMs,
      )
    })
  }

  scan(request: Requests['KvScan'], respond: Respond<'KvScan'>): void {
    const reads = this.readsOf(request)
    this.commits.delayed.beforeScan(
      request.context.regionId,
      () => [request],
      () => {
        if (request.obtainsTs === true) return (reads === this.reads ? this.fresh : reads).scan(request, respond)
        this.read(request.at, respond, () => {
          reads.scan(request, respond)
        })
      },
    )
  }

  openRanges(read: RangeRead, outcomes: RangeReadOutcomes): void {
    this.commits.delayed.beforeScan(
      read.context.regionId,
      () => read.ranges,
      () => {
        this.read(read.at, outcomes.refused, () => {
          this.readsOf(read).openRanges(read, outcomes)
        })
      },
    )
  }

  readIndex(request: Requests['KvReadIndex'], respond: Respond<'KvReadIndex'>): void {
    this.commits.delayed.beforeScan(
      request.context.regionId,
      () => request.reads.flatMap(rangesOf),
      () => {
        if (request.obtainsTs === true) return this.fresh.readIndex(request, respond)
        const latest = request.reads.reduce((ts, { at }) => laterTs(ts, latestOf(at)), tsZero)
        this.inTime(latest, respond, () => {
          this.reads.readIndex(request, respond)
        })
      },
    )
  }

  readsOf({
    context: { extras },
  }: {
    readonly context: RequestContext
  }): Pick<TxnReads, 'get' | 'scan' | 'openRanges'> {
    return extras === undefined || extras.readMode === 'leader' ? this.reads : this.#replicaReads
  }

  /** Calls `then` once PD's time is known well enough to validate `latest`, the highest timestamp of a request. */
  inTime(latest: Ts, refuse: Refuse, then: () => void): void {
    this.#timestamps.confirm(latest, isKnown => {
      if (isKnown) then()
      else refuse(err({ kind: 'MaxTimestampNotSynced' }))
    })
  }

  run<Request extends { readonly context: RequestContext }, Value>(
    action: Action<Request, Value>,
    request: Request,
    keys: readonly Uint8Array[],
    rpc: RpcHandlerContext,
    done: Done<Value>,
    mayUseReserve = false,
    adapt?: Adapt<Request>,
    isWoken = false,
  ): void {
    const refusal: RequestError | undefined = checkKeys(keys, keysMaxOf(rpc))
    if (refusal !== undefined) return done(err(refusal))
    const { context } = request
    this.inTime(latestTsOf(action, request), done, () => {
      this.commits.delayed.beforeCommand(context.regionId, keys)
      this.#scheduler.run({
        action,
        request,
        context,
        untilMs: deadlineOf(context, rpc),
        mayUseReserve,
        isWoken,
        done,
        adapt,
      })
    })
  }

  plain<Request extends { readonly context: RequestContext }>(
    action: Action<Request, undefined>,
    request: Request,
    keys: readonly Uint8Array[],
    respond: RespondErrors,
    rpc: RpcHandlerContext,
    mayUseReserve = false,
  ): void {
    this.run(action, request, keys, rpc, replyErrors(respond), mayUseReserve)
  }

  write<Request extends Requests['KvPrewrite' | 'KvFlush'], Value>(
    action: Action<Request, Value>,
    request: Request,
    rpc: RpcHandlerContext,
    done: Done<Value>,
    adapt?: Adapt<Request>,
  ): void {
    const keys = request.mutations.map(({ key }) => key)
    if (request.waitMs === undefined) return this.run(action, request, keys, rpc, done, false, adapt)
    this.#locks.runWrite(
      request,
      (tried, isWoken) => {
        this.run(action, request, keys, rpc, tried, false, adapt, isWoken)
      },
      done,
    )
  }

  prewrite(request: Requests['KvPrewrite'], respond: Respond<'KvPrewrite'>, rpc: RpcHandlerContext): void {
    if (request.obtainsTs === true) return this.#prewriteFresh({ ...request, obtainsTs: false }, respond, rpc)
    const nothing = { minCommitTs: tsZero, onePcCommitTs: tsZero }
    const isCalculated = request.tryOnePc || request.secondaries !== undefined
    const adapt: Adapt<typeof request> = (current, { region, term }) => {
      if (!this.#concurrency.isAhead(current.minCommitTs)) this.commits.prewritten.observe(current)
      if (this.#timestamps.isInStep(region.regionId, term)) return ok(current)
      return rpc.protocol === 'kvproto' ? err({ kind: 'MaxTimestampNotSynced' }) : ok(inTwoPhases(current))
    }
    this.commits.delayed.onPrewrite(request.context.regionId)
    this.write(
      prewrite,
      request,
      rpc,
      reply(respond, nothing, value => {
        const maxTs = value.minCommitTs === tsZero ? undefined : this.#concurrency.maxTs
        if (value.onePcCommitTs === tsZero) this.commits.prewritten.add(request, maxTs)
        return value
      }),
      isCalculated ? adapt : undefined,
    )
  }

  /**
   * Prewrites after obtaining a timestamp from PD, which takes effect through max_ts. As `minCommitTs` it would give a repeated
   * async-commit prewrite a higher commit timestamp than the one in its locks.
   */
  #prewriteFresh(request: Requests['KvPrewrite'], respond: Respond<'KvPrewrite'>, rpc: RpcHandlerContext): void {
    this.obtained.obtain(now => {
      this.prewrite(now === undefined ? inTwoPhases(request) : { ...request, maxCommitTs: tsZero }, respond, rpc)
    })
  }

  commit(request: Requests['KvCommit'], respond: Respond<'KvCommit'>, rpc: RpcHandlerContext): void {
    const refusal = checkKeys(request.keys, keysMaxOf(rpc))
    if (refusal !== undefined) return respond(err(refusal))
    const one = { request, respond, untilMs: deadlineOf(request.context, rpc) }
    this.inTime(commit.latestTs(request), respond, () => {
      this.commits.run(one)
    })
  }

  lock(request: Requests['KvPessimisticLock'], respond: Respond<'KvPessimisticLock'>, rpc: RpcHandlerContext): void {
    const onLocked = reply<readonly LockedKey[], { readonly locked: readonly ReturnType<typeof lockedKey>[] }>(
      respond,
      { locked: [] },
      locked => ({ locked: locked.map(lockedKey) }),
    )
    const keys = request.keys.map(({ key }) => key)
    this.#locks.run(
      request,
      (done, waitedFor) => {
        const mustRetry = waitedFor !== undefined && rpc.protocol === 'kvproto' && !request.allowLockWithConflict
        const action = mustRetry ? conflictAfterWait(waitedFor) : acquirePessimisticLock
        this.run(action, request, keys, rpc, done, false, undefined, waitedFor !== undefined)
      },
      onLocked,
    )
  }

  pessimisticRollback(
    request: Requests['KvPessimisticRollback'],
    respond: Respond<'KvPessimisticRollback'>,
    rpc: RpcHandlerContext,
  ): void {
    const { context, startTs, forUpdateTs, keys: given } = request
    if (given.length > 0) {
      this.#locks.giveUp(startTs, given)
      return this.plain(pessimisticRollback, request, given, respond, rpc, true)
    }
    this.#everyPage(context, { startTs: [startTs], forUpdateTsMax: forUpdateTs }, respond, (page, done) => {
      const keys = page.map(({ key }) => key)
      this.run(pessimisticRollback, { ...request, keys }, keys, rpc, done, true)
    })
  }

  resolveLock(request: Requests['KvResolveLock'], respond: Respond<'KvResolveLock'>, rpc: RpcHandlerContext): void {
    const { context, fates, keys } = request
    if (fates.length === 0) return respond(err({ kind: 'InvalidArgument', reason: 'the request names no transaction' }))
    if (keys.length > 0) {
      const [fate] = fates
      const locks = keys.map(key => ({ key, startTs: fate!.startTs, commitTs: fate!.commitTs }))
      return this.run(resolveLock, { context, locks, isLite: true }, keys, rpc, replyErrors(respond), true)
    }
    this.#everyPage(
      context,
      { startTs: fates.map(({ startTs }) => startTs), forUpdateTsMax: undefined },
      respond,
      (page, done) => {
        const locks = resolvedLocks(page, fates)
        this.run(
          resolveLock,
          { context, locks, isLite: false },
          page.map(({ key }) => key),
          rpc,
          done,
          true,
        )
      },
    )
  }

  ingestGuards(): IngestGuards {
    return {
      bar: (regionId, range) => this.#scheduler.bar(regionId, range),
      watchRefusal: (regionId, bounds) => (this.hub.isWatched(regionId, bounds) ? watchedRange : undefined),
      record: recorded => {
        this.#ingests.run(recorded)
      },
      checkTs: (latest, done) => {
        const reason = `commit timestamp ${latest} is ahead of PD's time: use a timestamp that PD has issued, or wait for PD's clock`
        this.inTime(latest, done, () => {
          done(this.#concurrency.isAhead(latest) ? err({ kind: 'InvalidArgument', reason }) : ok({}))
        })
      },
    }
  }

  ingest(request: Requests['KvIngest'], respond: Respond<'KvIngest'>, rpc: RpcHandlerContext): void {
    const ports: RowIngestPorts = {
      ...this.ingestGuards(),
      store: this.#store,
      keysMax: keysMaxOf(rpc),
      confirm: (latest, then) => this.inTime(latest, respond, () => then(this.#concurrency.isAhead(latest))),
      runCommand: (command, keys, term, done) =>
        this.run(ingest, command, keys, rpc, replyErrors(done), false, (current, view) =>
          view.term === term ? ok(current) : err({ kind: 'StaleCommand' }),
        ),
    }
    ingestRows(ports, request, respond)
  }

  deleteRange(request: Requests['KvDeleteRange'], respond: Respond<'KvDeleteRange'>): void {
    const refusal = checkBounds(request.start, request.end)
    if (refusal !== undefined) return respond(err(refusal))
    this.#scheduler.deleteRange(request, deleted => {
      respond(deleted.ok ? ok({}) : deleted)
    })
  }

  /** Runs a command on all locks of the given transactions in a region, one page at a time. */
  #everyPage(
    context: RequestContext,
    wanted: Pick<Parameters<TxnReads['locks']>[1], 'startTs' | 'forUpdateTsMax'>,
    respond: RespondErrors,
    each: (page: readonly LockFound[], done: Done<undefined>) => void,
  ): void {
    const next = (start: Uint8Array | undefined): void => {
      this.reads.locks(context, { ...wanted, start, maxTs: tsMax, locksMax: locksPageMax }, found => {
        if (!found.ok) return respond(found)
        const { locks, resume } = found.value
        const goOn = (): void => {
          if (resume === undefined) respond(ok({ errors: [] }))
          else
            this.#env.defer(() => {
              next(resume)
            })
        }
        if (locks.length === 0) return goOn()
        each(locks, result => {
          if (!result.ok) respond(result)
          else if (!result.value.ok) respond(ok({ errors: result.value.error }))
          else goOn()
        })
      })
    }
    next(undefined)
  }
}

type LockFound = Parameters<typeof resolvedLocks>[0][number]

const rangesOf = ({ keys, isRange }: ReplicaRead): RangeRead['ranges'] =>
  isRange
    ? [{ start: keys[0] ?? emptyBytes, end: keys[1] ?? emptyBytes }]
    : keys.map(key => ({ start: key, end: afterKey(key) }))

/** Read committed and a read of the latest version do not raise max_ts. */
const latestOf = ({ isolation, ts }: ReadAt): Ts => (isolation === 'RC' || ts === tsMax ? tsZero : ts)

const latestTsOf = <Request>({ latestTs, readTs }: Action<Request, unknown>, request: Request): Ts =>
  laterTs(latestTs(request), readTs?.(request) ?? tsZero)

const keysMaxOf = ({ protocol }: RpcHandlerContext): number | undefined =>
  protocol === 'kvproto' ? unpagedKeysMax : undefined

const deadlineOf = ({ timeoutMs }: RequestContext, { arrivedAtMs }: RpcHandlerContext): number =>
  arrivedAtMs + (timeoutMs > 0 ? timeoutMs : timeoutMsDefault)

/** Forces the fallback to two-phase commit with a maxCommitTs that is too low. The result of an earlier duplicate is still reported. */
const inTwoPhases = <Request extends PrewriteRequest>(request: Request): Request => ({
  ...request,
  maxCommitTs: ts(1n),
})

const lockedKey = ({
  exists,
  value,
  lockedWithConflictTs,
}: LockedKey): {
  readonly exists: boolean
  readonly value: Uint8Array | undefined
  readonly lockedWithConflictTs: typeof tsZero
} => ({ exists: exists === true, value, lockedWithConflictTs: lockedWithConflictTs ?? tsZero })
