import { availableParallelism } from 'node:os'
import { EtcdSystem } from '../systems/etcd-system.js'
import { buildGoLoader } from '../systems/go-load.js'
import { GrpcSystem } from '../systems/grpc-system.js'
import { unsplit } from '../systems/karst-cluster.js'
import { KarstSystem, type SystemPlan } from '../systems/karst-system.js'
import { startTimedAndUntimed } from '../systems/timing-switch.js'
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

/** This karst beside itself with another setting. */
const variants: Readonly<Record<string, { readonly own: SystemPlan; readonly other: SystemPlan }>> = {
  ws: { own: { settings: ['server.sockets=uwebsockets'] }, other: { settings: ['server.sockets=ws'] } },
  one: { own: {}, other: { regions: 1 } },
  // Life times of seconds: in the time of a run as much is collected as is written.
  keep: {
    own: {
      settings: ['gc.check-interval=1s', 'raftstore.pd-store-heartbeat-tick-interval=1s'],
      pdSettings: ['gc.life-time=5s'],
    },
    other: { pdSettings: ['gc.life-time=0s'] },
  },
}

async function startSystems(bench: Bench, works: readonly Workload[]): Promise<System[]> {
  const { vs, pd, regions, client, pdMembers: members = 1 } = bench.options
  const hasGrpc = client.includes('Go')
  if (hasGrpc) await buildGoLoader(bench.signal)
  const common = { hasGrpc, regions, members, settings: works.some(isTxn) ? [] : [unsplit] }
  const start = (name: string, plan: SystemPlan = {}): Promise<KarstSystem> =>
    KarstSystem.start(bench, { ...common, ...plan, name, settings: [...common.settings, ...(plan.settings ?? [])] })
  if (vs === 'untimed') return await startTimedAndUntimed(bench, common)
  if (vs === 'snapshot') return await (await start('karst', { isolation: 'serializable', pd })).withSnapshotClient()
  const variant = variants[vs ?? '']
  const own =
    pd !== undefined && hasGrpc ? GrpcSystem.at(bench, 'karst', regions) : await start('karst', { ...variant?.own, pd })
  if (vs === undefined) return [own]
  if (vs === 'etcd') return [own, await EtcdSystem.start(bench)]
  // TLS always uses `ws`, so plaintext `ws` runs too. That separates the cost of TLS from the cost of the library.
  if (vs === 'tls') return [own, await start('ws', variants['ws']!.other), await start('tls', { hasTls: true })]
  if (variant !== undefined) return [own, await start(vs, { ...variant.other, set: [] })]
  // Another checkout may not know the settings.
  return [own, await KarstSystem.start(bench, { ...common, name: 'before', checkout: vs, settings: [], set: [] })]
}

/** @param names  of workloads or their families */
export async function runWorkloads(bench: Bench, names: readonly string[]): Promise<void> {
  const { options } = bench
  const { rate, vs } = options
  const works = names.flatMap(name =>
    families.includes(name) ? workloads.filter(work => isOf(name, work)) : findWorkload(name)!,
  )
  const systems = await startSystems(bench, works)
  const inFlights = rate > 0 ? [openLoopInFlight] : options.inFlight
  // A running cluster is warm already, and an open loop's rate may be too low for a count.
  const isCounted = options.pd === undefined && rate === 0
  const { measurements, notes } = await compare(bench, {
    cells: works.flatMap(work => inFlights.map(inFlight => ({ work, inFlight, rate }))),
    systems,
    warmUpCount: work => warmUpCountOf(bench, isCounted ? warmUpOperationsOf(work, options) : 0),
    clients: options.client,
  })
  const peer = systems[1]?.name
  const summary = summarize(measurements, peer)
  const withTls = (other: string): Paired[] =>
    pairRounds(measurements, 'tls', other).map(pair => ({ ...pair, work: `${pair.work}, tls/${other}` }))
  const pairs =
    peer === undefined || peer === 'etcd'
      ? []
      : vs === 'tls'
        ? ['ws', 'karst'].flatMap(withTls)
        : pairRounds(measurements, 'karst', peer)
  printSection(bench, {
    ...summaryTable(summary),
    more: [pairedTable(pairs)],
    notes: [...notes, ...remarks(summary, availableParallelism())],
    figures: { summary, pairs, measurements },
  })
}
