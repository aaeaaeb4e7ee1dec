import type { PeerId } from '../../../common/ids.js'
import type { PeerView } from '../peer-view.js'
import { constraintsText, isTogether } from './constraints.js'
import { leaderMismatches, fitRegion, labelsOf, rivalsOf, type FitCase } from './fit.js'
import { isVoting, ruleName, type PlacementRule } from './rule.js'

const storesText = (views: readonly PeerView[]): string => views.map(({ peer }) => peer.storeId).join(' and ')
const whereText = ({ constraints }: PlacementRule): string =>
  constraints.length === 0 ? '' : ` (${constraintsText(constraints)})`

/** The violations of one rule. */
function mistakesOf(rule: PlacementRule, served: readonly PeerView[], stores: FitCase['stores']): readonly string[] {
  const isVote = isVoting(rule)
  const isRight = served.every(({ peer }) => (peer.role !== 'learner') === isVote)
  if (isRight && served.length === rule.count && rule.isolationLevel === '') return []
  const mistakes: string[] = []
  const name = `rule ${ruleName(rule)}`
  if (served.length < rule.count)
    mistakes.push(`${name} has ${served.length} of ${rule.count} ${rule.role}s${whereText(rule)}`)
  const wrong = served.filter(({ peer }) => (peer.role !== 'learner') !== isVote)
  if (wrong.length > 0)
    mistakes.push(`${name}: the replica on store ${storesText(wrong)} ${isVote ? 'does not vote yet' : 'still votes'}`)
  const near = served.filter(view =>
    served.some(other => other !== view && isTogether(labelsOf(view, stores), labelsOf(other, stores), rule)),
  )
  if (near.length > 0) mistakes.push(`${name}: stores ${storesText(near)} share their ${rule.isolationLevel}`)
  return mistakes
}

/** A region's violations of its rules, one sentence each. An unneeded learner is not one, because it is being added or removed. */
export function violationsOf(of: FitCase, leaderId: PeerId): readonly string[] {
  const {
    rules: { rules },
    stores,
  } = of
  const fit = fitRegion(of, leaderId)
  const mistakes = rules.flatMap((rule, at) => mistakesOf(rule, fit.served[at]!, stores))
  const voters = of.peers.filter(({ peer }) => peer.role !== 'learner')
  const spare: PeerView[] = []
  for (const view of fit.spare.filter(one => voters.includes(one))) {
    const { storeId } = view.peer
    const rivals = rivalsOf(storeId, voters, stores)
    if (rivals.length === 0) spare.push(view)
    else
      mistakes.unshift(
        `the voters on stores ${storesText([...rivals, view])} share node ${stores.get(storeId)!.node!.name}`,
      )
  }
  if (spare.length > 0) mistakes.push(`no rule needs the replica on store ${storesText(spare)}`)
  const leader = of.peers.find(({ peer }) => peer.peerId === leaderId)
  if (leader !== undefined && leaderMismatches(fit, of.rules, leaderId) > 0) {
    const wanted = rules.find(rule => rule.role === 'leader')
    const where =
      wanted === undefined ? '' : `: rule ${ruleName(wanted)} requires the leader elsewhere${whereText(wanted)}`
    mistakes.push(`store ${leader.peer.storeId} should not lead${where}`)
  }
  return mistakes
}
