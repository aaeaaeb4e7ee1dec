/** What many regions cost on three stores, each of which has all of them: one row of a table a run. */
import type { Bench } from '../harness/bench.js'
import { median } from '../harness/figures.js'
import { msOf } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { printSection, tableOf } from '../harness/section.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { karstOutage, type Outage } from './failover.js'
import { idleOf, type Idle } from './startup.js'

/** Longer than a region stays awake. */
const asleepMs = 10_000
const wakeSamples = 200
const unmeetableRule = { group_id: 'pd', id: 'fourth', start_key: '', end_key: '', role: 'voter', count: 1 }

/** For `--json`. In each list of processes, PD comes first. */
export interface RegionCost {
  readonly regions: number
  readonly idle: readonly Idle[]
  readonly outage: Outage
  readonly restartMs: number
  readonly idleAfterRestart: readonly Idle[]
}

export async function runRegionCost(bench: Bench): Promise<void> {
  const { regions } = bench.options
  const cells: Record<string, string> = { regions: String(regions) }
  const note = (head: string, value: string): void => say(`${head}: ${(cells[head] = value)}`)
  const cluster = await KarstCluster.start(bench)
  const keys = await cluster.splitInto(regions)
  await cluster.leadersSpread()
  const idle = await idleOf(bench, cluster)
  note('RSS MiB: PD, stores', memoryOf(idle))
  note('idle CPU %: PD + stores', cpuOf(idle))
  note('put ms: idle, active', await firstWrites(cluster, keys))
  const outage = await karstOutage('SIGKILL', cluster, keys, asleepMs)
  note('store killed: leaders, s until writable', `${outage.regions}, ${(outage.allMs / 1_000).toFixed(1)}`)
  const restartMs = await msOf(() => cluster.restart().then(() => cluster.writeEach(keys)))
  note('full restart: s until writable', (restartMs / 1_000).toFixed(1))
  await cluster.leadersSpread()
  const again = await idleOf(bench, cluster)
  note('RSS after restart', memoryOf(again))
  note('idle CPU after restart', cpuOf(again))
  await cluster.connection.pd.setPlacement(JSON.stringify(unmeetableRule))
  note('idle CPU with an unsatisfiable rule', cpuOf(await idleOf(bench, cluster, 5_000)))
  const cost: RegionCost = { regions, idle, outage, restartMs, idleAfterRestart: again }
  printSection(bench, { ...tableOf([cells]), notes: [], figures: { ...cost } })
}

const memoryOf = (idle: readonly Idle[]): string => idle.map(one => one.residentMib.toFixed(0)).join(', ')
const cpuOf = ([pd, ...stores]: readonly Idle[]): string =>
  `${pd?.cpuPercent.toFixed(1)} + ${stores.reduce((sum, one) => sum + one.cpuPercent, 0).toFixed(1)}`

/** Medians of the first and the second put into idle regions. The first includes asking PD for the way. */
async function firstWrites(cluster: KarstCluster, keys: readonly string[]): Promise<string> {
  const times: number[][] = [[], []]
  for (const key of keys.slice(0, wakeSamples))
    for (const list of times) list.push(await msOf(() => cluster.writeEach([key])))
  return times.map(list => median(list).toFixed(2)).join(', ')
}
