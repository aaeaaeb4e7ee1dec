import { scatterName } from '../../../wire/schedule-messages.js'
import { isBegun, votersOf } from '../operators/operator-steps.js'
import type { PendingOperator } from '../operators/operators.js'
import { peerViewOf } from '../peer-view.js'
import type { Round } from './round.js'

/** Why a scheduler's operator should be cancelled. Checked every round: a region has one operator slot, which a repair may need. */
export function withdrawalReason(round: Round, { operator, steps, at, by = '' }: PendingOperator): string | undefined {
  const { tree, config, conditions, settings, isLed } = round.cluster
  // Never withdraw a merge here, because its source may already be frozen or gone. RegionMerger cancels merges.
  if (operator.kind === 'mergeRegion') return undefined
  const region = tree.byId(operator.regionId)
  if (region === undefined || !isLed(region)) return 'the region has no leader, or no longer exists'
  const isOff = by !== scatterName && (settings().isPaused || !settings().isOn(by))
  const isUntouched = at === 0 && region.confVer === operator.epoch.confVer
  if (isOff && isUntouched) return `${by} was paused or removed`
  for (const step of steps.slice(at)) {
    if (step.kind !== 'addLearner' && step.kind !== 'transferLeader') continue
    const { storeId } = step.peer
    const refusal =
      conditions.of(storeId).absence ??
      (step.kind === 'transferLeader' ? conditions.leaderBarIn(region, storeId) : undefined)
    if (refusal !== undefined) return refusal
  }
  const mayWaitForLearner =
    operator.kind === 'addLearner' || (votersOf(operator).length > 0 && !isBegun(operator, region))
  if (!mayWaitForLearner) return undefined
  const lost = region.peers().find(peer => peerViewOf(peer, region, round.views, config, true).isLost)
  return lost && `the replica on store ${lost.storeId} has to be replaced first`
}
