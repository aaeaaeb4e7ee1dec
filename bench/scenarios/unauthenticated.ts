import { wireKeyOfText } from '../../src/rawkv/codec.js'
import type { RequestContext } from '../../src/wire/messages.js'
import { scoped, type Bench } from '../harness/bench.js'
import { peakMibDuring, residentMib } from '../harness/memory-watch.js'
import { pause } from '../harness/processes.js'
import { forkProgram, nextMessage } from '../harness/programs.js'
import { say } from '../harness/progress.js'
import { fixed, latencyCells, printSection, tableOf } from '../harness/section.js'
import { KarstCluster, smallCache } from '../systems/karst-cluster.js'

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

const connectionCount = 10_000
const givenBackMs = 10_000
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
export async function runUnauthenticated(bench: Bench): Promise<void> {
  const cluster = await KarstCluster.start(bench, { settings: [smallCache] })
  await preload(cluster)
  const plans = Object.entries<(inner: Bench) => Promise<Siege[]>>({
    alone: () => Promise.resolve([]),
    greedy: () => siegesOf(cluster, 'greedy'),
    // The flood shares the processors but targets another server, so a healthy client's loss here is due to the machine.
    'crowd next door': async inner => {
      const sieges = await siegesOf(cluster, 'crowd')
      return await Promise.all(
        sieges.map(async siege => ({ ...siege, address: await lay(inner, { ...siege, kind: 'neighbour' }) })),
      )
    },
    crowd: () => siegesOf(cluster, 'crowd'),
  })
  const phases: Phase[] = []
  for (const [name, sieges] of plans)
    if (!bench.signal.aborted)
      phases.push(await scoped(bench, async inner => await phase(cluster, name, await sieges(inner))))
  const rows = phases.flatMap(one =>
    cluster.names.map((node, at) => {
      const lane = one.lanes[at]
      return {
        beside: at === 0 ? one.name : '',
        ...(lane && { healthy: lanes[at]!, ...latencyCells(lane), 'max ms': fixed(lane.max, 1), failed: lane.failed }),
        node,
        'RSS peak MiB': one.peakMib[at]!,
        '10 s later': one.laterMib[at]!,
      }
    }),
  )
  const notes = [
    'greedy: 10 connections that never read, 10 that read at full speed, 1 that sends 16 MiB batches of tiny frames; to a store and to PD',
    `crowd: ${connectionCount} unauthenticated connections to each: idle, half upgraded, sending partial frames or garbage`,
    'next door: the same connections to two plain servers on this machine, as a control',
  ]
  printSection(bench, { ...tableOf(rows), notes, figures: { phases } })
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

async function phase(cluster: KarstCluster, name: string, sieges: readonly Siege[]): Promise<Phase> {
  const { bench, pids } = cluster
  let figures: Lane[] = []
  say(name)
  const peakMib = await peakMibDuring(pids, async () => {
    await scoped(bench, async inner => {
      await Promise.all(sieges.map(siege => lay(inner, siege)))
      figures = await Promise.all(lanes.map(lane => run(cluster, lane, bench.options.seconds)))
    })
    await pause(givenBackMs)
  })
  return { name, lanes: figures, peakMib, laterMib: pids.map(residentMib) }
}

/** Resolves when the clients have connected. @returns a neighbour's address */
async function lay(bench: Bench, siege: Siege): Promise<string> {
  const child = forkProgram(bench, new URL('./unauthenticated-main.js', import.meta.url), [JSON.stringify(siege)])
  const timer = setTimeout(() => child.kill('SIGKILL'), siegeMsMax)
  const what = `the process of unauthenticated clients, which has ${siegeMsMax / 1_000} s to connect,`
  return await nextMessage<string>(child, what).finally(() => clearTimeout(timer))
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
  for (const end = performance.now() + seconds * 1_000; performance.now() < end;) {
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
