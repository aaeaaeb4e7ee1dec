import type { PeerId } from '../common/ids.js'
import { keepsVote } from '../common/region.js'
import type { StoreStats } from '../wire/messages.js'
import { storeLimits } from './config.js'
import type { Peer } from './peer/peer.js'
import type { StoreShared } from './shared.js'

export interface Leaving {
  /** Requests so far that another store had to serve. As long as they come, clients have not noticed yet. */
  readonly sentElsewhere: () => number
  /** For PD, which then sends no more leaders here. */
  readonly stats: () => StoreStats
  /** @returns whom it asked to take over */
  readonly handOver: (peer: Peer, but: ReadonlySet<PeerId>) => PeerId | undefined
  /** Nothing more is begun: whoever waits hears so. */
  readonly end: () => void
}

/**
 * Hands over, answers what is under way, then stays until no request comes any more that belongs to another store: a client
 * whose connection ends under a write cannot know what became of it.
 */
export function leave(shared: StoreShared, timeoutMs: number, { sentElsewhere, handOver, end, stats }: Leaving, done: () => void): void {
  const { env, peers, ledger, applier, observers } = shared
  const deadlineMs = env.clock.monotonicMs() + timeoutMs
  const { stopQuietMs } = shared.config
  const lingerMsMax = Math.max(stopQuietMs, storeLimits.stopLingerMsMax)
  shared.isStopping = true
  shared.guarded(() => { shared.deps.pd.storeHeartbeat(stats()) })
  const finish = (): void => {
    shared.guarded(() => {
      end()
      // What was handed out is committed, and the engine's close waits for it.
      applier.flush()
      for (const answer of applier.takeOwed()) answer()
    })
    shared.isStopped = true
    done()
  }
  const since = { quietMs: env.clock.monotonicMs(), idleMs: undefined as number | undefined, elsewhere: sentElsewhere() }
  // An heir that stops, too, gives a region back at once: each is asked a few times only, and a region that nobody keeps is let go.
  const asked = new Map<Peer, PeerId[]>()
  const isRefused = (peer: Peer): boolean => {
    const ids = asked.get(peer) ?? []
    return ids.length >= storeLimits.heirTriesMax * ((peer.region?.peers.filter(keepsVote).length ?? 0) - 1)
  }
  const bequeath = (peer: Peer): void => {
    const ids = asked.get(peer) ?? []
    const spent = new Set(ids.filter(id => ids.filter(other => other === id).length >= storeLimits.heirTriesMax))
    const heir = handOver(peer, spent)
    if (heir !== undefined) asked.set(peer, [...ids, heir])
  }
  // Also of regions that nobody takes over: the next start leads them from the log.
  let preparing = 0
  for (const peer of peers.values()) {
    if (!peer.isLeader) continue
    preparing++
    observers.before('stop', peer, () => { preparing-- })
  }
  const look = (): void => {
    const leaders = [...peers.values()].filter(peer => peer.isLeader && !peer.isSoleVoter && !isRefused(peer))
    const now = env.clock.monotonicMs()
    if (now >= deadlineMs || shared.isStopped) return finish()
    const isIdle = leaders.length === 0 && ledger.count === 0 && preparing === 0 && applier.isDrained
    since.idleMs = isIdle ? since.idleMs ?? now : undefined
    if (!isIdle || since.elsewhere !== sentElsewhere()) since.quietMs = now
    since.elsewhere = sentElsewhere()
    const isQuiet = now - since.quietMs >= stopQuietMs || now - (since.idleMs ?? now) >= lingerMsMax
    if (isIdle && isQuiet) return finish()
    if (preparing === 0) for (const peer of leaders) if (peer.node.leadTransferee === 0 && !peer.isPreparing) bequeath(peer)
    env.setTimer(20, look)
  }
  env.defer(look)
}
