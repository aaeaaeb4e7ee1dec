/** `karst bench overload --open-loop`: stores under four times their capacity. bench/README.md describes the method. */
import { resolve } from 'node:path'
import { BenchError } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import { withDefaults, type RunContext } from '../harness/run-context.js'
import { printSection, saveFigures, type Section } from '../harness/section.js'
import { openCpuCaps } from '../scale-out/cpu-caps.js'
import type { ScaleOutOptions } from '../scale-out/run.js'
import { buildGoProgram } from '../systems/go-load.js'
import { LightRig } from './light-rig.js'
import type { RowResult } from './measures.js'
import { lineOf, sectionOf, verdictOf } from './report.js'
import { Rig } from './rig.js'
import { runRounds } from './rounds.js'
import type { OverloadRow } from './rows.js'

const defaults = { seconds: 30, rounds: 1, warmUp: 5, records: 20_000, scanRows: 1_000 }
const lightDefaults = { ...defaults, seconds: 10, warmUp: 3 }

export async function runOpenLoop(
  rows: readonly OverloadRow[],
  given: ScaleOutOptions,
  context: RunContext,
): Promise<void> {
  const isLight = given.client.includes('light')
  const options: ScaleOutOptions = withDefaults(given, isLight ? lightDefaults : defaults, context)
  const { records, scanRows, rounds, parallel = 1 } = options
  const { signal } = context
  if (records < Math.max(3, scanRows))
    throw new BenchError(`--records must be at least ${Math.max(3, scanRows)}, not ${records}`)
  const clients = (['TypeScript', 'Go', 'light'] as const).filter(name =>
    given.client.length === 0 ? name !== 'light' : given.client.includes(name),
  )
  const facts = describe(machineFacts(resolve(options.dir)))
  const goProgram = isLight || clients.includes('Go') ? await buildGoProgram('overload', signal) : undefined
  const shares = rows.map(row => options.storeCpu ?? row.storeCpu)
  const caps = isLight
    ? undefined
    : openCpuCaps(Math.min(...shares), given.capWith === 'none' ? undefined : given.capWith)
  const method =
    caps === undefined
      ? "the stores have no cap; the capacity and the calls in time are for each CPU second of the leader's process"
      : `each store's share of a core: ${rows.map(({ name }, at) => `${name} ${shares[at]}`).join(', ')} (${caps.method}); ` +
        `rows at once: ${Math.min(parallel, rows.length)}`
  const results = clients.flatMap(client => rows.map(({ name }): RowResult => ({ row: name, client, rounds: [] })))
  const section = (): Section => sectionOf(results, rounds, method)
  const rigs = new Map<string, Rig | LightRig>()
  const stopLoad = (): void => {
    for (const rig of rigs.values()) rig.stopLoad()
  }
  signal.addEventListener('abort', stopLoad)
  try {
    // A warm-up uses whole cores, so all of them end before the first round.
    for (const [firstCore, row] of rows.entries()) {
      const fromMs = performance.now()
      const rig =
        caps === undefined
          ? await LightRig.open(row, options, goProgram!)
          : await Rig.open({ row, clients, options, caps, goProgram, firstCore })
      rigs.set(row.name, rig)
      signal.throwIfAborted()
      await rig.prepare()
      process.stderr.write(
        `${row.name}: the cluster is ready after ${((performance.now() - fromMs) / 1_000).toFixed(0)} s\n`,
      )
    }
    await runRounds(results, {
      rounds,
      seconds: options.seconds,
      parallel,
      signal,
      rigOf: row => rigs.get(row)!,
      onRound(result, round) {
        process.stderr.write(`${lineOf(result, round)}\n`)
        saveFigures(section().figures, facts, options, context)
      },
    })
    printSection(section(), facts, options, context)
  } finally {
    signal.removeEventListener('abort', stopLoad)
    await Promise.all([...rigs.values()].map(rig => rig.close()))
    caps?.close()
  }
  if (results.some(result => verdictOf(result, rounds) !== 'met')) process.exitCode = 1
}
