import { mkdirSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Comparison, secondsOf } from '../harness/comparison.js'
import { BenchError } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import { nodeVersionOf, programOf, type BenchOptions } from '../harness/options.js'
import { residentBytes } from '../harness/processes.js'
import { Progress } from '../harness/progress.js'
import { asTable, markdownTable, type Measurement } from '../harness/report.js'
import type { RunContext } from '../harness/run-context.js'
import { preload, unsplit } from '../harness/run.js'
import { hasCommand, missingForEtcd } from '../harness/tools.js'
import { EtcdSystem } from '../systems/etcd-system.js'
import { buildGoLoader } from '../systems/go-load.js'
import { GrpcSystem } from '../systems/grpc-system.js'
import { withTls, type KarstOptions } from '../systems/karst-cluster.js'
import { KarstSystem, onlyTypeScript } from '../systems/karst-system.js'
import { TidbSystem } from '../systems/tidb-system.js'
import { stampOf } from '../workloads/templates.js'
import { variantNames, type SetUp, type Target } from './rows.js'
import { external, outcomeOf, tablesOf, type Outcome, type PeakMemory } from './tables.js'

type Subject = KarstSystem | GrpcSystem | TidbSystem | EtcdSystem

interface Results {
  readonly outcomes: Outcome[]
  readonly memory: PeakMemory[]
  readonly notes: string[]
  readonly measurements: (Measurement & { readonly setUp: SetUp })[]
}

const defaults = { seconds: 2, warmUp: 5, rounds: 5, records: 50_000 } as const
const guardRounds = 9
const largeValues = { valueBytes: 64 << 10, records: 1_000 } as const
const goRegions = 16
const manyRegions = 100
const leftColumns = new Set(['row', 'peer', 'guard', 'variant'])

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
export async function runTargets(rows: readonly Target[], given: BenchOptions, context: RunContext): Promise<void> {
  const unset = Object.entries(defaults).filter(([name]) => !context.isGiven(name as keyof typeof defaults))
  const options: BenchOptions = { ...given, ...Object.fromEntries(unset) }
  const machine = machineFacts(resolve(options.dir))
  const results: Results = { outcomes: [], memory: [], notes: [], measurements: [] }
  for (const setUp of new Set(rows.map(row => row.setUp))) {
    if (context.signal.aborted) break
    const own = rows.filter(row => row.setUp === setUp)
    const rounds = own[0]!.required === undefined && !context.isGiven('rounds') ? guardRounds : options.rounds
    try {
      await measure(setUp, own, { ...options, rounds, ...(setUp === 'go-large' && largeValues) }, context, results)
    } catch (error) {
      results.notes.push(`${setUp} was not measured: ${(error as Error).message}`)
    }
  }
  if (options.withNode !== undefined)
    results.notes.push(`node: the servers run on Node ${nodeVersionOf(options.withNode)}`)
  const tables = tablesOf(results.outcomes, results.memory)
  const notes = results.notes.map(note => `- ${note}`)
  context.print(
    [...tables.map(table => `${asTable(table.heads, table.rows, leftColumns)}\n`), ...notes, describe(machine)].join(
      '\n',
    ),
  )
  if (options.markdown) {
    const parts = [...tables.map(table => markdownTable(table.heads, table.rows, leftColumns)), notes.join('\n')]
    context.print(`\n### ${describe(machine)}\n\n    ${context.command}\n\n${parts.join('\n\n')}\n`)
  }
  if (options.json !== undefined) {
    mkdirSync(resolve(options.json, '..'), { recursive: true })
    writeFileSync(
      options.json,
      `${JSON.stringify({ command: context.command, machine, options, ...results }, undefined, 1)}\n`,
    )
  }
  const missing = rows.filter(row => !results.outcomes.some(one => one.name === row.name && 'karst' in one.systems))
  if (missing.length > 0)
    throw new BenchError(`no result for ${missing.map(row => row.name).join(', ')}; see the notes above`)
}

