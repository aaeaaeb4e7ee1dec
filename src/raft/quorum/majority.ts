import { majorityOf } from '../../common/quorum.js'
import type { IdSet } from './id-set.js'

export type VoteResult = 'pending' | 'lost' | 'won'

/** The index that each voter has acknowledged; undefined if it has not responded. */
export interface AckedIndexes {
  ackedIndex(id: number): number | undefined
}

/** Votes by node id: true if granted, false if rejected, absent if the node has not responded. */
export type Votes = ReadonlyMap<number, boolean>

/**
 * The largest index that a majority has acknowledged. An empty set yields Infinity, so that a joint quorum with one empty half
 * behaves like the other half.
 */
export function majorityCommittedIndex(voters: IdSet, acked: AckedIndexes): number {
  const count = voters.ids.length
  if (count === 0) return Infinity
  if (count === 1) return acked.ackedIndex(voters.ids[0]!) ?? 0
  if (count === 3)
    return median(acked.ackedIndex(voters.ids[0]!), acked.ackedIndex(voters.ids[1]!), acked.ackedIndex(voters.ids[2]!))
  const indexes: number[] = []
  for (let i = 0; i < count; i++) {
    // Insertion sort, ascending: groups have three to seven voters.
    const index = acked.ackedIndex(voters.ids[i]!) ?? 0
    let at = i
    for (; at > 0 && indexes[at - 1]! > index; at--) indexes[at] = indexes[at - 1]!
    indexes[at] = index
  }
  return indexes[count - majorityOf(count)]!
}

const median = (first = 0, second = 0, third = 0): number =>
  Math.max(Math.min(first, second), Math.min(Math.max(first, second), third))

/** Tallies an election. An empty set wins, so that a joint quorum with one empty half behaves like the other half. */
export function majorityVoteResult(voters: IdSet, votes: Votes): VoteResult {
  if (voters.size === 0) return 'won'
  let granted = 0
  let missing = 0
  for (const id of voters.ids) {
    const vote = votes.get(id)
    if (vote === undefined) missing++
    else if (vote) granted++
  }
  const quorum = majorityOf(voters.size)
  if (granted >= quorum) return 'won'
  return granted + missing >= quorum ? 'pending' : 'lost'
}
