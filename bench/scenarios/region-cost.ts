/** What many regions cost on three stores, each of which has all of them: one row of a table a run. */
import { join, resolve } from 'node:path'
import { karstOutage, writeEach, type Outage } from './failover.js'
import { median } from '../harness/figures.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { asTable, markdownTable } from '../harness/report.js'
import type { RunContext } from '../harness/run-context.js'
import { saveFigures } from '../harness/section.js'
import { idleOf, type Idle } from './startup.js'
import { keyOf } from '../workloads/workloads.js'

/** Longer than a region stays awake. */
const asleepMs = 10_000
const wakeSamples = 200
const unmeetableRule = { group_id: 'pd', id: 'fourth', start_key: '', end_key: '', role: 'voter', count: 1 }

type Note = (head: string, value: string) => void

/** For `--json`. In each list of processes, PD comes first. */
export interface RegionCost {
  readonly regions: number
  readonly idle: readonly Idle[]
  readonly outage: Outage
  readonly restartMs: number
  readonly idleAfterRestart: readonly Idle[]
}

export async function runRegionCost(options: BenchOptions, context: RunContext): Promise<void> {
  const folder = resolve(options.dir)
  const machine = describe(machineFacts(folder))
  const cells = new Map([['regions', String(options.regions)]])
  const cluster = await KarstCluster.open({
    pd: [],
    folder: join(folder, `karst-${process.pid}`),
    keyspace: options.keyspace,
  })
  let cost: RegionCost
  try {
    cost = await measure(
      cluster,
      Array.from({ length: options.regions }, (_, at) => keyOf(at)),
      context.signal,
      (head, value) => {
        cells.set(head, value)
        process.stderr.write(`${head}: ${value}\n`)
      },
    )
  } finally {
    await cluster.stop()
  }
  const [heads, rows] = [[...cells.keys()], [[...cells.values()]]]
  const texts = [`${asTable(heads, rows)}\n${machine}`]
  if (options.markdown) texts.push(`\n### ${machine}\n\n    ${context.command}\n\n${markdownTable(heads, rows)}\n`)
  for (const text of texts) context.print(text)
  // Programs read `report`, which is all that `--json` printed in 0.6.0.
  saveFigures({ ...cost, report: texts.flatMap(text => text.split('\n')) }, machine, options, context)
}

async function measure(
  cluster: KarstCluster,
  keys: readonly string[],
  signal: AbortSignal,
  note: Note,
): Promise<RegionCost> {
  await cluster.replicated(keyOf(0))
  await cluster.split(keys.slice(1))
  await cluster.leadersSpread()
  const idle = await idleOf(cluster.named(), signal)
  note('RSS MiB: PD, stores', memoryOf(idle))
  note('idle CPU %: PD + stores', cpuOf(idle))
  note('put ms: hibernated, active', await firstWrites(cluster, keys))
  const outage = await karstOutage('SIGKILL', cluster, keys.length, asleepMs)
  note('store killed: leaders, s until writable', `${outage.regions}, ${(outage.allMs / 1_000).toFixed(1)}`)
  const startMs = performance.now()
  await cluster.restart()
  await writeEach(cluster, keys)
  const restartMs = performance.now() - startMs
  note('full restart: s until writable', (restartMs / 1_000).toFixed(1))
  await cluster.leadersSpread()
  const again = await idleOf(cluster.named(), signal)
  note('RSS after restart', memoryOf(again))
  note('idle CPU after restart', cpuOf(again))
  await cluster.connection.pd.setPlacement(JSON.stringify(unmeetableRule))
  note('idle CPU with an unsatisfiable rule', cpuOf(await idleOf(cluster.named(), signal, 5_000)))
  return { regions: keys.length, idle, outage, restartMs, idleAfterRestart: again }
}

const memoryOf = (idle: readonly Idle[]): string => idle.map(one => one.residentMib.toFixed(0)).join(', ')
const cpuOf = ([pd, ...stores]: readonly Idle[]): string =>
  `${pd?.cpuPercent.toFixed(1)} + ${stores.reduce((sum, one) => sum + one.cpuPercent, 0).toFixed(1)}`

/** Medians of the first and the second put into sleeping regions. The first includes asking PD for the way. */
async function firstWrites(cluster: KarstCluster, keys: readonly string[]): Promise<string> {
  const times: number[][] = [[], []]
  for (const key of keys.slice(0, wakeSamples)) {
    for (const list of times) {
      const startMs = performance.now()
      await writeEach(cluster, [key])
      list.push(performance.now() - startMs)
    }
  }
  return times.map(list => median(list).toFixed(2)).join(', ')
}
