/** The repair that `karst ctl status` shows: the replicas that are still on lost stores, and how fast PD rebuilds them elsewhere. */
import { listText } from '../common/error-text.js'
import { plural } from '../common/plural.js'
import { bytesText, uptimeText } from '../dashboard/format.js'
import type { StoreStatus } from '../wire/schedule-messages.js'

export interface RepairProgress {
  readonly storeIds: readonly number[]
  readonly replicasLeft: number
  readonly bytesLeft: number
  /** The mean of the stores' progress, since the election of PD's leader at most. null: PD does not report it. */
  readonly percent: number | null
  /** null: nothing has been rebuilt recently. */
  readonly secondsLeft: number | null
}

/** A store that is only disconnected may return, so PD does not replace its replicas yet, unless it is being removed. */
const isLost = ({ state, liveness }: StoreStatus): boolean =>
  liveness === 'down' || state === 'removed' || (state === 'removing' && liveness === 'disconnected')

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)

/** @returns null if no lost store has replicas */
export function repairProgress(stores: readonly StoreStatus[]): RepairProgress | null {
  const lost = stores.filter(store => isLost(store) && store.regions > 0)
  if (lost.length === 0) return null
  const percents = lost.flatMap(({ progress }) => progress?.percent ?? [])
  // A store whose turn has not come yet has no rate, but its replicas count. Empty regions take time too.
  const workOf = ({ regionBytes, regions }: StoreStatus): number => Math.max(regionBytes, regions)
  const workPerSecond = sum(
    lost.map(store => ((store.progress?.secondsLeft ?? 0) > 0 ? workOf(store) / store.progress!.secondsLeft : 0)),
  )
  return {
    storeIds: lost.map(store => store.storeId),
    replicasLeft: sum(lost.map(store => store.regions)),
    bytesLeft: sum(lost.map(store => store.regionBytes)),
    percent: percents.length === 0 ? null : Math.round((10 * sum(percents)) / percents.length) / 10,
    secondsLeft: workPerSecond === 0 ? null : Math.round(sum(lost.map(workOf)) / workPerSecond),
  }
}

export function repairText({ storeIds, replicasLeft, bytesLeft, percent, secondsLeft }: RepairProgress): string {
  const parts = [
    ...(percent === null ? [] : [`${percent} % done`]),
    `${plural(replicasLeft, 'replica')} (${bytesText(bytesLeft)}) to rebuild`,
    secondsLeft === null ? 'time left not known' : `about ${uptimeText(1_000 * secondsLeft)} left`,
  ]
  return `${storeIds.length === 1 ? 'store' : 'stores'} ${listText(storeIds)}: ${parts.join(', ')}`
}
