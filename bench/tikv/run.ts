/** `karst bench --vs tikv`: one table of karst beside TiKV. bench/README.md describes the method. */
import { join, resolve } from 'node:path'
import { BenchError } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { withDefaults, type RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import { run } from '../systems/native-load.js'
import { readCurves, writeChart } from './chart-files.js'
import type { TikvRow } from './rows.js'
import { outcomeOf, tableOf } from './table.js'
import { buildClients, Trial } from './trial.js'

export const defaults = { warmUp: 4, rounds: 5, records: 50_000, regions: 16 } as const

/** What has been measured is reported even if a later row fails or is interrupted. */
export async function runBesideTikv(rows: readonly TikvRow[], given: BenchOptions, context: RunContext): Promise<void> {
  const options = withDefaults(given, defaults, context)
  const curves = options.scaleOut === undefined ? [] : readCurves(options.scaleOut)
  await buildClients(rows, context.signal)
  const version = /Release Version:\s*(\S+)/.exec(
    await run(join(resolve(options.tikvDir!), 'tikv-server'), ['--version'], 60),
  )?.[1]
  const machine = machineFacts(resolve(options.dir))
  const trial = new Trial(options, context, {
    systems: ['karst', 'tikv'],
    hasBaselines: false,
    countsWarmUp: true,
    outcomesOf: (row, measurements) => [outcomeOf(row.title, measurements) ?? []].flat(),
    tableOf,
  })
  await trial.run(rows)
  const { outcomes, measurements, problems } = trial
  const caveats = [...trial.caveats]
  const peer = `TiKV ${version ?? '(unknown version)'}`
  const notes = [
    `${peer}. Medians of ${options.rounds} interleaved rounds. CPU and resident memory are the sums over PD and three stores.`,
    ...caveats,
    ...problems,
  ]
  const subject = `${peer}, three stores each, on one machine with ${machine.cores} cores`
  printSection(
    {
      ...tableOf(outcomes),
      notes,
      figures: { machine, options, peer, subject, outcomes, notes, caveats, measurements },
    },
    describe(machine),
    options,
    context,
  )
  if (options.svg !== undefined && outcomes.length > 0) writeChart(options.svg, { subject, outcomes, curves })
  if (problems.length > 0) throw new BenchError('the comparison is incomplete or had failures; see the notes above')
}
