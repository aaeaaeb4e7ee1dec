import { HungDiskError } from '../../common/errors.js'
import { storeLimits } from '../config.js'
import type { HandOver } from '../peer/hand-over.js'
import type { StoreShared } from '../shared.js'
import type { Turn } from '../turn.js'

const handOverMs = 3_000
const endMs = 45_000

/**
 * Detects a hung disk. It reports no error, and Raft heartbeats need no disk, so its leaders would keep their regions forever.
 * A store whose log syncs stall therefore transfers its leaders, without PD, and later exits. The stall is counted in patrols,
 * not by the clock, so that a paused process is not mistaken for a hung disk.
 * @returns a function to call once per patrol; it throws HungDiskError when the store must exit
 */
export function watchForHungDisk({ counters, peers, env }: StoreShared, turn: Turn, handOver: HandOver): () => void {
  let waitingAt: number | undefined
  return () => {
    counters.diskHungMs = waitingAt === counters.syncs ? counters.diskHungMs + storeLimits.patrolMs : 0
    waitingAt = turn.isSyncing ? counters.syncs : undefined
    const ms = counters.diskHungMs
    if (ms < handOverMs) return
    if (ms >= endMs) throw new HungDiskError('io', `a sync of the raft log has not returned for ${ms / 1_000} s`)
    if (ms % handOverMs === 0)
      env.log('warn', 'store.disk-hangs', { seconds: ms / 1_000, endsAfterSeconds: endMs / 1_000 })
    for (const peer of peers.values()) if (peer.isLeader && peer.node.leadTransferee === 0) handOver.handOverToAny(peer)
  }
}
