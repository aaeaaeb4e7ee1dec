// A follower's promise to its leader: a vote guard without a time limit (docs/design/store-leases.md). The caller decides when it ends.
import { noNode } from './message.js'
import type { Raft } from './raft.js'
import type { NodeId } from './types.js'

export interface PromiseRequest {
  readonly leader: NodeId
  readonly term: number
  /** As in a heartbeat, it is at most what the follower has acknowledged. */
  readonly commit: number
}

/** @returns false, without any effect, unless the request comes from the leader of this node's term */
export function promise(raft: Raft, { leader, term, commit }: PromiseRequest): boolean {
  if (term !== raft.term || leader === raft.id || commit > raft.log.lastIndex()) return false
  if (raft.lead !== noNode && raft.lead !== leader) return false
  // Only a Raft message replaces a promise to an earlier leader, because it has the horizon of that leader's lease.
  if (raft.promisedTerm !== 0 && raft.promisedTerm !== term) return false
  if (raft.role !== 'follower') raft.becomeFollower(term, leader)
  raft.lead = leader
  raft.promisedTerm = term
  raft.log.commitTo(commit)
  return true
}

/** Replaces the promise with the vote guard and the election timer that a heartbeat at `contactTick` would have started. */
export function endPromise(raft: Raft, contactTick: number): void {
  raft.promisedTerm = 0
  raft.guardUntil = Math.max(raft.guardUntil, contactTick + raft.leaseTicks)
  raft.electionSince = Math.max(raft.electionSince, contactTick)
}
