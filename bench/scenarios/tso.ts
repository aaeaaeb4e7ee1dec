import type { Ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { eachRound, type Bench } from '../harness/bench.js'
import { BenchError, figuresOf, median, medianOf, sumOf, type LoadFigures } from '../harness/figures.js'
import { cpuSeconds } from '../harness/processes.js'
import { fixed, printSection, rangeOf, tableOf } from '../harness/section.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { keylessLoad, runNative } from '../systems/native-load.js'
import { helloFrame, timestampTemplate } from '../workloads/templates.js'

const callers = 1_000
const clients = 64
/** Of so many timestamps one is timed: two looks at the clock cost as much as the rest. */
const timedEach = 16

interface Row {
  readonly name: string
  /** What is aimed at: timestamps a second, or milliseconds of p50. */
  readonly goal: string
  readonly run: (cluster: KarstCluster, seconds: number, signal: AbortSignal) => Promise<LoadFigures>
}

const rows: readonly Row[] = [
  {
    name: `${callers.toLocaleString('en')} callers of one client`,
    goal: '500,000/s',
    run: (cluster, seconds) => batched(cluster, callers, seconds),
  },
  { name: `${clients} clients, a connection and a request each`, goal: '40,000/s', run: unbatched },
  { name: 'one caller alone', goal: 'p50 0.2 ms', run: (cluster, seconds) => batched(cluster, 1, seconds) },
]

/** Timestamps: how many PD gives, and how long one takes. */
export async function runTso(bench: Bench): Promise<void> {
  const { options, signal } = bench
  const cluster = await KarstCluster.start(bench)
  const pdPid = cluster.pids[0]!
  const results = rows.map(({ name }) => ({ name, figures: [] as LoadFigures[], pdCpuUs: [] as number[] }))
  for (const { run } of rows) await run(cluster, options.warmUp, signal)
  for (const _ of eachRound(bench, 'timestamps')) {
    for (const [at, { figures, pdCpuUs }] of results.entries()) {
      if (signal.aborted) break
      const before = cpuSeconds(pdPid)
      figures.push(await rows[at]!.run(cluster, options.seconds, signal))
      pdCpuUs.push(((cpuSeconds(pdPid) - before) * 1e6) / figures.at(-1)!.operations)
    }
  }
  const table = results.map(({ name, figures, pdCpuUs }, at) => ({
    callers: name,
    'timestamps/s': medianOf(figures, 'perSecond'),
    'min–max': rangeOf(figures.map(one => one.perSecond)),
    'p50 ms': fixed(medianOf(figures, 'p50'), 3),
    'p99 ms': fixed(medianOf(figures, 'p99'), 2),
    'PD µs/ts': fixed(median(pdCpuUs), 2),
    'client µs/ts': fixed(medianOf(figures, 'clientCpuUs'), 2),
    target: rows[at]!.goal,
    failed: sumOf(figures.map(one => one.failed)),
  }))
  printSection(bench, { ...tableOf(table), notes: [], figures: { results } })
}

/** As programs do it: whoever needs a timestamp asks for one, and waits for it. */
async function batched({ connection: { pd } }: KarstCluster, count: number, seconds: number): Promise<LoadFigures> {
  const startedAt = performance.now()
  const cpu = process.cpuUsage()
  const end = startedAt + seconds * 1_000
  const microseconds: number[] = []
  let [operations, now] = [0, startedAt]
  const caller = async (at: number): Promise<void> => {
    let before: Ts = tsZero
    for (let turn = at; now < end; turn++) {
      const isTimed = turn % timedEach === 0 || count === 1
      const askedAt = isTimed ? performance.now() : 0
      const ts = await pd.tso(1)
      if (ts <= before) throw new BenchError(`timestamp ${ts} came after ${before}`)
      before = ts
      operations++
      if (!isTimed) continue
      now = performance.now()
      microseconds.push((now - askedAt) * 1_000)
    }
  }
  await Promise.all(Array.from({ length: count }, (_, at) => caller(at)))
  const used = process.cpuUsage(cpu)
  return figuresOf(Float64Array.from(microseconds).sort(), {
    operations,
    failed: 0,
    seconds: (performance.now() - startedAt) / 1_000,
    cpuSeconds: (used.user + used.system) / 1e6,
  })
}

/** Clients that know nothing of each other have nothing to gather. */
function unbatched(cluster: KarstCluster, seconds: number, signal: AbortSignal): Promise<LoadFigures> {
  const requests = { hello: helloFrame(cluster.connection.pd.clusterId), templates: [timestampTemplate()] }
  return runNative(
    { ...keylessLoad, ...requests, program: 'karst', address: cluster.pd[0]!, connections: clients, seconds },
    signal,
  )
}
