/** Gives a cluster many regions for each store, as real clusters have. With one each, a store would have only a few peers. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Region } from '../../src/common/cluster/region.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { BenchError } from '../harness/figures.js'
import { inParallel } from '../harness/processes.js'
import type { ReportStep } from '../harness/progress.js'
import { patientElections } from '../systems/karst-cluster.js'
import type { NodeCluster } from '../systems/node-cluster.js'
import { keyOf } from '../workloads/workloads.js'
import type { LoadJob } from './clients.js'

export const regionsPerStore = 16
/** These only shorten the set-up, because no replica moves during the rounds. A node divides its limit among its stores. */
export const quickMoves = {
  settings: [patientElections, 'server.concurrent-send-snap-limit=64'],
  pdSettings: ['schedule.max-pending-peer-count=48', 'schedule.move-cooldown=2s'],
}
const progress = { reportSeconds: 10, stuckSeconds: 120 }
/** These schedulers pause during the scatter. They would move the same regions away from the first stores, so that many moved twice. */
const rivals = ['balance-region', 'balance-leader', 'balance-hot-region', 'evict-slow-store']
const scanLimit = 4_096

async function regionsOf({ admin }: NodeCluster): Promise<readonly Region[]> {
  return (await admin.connection.pd.scanRegions(emptyBytes, emptyBytes, scanLimit)).map(({ region }) => region)
}

/** The first key of each region. */
function startKeys({ stores }: NodeCluster, { records }: LoadJob): readonly string[] {
  const count = regionsPerStore * stores.length
  return Array.from({ length: count }, (_, at) => keyOf(Math.floor((at * records) / count)))
}

/**
 * Splits the job's keys into equal regions, and has PD scatter all of them. One region for each store is scattered first, because
 * otherwise a single leader would send all Raft snapshots.
 */
export async function splitAndScatter(
  cluster: NodeCluster,
  job: LoadJob,
  report: ReportStep,
  signal: AbortSignal,
): Promise<void> {
  const { admin, stores } = cluster
  const { pd } = admin.connection
  const keys = startKeys(cluster, job)
  const versions = new Map((await regionsOf(cluster)).map(({ regionId, epoch }) => [regionId, epoch.version]))
  const split = (some: readonly string[]): Promise<void> =>
    job.row === 'txn' ? admin.splitTxns(some) : admin.split(some)
  const scatter = async (group: string): Promise<void> => {
    const regions = (await regionsOf(cluster)).filter(({ regionId, epoch }) => versions.get(regionId) !== epoch.version)
    const ids = regions.map(region => region.regionId)
    const [refused] = await pd.scatterRegions(ids, group)
    if (refused !== undefined) throw new BenchError(`PD did not scatter region ${refused.regionId}: ${refused.reason}`)
    await countDown(cluster, 'regions to scatter', () => admin.runningOperators(), report, signal)
  }
  await cluster.admin.schedule('pause', ...rivals)
  report(`splitting into ${stores.length} regions`)
  await split(keys.filter((_key, at) => at % regionsPerStore === 0))
  await scatter(`${job.row}-parts`)
  report(`splitting into ${keys.length} regions`)
  await inParallel(stores.length, stores.length, part =>
    split(keys.slice(part * regionsPerStore + 1, (part + 1) * regionsPerStore)),
  )
  await scatter(job.row)
  await checkPlacement(cluster, report)
  await admin.schedule('resume', ...rivals)
}

/** Waits until a count is 0. @throws BenchError if it stops falling */
async function countDown(
  cluster: NodeCluster,
  what: string,
  count: () => Promise<number>,
  report: ReportStep,
  signal: AbortSignal,
): Promise<void> {
  let fewest = { left: Infinity, seconds: 0 }
  for (let seconds = 0; ; seconds++, await sleep(1_000, undefined, { signal })) {
    cluster.checkStores()
    const left = await count()
    if (left === 0) return
    if (seconds % progress.reportSeconds === 0) report(`${left} ${what}`)
    if (left < fewest.left) fewest = { left, seconds }
    if (seconds - fewest.seconds >= progress.stuckSeconds)
      throw new BenchError(`PD has made no progress for ${progress.stuckSeconds} s, with ${left} ${what}`)
  }
}

/** @throws BenchError unless every store leads half its share or more */
async function checkPlacement(cluster: NodeCluster, report: ReportStep): Promise<void> {
  const leaders = (await cluster.admin.connection.pd.getScheduling()).stores.map(store => store.leaders)
  const range = `${Math.min(...leaders)} to ${Math.max(...leaders)} regions`
  if (Math.min(...leaders) < regionsPerStore / 2)
    throw new BenchError(`PD's placement is uneven: a store leads ${range}`)
  report(`a store leads ${range}`)
}
