import { err, ok, type Result } from '../../common/result.js'
import { IdSet } from '../quorum/id-set.js'
import { Progress, type ProgressLimits } from '../tracker/progress.js'
import { isJoint, type TrackerConfig } from '../tracker/tracker.js'
import type { NodeId } from '../types.js'
import { entersJoint, leavesJoint, type ConfChangeSingle, type ConfChangeV2 } from './conf-change.js'

export type ConfChangeError =
  | 'alreadyJoint'
  | 'notJoint'
  | 'zeroVotersJoint'
  | 'simpleWhileJoint'
  | 'removedAllVoters'
  | 'manyVotersChanged'
  | 'brokenInvariant'

export interface Membership {
  readonly config: TrackerConfig
  readonly members: readonly Progress[]
}

export type ChangeResult = Result<Membership, ConfChangeError>

interface Draft {
  incoming: IdSet
  outgoing: IdSet
  learners: IdSet
  learnersNext: IdSet
  autoLeave: boolean
  readonly members: Map<number, Progress>
}

/**
 * Computes the membership that results from a configuration change, without modifying its input. Rejects unsafe changes: a
 * simple change of two voters, a configuration without voters, and entering a joint configuration from a joint one.
 */
export class Changer {
  readonly #from: Membership
  readonly #lastIndex: number
  readonly #limits: ProgressLimits

  constructor(from: Membership, lastIndex: number, limits: ProgressLimits) {
    this.#from = from
    this.#lastIndex = lastIndex
    this.#limits = limits
  }

  /** Applies a change with the protocol that it requires: simple, enter joint or leave joint. */
  change(change: ConfChangeV2): ChangeResult {
    if (leavesJoint(change)) return this.leaveJoint()
    if (entersJoint(change)) return this.enterJoint(change.transition !== 'explicit', change.changes)
    return this.simple(change.changes)
  }

  /** Enters a joint configuration: (1 2 3) → (changed)&&(1 2 3). */
  enterJoint(autoLeave: boolean, changes: readonly ConfChangeSingle[]): ChangeResult {
    const draft = this.#draft()
    if (isJoint(draft)) return err('alreadyJoint')
    if (draft.incoming.size === 0) return err('zeroVotersJoint')
    draft.outgoing = draft.incoming
    this.#applyAll(draft, changes)
    if (draft.incoming.size === 0) return err('removedAllVoters')
    draft.autoLeave = autoLeave
    return finish(draft)
  }

  /** Leaves a joint configuration: (a)&&(b) → (a). Voters that are only in b are removed, and `learnersNext` become learners. */
  leaveJoint(): ChangeResult {
    const draft = this.#draft()
    if (!isJoint(draft)) return err('notJoint')
    for (const id of draft.learnersNext.ids) {
      draft.learners = draft.learners.with(id)
      draft.members.get(id)!.isLearner = true
    }
    draft.learnersNext = IdSet.empty
    for (const id of draft.outgoing.ids) {
      if (!draft.incoming.has(id) && !draft.learners.has(id)) draft.members.delete(id)
    }
    draft.outgoing = IdSet.empty
    draft.autoLeave = false
    return finish(draft)
  }

  /** Applies changes without joint consensus. Together they may add or remove at most one voter. */
  simple(changes: readonly ConfChangeSingle[]): ChangeResult {
    const draft = this.#draft()
    if (isJoint(draft)) return err('simpleWhileJoint')
    this.#applyAll(draft, changes)
    if (draft.incoming.size === 0) return err('removedAllVoters')
    if (this.#from.config.incoming.differenceSize(draft.incoming) > 1) return err('manyVotersChanged')
    return finish(draft)
  }

  #draft(): Draft {
    const { incoming, outgoing, learners, learnersNext } = this.#from.config
    const members = new Map<number, Progress>()
    for (const progress of this.#from.members) members.set(progress.id, progress.copy(this.#limits))
    return { incoming, outgoing, learners, learnersNext, autoLeave: this.#from.config.autoLeave, members }
  }

  /** Only the incoming voters change. Node id 0 marks a change that the application cancelled. */
  #applyAll(draft: Draft, changes: readonly ConfChangeSingle[]): void {
    for (const { type, nodeId } of changes) {
      if (nodeId === 0 || type === 'updateNode') continue
      if (type === 'addNode') this.#makeVoter(draft, nodeId)
      else if (type === 'addLearner') this.#makeLearner(draft, nodeId)
      else remove(draft, nodeId)
    }
  }

  #makeVoter(draft: Draft, id: NodeId): void {
    const progress = draft.members.get(id) ?? this.#addProgress(draft, id)
    progress.isLearner = false
    draft.learners = draft.learners.without(id)
    draft.learnersNext = draft.learnersNext.without(id)
    draft.incoming = draft.incoming.with(id)
  }

  /** An outgoing voter waits in `learnersNext` until the joint configuration ends, because no node may be both voter and learner. */
  #makeLearner(draft: Draft, id: NodeId): void {
    const known = draft.members.get(id)
    if (known?.isLearner === true) return
    const progress = known ?? this.#addProgress(draft, id)
    remove(draft, id)
    draft.members.set(id, progress)
    if (draft.outgoing.has(id)) {
      draft.learnersNext = draft.learnersNext.with(id)
    } else {
      progress.isLearner = true
      draft.learners = draft.learners.with(id)
    }
  }

  /** A new member starts as active, so that the next quorum check does not depose the leader before the member could respond. */
  #addProgress(draft: Draft, id: NodeId): Progress {
    const progress = new Progress(id, Math.max(this.#lastIndex, 1), this.#limits)
    progress.recentActive = true
    draft.members.set(id, progress)
    return progress
  }
}

/** Removes a member. Its Progress is kept while it is still an outgoing voter. */
function remove(draft: Draft, id: NodeId): void {
  if (!draft.members.has(id)) return
  draft.incoming = draft.incoming.without(id)
  draft.learners = draft.learners.without(id)
  draft.learnersNext = draft.learnersNext.without(id)
  if (!draft.outgoing.has(id)) draft.members.delete(id)
}

function finish(draft: Draft): ChangeResult {
  const { incoming, outgoing, learners, learnersNext, autoLeave, members } = draft
  const config: TrackerConfig = { incoming, outgoing, learners, learnersNext, autoLeave }
  const membership = { config, members: [...members.values()] }
  return membershipHolds(membership) ? ok(membership) : err('brokenInvariant')
}

/** Checks that every member has a Progress, no node is both voter and learner, and only a joint configuration uses the joint fields. */
export function membershipHolds({ config, members }: Membership): boolean {
  const learnerById = new Map(members.map(progress => [progress.id, progress.isLearner]))
  const { incoming, outgoing, learners, learnersNext } = config
  for (const set of [incoming, outgoing, learners, learnersNext]) {
    if (!set.ids.every(id => learnerById.has(id))) return false
  }
  if (!learnersNext.ids.every(id => outgoing.has(id) && learnerById.get(id) === false)) return false
  const isOnlyLearner = (id: NodeId): boolean => !outgoing.has(id) && !incoming.has(id) && learnerById.get(id) === true
  if (!learners.ids.every(isOnlyLearner)) return false
  return isJoint(config) || (learnersNext.size === 0 && !config.autoLeave)
}
