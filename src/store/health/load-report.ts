import { busiestMax, slowMsMin, type RegionFlow, type StoreLoad } from '../../wire/schedule-messages.js'
import type { BusyMonitor } from '../context/busy-monitor.js'
import type { LatencyMonitor } from '../context/latency-monitor.js'
import type { StoreShared } from '../context/shared.js'

type Shared = Pick<
  StoreShared,
  'activeLeaders' | 'applier' | 'applyLatency' | 'busy' | 'env' | 'isStopping' | 'syncLatency'
>

/** On a busy store, a latency below this may be the event loop's and not the disk's, so it counts as unmeasured. */
const busyLatencyMsMin = 2_000

export const diskMsOf = ({ ms }: LatencyMonitor, { wasBusy }: BusyMonitor): number =>
  wasBusy && ms < busyLatencyMsMin ? 0 : ms

/** Call it once a second. @returns whether the store is so busy, or its disk so slow, that PD should be informed at once */
export function sampleLatency({ syncLatency, applyLatency, applier, busy, env }: Shared): boolean {
  const isNewlyBusy = busy.endSecond(env.clock)
  syncLatency.endSecond()
  applyLatency.endSecond()
  if (!applier.isDrained && !applyLatency.isMeasuring) {
    applyLatency.begin()
    applier.whenVisible(() => {
      applyLatency.end()
    })
  }
  return (
    isNewlyBusy || diskMsOf(syncLatency, busy) >= slowMsMin.syncMs || diskMsOf(applyLatency, busy) >= slowMsMin.applyMs
  )
}

/** The store's load and its busiest regions, for PD's schedulers. */
export function storeLoad({ activeLeaders, busy, syncLatency, applyLatency, isStopping }: Shared): StoreLoad {
  const flows: RegionFlow[] = []
  for (const { regionId, load, isLeader } of activeLeaders)
    if (isLeader && load !== undefined) flows.push({ regionId, ...load.flow })
  const sum = (of: (flow: RegionFlow) => number): number => flows.reduce((total, flow) => total + of(flow), 0)
  const reads = sum(flow => flow.reads)
  const writes = sum(flow => flow.writes)
  const writtenBytes = sum(flow => flow.writtenBytes)
  // A region's share of the store's load, by requests or by written bytes, whichever is larger.
  const shareOf = (flow: RegionFlow): number =>
    Math.max((flow.reads + flow.writes) / Math.max(1, reads + writes), flow.writtenBytes / Math.max(1, writtenBytes))
  const busiest = flows
    .filter(flow => shareOf(flow) > 0)
    .sort((left, right) => shareOf(right) - shareOf(left))
    .slice(0, busiestMax)
  const syncMs = diskMsOf(syncLatency, busy)
  const applyMs = diskMsOf(applyLatency, busy)
  return { reads, writes, writtenBytes, busiest, syncMs, applyMs, isStopping, busyPercent: busy.percent }
}
