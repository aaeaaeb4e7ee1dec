import { busiestMax, slowMsMin } from '../../wire/schedule-messages.js'
import type { RegionFlow, StoreLoad } from '../../wire/schedule-messages.js'
import type { StoreShared } from '../shared.js'

/** Call it once a second. @returns whether the disk is so slow that PD should be informed before the next heartbeat */
export function lookAtLatency({ syncLatency, applyLatency, applier }: StoreShared): boolean {
  syncLatency.endSecond()
  applyLatency.endSecond()
  if (!applier.isDrained && !applyLatency.isMeasuring) {
    applyLatency.begin()
    applier.whenVisible(() => { applyLatency.end() })
  }
  return syncLatency.ms >= slowMsMin.syncMs || applyLatency.ms >= slowMsMin.applyMs
}

/** The store's load and its busiest regions, for PD's schedulers. */
export function storeLoad({ asked, syncLatency, applyLatency, isStopping }: StoreShared): StoreLoad {
  const flows: RegionFlow[] = []
  for (const { regionId, load, isLeader } of asked) if (isLeader && load !== undefined) flows.push({ regionId, ...load.flow })
  const sum = (of: (flow: RegionFlow) => number): number => flows.reduce((total, flow) => total + of(flow), 0)
  const [reads, writes, writtenBytes] = [sum(flow => flow.reads), sum(flow => flow.writes), sum(flow => flow.writtenBytes)]
  // A region may stand out by its requests or by its bytes.
  const shareOf = (flow: RegionFlow): number =>
    Math.max((flow.reads + flow.writes) / Math.max(1, reads + writes), flow.writtenBytes / Math.max(1, writtenBytes))
  const busiest = flows.filter(flow => shareOf(flow) > 0).sort((left, right) => shareOf(right) - shareOf(left)).slice(0, busiestMax)
  return { reads, writes, writtenBytes, busiest, syncMs: syncLatency.ms, applyMs: applyLatency.ms, isStopping }
}
