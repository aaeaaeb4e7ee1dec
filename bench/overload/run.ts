/** `karst bench overload --open-loop`: stores under four times their capacity. bench/README.md describes the method. */
import { withDefaults, type Bench } from '../harness/bench.js'
import { say } from '../harness/progress.js'
import type { Section } from '../harness/section.js'
import { openCpuCaps } from '../scale-out/cpu-caps.js'
import { buildGoProgram } from '../systems/go-load.js'
import { startLightRig } from './light-rig.js'
import type { RowResult } from './measures.js'
import { sectionOf } from './report.js'
import { runAndReport } from './reported-rounds.js'
import { startRig, type Rig } from './rig.js'
import { overloadRows } from './rows.js'

const lightDefaults = { seconds: 10, warmUp: 3 }

export async function runOpenLoop(given: Bench, names: readonly string[]): Promise<void> {
  const isLight = given.options.client.includes('light')
  const bench = isLight ? withDefaults(given, lightDefaults) : given
  const { options, signal } = bench
  const { rounds, parallel = 1 } = options
  const rows = overloadRows.filter(({ name }) => names.includes(name) && (!isLight || name === 'put' || name === 'get'))
  const clients = (['TypeScript', 'Go', 'light'] as const).filter(name =>
    options.client.length === 0 ? name !== 'light' : options.client.includes(name),
  )
  const goProgram = isLight || clients.includes('Go') ? await buildGoProgram('overload', signal) : undefined
  const shares = rows.map(row => options.storeCpu ?? row.storeCpu)
  const caps = isLight ? undefined : openCpuCaps(bench, Math.min(...shares))
  const method =
    caps === undefined
      ? "the stores have no cap; the capacity and the calls in time are for each CPU second of the leader's process"
      : `each store's share of a core: ${rows.map(({ name }, at) => `${name} ${shares[at]}`).join(', ')} (${caps.method}); ` +
        `rows at once: ${Math.min(parallel, rows.length)}`
  const results = clients.flatMap(client => rows.map(({ name }): RowResult => ({ row: name, client, rounds: [] })))
  const section = (): Section => sectionOf(results, rounds, method)
  const rigs = new Map<string, Rig>()
  // A warm-up uses whole cores, so all of them end before the first round.
  for (const [firstCore, row] of rows.entries()) {
    say(`${row.name}: starting the cluster`)
    const rig =
      caps === undefined
        ? startLightRig(bench, row, goProgram!)
        : startRig(bench, { row, clients, caps, goProgram, firstCore })
    rigs.set(row.name, await rig)
  }
  await runAndReport(bench, results, { rigs, parallel, section })
}
