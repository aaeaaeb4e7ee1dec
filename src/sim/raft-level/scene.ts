import type { ConfChangeV2 } from '../../raft/raw-node.js'
import type { Message, NodeId } from '../../raft/types.js'
import type { SimHistory } from '../history.js'
import type { Links } from '../links.js'
import type { SimRandom } from '../random.js'
import type { Scheduler } from '../scheduler.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import type { RaftLevelOracles } from './oracles.js'
import type { PeerDisk, RaftPeer } from './peer.js'

/** A machine that may host one peer. */
export interface Slot {
  readonly node: SimNode
  stored: PeerDisk
  peerId: NodeId | undefined
  peer: RaftPeer | undefined
  env: SimEnv | undefined
}

/** The view that simulated clients and administrators have of the group. */
export interface Scene {
  readonly scheduler: Scheduler
  readonly random: SimRandom
  readonly history: SimHistory
  readonly oracles: RaftLevelOracles
  readonly clientTimeoutMs: number
  readonly links: Links
  readonly slots: readonly Slot[]
  peers(): readonly RaftPeer[]
  leader(): RaftPeer | undefined
  onPeer(peer: RaftPeer, run: () => void): void
  proposeChange(leader: RaftPeer, change: ConfChangeV2): void
  isGone(id: number): boolean
  freeSlot(): Slot | undefined
  createPeer(slot: Slot): NodeId
  guarded(run: () => void): void
  /** Delivers the message now, regardless of the links' state. */
  deliver(message: Message): void
}
