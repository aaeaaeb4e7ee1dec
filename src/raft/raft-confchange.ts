// Validates proposed configuration changes and applies committed ones.
import { assert } from '../common/assert.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import { Changer, type ChangeResult, type ConfChangeError, type Membership } from './confchange/changer.js'
import { decodeConfChange, leavesJoint, type ConfChangeV2 } from './confchange/conf-change.js'
import { entry, noNode } from './message.js'
import { EntryType, type ConfState, type Entry } from './types.js'
import type { Raft } from './raft.js'
import { broadcastAppend, maybeCommit, maybeSendAppend } from './raft-replication.js'
import { isJoint } from './tracker/tracker.js'

function tryChange(raft: Raft, change: ConfChangeV2): ChangeResult {
  const { config, members, limits } = raft.tracker
  return new Changer({ config, members }, raft.log.lastIndex(), limits).change(change)
}

/** `changePending`: the log may contain a configuration change that is not applied yet. */
export type ConfChangeRefusal = ConfChangeError | 'malformed' | 'changePending'

interface CheckedProposal {
  readonly entries: readonly Entry[]
  readonly refused: boolean
}

/** The reason why the change cannot be proposed now, or undefined if it can. */
export function confChangeRefusal(raft: Raft, change: ConfChangeV2 | undefined): ConfChangeRefusal | undefined {
  if (change === undefined) return 'malformed'
  if (raft.pendingConfIndex > raft.log.applied) return 'changePending'
  if (isJoint(raft.tracker.config) !== leavesJoint(change)) {
    return isJoint(raft.tracker.config) ? 'alreadyJoint' : 'notJoint'
  }
  // No change is pending, so this one will be applied to the current configuration.
  const result = tryChange(raft, change)
  return result.ok ? undefined : result.error
}

/** Replaces each unacceptable configuration change with an empty entry, and records the index of an accepted one. */
export function withCheckedConfChanges(raft: Raft, proposed: readonly Entry[]): CheckedProposal {
  let entries = proposed
  let refused = false
  for (let i = 0; i < proposed.length; i++) {
    const one = proposed[i]!
    if (one.type === EntryType.Normal) continue
    const refusal = raft.config.disableConfChangeValidation
      ? undefined
      : confChangeRefusal(raft, decodeConfChange(one.type, one.data))
    if (refusal === undefined) {
      raft.pendingConfIndex = raft.log.lastIndex() + i + 1
      continue
    }
    raft.trace?.({ kind: 'confChangeRefused', reason: refusal })
    refused = true
    const replaced = [...entries]
    replaced[i] = entry({ term: 0, index: 0 }, EntryType.Normal, emptyBytes)
    entries = replaced
  }
  return { entries, refused }
}

export function applyConfChange(raft: Raft, change: ConfChangeV2): ConfState {
  const result = tryChange(raft, change)
  assert(result.ok, () => `a committed change cannot be applied: ${result.ok ? '' : result.error}`)
  return switchTo(raft, result.value)
}

/** Activates a membership. A leader may then step down, commit more entries or cancel its transfer. */
export function switchTo(raft: Raft, membership: Membership): ConfState {
  const { tracker } = raft
  const state = raft.use(membership)
  const own = tracker.get(raft.id)
  if (raft.role !== 'leader') return state
  if (own === undefined || own.isLearner) {
    if (raft.config.stepDownOnRemoval) raft.becomeFollower(raft.term, noNode)
    return state
  }
  if (state.voters.length === 0) return state
  if (maybeCommit(raft)) {
    // The new quorum has committed more entries.
    broadcastAppend(raft)
  } else {
    for (const progress of tracker.members) {
      if (progress.id !== raft.id) maybeSendAppend(raft, progress, false)
    }
  }
  if (raft.leadTransferee !== noNode && !tracker.isVoter(raft.leadTransferee)) raft.leadTransferee = noNode
  return state
}
