import { availableParallelism } from 'node:os'
import { buildGoProgram } from '../systems/go-load.js'
import { unsplit } from '../systems/karst-cluster.js'
import { KarstSystem, type SystemPlan } from '../systems/karst-system.js'
import { spreadLeaders } from '../tikv/leaders.js'
import { startServers } from '../tikv/servers.js'
import { goSide } from '../tikv/sides.js'
import {
  families,
  findWorkload,
  isOf,
  isTxn,
  warmUpOperationsOf,
  workloads,
  type Workload,
} from '../workloads/workloads.js'
import type { Bench } from './bench.js'
import { compare, warmUpCountOf } from './comparison.js'
import { pairedTable, pairRounds, type Paired } from './paired.js'
import { failedRuns, remarks, summarize, summaryTable } from './report.js'
import { printSection } from './section.js'
import type { System } from './subject.js'

async function startSystems(bench: Bench, works: readonly Workload[]): Promise<System[]> {
  const { vs, pd, pdMembers: members = 1 } = bench.options
  const common = { members, settings: works.some(isTxn) ? [] : [unsplit] }
  const start = (name: string, plan: SystemPlan = {}): Promise<KarstSystem> =>
    KarstSystem.start(bench, { ...common, ...plan, name, settings: [...common.settings, ...(plan.settings ?? [])] })
  if (vs === 'snapshot') return (await start('karst', { isolation: 'serializable', pd })).withSnapshotClient()
  const own = await start('karst', { pd })
  if (vs === undefined) return [own]
  // TLS always uses `ws`, so plaintext `ws` runs too. That separates the cost of TLS from the cost of the library.
  return [own, await start('ws', { settings: ['server.sockets=ws'] }), await start('tls', { hasTls: true })]
}

/** @param names  of workloads or their families */
export async function runWorkloads(bench: Bench, names: readonly string[]): Promise<void> {
  const works = names.flatMap(name =>
    families.includes(name) ? workloads.filter(work => isOf(name, work)) : findWorkload(name)!,
  )
  await measure(bench, works, await startSystems(bench, works))
}

/** `karst bench targets`. @param names  of workloads, after `go-` */
export async function runTargets(bench: Bench, names: readonly string[]): Promise<void> {
  const { regions, withTls } = bench.options
  await buildGoProgram('load', bench.signal)
  const systems: System[] = []
  for (const hasTls of withTls ? [false, true] : [false]) {
    const { cluster, tls } = await startServers(bench, 'karst', { hasTls, isSpread: false, cacheMib: undefined })
    await spreadLeaders(cluster.pd[0]!, bench.signal, tls)
    systems.push(goSide(hasTls ? 'tls' : 'karst', cluster, regions, tls))
  }
  const works = names.map(name => findWorkload(name.slice('go-'.length))!)
  await measure(bench, works, systems)
}

async function measure(bench: Bench, works: readonly Workload[], systems: readonly System[]): Promise<void> {
  const { options } = bench
  const { measurements, notes } = await compare(bench, {
    cells: works.flatMap(work => options.inFlight.map(inFlight => ({ work, inFlight }))),
    systems,
    // A running cluster is warm already.
    warmUpCount: work => warmUpCountOf(bench, options.pd === undefined ? warmUpOperationsOf(work, options) : 0),
  })
  const hasTls = systems.at(-1)!.name === 'tls'
  const summary = summarize(measurements)
  const withTls = (other: string): Paired[] =>
    pairRounds(measurements, 'tls', other).map(pair => ({ ...pair, work: `${pair.work}, tls/${other}` }))
  const pairs = hasTls ? ['ws', 'karst'].flatMap(withTls) : pairRounds(measurements, 'karst', 'snapshot')
  printSection(bench, {
    ...summaryTable(summary),
    more: [pairedTable(pairs)],
    notes: [...notes, ...remarks(summary, availableParallelism()), ...failedRuns(measurements)],
    figures: { summary, pairs, measurements },
  })
}
