import { storeId } from '../../common/ids.js'
import { tsPrevious } from '../../common/keys/ts-codec.js'
import { ok } from '../../common/result.js'
import { handlersOf } from '../../transport/api.js'
import type { SealedRanges } from '../ingest/sealed-ranges.js'
import type { DeadlockDetector } from '../lock-wait/deadlock-detector.js'
import { queuesPageMax, queueWaitersMax } from '../limits.js'
import type { LockWaits } from '../lock-wait/lock-waits.js'
import type { SafeTs } from '../resolved-ts/safe-ts.js'
import type { Subscriptions } from '../stream/subscriptions.js'
import type { Timestamps } from '../timestamps.js'
import type { TxnReads } from '../read/txn-reads.js'
import { waitMsMax as pollWaitMsMax, type WatchHub } from '../watch/watch-hub.js'
import type { IngestRequests } from './ingest-requests.js'
import type { ReadRequests } from './read-requests.js'
import type { ResolveRequests } from './resolve-requests.js'
import type { WriteRequests } from './write-requests.js'
import type { DelayedCommits } from '../commit/delayed-commits.js'

/** A watcher sends its next poll within this time of a response. */
const nextPollMs = 1_000

export interface KeyRequests {
  readonly read: ReadRequests
  readonly write: WriteRequests
  readonly resolve: ResolveRequests
  readonly ingest: IngestRequests
  readonly seals: SealedRanges
}

export function keyHandlers(
  { read, write, resolve, ingest, seals }: KeyRequests,
  reads: TxnReads,
  timestamps: Timestamps,
) {
  return handlersOf({
    KvReadIndex: (request, respond) => {
      read.readIndex(request, respond)
    },
    KvGet: (request, respond, rpc) => {
      read.get(request, respond, rpc)
      if (request.at.isIssued === true) timestamps.vouch(request.at.ts, rpc)
    },
    KvScan: (request, respond, rpc) => {
      read.scan(request, respond)
      if (request.at.isIssued === true) timestamps.vouch(request.at.ts, rpc)
    },
    KvScanLock: (request, respond) => {
      read.scanLock(request, respond)
    },
    KvCheckReads: (request, respond) => {
      read.checkReads(request, respond)
    },
    KvCheckCarriedReads: (request, respond) => {
      read.checkReads(request, respond, tsPrevious(request.commitTs))
    },
    KvBufferGet: (request, respond) => {
      reads.bufferGet(request, respond)
    },
    KvInspect: (request, respond) => {
      reads.inspect(request, respond)
    },
    KvPrewrite: (request, respond, rpc) => {
      write.prewrite(request, respond, rpc)
    },
    KvFlush: (request, respond, rpc) => {
      write.flush(request, respond, rpc)
    },
    KvIngest: (request, respond, rpc) => {
      ingest.ingest(request, respond, rpc)
    },
    KvCommit: (request, respond, rpc) => {
      write.commit(request, respond, rpc)
    },
    KvCleanup: (request, respond, rpc) => {
      resolve.cleanup(request, respond, rpc)
    },
    KvBatchRollback: (request, respond, rpc) => {
      resolve.batchRollback(request, respond, rpc)
    },
    KvPessimisticLock: (request, respond, rpc) => {
      write.lock(request, respond, rpc)
    },
    KvPessimisticRollback: (request, respond, rpc) => {
      resolve.pessimisticRollback(request, respond, rpc)
    },
    KvResolveLock: (request, respond, rpc) => {
      resolve.resolveLock(request, respond, rpc)
    },
    KvDeleteRange: (request, respond) => {
      ingest.deleteRange(request, respond)
    },
    KvSealRange: (request, respond) => {
      seals.seal(request, respond)
    },
    KvTxnHeartBeat: (request, respond, rpc) => {
      resolve.heartBeat(request, respond, rpc)
    },
    KvCheckTxnStatus: (request, respond, rpc) => {
      resolve.checkTxnStatus(request, respond, rpc)
    },
    KvCheckSecondaryLocks: (request, respond, rpc) => {
      resolve.checkSecondaryLocks(request, respond, rpc)
    },
  })
}

interface ResolvedTsParts {
  readonly timestamps: Timestamps
  readonly delayed: DelayedCommits
  readonly hub: WatchHub
  readonly safe: SafeTs
  readonly subscriptions: Pick<Subscriptions, 'checkLocks'>
}

export function resolvedTsHandlers({ timestamps, delayed, hub, safe, subscriptions }: ResolvedTsParts) {
  return handlersOf({
    KvWatch: (request, respond, rpc) => {
      // Stop delaying commits while the region is watched, because any lock holds back its resolved timestamp.
      delayed.suspend(request.context.regionId, Math.min(request.waitMs, pollWaitMsMax) + nextPollMs)
      if ((request.bounds?.length ?? 0) === 0) return hub.watch(request, respond)
      // A false bound would make every stream of the region pass a commit, so the store takes none from a tenant or a read-only client.
      const isTrusted = rpc.identity?.role !== 'read-only'
      subscriptions.checkLocks(request.context.regionId, isTrusted ? 'guarded' : 'all')
      hub.watch(isTrusted ? request : { ...request, bounds: [] }, respond)
    },
    TellSafeTs: (request, respond, rpc) => {
      timestamps.observe(request.closedTs)
      respond(safe.learn(request, storeId(rpc.nodeId)))
    },
  })
}

export function lockWaitHandlers(waits: LockWaits, detector: DeadlockDetector) {
  return handlersOf({
    ReportWaits: (request, respond, rpc) => {
      respond(detector.report(request, storeId(rpc.nodeId)))
    },
    ListLockWaits: ({ queuesMax, waitersMax }, respond, { protocol }) => {
      if (protocol === 'kvproto') return respond(ok({ queues: waits.queues(queuesMax, waitersMax) }))
      respond(ok({ queues: waits.queues(Math.min(queuesMax, queuesPageMax), Math.min(waitersMax, queueWaitersMax)) }))
    },
  })
}

export type TxnHandlers = ReturnType<typeof keyHandlers> &
  ReturnType<typeof resolvedTsHandlers> &
  ReturnType<typeof lockWaitHandlers>
