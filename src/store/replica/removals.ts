import { logIndex, plus, type LogIndex, type RegionId } from '../../common/ids.js'
import type { RaftLog } from '../../engine/api.js'
import { decodeConfChange } from '../../raft/confchange/conf-change.js'
import { EntryType, type Message, type NodeId } from '../../raft/types.js'
import { storeLimits } from '../config.js'

/** The state of the sending peer that Removals needs. */
export interface Sender {
  readonly regionId: RegionId
  readonly state: { readonly appliedIndex: LogIndex } | undefined
  readonly isLeader: boolean
  readonly node: { readonly pendingConfIndex: LogIndex }
}

/**
 * Hides the commit of a peer's removal from that peer until the commit index is durable on the leader. A peer that learns of
 * its removal is destroyed permanently, and a leader that forgot the commit in a crash would still need its vote. Once the
 * commit is durable, the change is applied and lifecycle.ts notifies the peer.
 */
export class Removals {
  readonly #log: RaftLog
  #seenTo = logIndex(0)
  #found: { readonly peerId: NodeId; readonly index: LogIndex }[] = []

  constructor(log: RaftLog) {
    this.#log = log
  }

  /** Returns `message`, with its commit index lowered if it would reveal the receiver's removal. */
  // Hot path: measure changes with bench put.
  withheld(peer: Sender, message: Message): Message {
    const applied = peer.state?.appliedIndex ?? logIndex(0)
    // A leader that has just stepped down has reset pendingConfIndex, but may still have messages to send.
    const isPending = !peer.isLeader || peer.node.pendingConfIndex > applied
    if (!isPending || message.commit <= applied) return message
    this.#scan(peer, applied, message.commit)
    const own = this.#found.find(one => one.peerId === message.to && one.index <= message.commit)
    return own === undefined ? message : { ...message, commit: logIndex(own.index - 1) }
  }

  /** Finds the removals that are committed but not applied yet. */
  #scan(peer: Sender, applied: LogIndex, commit: LogIndex): void {
    this.#found = this.#found.filter(one => one.index > applied)
    let low = plus(logIndex(Math.max(applied, this.#seenTo)), 1)
    while (low <= commit) {
      const page = this.#log.entries(peer.regionId, low, plus(commit, 1), storeLimits.replayBytes)
      for (const { type, data, index } of page) {
        const change = type === EntryType.Normal ? undefined : decodeConfChange(type, data)
        for (const one of change?.changes ?? [])
          if (one.type === 'removeNode') this.#found.push({ peerId: one.nodeId, index })
      }
      low = plus(low, page.length)
    }
    this.#seenTo = logIndex(Math.max(commit, this.#seenTo))
  }
}
