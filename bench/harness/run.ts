import { mkdirSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join, resolve } from 'node:path'
import { Comparison, secondsOf, type Plan } from './comparison.js'
import { EtcdSystem } from '../systems/etcd-system.js'
import { BenchError } from './figures.js'
import { buildGoLoader } from '../systems/go-load.js'
import { GrpcSystem } from '../systems/grpc-system.js'
import { withTls } from '../systems/karst-cluster.js'
import { KarstSystem, type SystemOptions } from '../systems/karst-system.js'
import { describe, machineFacts, type Machine } from './machine.js'
import { programOf, type BenchOptions } from './options.js'
import { pairedMarkdown, pairedTable, pairRounds } from './paired.js'
import { Progress } from './progress.js'
import { remarks, summarize, summaryMarkdown, summaryTable } from './report.js'
import { warmUpCount, type RunContext } from './run-context.js'
import type { Cell, RunSettings, System } from './subject.js'
import { stampOf } from '../workloads/templates.js'
import { startTimedAndUntimed } from '../systems/timing-switch.js'
import { missingForEtcd } from './tools.js'
import { isTxn, warmUpOperationsOf, type Workload } from '../workloads/workloads.js'

/** In flight at most in an open loop. */
const openLoopInFlight = 1_024
/** What is compared with is called so in tables. */
const peerOf = (vs: string): string =>
  vs === 'etcd' || vs === 'untimed' || vs === 'tls' || vs in variants ? vs : 'before'

const wantsGo = ({ client }: BenchOptions): boolean => client.includes('Go')

type Variant = Pick<SystemOptions, 'flags' | 'pdFlags' | 'regions' | 'isolation'>

/** Under ten seconds of load a region would be cut, and the native client loads one. */
export const unsplit = ['--set', 'split.qps-threshold=100000000']

/** This karst beside itself with another setting. */
const variants: Readonly<Record<string, { readonly own: Variant; readonly other: Variant }>> = {
  ws: { own: { flags: ['--set', 'server.sockets=uwebsockets'] }, other: { flags: ['--set', 'server.sockets=ws'] } },
  snapshot: { own: { isolation: 'serializable' }, other: {} },
  one: { own: {}, other: { regions: 1 } },
  // Life times of seconds: in the time of a run as much is collected as is written.
  keep: {
    own: {
      flags: ['--set', 'gc.check-interval=1s', '--set', 'raftstore.pd-store-heartbeat-tick-interval=1s'],
      pdFlags: ['--set', 'gc.life-time=5s'],
    },
    other: { pdFlags: ['--set', 'gc.life-time=0s'] },
  },
}

export async function runWorkloads(
  works: readonly Workload[],
  options: BenchOptions,
  context: RunContext,
): Promise<void> {
  const missing = options.vs === 'etcd' ? missingForEtcd() : []
  if (missing.length > 0) throw new BenchError(`--vs etcd needs ${missing.join(' and ')}`)
  if (options.vs === 'tls' && (options.pd !== undefined || wantsGo(options))) {
    throw new BenchError('--vs tls starts its own clusters and uses the TypeScript client; remove --pd and --client go')
  }
  if (options.pd !== undefined && wantsGo(options) && options.client.length > 1) {
    throw new BenchError('with --pd, --client go cannot be combined with other clients; run them separately')
  }
  if (wantsGo(options)) await buildGoLoader(context.signal)
  const folder = resolve(options.dir)
  const machine = machineFacts(folder)
  const systems: System[] = []
  const own = variants[options.vs ?? '']?.own
  const common = works.some(isTxn) ? [] : unsplit
  const flags = [...common, ...(own?.flags ?? []), ...(options.set ?? []).flatMap(one => ['--set', one])]
  const ours: SystemOptions = {
    pd: options.pd ?? [],
    folder: join(folder, `karst-${process.pid}`),
    keyspace: options.keyspace,
    hasGrpc: wantsGo(options),
    regions: options.regions,
    members: options.pdMembers ?? 1,
    ...own,
    flags,
  }
  try {
    if (options.pd !== undefined && wantsGo(options)) systems.push(GrpcSystem.at(options.pd, options, 'karst'))
    else
      systems.push(...(options.vs === 'untimed' ? await startTimedAndUntimed(ours) : [await KarstSystem.start(ours)]))
    if (options.vs === 'etcd') systems.push(await EtcdSystem.start(join(folder, `etcd-${process.pid}`)))
    else if (options.vs === 'tls') await addTlsSystems(systems, ours)
    else if (options.vs !== undefined && options.vs !== 'untimed')
      systems.push(await startOther(options.vs, folder, options, common))
    const comparison = await measure(works, systems, options, context)
    report(comparison, { machine, options, context })
  } finally {
    await Promise.all(systems.map(system => system.stop()))
  }
}

