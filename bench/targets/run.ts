import { tidbProgram } from '../../src/supervisor/tidb-process.js'
import { scoped, withDefaults, type Bench } from '../harness/bench.js'
import { changelogSpans } from '../harness/changelog.js'
import { compare } from '../harness/comparison.js'
import { BenchError } from '../harness/figures.js'
import { nodeVersionOf } from '../harness/options.js'
import { residentBytes } from '../harness/processes.js'
import { failedRuns, type Measurement } from '../harness/report.js'
import { printSection } from '../harness/section.js'
import type { System } from '../harness/subject.js'
import { hasCommand, missingForEtcd } from '../harness/tools.js'
import { EtcdSystem } from '../systems/etcd-system.js'
import { buildGoLoader } from '../systems/go-load.js'
import { GrpcSystem } from '../systems/grpc-system.js'
import { KarstCluster, unsplit, type ClusterPlan } from '../systems/karst-cluster.js'
import { KarstSystem, onlyTypeScript } from '../systems/karst-system.js'
import { startSysbench } from '../systems/tidb-system.js'
import { targets, variantNames, type SetUp, type Target } from './rows.js'
import { external, outcomeOf, tablesOf, type Outcome, type PeakMemory } from './tables.js'

type Subject = System & { readonly cluster?: unknown }

interface Results {
  readonly outcomes: Outcome[]
  readonly memory: PeakMemory[]
  readonly notes: string[]
  readonly measurements: (Measurement & { readonly setUp: SetUp })[]
}

const guardRounds = 9
const largeValues = { valueBytes: 64 << 10, records: 1_000 } as const
const goRegions = 16
const manyRegions = 100

/** Parts of the names of the clients that run. A native client skips karst when it has several regions. */
const clients: Readonly<Record<SetUp, readonly string[]>> = {
  'client-go': ['Go'],
  'go-plain': ['Go'],
  'go-tls': ['Go'],
  'go-large': ['Go'],
  'many-regions': ['TypeScript', '1 connection', '4 connections, native'],
  transactions: ['TypeScript'],
  tidb: ['sysbench'],
  'one-region': ['1 connection'],
}

/** `karst bench targets`. A set-up that cannot run is reported and skipped, and the command then fails. */
export async function runTargets(bench: Bench, names: readonly string[]): Promise<void> {
  const { withNode } = bench.options
  const rows = targets.filter(row => names.includes(row.name))
  const results: Results = { outcomes: [], memory: [], notes: [], measurements: [] }
  bench.machine()
  for (const setUp of new Set(rows.map(row => row.setUp))) {
    if (bench.signal.aborted) break
    const own = rows.filter(row => row.setUp === setUp)
    const { options } = withDefaults(bench, own[0]!.required === undefined ? { rounds: guardRounds } : {})
    const sized = { ...bench, options: { ...options, ...(setUp === 'go-large' && largeValues) } }
    await scoped(sized, inner => measure(inner, setUp, own, results)).catch((error: Error) => {
      results.notes.push(`${setUp} was not measured: ${error.message}`)
    })
  }
  if (withNode !== undefined) results.notes.push(`node: the servers run on Node ${nodeVersionOf(withNode)}`)
  const more = tablesOf(results.outcomes, results.memory)
  printSection(bench, { heads: [], rows: [], more, notes: results.notes, figures: results })
  const missing = rows.filter(row => !results.outcomes.some(one => one.name === row.name && 'karst' in one.systems))
  if (missing.length > 0)
    throw new BenchError(`no result for ${missing.map(row => row.name).join(', ')}; see the notes above`)
}

async function measure(bench: Bench, setUp: SetUp, rows: readonly Target[], results: Results): Promise<void> {
  const systems = await startSystems(bench, setUp)
  const cells = rows.map(({ work, inFlight }) => ({
    work,
    inFlight: bench.isGiven('inFlight') ? bench.options.inFlight[0]! : inFlight,
    rate: 0,
  }))
  const { measurements, notes } = await compare(bench, { cells, systems, clients: clients[setUp] })
  results.outcomes.push(...rows.map(row => outcomeOf(row, measurements, changelogSpans())))
  results.measurements.push(...measurements.map(one => ({ ...one, setUp })))
  results.notes.push(...[...notes].filter(note => !note.endsWith(onlyTypeScript)), ...failedRuns(measurements))
  const [karst, before] = ['karst', 'before'].map(name => peakStoreMib(systems.find(system => system.name === name)))
  if (karst !== undefined && before !== undefined) results.memory.push({ setUp, karst, before })
}

async function startSystems(bench: Bench, setUp: SetUp): Promise<Subject[]> {
  const { vs, pd, withTls = false, withNode } = bench.options
  if (vs === undefined && (setUp.startsWith('go-') || setUp === 'one-region'))
    throw new BenchError('the guards compare with another checkout; pass its folder with --vs')
  if (setUp === 'tidb') {
    if (!hasCommand('sysbench')) throw new BenchError('it needs sysbench (Debian: sysbench)')
    await tidbProgram()
    return [await startSysbench(bench, await KarstCluster.start(bench)), await startSysbench(bench)]
  }
  const plans: (ClusterPlan & { name: string })[] = [{ name: 'karst' }]
  if (vs !== undefined) plans.push({ name: 'before', checkout: vs, set: [] })
  const systems: Subject[] = []
  if (clients[setUp].includes('Go')) {
    await buildGoLoader(bench.signal)
    for (const name of setUp === 'client-go' ? variantNames : []) {
      const [hasTls, hasNode] = [name !== 'node', name !== 'tls']
      if ((withTls || !hasTls) && (withNode !== undefined || !hasNode))
        plans.push({ name, hasTls, runtime: hasNode ? withNode : undefined })
    }
    for (const plan of plans)
      systems.push(await GrpcSystem.start(bench, { hasTls: setUp === 'go-tls', ...plan }, goRegions))
    return pd === undefined || setUp !== 'client-go' ? systems : [...systems, GrpcSystem.at(bench, external, goRegions)]
  }
  const missing = setUp === 'one-region' ? [] : missingForEtcd()
  if (missing.length > 0) throw new BenchError(`it needs ${missing.join(' and ')}`)
  const shape = {
    regions: setUp === 'many-regions' ? manyRegions : 1,
    settings: setUp === 'one-region' ? [unsplit] : [],
  }
  for (const plan of plans) systems.push(await KarstSystem.start(bench, { ...plan, ...shape }))
  return setUp === 'one-region' ? systems : [...systems, await EtcdSystem.start(bench)]
}

function peakStoreMib(system: Subject | undefined): number | undefined {
  if (!(system?.cluster instanceof KarstCluster)) return undefined
  return Math.max(...system.cluster.storePids.map(pid => residentBytes(pid, 'VmHWM'))) / 2 ** 20
}
