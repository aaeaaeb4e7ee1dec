/** `karst bench client-go`: the client-go rows of `--vs tikv`, by the same method, for a machine that has no build of TiKV. */
import { resolve } from 'node:path'
import { BenchError } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { withDefaults, type RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import type { TikvRow } from './rows.js'
import { defaults } from './run.js'
import { aloneOutcomeOf, aloneTableOf } from './table.js'
import { buildClients, Trial } from './trial.js'

export async function runAlone(rows: readonly TikvRow[], given: BenchOptions, context: RunContext): Promise<void> {
  const options = withDefaults(given, defaults, context)
  await buildClients(rows, context.signal)
  const machine = machineFacts(resolve(options.dir))
  const trial = new Trial(options, context, {
    systems: ['karst'],
    hasBaselines: false,
    countsWarmUp: true,
    outcomesOf: (row, measurements) => (measurements.length === 0 ? [] : [aloneOutcomeOf(row.title, measurements)]),
    tableOf: aloneTableOf,
  })
  await trial.run(rows)
  const { outcomes, measurements, problems } = trial
  const caveats = [...trial.caveats]
  const notes = [
    `Medians of ${options.rounds} rounds. CPU and resident memory are the sums over PD and three stores.`,
    ...caveats,
    ...problems,
  ]
  printSection(
    { ...aloneTableOf(outcomes), notes, figures: { machine, options, outcomes, notes, caveats, measurements } },
    describe(machine),
    options,
    context,
  )
  if (problems.length > 0) throw new BenchError('the run is incomplete or had failures; see the notes above')
}
