import { fork } from 'node:child_process'
import type { ChildProcess } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { wireKeyOfText } from '../../src/rawkv/codec.js'
import type { RequestContext } from '../../src/wire/messages.js'
import { BenchError } from '../harness/figures.js'
import { KarstCluster, smallCache } from '../systems/karst-cluster.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { pause, residentBytes } from '../harness/processes.js'
import { asTable, markdownTable } from '../harness/report.js'
import type { RunContext } from '../harness/run-context.js'

/** The load that unauthenticated clients put on one server. */
export interface Siege {
  /** `neighbour`: a plain server that gets the flood instead. */
  readonly kind: 'greedy' | 'crowd' | 'neighbour'
  readonly address: string
  readonly count: number
  /** Of the region that is scanned; a PD is asked for regions. */
  readonly context: RequestContext | undefined
  /** Keys as they travel, in hex. */
  readonly start: string
  readonly end: string
  readonly pageBytes: number
}

const secondsDefault = 10
const connectionCount = 10_000
const givenBackMs = 10_000
const sampleMs = 250
const preloadKeys = 4_096
const preloadValueBytes = 16 << 10
const pageBytes = 4 << 20
const siegeMsMax = 120_000
/** Between two operations of a lane: a healthy client is not what makes the load. */
const restMs = 2
const lanes = ['store get', 'store put', 'PD tso'] as const

interface Lane {
  readonly p50: number
  readonly p99: number
  readonly max: number
  readonly count: number
  readonly failed: number
}
interface Phase {
  readonly name: string
  readonly lanes: readonly Lane[]
  readonly peakMib: readonly number[]
  readonly laterMib: readonly number[]
}

/** A healthy client beside greedy ones, and beside ten thousand unauthenticated connections. */
export async function runUnauthenticated(options: BenchOptions, context: RunContext): Promise<void> {
  const folder = resolve(options.dir)
  const facts = describe(machineFacts(folder))
  const cluster = await KarstCluster.open({
    pd: [],
    folder: join(folder, `karst-${process.pid}`),
    keyspace: options.keyspace,
    flags: smallCache,
  })
  try {
    await cluster.replicated(keyOf(0))
    await preload(cluster)
    const seconds = context.isGiven('seconds') ? options.seconds : secondsDefault
    const phases = [await phase(cluster, 'alone', [], seconds)]
    if (!context.signal.aborted) phases.push(await phase(cluster, 'greedy', await siegesOf(cluster, 'greedy'), seconds))
    if (!context.signal.aborted) phases.push(await besideNeighbour(cluster, seconds))
    if (!context.signal.aborted) phases.push(await phase(cluster, 'crowd', await siegesOf(cluster, 'crowd'), seconds))
    show(
      phases,
      cluster.named().map(one => one.name),
      { options, context, facts },
    )
  } finally {
    await cluster.stop()
  }
}

const keyOf = (at: number): string => `strangers/${String(at).padStart(6, '0')}`

async function preload(cluster: KarstCluster): Promise<void> {
  const { raw } = cluster.connection.client
  const value = new Uint8Array(preloadValueBytes).fill(7)
  for (let at = 0; at < preloadKeys; at += 64) {
    await Promise.all(Array.from({ length: 64 }, (_, i) => raw.put(keyOf(at + i), value)))
  }
}

async function siegesOf(cluster: KarstCluster, kind: Siege['kind']): Promise<Siege[]> {
  const { address, context } = await cluster.route(keyOf(0), keyOf(preloadKeys))
  const wire = (at: number): string => Buffer.from(wireKeyOfText(cluster.keyspace, keyOf(at))).toString('hex')
  const common = { kind, count: connectionCount, start: wire(0), end: wire(preloadKeys) }
  return [
    { ...common, address, context, pageBytes },
    { ...common, address: cluster.pd[0]!, context: undefined, pageBytes: 1_000 },
  ]
}

/** The flood shares the processors but targets another server, so a healthy client's loss here is due to the machine. */
async function besideNeighbour(cluster: KarstCluster, seconds: number): Promise<Phase> {
  const sieges = await siegesOf(cluster, 'crowd')
  const neighbours = sieges.map(siege => lay({ ...siege, kind: 'neighbour' }))
  try {
    const addresses = await Promise.all(neighbours.map(there))
    return await phase(
      cluster,
      'crowd next door',
      sieges.map((siege, at) => ({ ...siege, address: addresses[at]! })),
      seconds,
    )
  } finally {
    for (const one of neighbours) one.kill('SIGKILL')
  }
}

