import { BalanceHot } from './balance-hot.js'
import { balanceLeader, balanceRegion } from './balance.js'
import { evictLeaders, grantLeaders } from './evict.js'
import { moveReplica, transferLeader } from './moves.js'
import type { Scheduler } from './round.js'
import { ScatterRange } from './scatter-range.js'
import type { SchedulerEntry } from './scheduling-state.js'
import { randomMerge, shuffle } from './shuffle.js'

export function createScheduler(entry: SchedulerEntry): Scheduler {
  switch (entry.kind) {
    case 'evict-stopping-store':
      return evictLeaders(({ cluster }) => cluster.conditions.stopping, 'no store is stopping')
    case 'evict-slow-store':
      return evictLeaders(({ cluster }) => cluster.conditions.evictedAsSlow, 'no store is slow')
    case 'evict-leader':
      return evictLeaders(() => [entry.storeId!], '')
    case 'grant-leader':
      return grantLeaders(entry.storeId!)
    case 'balance-hot-region':
      return new BalanceHot()
    case 'scatter-range':
      return new ScatterRange(entry)
    case 'balance-leader':
      return balanceLeader()
    case 'balance-region':
      return balanceRegion()
    case 'shuffle-leader':
      return shuffle(transferLeader)
    case 'shuffle-region':
      return shuffle(moveReplica)
    case 'random-merge':
      return randomMerge()
  }
}

/** True for schedulers that compare stores. They must not run while PD knows only some of the regions. */
export const needsAllRegions = ({ kind }: SchedulerEntry): boolean =>
  kind.startsWith('balance-') || kind === 'scatter-range'
