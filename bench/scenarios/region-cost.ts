/** What many regions cost on three stores, each of which has all of them: one row of a table a run. */
import { wait, type Bench } from '../harness/bench.js'
import { cpuSeconds, msOf, residentMib } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { printSection, tableOf } from '../harness/section.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { killLeader, type Outage } from './failover.js'

/** Longer than a region stays awake. */
const asleepMs = 10_000
/** After the last split. By then PD has placed all regions, and they are idle. */
const settleMs = 30_000
const idleMs = 20_000

export interface Idle {
  readonly process: string
  readonly residentMib: number
  /** Of one core. */
  readonly cpuPercent: number
}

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
  const outage = await killLeader(cluster, keys, asleepMs)
  note('store killed: leaders, s until writable', `${outage.regions}, ${(outage.allMs / 1_000).toFixed(1)}`)
  const restartMs = await msOf(() => cluster.restart().then(() => cluster.writeEach(keys)))
  note('full restart: s until writable', (restartMs / 1_000).toFixed(1))
  await cluster.leadersSpread()
  const again = await idleOf(bench, cluster)
  note('RSS after restart', memoryOf(again))
  note('idle CPU after restart', cpuOf(again))
  const cost: RegionCost = { regions, idle, outage, restartMs, idleAfterRestart: again }
  printSection(bench, { ...tableOf([cells]), notes: [], figures: { ...cost } })
}

const memoryOf = (idle: readonly Idle[]): string => idle.map(one => one.residentMib.toFixed(0)).join(', ')
const cpuOf = ([pd, ...stores]: readonly Idle[]): string =>
  `${pd?.cpuPercent.toFixed(1)} + ${stores.reduce((sum, one) => sum + one.cpuPercent, 0).toFixed(1)}`

async function idleOf(bench: Bench, { names, pids }: KarstCluster): Promise<Idle[]> {
  say('measuring the idle processes')
  await wait(bench, settleMs)
  const before = pids.map(cpuSeconds)
  const ms = await msOf(() => wait(bench, idleMs))
  return pids.map((pid, at) => ({
    process: names[at]!,
    residentMib: residentMib(pid),
    cpuPercent: ((cpuSeconds(pid) - before[at]!) * 1e5) / ms,
  }))
}
