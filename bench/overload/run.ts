/** `karst bench overload --open-loop`: stores under four times their capacity. bench/README.md describes the method. */
import { scoped, type Bench } from '../harness/bench.js'
import { say } from '../harness/progress.js'
import { printSection, saveFigures } from '../harness/section.js'
import { buildGoProgram } from '../systems/go-load.js'
import type { Round, RowResult } from './measures.js'
import { lineOf, sectionOf } from './report.js'
import { startRig } from './rig.js'
import { runRounds } from './rounds.js'
import { overloadRows } from './rows.js'
import { startCappedKarst, startCappedTikv, startSleepingKarst } from './stores.js'

/** Each row has a new cluster. A row that fails gets its `error`, and the others continue. */
export async function runOverload(bench: Bench, names: readonly string[]): Promise<void> {
  const { signal, options } = bench
  const { rounds, seconds, client, vs } = options
  const goProgram = client === 'typescript' ? undefined : await buildGoProgram('overload', signal)
  const systems = {
    karst: goProgram === undefined ? startCappedKarst : startSleepingKarst,
    ...(vs === 'tikv' && { TiKV: startCappedTikv }),
  }
  const results: RowResult[] = []
  for (const row of overloadRows.filter(({ name }) => names.includes(name))) {
    for (const [system, start] of signal.aborted ? [] : Object.entries(systems)) {
      const result: RowResult = { row: row.name, system, rounds: [] }
      const onRound = (round: Round): void => {
        say(lineOf(result, round))
        saveFigures(bench, sectionOf(results, rounds).figures)
      }
      results.push(result)
      say(`${row.name}, ${system}: starting the cluster`)
      await scoped(bench, async inner => {
        const stores = await start(inner, row)
        result.method = stores.method
        await runRounds(result, await startRig(inner, row, stores, goProgram), { rounds, seconds, signal, onRound })
      }).catch((error: Error) => {
        if (!signal.aborted) result.error = error.message
      })
    }
  }
  printSection(bench, sectionOf(results, rounds))
}
