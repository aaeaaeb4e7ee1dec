import type { BackgroundBudget } from '../common/flow/background-budget.js'
import type { Env } from '../common/env.js'
import type { RegionId, StoreId, Ts } from '../common/ids.js'
import type { Region } from '../common/cluster/region.js'
import { tsZero } from '../common/keys/ts-codec.js'
import { ConcurrencyManager } from '../mvcc/concurrency-manager.js'
import type { RegionObserver, RegionStore } from '../store/api.js'
import type { Responses } from '../wire/messages.js'
import type { RangeReads } from './api.js'
import { CheckedPrewrites } from './commit/checked-prewrites.js'
import { Commits } from './commit/commits.js'
import type { IngestGuards } from './ingest/ingest-files.js'
import { IngestRecorder } from './ingest/ingest-recorder.js'
import { LoggedDestructions } from './ingest/logged-destructions.js'
import { SealedRanges } from './ingest/sealed-ranges.js'
import { DeadlockDetector } from './lock-wait/deadlock-detector.js'
import { defaultLeaderLockLimits, LeaderLocks, type LeaderLockLimits } from './leader-locks.js'
import { LeaderQueries, type ChannelTo } from './leader-queries.js'
import { LockRequests } from './lock-wait/lock-requests.js'
import { LockWaits } from './lock-wait/lock-waits.js'
import { ObtainedTimestamps } from './obtained-timestamps.js'
import { FreshReads } from './read/fresh-reads.js'
import { ReadChecks } from './read/read-checks.js'
import { ReadWaits } from './read/read-waits.js'
import { ReplicaReads } from './read/replica-reads.js'
import { ResolvedTs } from './resolved-ts/resolved-ts.js'
import { SafeTs } from './resolved-ts/safe-ts.js'
import { advanceMsDefault, SafeTsRounds } from './resolved-ts/safe-ts-rounds.js'
import { Scheduler, type SchedulerPorts } from './scheduler.js'
import type { ChangeStream } from './stream/api.js'
import { FollowedRegions } from './stream/followed-regions.js'
import type { KnownRewinds } from './stream/history-breaks.js'
import { LeaderCalls, type FindRoute } from './leader-calls.js'
import { Subscriptions } from './stream/subscriptions.js'
import { TxnChecks } from './stream/txn-checks.js'
import { Timestamps, type RequestTimestamp } from './timestamps.js'
import { TxnReads } from './read/txn-reads.js'
import { WaitReports, type FindDetector } from './lock-wait/wait-reports.js'
import { WatchHub } from './watch/watch-hub.js'
import { CommandRunner } from './requests/command-runner.js'
import {
  keyHandlers,
  lockWaitHandlers,
  resolvedTsHandlers,
  type KeyRequests,
  type TxnHandlers,
} from './requests/handlers.js'
import { IngestRequests } from './requests/ingest-requests.js'
import { ReadRequests } from './requests/read-requests.js'
import { ResolveRequests } from './requests/resolve-requests.js'
import { noGuards, WriteRequests, type Guards } from './requests/write-requests.js'

export interface TxnPorts extends Pick<SchedulerPorts, 'claimOf'> {
  readonly env: Env
  readonly store: RegionStore
  readonly storeId: StoreId
  readonly requestTimestamp: RequestTimestamp
  readonly findDetector: FindDetector
  readonly channelTo: ChannelTo
  readonly findRoute: FindRoute
  readonly budget: BackgroundBudget
  /** PD's time before which ingests may be unrecorded; undefined until PD has responded since the store started. Absent: 0. */
  readonly historySinceMs?: () => number | undefined
  /** Whether PD has enabled the feature `rangeSeals`. Absent: it has. */
  readonly hasSeals?: () => boolean
  /** Likewise for `ingestBounds`. */
  readonly hasIngestBounds?: () => boolean
  /** Absent: there are none. */
  readonly rewinds?: KnownRewinds
  /** Whether the keyspace of an engine key has a grant. Absent: none has. */
  readonly isGranted?: (engineKey: Uint8Array) => boolean
  /** Absent: no keyspace is guarded. */
  readonly guards?: Guards
  readonly leaderLocks?: LeaderLockLimits
  /** The memory for watches. Absent: the default. */
  readonly watchBytes?: number | undefined
  /** The interval at which followers get new safe timestamps. */
  readonly advanceMs?: () => number
}

