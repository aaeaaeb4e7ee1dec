/** `karst bench sql`: the CPU time of PD and the stores for SQL through TiDB. bench/README.md describes the method. */
import { resolve } from 'node:path'
import { BenchError } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { withDefaults, type RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import type { TikvRow } from '../tikv/rows.js'
import { buildClients, Trial } from '../tikv/trial.js'
import { sqlOutcomesOf, sqlTableOf } from './table.js'

const defaults = { warmUp: 6, rounds: 9, records: 50_000 } as const

export async function runSql(rows: readonly TikvRow[], given: BenchOptions, context: RunContext): Promise<void> {
  const options = withDefaults(given, defaults, context)
  await buildClients(rows, context.signal)
  const machine = machineFacts(resolve(options.dir))
  const trial = new Trial(options, context, {
    systems: options.vs === undefined ? ['karst'] : ['karst', 'before'],
    hasBaselines: true,
    countsWarmUp: false,
    outcomesOf: (row, measurements) => sqlOutcomesOf(row.name, measurements),
    tableOf: sqlTableOf,
  })
  await trial.run(rows)
  const { outcomes, measurements, problems, profiles } = trial
  const notes = [
    `Medians of ${options.rounds} interleaved rounds. CPU and resident memory are the sums over PD and three stores.`,
    `A pair is this checkout / what it runs against.${options.vs === undefined ? '' : ` "before" is ${options.vs}.`}`,
    ...outcomes.flatMap(({ name, inFlight, against, serverMib: { ratio } }) =>
      against === 'before' && ratio
        ? `${name} ×${inFlight}: memory is ${ratio.median.toFixed(2)} times that of before.`
        : [],
    ),
    ...profiles.map(
      ({ row, inFlight, system, busy, transport }) =>
        `${row} ×${inFlight}, ${system}: the transport has ${((100 * transport) / busy).toFixed(1)}% of ${busy} samples of the stores' event loops.`,
    ),
    ...trial.caveats,
    ...problems,
  ]
  printSection(
    { ...sqlTableOf(outcomes), notes, figures: { machine, options, outcomes, notes, measurements, profiles } },
    describe(machine),
    options,
    context,
  )
  if (problems.length > 0) throw new BenchError('the run is incomplete or had failures; see the notes above')
}
