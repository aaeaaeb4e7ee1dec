import type { PeerId } from '../../common/ids.js'
import { keepsVote, type PeerRef } from '../../common/cluster/region.js'
import type { StoreStats } from '../../wire/messages.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import type { StoreParts } from './parts.js'

/** Stops all work and fails the requests that are still waiting. */
function end({ shared, snapshots, leases, lifecycle, turn }: StoreParts): void {
  snapshots.sender.stop()
  snapshots.receiver.stop()
  leases.abandonReads()
  for (const peer of shared.peers.values()) lifecycle.abandon(peer, 'the store is shutting down')
  for (const respond of turn.callbacks.splice(0)) respond()
}

/**
 * Shuts a store down gracefully: transfers its leaders, completes the requests in progress, and then waits until clients stop
 * sending requests that it must redirect. A client whose connection closes during a write cannot know the write's outcome.
 * @param stats  the store heartbeat that makes PD stop moving leaders to this store
 */
export function leave(parts: StoreParts, timeoutMs: number, stats: () => StoreStats, done: () => void): void {
  const { shared, handOver } = parts
  const { env, peers, ledger, applier, observers } = shared
  const deadlineMs = env.clock.monotonicMs() + timeoutMs
  const { stopQuietMs } = shared.config
  const lingerMsMax = Math.max(stopQuietMs, storeLimits.stopLingerMsMax)
  shared.isStopping = true
  shared.guarded(() => {
    shared.deps.pd.storeHeartbeat(stats())
  })
  const finish = (): void => {
    shared.guarded(() => {
      end(parts)
      // Applied entries are committed, and closing the engine waits for them, so they can be acknowledged.
      applier.flush()
      for (const respond of applier.takeOwed()) respond()
    })
    shared.isStopped = true
    done()
  }
  const since = {
    quietMs: env.clock.monotonicMs(),
    idleMs: undefined as number | undefined,
    redirects: shared.counters.redirects,
  }
  // A target that is also stopping transfers leadership straight back. Try each only a few times, then give up on the region.
  const tried = new Map<Peer, PeerId[]>()
  // The other stores of this node are stopping too, even if they have not reported it yet.
  const { topology, storeId: ownId } = shared.deps
  const isOnOwnNode = ({ storeId }: PeerRef): boolean =>
    storeId === ownId || topology?.stopsWith(ownId, storeId) === true
  const isRefused = (peer: Peer): boolean => {
    const ids = tried.get(peer) ?? []
    return (
      ids.length >=
      storeLimits.transferTriesMax * (peer.region?.peers.filter(one => keepsVote(one) && !isOnOwnNode(one)).length ?? 0)
    )
  }
  const transferLeader = (peer: Peer): void => {
    const ids = tried.get(peer) ?? []
    const spent = new Set(ids.filter(id => ids.filter(other => other === id).length >= storeLimits.transferTriesMax))
    for (const one of peer.region?.peers ?? []) if (isOnOwnNode(one)) spent.add(one.peerId)
    const transferee = handOver.handOverToAny(peer, true, spent)
    if (transferee !== undefined) tried.set(peer, [...ids, transferee])
  }
  // Observers also replicate their state for regions that keep their leader, which recovers it from the log after the restart.
  let preparing = 0
  for (const peer of peers.values()) {
    if (!peer.isLeader) continue
    preparing++
    observers.before('stop', peer, () => {
      preparing--
    })
  }
  const poll = (): void => {
    const leaders = [...peers.values()].filter(peer => peer.isLeader && !peer.isSoleVoter && !isRefused(peer))
    const now = env.clock.monotonicMs()
    if (now >= deadlineMs || shared.isStopped) return finish()
    const isIdle = leaders.length === 0 && ledger.count === 0 && preparing === 0 && applier.isDrained
    since.idleMs = isIdle ? (since.idleMs ?? now) : undefined
    if (!isIdle || since.redirects !== shared.counters.redirects) since.quietMs = now
    since.redirects = shared.counters.redirects
    const isQuiet = now - since.quietMs >= stopQuietMs || now - (since.idleMs ?? now) >= lingerMsMax
    if (isIdle && isQuiet) return finish()
    if (preparing === 0)
      for (const peer of leaders) if (peer.node.leadTransferee === 0 && !peer.isPreparingTransfer) transferLeader(peer)
    env.setTimer(20, poll)
  }
  env.defer(poll)
}
