/** `karst bench --vs tikv`, `client-go` and `sql`: the same rows and method, with TiKV, nothing or a checkout beside karst. */
import { resolve } from 'node:path'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { percent, printSection } from '../harness/section.js'
import { sqlOutcomesOf, sqlTableOf } from '../sql/table.js'
import { run } from '../systems/native-load.js'
import { readCurves, writeChart } from './chart-files.js'
import { aloneOutcomeOf, aloneTableOf, besideTableOf, checkoutOutcomeOf, checkoutTableOf, outcomeOf } from './table.js'
import { Trial } from './trial.js'

/** What has been measured is reported even if a later row fails or is interrupted. */
function report<Outcome>(bench: Bench, trial: Trial<Outcome>, more: readonly string[], figures: object): void {
  const { outcomes, measurements, problems, plan, profiles } = trial
  const method =
    `Medians of ${bench.options.rounds} rounds. CPU and resident memory are the sums over PD and three stores. ` +
    "Disk is the stores' allocated space. Rounds have equal times, so a faster system has written more."
  const remarks = [...trial.remarks]
  const shares = profiles.map(
    ({ row, inFlight, system, busy, transport, files }) =>
      `${row} ×${inFlight}, ${system}: the transport has ${percent(transport / busy, 1)} of ${busy} samples of the stores' event loops. ` +
      `The profiles are ${files}`,
  )
  printSection(bench, {
    ...plan.tableOf(outcomes),
    notes: [method, ...more, ...remarks.map(text => `${text}.`), ...shares, ...problems],
    figures: { outcomes, measurements, remarks, profiles, ...figures },
  })
  if (problems.length > 0) throw new BenchError('the run is incomplete or had failures; see the notes above')
}

export async function runBesideTikv(bench: Bench, names: readonly string[]): Promise<void> {
  const { scaleOut, tikvDir, svg } = bench.options
  const curves = scaleOut === undefined ? [] : readCurves(scaleOut)
  const version = /Release Version:\s*(\S+)/.exec(await run(resolve(tikvDir!, 'tikv-server'), ['--version'], 60))?.[1]
  const trial = await new Trial(bench, {
    systems: ['karst', 'tikv'],
    hasBaselines: false,
    countsWarmUp: true,
    outcomesOf: (row, measurements) => [outcomeOf(row.title, measurements) ?? []].flat(),
    tableOf: besideTableOf,
  }).run(names)
  const peer = `TiKV ${version ?? '(unknown version)'}`
  const subject = `${peer}, three stores each, on one machine with ${bench.machine().cores} cores`
  try {
    report(bench, trial, [`A pair is karst / ${peer}.`], { peer, subject })
  } finally {
    if (svg !== undefined && trial.outcomes.length > 0) writeChart(svg, { subject, outcomes: trial.outcomes, curves })
  }
}

async function runAlone(bench: Bench, names: readonly string[]): Promise<void> {
  const trial = await new Trial(bench, {
    systems: ['karst'],
    hasBaselines: false,
    countsWarmUp: true,
    outcomesOf: (row, measurements) => (measurements.length === 0 ? [] : [aloneOutcomeOf(row.title, measurements)]),
    tableOf: aloneTableOf,
  }).run(names)
  report(bench, trial, [], {})
}

async function runAgainstCheckout(bench: Bench, names: readonly string[]): Promise<void> {
  const trial = await new Trial(bench, {
    systems: ['karst', 'before'],
    hasBaselines: false,
    countsWarmUp: true,
    outcomesOf: (row, measurements) => [checkoutOutcomeOf(row.title, measurements) ?? []].flat(),
    tableOf: checkoutTableOf,
  }).run(names)
  report(bench, trial, [`A pair is this checkout / "before", which is ${bench.options.vs}.`], {})
}

export const runClientGo = (bench: Bench, names: readonly string[]): Promise<void> =>
  bench.options.vs === undefined ? runAlone(bench, names) : runAgainstCheckout(bench, names)

export async function runSql(bench: Bench, names: readonly string[]): Promise<void> {
  const { vs } = bench.options
  const trial = await new Trial(bench, {
    systems: vs === undefined ? ['karst'] : ['karst', 'before'],
    hasBaselines: true,
    countsWarmUp: false,
    outcomesOf: (row, measurements) => sqlOutcomesOf(row.name, measurements),
    tableOf: sqlTableOf,
  }).run(names)
  const notes = [
    `A pair is this checkout / what it runs against.${vs === undefined ? '' : ` "before" is ${vs}.`}`,
    ...trial.outcomes.flatMap(({ name, inFlight, against, serverMib: { ratio } }) =>
      against === 'before' && ratio
        ? `${name} ×${inFlight}: memory is ${ratio.median.toFixed(2)} times that of before.`
        : [],
    ),
  ]
  report(bench, trial, notes, {})
}