/** TLS always uses `ws`, so plaintext `ws` runs too. That separates the cost of TLS from the cost of the library. */
async function addTlsSystems(systems: System[], ours: SystemOptions): Promise<void> {
  const flags = [...(ours.flags ?? []), '--set', 'server.sockets=ws']
  systems.push(await KarstSystem.start({ ...ours, folder: `${ours.folder}-ws`, flags }, 'ws'))
  systems.push(await KarstSystem.start(withTls({ ...ours, folder: `${ours.folder}-tls` }), 'tls'))
}

/** Another karst: started in the same way, on the same disk, asked by the same clients. */
async function startOther(
  vs: string,
  folder: string,
  options: BenchOptions,
  common: readonly string[],
): Promise<System> {
  const [{ keyspace, regions, pdMembers: members = 1 }, hasGrpc] = [options, wantsGo(options)]
  const variant = variants[vs]?.other
  // Another checkout may not know the setting.
  const other =
    variant === undefined ? { program: programOf(vs) } : { ...variant, flags: [...common, ...(variant.flags ?? [])] }
  return await KarstSystem.start(
    { pd: [], folder: join(folder, `${peerOf(vs)}-${process.pid}`), keyspace, hasGrpc, regions, members, ...other },
    peerOf(vs),
  )
}

async function measure(
  works: readonly Workload[],
  systems: readonly System[],
  options: BenchOptions,
  context: RunContext,
): Promise<Comparison> {
  const { signal } = context
  const { records, theta, seed, batchKeys, scanRows, valueBytes, rate, rounds, seconds, warmUp } = options
  const inFlights = rate > 0 ? [openLoopInFlight] : options.inFlight
  const cells: Cell[] = works.flatMap(work => inFlights.map(inFlight => ({ work, inFlight, rate })))
  // A running cluster is warm already, and an open loop's rate may be too low for a count.
  const isCounted = options.pd === undefined && rate === 0
  const plan: Plan = {
    cells,
    systems,
    rounds,
    seconds,
    warmUpSeconds: warmUp,
    warmUpOperations: work => warmUpCount(options, context, isCounted ? warmUpOperationsOf(work, options) : 0),
    clients: options.client,
  }
  const settings: Omit<RunSettings, 'seconds' | 'stamp'> = {
    records,
    theta,
    seed,
    batchKeys,
    scanRows,
    valueBytes,
    signal,
  }
  await preload(systems, { ...settings, seconds: 0, stamp: stampOf(0) })
  const progress = new Progress(secondsOf(plan))
  const comparison = new Comparison(plan, settings, progress)
  try {
    await comparison.run()
  } finally {
    progress.close()
  }
  return comparison
}

export async function preload(systems: readonly System[], settings: RunSettings): Promise<void> {
  for (const system of systems) {
    const bar = new Progress(settings.records)
    bar.begin(`${system.name}: writing ${settings.records.toLocaleString('en')} records`, Infinity)
    let before = 0
    await system.preload(settings, done => {
      bar.end(done - before)
      before = done
    })
    bar.close()
  }
}

function report(
  comparison: Comparison,
  {
    machine,
    options,
    context,
  }: {
    readonly machine: Machine
    readonly options: BenchOptions
    readonly context: RunContext
  },
): void {
  const { measurements } = comparison
  const peer = options.vs === undefined ? undefined : peerOf(options.vs)
  const summary = summarize(measurements, peer === 'tls' ? 'ws' : peer)
  const pairs =
    peer === undefined || peer === 'etcd'
      ? []
      : peer !== 'tls'
        ? pairRounds(measurements, 'karst', peer)
        : ['ws', 'karst'].flatMap(other =>
            pairRounds(measurements, 'tls', other).map(pair => ({ ...pair, work: `${pair.work}, tls/${other}` })),
          )
  const notes = [...comparison.notes, ...comparison.shortWarmUps, ...remarks(summary, availableParallelism())]
  if (summary.length > 0) context.print(summaryTable(summary))
  if (pairs.length > 0) context.print(`\n${pairedTable(pairs)}`)
  for (const note of notes) context.print(`- ${note}`)
  context.print(describe(machine))
  if (options.markdown) {
    const tables = [
      summaryMarkdown(summary),
      ...(pairs.length > 0 ? [pairedMarkdown(pairs)] : []),
      notes.map(note => `- ${note}`).join('\n'),
    ]
    context.print(`\n### ${describe(machine)}\n\n    ${context.command}\n\n${tables.join('\n\n')}\n`)
  }
  if (options.json !== undefined) {
    mkdirSync(resolve(options.json, '..'), { recursive: true })
    writeFileSync(
      options.json,
      `${JSON.stringify({ command: context.command, machine, options, summary, pairs, notes, measurements }, undefined, 1)}\n`,
    )
  }
}