async function phase(cluster: KarstCluster, name: string, sieges: readonly Siege[], seconds: number): Promise<Phase> {
  const pids = cluster.named().map(one => one.pid)
  const peakMib = pids.map(() => 0)
  const sample = (): void => {
    for (const [at, pid] of pids.entries()) peakMib[at] = Math.max(peakMib[at]!, mibOf(pid))
  }
  const timer = setInterval(sample, sampleMs)
  const flooders = sieges.map(lay)
  try {
    await Promise.all(flooders.map(there))
    const figures = await Promise.all(lanes.map(lane => run(cluster, lane, seconds)))
    sample()
    for (const one of flooders) one.kill('SIGKILL')
    await pause(givenBackMs)
    return { name, lanes: figures, peakMib, laterMib: pids.map(mibOf) }
  } finally {
    clearInterval(timer)
    for (const one of flooders) one.kill('SIGKILL')
  }
}

function mibOf(pid: number): number {
  try {
    return residentBytes(pid) / 2 ** 20
  } catch {
    throw new BenchError(`process ${pid} exited under the unauthenticated load`)
  }
}

const lay = (siege: Siege): ChildProcess =>
  fork(fileURLToPath(new URL('./unauthenticated-main.js', import.meta.url)), [JSON.stringify(siege)])

/** @returns what they say when they are: a neighbour its address */
function there(flooders: ChildProcess): Promise<string> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(
      () => reject(new BenchError(`the unauthenticated clients did not connect within ${siegeMsMax / 1_000} s`)),
      siegeMsMax,
    )
    flooders.once('message', said => {
      clearTimeout(timer)
      resolve(String(said))
    })
    flooders.once('exit', code => reject(new BenchError(`the process of unauthenticated clients exited with ${code}`)))
  })
}

async function run(cluster: KarstCluster, lane: (typeof lanes)[number], seconds: number): Promise<Lane> {
  const {
    client: { raw },
    channel,
  } = cluster.connection
  const pd = channel(cluster.pd[0]!)
  const value = new Uint8Array(256)
  const once = async (at: number): Promise<boolean> => {
    if (lane === 'store get') return (await raw.get(keyOf(at % preloadKeys))) !== undefined
    if (lane === 'PD tso') return (await pd.call('Tso', { count: 1 }, { timeoutMs: 10_000 })).answered
    await raw.put(`healthy/${at % 1_000}`, value)
    return true
  }
  const latencies: number[] = []
  let failed = 0
  for (const end = performance.now() + seconds * 1_000; performance.now() < end; ) {
    const startedAt = performance.now()
    if (!(await once(latencies.length).catch(() => false))) failed++
    latencies.push(performance.now() - startedAt)
    await pause(restMs)
  }
  latencies.sort((left, right) => left - right)
  const quantile = (share: number): number =>
    latencies[Math.min(latencies.length - 1, Math.floor(latencies.length * share))] ?? NaN
  return { p50: quantile(0.5), p99: quantile(0.99), max: quantile(1), count: latencies.length, failed }
}

interface Report {
  readonly options: BenchOptions
  readonly context: RunContext
  readonly facts: string
}

function show(phases: readonly Phase[], nodes: readonly string[], to: Report): void {
  const heads = ['beside', 'healthy', 'p50 ms', 'p99 ms', 'max ms', 'failed', 'node', 'RSS peak MiB', '10 s later']
  const rows = phases.flatMap(phase =>
    nodes.map((node, at) => {
      const lane = phase.lanes[at]
      const cells =
        lane === undefined
          ? ['', '', '', '', '']
          : [lanes[at]!, lane.p50.toFixed(2), lane.p99.toFixed(2), lane.max.toFixed(1), String(lane.failed)]
      return [at === 0 ? phase.name : '', ...cells, node, phase.peakMib[at]!.toFixed(0), phase.laterMib[at]!.toFixed(0)]
    }),
  )
  const { options, context, facts } = to
  const left = new Set(['beside', 'healthy', 'node'])
  context.print(asTable(heads, rows, left))
  context.print(`greedy: 10 connections that never read, 10 that read at full speed, 1 that sends 16 MiB batches of tiny frames; to a store and to PD
crowd: ${connectionCount} unauthenticated connections to each: idle, half upgraded, sending partial frames or garbage;
next door: the same connections to two plain servers on this machine, as a control; ${facts}`)
  if (options.markdown)
    context.print(`\n### ${facts}\n\n    ${context.command}\n\n${markdownTable(heads, rows, left)}\n`)
  if (options.json !== undefined)
    writeFileSync(options.json, `${JSON.stringify({ command: context.command, facts, phases }, undefined, 1)}\n`)
}