async function measure(
  setUp: SetUp,
  rows: readonly Target[],
  options: BenchOptions,
  { signal, isGiven }: RunContext,
  results: Results,
): Promise<void> {
  const { records, theta, seed, batchKeys, scanRows, valueBytes, rounds, seconds, warmUp } = options
  const settings = { records, theta, seed, batchKeys, scanRows, valueBytes, signal }
  const systems: Subject[] = []
  let progress: Progress | undefined
  try {
    for (const start of await startersOf(setUp, options, signal)) systems.push(await start())
    await preload(systems, { ...settings, seconds: 0, stamp: stampOf(0) })
    const cells = rows.map(({ work, inFlight }) => ({
      work,
      inFlight: isGiven('inFlight') ? options.inFlight[0]! : inFlight,
      rate: 0,
    }))
    const plan = { cells, systems, rounds, seconds, warmUpSeconds: warmUp, clients: clients[setUp] }
    const comparison = new Comparison(plan, settings, (progress = new Progress(secondsOf(plan))))
    await comparison.run()
    const { measurements, notes } = comparison
    results.outcomes.push(...rows.map(row => outcomeOf(row, measurements)))
    results.measurements.push(...measurements.map(one => ({ ...one, setUp })))
    results.notes.push(
      ...[...notes].filter(note => !note.endsWith(onlyTypeScript)),
      ...measurements
        .filter(one => one.failed > 0)
        .map(one => `${one.work}, ${one.system}: ${one.failed} failed in round ${one.round}: ${one.firstError}`),
    )
    const [karst, before] = ['karst', 'before'].map(name => peakStoreMib(systems.find(system => system.name === name)))
    if (karst !== undefined && before !== undefined) results.memory.push({ setUp, karst, before })
  } finally {
    progress?.close()
    await Promise.all(systems.map(system => system.stop()))
  }
}

async function startersOf(
  setUp: SetUp,
  options: BenchOptions,
  signal: AbortSignal,
): Promise<(() => Promise<Subject>)[]> {
  const { vs, pd, keyspace, api, set = [] } = options
  const folder = (name: string): string => join(resolve(options.dir), `${setUp}-${name}-${process.pid}`)
  // The guards measure one region, which a store would split after ten seconds of their load.
  const flags = setUp === 'one-region' ? unsplit : []
  const cluster = (name: string): KarstOptions => ({
    pd: [],
    folder: folder(name),
    keyspace,
    ...(name === 'before'
      ? { program: programOf(vs!), flags }
      : { flags: [...flags, ...set.flatMap(one => ['--set', one])] }),
  })
  const versions = vs === undefined ? ['karst'] : ['karst', 'before']
  const isGoGuard = setUp.startsWith('go-')
  if (vs === undefined && (isGoGuard || setUp === 'one-region'))
    throw new BenchError('the guards compare with another checkout; pass its folder with --vs')
  if (isGoGuard) {
    await buildGoLoader(signal)
    return versions.map(
      name => () => GrpcSystem.start(setUp === 'go-tls' ? withTls(cluster(name)) : cluster(name), goRegions, name),
    )
  }
  if (setUp === 'client-go') {
    await buildGoLoader(signal)
    const other =
      pd === undefined ? [] : [() => Promise.resolve(GrpcSystem.at(pd, { api, regions: goRegions }, external))]
    const variants = variantNames.flatMap(name => {
      const [hasTls, hasNode] = [name !== 'node', name !== 'tls']
      if ((hasTls && options.withTls !== true) || (hasNode && options.withNode === undefined)) return []
      const plain = { ...cluster(name), runtime: hasNode ? options.withNode : undefined }
      return [() => GrpcSystem.start(hasTls ? withTls(plain) : plain, goRegions, name)]
    })
    return [...versions.map(name => () => GrpcSystem.start(cluster(name), goRegions, name)), ...variants, ...other]
  }
  if (setUp === 'tidb') {
    if (!hasCommand('sysbench')) throw new BenchError('it needs sysbench (Debian: sysbench)')
    return (['karst', 'unistore'] as const).map(name => () => TidbSystem.start(cluster(name), name))
  }
  const own = versions.map(
    name => () => KarstSystem.start({ ...cluster(name), regions: setUp === 'many-regions' ? manyRegions : 1 }, name),
  )
  if (setUp === 'one-region') return own
  const missing = missingForEtcd()
  if (missing.length > 0) throw new BenchError(`it needs ${missing.join(' and ')}`)
  return [...own, () => EtcdSystem.start(folder('etcd'))]
}

function peakStoreMib(system: Subject | undefined): number | undefined {
  const stores = system instanceof EtcdSystem ? undefined : system?.cluster?.processes?.stores
  return stores && Math.max(...stores.map(({ child }) => residentBytes(child?.pid ?? 0, 'VmHWM'))) / 2 ** 20
}
