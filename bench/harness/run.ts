import { availableParallelism } from 'node:os'
import { buildGoLoader } from '../systems/go-load.js'
import { GrpcSystem } from '../systems/grpc-system.js'
import { unsplit } from '../systems/karst-cluster.js'
import { KarstSystem, type SystemPlan } from '../systems/karst-system.js'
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
import { remarks, summarize, summaryTable } from './report.js'
import { printSection } from './section.js'
import type { System } from './subject.js'

/** In flight at most in an open loop. */
const openLoopInFlight = 1_024

async function startSystems(bench: Bench, works: readonly Workload[]): Promise<System[]> {
  const { vs, pd, regions, client, pdMembers: members = 1 } = bench.options
  const hasGrpc = client.includes('Go')
  if (hasGrpc) await buildGoLoader(bench.signal)
  const common = { hasGrpc, regions, members, settings: works.some(isTxn) ? [] : [unsplit] }
  const start = (name: string, plan: SystemPlan = {}): Promise<KarstSystem> =>
    KarstSystem.start(bench, { ...common, ...plan, name, settings: [...common.settings, ...(plan.settings ?? [])] })
  if (vs === 'snapshot') return await (await start('karst', { isolation: 'serializable', pd })).withSnapshotClient()
  const own = pd !== undefined && hasGrpc ? GrpcSystem.at(bench, 'karst', regions) : await start('karst', { pd })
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
  await buildGoLoader(bench.signal)
  const systems = [await GrpcSystem.start(bench, { name: 'karst' }, regions)]
  if (withTls) systems.push(await GrpcSystem.start(bench, { name: 'tls', hasTls: true }, regions))
  const works = names.map(name => findWorkload(name.slice('go-'.length))!)
  await measure(bench, works, systems)
}

async function measure(bench: Bench, works: readonly Workload[], systems: readonly System[]): Promise<void> {
  const { options } = bench
  const { rate } = options
  const inFlights = rate > 0 ? [openLoopInFlight] : options.inFlight
  // A running cluster is warm already, and an open loop's rate may be too low for a count.
  const isCounted = options.pd === undefined && rate === 0
  const { measurements, notes } = await compare(bench, {
    cells: works.flatMap(work => inFlights.map(inFlight => ({ work, inFlight, rate }))),
    systems,
    warmUpCount: work => warmUpCountOf(bench, isCounted ? warmUpOperationsOf(work, options) : 0),
    clients: options.client,
  })
  const hasTls = systems.at(-1)!.name === 'tls'
  const summary = summarize(measurements, systems[hasTls ? systems.length - 2 : 1]?.name)
  const withTls = (other: string): Paired[] =>
    pairRounds(measurements, 'tls', other).map(pair => ({ ...pair, work: `${pair.work}, tls/${other}` }))
  const pairs = hasTls ? ['ws', 'karst'].flatMap(withTls) : pairRounds(measurements, 'karst', 'snapshot')
  printSection(bench, {
    ...summaryTable(summary),
    more: [pairedTable(pairs)],
    notes: [...notes, ...remarks(summary, availableParallelism())],
    figures: { summary, pairs, measurements },
  })
}
