/**
 * Which of PD's problems hold up a stop. A restart is often the cure, so a problem holds one up only if the stop would make it worse.
 * Quorums are counted elsewhere. That leaves what such a count cannot see, such as a store that responds but cannot commit.
 */
import { hasImpact, isAboutStores, problemRowOf, type Problem } from '../meta/problems.js'

export interface Stopped {
  readonly storeIds: readonly number[]
  /** The names of PD members. */
  readonly members: readonly string[]
}

/** @returns the texts of those problems. A kind that this release does not know is among them. */
export const problemsAgainstStop = (problems: readonly Problem[], stopped: Stopped): string[] =>
  holdingUp(problems, stopped).map(one => one.text)

export function holdingUp(problems: readonly Problem[], { storeIds, members }: Stopped): Problem[] {
  const stopsStores = storeIds.length > 0
  const isOwn = (one: Problem): boolean => isAboutStores(one, storeIds)
  // Then the replicas here are of no more use to a quorum than those there. That must hold for each store that stops, because a
  // healthy one may complete a quorum.
  const isShared = ({ kind, subject }: Problem): boolean =>
    kind === 'region-cannot-apply'
      ? problems.some(one => one.kind === kind && one.subject === subject && isOwn(one))
      : storeIds.every(id => problems.some(one => one.subject === id && (one.kind === kind || hasImpact(one, 'dead'))))
  const isObstacle = (one: Problem): boolean => {
    switch (problemRowOf(one.kind).impact) {
      case 'lasting':
      case 'repaired':
      case 'absent':
      case 'dead':
        return false
      case 'unrestartable':
        return one.member === undefined ? storeIds.includes(Number(one.subject)) : members.includes(one.member)
      case 'fault':
        return stopsStores && !isOwn(one) && !isShared(one)
      case 'leaderless':
        // While all stores are there, an election is under way, and a stop would prolong it.
        return stopsStores && !problems.some(other => hasImpact(other, 'dead'))
      case 'divergent':
        return stopsStores
      case 'blocking':
        return true
    }
  }
  return problems.filter(isObstacle)
}
