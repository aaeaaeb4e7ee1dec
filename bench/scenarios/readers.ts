import type { SnapshotOptions } from '../../src/client/txn/snapshot.js'
import { eachRound, inOrderOf, settingsOf, type Bench } from '../harness/bench.js'
import { BenchError, latencyFigures, medianOf, succeeded, type LoadFigures } from '../harness/figures.js'
import { cpuSecondsOf, pause } from '../harness/processes.js'
import { printSection, tableOf } from '../harness/section.js'
import { jobOf, type ClientProcess } from '../systems/client-process.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { startClient } from '../systems/karst-system.js'
import { findWorkload } from '../workloads/workloads.js'

type Figures = LoadFigures & { readonly serverUs: number }

const rows = 5_000
const writers = 64
const watchers = 1_000
const watchedRate = 100
const keyOf = (at: number): string => `row/${at % rows}`

/** What it costs to read at the leader and elsewhere, and what a full load of writes loses to watchers beside it. */
export async function runReaders(bench: Bench): Promise<void> {
  const cluster = await KarstCluster.start(bench)
  for (let first = 0; first < rows; first += 500) {
    await cluster.client.transact(txn => {
      for (let at = first; at < first + 500; at++) txn.put(keyOf(at), 'v'.repeat(256))
    })
  }
  // The rows must be old enough to be read as of 5 s ago.
  await pause(6_000)
  const load = await startClient(cluster)
  const plans = Object.entries<() => Promise<Figures>>({
    'snapshot gets, leader': () => reads(cluster, { readFrom: 'leader' }),
    'snapshot gets, any replica': () => reads(cluster, { readFrom: 'follower' }),
    'stale gets (5 s old), any replica': () => reads(cluster, { readFrom: 'follower', agoMs: 5_000 }),
    [`puts alongside ${watchedRate} transactions/s`]: () => besideWatchers(cluster, load, 0),
    [`… with ${watchers} watchers`]: () => besideWatchers(cluster, load, watchers),
  }).map(([name, run]) => ({ name, run, runs: [] as Figures[] }))
  for (const round of eachRound(bench, 'readers'))
    for (const { run, runs } of inOrderOf(round, plans)) runs.push(await run())
  const table = plans.map(({ name, runs }) => ({
    'work, 64 in flight': name,
    'ops/s': medianOf(runs, 'perSecond').toFixed(0),
    'p50 ms': medianOf(runs, 'p50').toFixed(2),
    'p99 ms': medianOf(runs, 'p99').toFixed(2),
    'server µs/op': medianOf(runs, 'serverUs').toFixed(0),
  }))
  printSection(bench, { ...tableOf(table), notes: [], figures: { report: bench.lines } })
}

async function reads({ client, pids, bench }: KarstCluster, options: SnapshotOptions): Promise<Figures> {
  const { seconds } = bench.options
  const times: number[] = []
  const [cpuBefore, startMs] = [cpuSecondsOf(pids), performance.now()]
  await Promise.all(
    Array.from({ length: writers }, async (_, from) => {
      for (let at = from * 71; performance.now() < startMs + seconds * 1_000; at += 7) {
        const beganMs = performance.now()
        if ((await client.snapshot(undefined, options).get(keyOf(at))) === undefined)
          throw new BenchError(`${keyOf(at)} is missing`)
        times.push(1_000 * (performance.now() - beganMs))
      }
    }),
  )
  const figures = latencyFigures(times, (performance.now() - startMs) / 1_000)
  return { ...figures, serverUs: ((cpuSecondsOf(pids) - cpuBefore) * 1e6) / times.length }
}

/** A process of its own writes as fast as it can; this one watches other keys, and writes them. */
async function besideWatchers(
  { client, pids, bench }: KarstCluster,
  load: ClientProcess,
  count: number,
): Promise<Figures> {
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
  const cpuBefore = cpuSecondsOf(pids)
  const settings = settingsOf(bench, { valueBytes: 256, stamp: 'beside', records: 50_000, seed: 1 })
  const figures = await load.run(
    jobOf({ work: findWorkload('put')!, inFlight: writers, rate: 0 }, settings),
    bench.signal,
  )
  const cpu = cpuSecondsOf(pids) - cpuBefore
  clearInterval(writer)
  await Promise.all(under)
  for (const untilMs = performance.now() + 5_000; events < writes * count && performance.now() < untilMs;)
    await pause(5)
  stop.abort()
  await watching
  if (events !== writes * count) throw new BenchError(`${events} events of ${writes * count}`)
  return { ...succeeded(figures), serverUs: (cpu * 1e6) / figures.operations }
}
