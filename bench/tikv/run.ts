/** `karst bench --vs tikv`, `client-go` and `sql`: the same rows and method, with TiKV, nothing or a checkout beside karst. */
import { resolve } from 'node:path'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { printSection } from '../harness/section.js'
import { run } from '../systems/native-load.js'
import { aloneTableOf, besideTableOf } from './table.js'
import { Trial } from './trial.js'

/**
 * What has been measured is reported even if a later row fails or is interrupted.
 * @param peer  the name of the other system, if there is one
 */
function report(trial: Trial, peer: string | undefined, figures: object = {}): void {
  const { bench, outcomes, alone, measurements, problems } = trial
  const method =
    `Medians of ${bench.options.rounds} rounds. CPU and resident memory are the sums over PD and three stores. ` +
    "Disk is the stores' allocated space. Rounds have equal times, so a faster system has written more."
  const remarks = [...trial.remarks]
  const pairs = peer === undefined ? [] : [`A pair is karst / ${peer}.`]
  printSection(bench, {
    ...aloneTableOf(alone),
    more: [besideTableOf(outcomes)],
    notes: [method, ...pairs, ...remarks.map(text => `${text}.`), ...problems],
    figures: { outcomes, alone, measurements, remarks, ...figures },
  })
  if (problems.length > 0) throw new BenchError('the run is incomplete or had failures; see the notes above')
}

export async function runBesideTikv(bench: Bench, names: readonly string[]): Promise<void> {
  const program = resolve(bench.options.tikvDir!, 'tikv-server')
  const version = /Release Version:\s*(\S+)/.exec(await run(program, ['--version'], 60))?.[1]
  const peer = `TiKV ${version ?? '(unknown version)'}`
  const trial = await new Trial(bench).run(names)
  const subject = `${peer}, three stores each, on one machine with ${bench.machine().cores} cores`
  report(trial, peer, { peer, subject })
}

export async function runClientGo(bench: Bench, names: readonly string[]): Promise<void> {
  report(await new Trial(bench).run(names), bench.options.vs)
}

export async function runSql(bench: Bench, names: readonly string[]): Promise<void> {
  report(await new Trial(bench, { hasBaselines: true, countsWarmUp: false }).run(names), bench.options.vs)
}