/** A store's transaction service. */
export interface Txns extends RangeReads {
  readonly handlers: TxnHandlers
  readonly ingestGuards: IngestGuards
  readonly changes: ChangeStream
  readonly destructions: LoggedDestructions
  /** The timestamp up to which the local replica serves reads without contacting the leader; 0 if there is none. */
  safeTs(region: Region): Ts
  /** The term of the leader that confirmed `safeTs`. A replica that missed an election can have it from a later leader. */
  safeTsTerm(region: Region): number
  /**
   * Checks a region that this store recently led for old locks, without sending messages.
   * @param done  gets true if no transaction that began at or before `maxTs` has a lock there
   */
  isFree(region: Region, maxTs: Ts, done: (isFree: boolean) => void): void
  /** What the store knows of PD, for a client's Ping. */
  pdView(): Pick<Responses['Ping'], 'pdTime' | 'pdRoundTripMs'>
  resolved(): ReturnType<SafeTsRounds['report']>
  metrics(): Readonly<Record<string, number>>
}

/** Creates the parts of the service, and connects them to each other and to the store. */
export function openTxns(ports: TxnPorts): Txns {
  const { env, store, storeId, requestTimestamp, findDetector, channelTo, leaderLocks, watchBytes } = ports
  const { advanceMs = () => advanceMsDefault, findRoute, budget, historySinceMs = () => 0 } = ports
  const concurrency = new ConcurrencyManager()
  const waits = new LockWaits(env)
  const memoryLocks = new LeaderLocks(env.clock, leaderLocks ?? defaultLeaderLockLimits)
  const timestamps = new Timestamps(env, requestTimestamp, concurrency)
  store.useTime(timestamps)
  const detector = new DeadlockDetector(env.clock, ports.isGranted)
  const locks = new LockRequests(env, waits, new WaitReports(env, detector, findDetector))
  const reads = new TxnReads(store, concurrency, env.knobs, env.clock)
  const obtained = new ObtainedTimestamps(env, timestamps)
  const fresh = new FreshReads(reads, obtained)
  const resolved = new ResolvedTs(env, store, concurrency)
  const safe = new SafeTs(store)
  const { rewinds = () => ({ tsoGaps: [], rewoundMs: 0 }), guards = noGuards, claimOf } = ports
  const leaders = { env, store, timestamps, resolved, rewinds }
  const followed = new FollowedRegions(leaders, (led, late) => {
    subscriptions.onLateCommits(led, late)
    recorder.recordLate(led, late, () => subscriptions.onLateCommits(led, late, 'feed'))
  })
  const changes = { ...leaders, safe, followed }
  const hub = new WatchHub({ ...changes, memoryBytes: watchBytes })
  const rounds = new SafeTsRounds({ env, storeId, timestamps, resolved, safe, channelTo, advanceMs })
  const calls = new LeaderCalls({ env, store, storeId, channelTo, findRoute, handlers: () => handlers })
  const subscriptions = new Subscriptions({ ...changes, rounds, calls, budget, historySinceMs })
  const recorder = new IngestRecorder({
    ...leaders,
    hasPdResponded: () => historySinceMs() !== undefined,
    hasBounds: ports.hasIngestBounds ?? (() => true),
    subscriptions,
    watchedRanges: regionId => hub.watchedRanges(regionId),
  })
  const replicaReads = new ReplicaReads(store, reads, fresh, safe, new LeaderQueries(env, store, channelTo))
  const readWaits = new ReadWaits(env, issued => timestamps.ageMs(issued))
  const readChecks = new ReadChecks(store, concurrency, env.knobs, resolved)
  const onReleased = (keys: readonly Uint8Array[]): void => {
    for (const key of keys) {
      waits.next(key)
      readWaits.onReleased(key)
    }
  }
  const scheduler = new Scheduler({ env, store, concurrency, timestamps, locks: memoryLocks, onReleased, claimOf })
  const seals = new SealedRanges({ ...leaders, scheduler, hasSeals: ports.hasSeals ?? (() => true) })
  const commits = new Commits({ env, store, scheduler, isAwaited: key => waits.has(key) || readWaits.has(key) })
  const { delayed } = commits
  // Start the lock's delayed commit, which may have arrived while the waiter's command was running.
  waits.onWait = ({ regionId, lock }) => {
    delayed.beforeCommand(regionId, [lock.key])
  }
  reads.unwritten = (view, scan) => memoryLocks.within(view, scan)

  for (const observer of [memoryLocks, delayed, lockSaver(scheduler)]) store.observe(observer)
  // The order matters: the observers that publish resolved timestamps must see an event after the one that computes them.
  for (const observer of [timestamps, detector, resolved, rounds, safe, followed, hub, subscriptions, recorder, seals])
    store.observe(observer)
  store.observe(waiterWaker(env, waits))

  const checks = new TxnChecks(calls)
  const commands = new CommandRunner({ timestamps, delayed, scheduler })
  const checked = new CheckedPrewrites({ env, timestamps, obtained, delayed, readChecks, calls })
  const requests: KeyRequests = {
    read: new ReadRequests({ timestamps, delayed, reads, fresh, replicaReads, readWaits, readChecks }),
    write: new WriteRequests({ commands, timestamps, concurrency, obtained, locks, commits, checked, guards }),
    resolve: new ResolveRequests({ env, commands, reads, locks, retries: commits.retries, timestamps, checks }),
    ingest: new IngestRequests({ store, commands, scheduler, timestamps, concurrency, subscriptions, recorder }),
    seals,
  }
  const destroy = requests.ingest.deleteRange.bind(requests.ingest)
  const handlers: TxnHandlers = {
    ...resolvedTsHandlers({ timestamps, delayed, hub, safe, subscriptions }),
    ...lockWaitHandlers(waits, detector),
    ...keyHandlers(requests, reads, timestamps),
  }
  return {
    handlers,
    changes: subscriptions,
    destructions: new LoggedDestructions({ env, store, scheduler, destroy }),
    safeTs: region => safe.of(region).ts,
    resolved: () => rounds.report(),
    safeTsTerm: region => safe.of(region).leaderTerm,
    pdView: () => {
      const { estimate, roundTripMs } = timestamps
      return { pdTime: estimate, pdRoundTripMs: roundTripMs === undefined ? undefined : Math.round(roundTripMs) }
    },
    ingestGuards: requests.ingest.guards(),
    isFree: (region, maxTs, done) => {
      const { ts: safeTs, index } = safe.of(region)
      if (safeTs >= maxTs) resolved.isFree({ region, index }, maxTs, done)
      else done(false)
    },
    openRanges: (read, outcomes) => requests.read.openRanges(read, outcomes),
    metrics: () => ({
      ...rounds.metrics(),
      ...hub.metrics(),
      ...subscriptions.metrics(),
      ...obtained.metrics(),
      ...delayed.metrics(),
      ...readChecks.metrics(),
      ...checked.metrics(),
      txn_lock_waiters: waits.count,
      txn_oldest_blocker_seconds: rounds.secondsSince(waits.oldestHolder ?? tsZero),
    }),
  }
}

/** Writes a region's in-memory pessimistic locks before an event that would lose them. */
const lockSaver = (scheduler: Scheduler): RegionObserver => ({
  before: (_event, { regionId }, term, ready) => {
    scheduler.saveLocks(regionId, term, ready)
  },
})

/** Wakes a region's lock waiters when its leadership ends or it splits, so that they find their keys' new leader. */
function waiterWaker(env: Env, waits: LockWaits): RegionObserver {
  const wakeAll = (regionId: RegionId): void => {
    env.defer(() => {
      waits.wakeAll(regionId)
    })
  }
  return {
    onFollowing: wakeAll,
    onSplit: regions => {
      wakeAll(regions.at(-1)!.regionId)
    },
  }
}
