import { join, resolve } from 'node:path'
import type { SnapshotOptions } from '../../src/client/txn/snapshot.js'
import { ClientProcess } from '../systems/client-process.js'
import { BenchError, median } from '../harness/figures.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { cpuSeconds, pause } from '../harness/processes.js'
import { asTable, markdownTable } from '../harness/report.js'
import type { RunContext } from '../harness/run-context.js'

interface Figures {
  readonly perSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly serverUs: number
}

interface Row {
  readonly name: string
  readonly run: () => Promise<Figures>
}

const rows = 5_000
const writers = 64
const watchers = 1_000
const watchedRate = 100
const keyOf = (at: number): string => `row/${at % rows}`

/** What it costs to read at the leader and elsewhere, and what a full load of writes loses to watchers beside it. */
export async function runReaders(options: BenchOptions, context: RunContext): Promise<void> {
  const folder = resolve(options.dir)
  const machine = machineFacts(folder)
  const cluster = await KarstCluster.open({
    pd: options.pd ?? [],
    folder: join(folder, `karst-${process.pid}`),
    keyspace: options.keyspace,
  })
  const results = new Map<string, Figures[]>()
  let load: ClientProcess | undefined
  try {
    await cluster.replicated('row/')
    await fill(cluster)
    load = await ClientProcess.start('karst', cluster.pd.join(), options.keyspace)
    const of = { cluster, seconds: options.seconds }
    const writes = (count: number) => () => besideWatchers({ ...of, load: load!, signal: context.signal }, count)
    const plans: readonly Row[] = [
      { name: 'snapshot gets, leader', run: () => reads(of, { readFrom: 'leader' }) },
      { name: 'snapshot gets, any replica', run: () => reads(of, { readFrom: 'follower' }) },
      { name: 'stale gets (5 s old), any replica', run: () => reads(of, { readFrom: 'follower', agoMs: 5_000 }) },
      { name: `puts alongside ${watchedRate} transactions/s`, run: writes(0) },
      { name: `… with ${watchers} watchers`, run: writes(watchers) },
    ]
    for (let round = 0; round < options.rounds && !context.signal.aborted; round++) {
      for (const { name, run } of round % 2 === 0 ? plans : plans.toReversed()) {
        const figures = await run()
        results.set(name, [...(results.get(name) ?? []), figures])
        context.print(`${name}: ${figures.perSecond.toFixed(0)}/s, ${figures.serverUs.toFixed(0)} server µs/op`)
      }
    }
  } finally {
    await load?.close()
    await cluster.stop()
  }
  const heads = ['work, 64 in flight', 'ops/s', 'p50 ms', 'p99 ms', 'server µs/op']
  const table = [...results].map(([name, runs]) => {
    const text = (pick: (one: Figures) => number, digits: number): string => median(runs.map(pick)).toFixed(digits)
    return [
      name,
      text(one => one.perSecond, 0),
      text(one => one.p50Ms, 2),
      text(one => one.p99Ms, 2),
      text(one => one.serverUs, 0),
    ]
  })
  context.print(asTable(heads, table))
  context.print(describe(machine))
  if (options.markdown)
    context.print(`\n### ${describe(machine)}\n\n    ${context.command}\n\n${markdownTable(heads, table)}\n`)
}

const serverSeconds = ({ pids }: KarstCluster): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0)

/** They are old enough to be read as of 5 s ago. */
async function fill({ connection: { client } }: KarstCluster): Promise<void> {
  for (let first = 0; first < rows; first += 500) {
    await client.transact(txn => {
      for (let at = first; at < first + 500; at++) txn.put(keyOf(at), 'v'.repeat(256))
    })
  }
  await pause(6_000)
}

interface Place {
  readonly cluster: KarstCluster
  readonly seconds: number
}

async function reads({ cluster, seconds }: Place, options: SnapshotOptions): Promise<Figures> {
  const { client } = cluster.connection
  const times: number[] = []
  const [cpuBefore, startMs] = [serverSeconds(cluster), performance.now()]
  await Promise.all(
    Array.from({ length: writers }, async (_, from) => {
      for (let at = from * 71; performance.now() < startMs + seconds * 1_000; at += 7) {
        const beganMs = performance.now()
        if ((await client.snapshot(undefined, options).get(keyOf(at))) === undefined)
          throw new BenchError(`${keyOf(at)} is missing`)
        times.push(performance.now() - beganMs)
      }
    }),
  )
  const tookSeconds = (performance.now() - startMs) / 1_000
  times.sort((left, right) => left - right)
  return {
    perSecond: times.length / tookSeconds,
    p50Ms: times[times.length >> 1]!,
    p99Ms: times[Math.floor(times.length * 0.99)]!,
    serverUs: ((serverSeconds(cluster) - cpuBefore) * 1e6) / times.length,
  }
}

/** A process of its own writes as fast as it can; this one watches other keys, and writes them. */
async function besideWatchers(
  { cluster, seconds, load, signal }: Place & { load: ClientProcess; signal: AbortSignal },
  count: number,
): Promise<Figures> {
  const { client } = cluster.connection
  const stop = new AbortController()
  let events = 0
  const watching = Promise.allSettled(
    Array.from({ length: count }, async () => {
      for await (const change of client.watch({ prefix: 'watched/', signal: stop.signal }))
        if (change.value !== undefined) events++
    }),
  )
  await pause(500)
  let writes = 0
  const under: Promise<void>[] = []
  const writer = setInterval(() => {
    const key = `watched/${writes++ % 100}`
    under.push(
      client.transact(txn => {
        txn.put(key, 'v'.repeat(100))
      }),
    )
  }, 1_000 / watchedRate)
  const cpuBefore = serverSeconds(cluster)
  const job = {
    work: 'put',
    inFlight: writers,
    rate: 0,
    seconds,
    valueBytes: 256,
    stamp: 'beside',
    records: 50_000,
    theta: 0.99,
    seed: 1,
    batchKeys: 1,
    scanRows: 1,
  }
  const figures = await load.run(job, signal)
  const cpu = serverSeconds(cluster) - cpuBefore
  clearInterval(writer)
  await Promise.all(under)
  for (const untilMs = performance.now() + 5_000; events < writes * count && performance.now() < untilMs; )
    await pause(5)
  stop.abort()
  await watching
  if (figures.failed > 0) throw new BenchError(figures.firstError ?? 'puts failed')
  if (events !== writes * count) throw new BenchError(`${events} events of ${writes * count}`)
  return {
    perSecond: figures.perSecond,
    p50Ms: figures.p50,
    p99Ms: figures.p99,
    serverUs: (cpu * 1e6) / figures.operations,
  }
}
