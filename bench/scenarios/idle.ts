import { join, resolve } from 'node:path'
import { median } from '../harness/figures.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { cpuSeconds, pause } from '../harness/processes.js'
import { asTable, markdownTable } from '../harness/report.js'
import type { RunContext } from '../harness/run-context.js'
import { keyOf } from '../workloads/workloads.js'

const settleMs = 15_000
/** As good as never. */
const silent = ['--set', 'resolved-ts.advance-ts-interval=1h']

/** What regions in which nothing happens cost for being readable in the past: two clusters beside each other, one of which does not see to it. */
export async function runIdle(options: BenchOptions, context: RunContext): Promise<void> {
  const folder = resolve(options.dir)
  const machine = machineFacts(folder)
  const regions = context.isGiven('regions') ? options.regions : 1_000
  const open: { readonly name: string; readonly cluster: KarstCluster; readonly percents: number[] }[] = []
  try {
    for (const [name, flags] of [
      ['every 900 ms', []],
      ['never', silent],
    ] as const) {
      const cluster = await KarstCluster.open({
        pd: [],
        folder: join(folder, `karst-${process.pid}-${open.length}`),
        keyspace: options.keyspace,
        flags,
      })
      open.push({ name, cluster, percents: [] })
      await cluster.replicated(keyOf(0))
      await cluster.split(Array.from({ length: regions - 1 }, (_, at) => keyOf(at + 1)))
    }
    await pause(settleMs)
    const used = (): number[] => open.map(({ cluster }) => cluster.pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0))
    for (let round = 0; round < options.rounds && !context.signal.aborted; round++) {
      const [before, startMs] = [used(), performance.now()]
      await pause(options.seconds * 1_000)
      const seconds = (performance.now() - startMs) / 1_000
      for (const [at, after] of used().entries()) open[at]!.percents.push(((after - before[at]!) * 100) / seconds)
    }
  } finally {
    for (const { cluster } of open) await cluster.stop()
  }
  const heads = ['safe timestamps', 'regions', 'PD and 3 stores, % of a core', 'all rounds']
  const table = open.map(({ name, percents }) => [
    name,
    String(regions),
    median(percents).toFixed(2),
    percents.map(percent => percent.toFixed(2)).join(' '),
  ])
  context.print(asTable(heads, table))
  context.print(describe(machine))
  if (options.markdown)
    context.print(`\n### ${describe(machine)}\n\n    ${context.command}\n\n${markdownTable(heads, table)}\n`)
}
