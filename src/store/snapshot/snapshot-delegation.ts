/**
 * The leader's side of a delegated Raft snapshot. Traffic between zones is slow and costs money, so a replica in the recipient's zone
 * sends its own state in the leader's name (snapshot-delegate.ts). The leader keeps its snapshot pinned, and sends that if the
 * delegate fails.
 */
import type { ServerError } from '../../common/errors.js'
import type { PeerRef } from '../../common/cluster/region.js'
import { attemptOf } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { isRecipientsRefusal } from './snapshot-delegate.js'

type Shared = Pick<StoreShared, 'config' | 'counters' | 'deps' | 'env' | 'guarded' | 'later' | 'neighbours'>

/** The leader's own snapshot transfer, which starts only if the delegate fails. */
export interface StandbyJob {
  readonly isOver: boolean
  start(): void
  onDelegateProgress(bytes: number): void
  /** @param refusal  the recipient's error, if it rejected the snapshot */
  onDelegateEnded(refusal: ServerError | undefined): void
}

/** A delegate responds to each request within a second. */
const pollMsMax = 5_000

/** The most up-to-date healthy replica in the recipient's zone, unless the leader is there too. */
export function delegateFor(shared: Shared, peer: Peer, to: PeerRef): PeerRef | undefined {
  const {
    deps: { topology },
    neighbours,
    config,
    env,
  } = shared
  if (topology === undefined || !neighbours.isInOtherZone(to.storeId)) return undefined
  const { progress, commit } = peer.node.status()
  const isFit = ({ peerId, storeId }: PeerRef): boolean => {
    const own = progress.get(peerId)
    return (
      peerId !== to.peerId &&
      topology.zoneOf(storeId) === topology.zoneOf(to.storeId) &&
      !peer.damagedMembers.has(peerId) &&
      own?.state === 'replicate' &&
      own.match + storeLimits.pendingLagEntries >= commit &&
      peer.isAlive(peerId, env.clock.monotonicMs(), 2 * config.electionTicksMin * config.tickMs)
    )
  }
  return peer.region?.peers
    .filter(isFit)
    .sort((left, right) => peer.node.matchOf(right.peerId) - peer.node.matchOf(left.peerId))[0]
}

/** Requests the snapshot from the replica `by`, and polls until it has been sent. */
export function delegate(
  shared: Shared,
  by: PeerRef,
  request: Omit<Requests['DelegateSnapshot'], 'isFirst'>,
  job: StandbyJob,
): void {
  const { env, deps, counters } = shared
  const fallBack = (reason: string): void => {
    counters.snapshotFallbacks++
    env.log('info', 'snapshot.delegate-failed', { region: request.envelope.regionId, store: by.storeId, reason })
    job.onDelegateProgress(0)
    job.start()
  }
  const poll = (isFirst: boolean, breaks: number): void => {
    if (job.isOver) return
    const channel = deps.bulkChannel(by.storeId)
    if (channel === undefined) return fallBack('its address is not known')
    channel.send('DelegateSnapshot', { ...request, isFirst }, attemptOf(pollMsMax), call => {
      shared.guarded(() => {
        if (job.isOver) return
        if (!call.answered) {
          const pauseMs = call.failure.kind === 'Timeout' ? undefined : storeLimits.snapshotResumeMs[breaks]
          return pauseMs === undefined
            ? fallBack(call.failure.kind)
            : shared.later(pauseMs, () => {
                poll(isFirst, breaks + 1)
              })
        }
        const { result } = call
        if (!result.ok) {
          const { error } = result
          return isRecipientsRefusal(error)
            ? job.onDelegateEnded(error)
            : fallBack('reason' in error ? error.reason : error.kind)
        }
        job.onDelegateProgress(result.value.sentBytes)
        if (result.value.isDone) job.onDelegateEnded(undefined)
        else poll(false, 0)
      })
    })
  }
  poll(true, 0)
}
