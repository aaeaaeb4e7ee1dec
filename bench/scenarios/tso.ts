import type { Ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { BenchError, figuresOf, median } from '../harness/figures.js'
import type { LoadFigures } from '../harness/figures.js'
import type { KarstCluster } from '../systems/karst-cluster.js'
import { runNative } from '../systems/native-load.js'
import type { BenchOptions } from '../harness/options.js'
import { cpuSeconds } from '../harness/processes.js'
import type { RunContext } from '../harness/run-context.js'
import { onOwnCluster } from '../harness/section.js'
import type { Section } from '../harness/section.js'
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
export async function runTso(options: BenchOptions, context: RunContext): Promise<void> {
  await onOwnCluster(options, context, [], async cluster => {
    const results: { row: Row; figures: LoadFigures[]; pdCpuUs: number[] }[] = rows.map(row => ({
      row,
      figures: [],
      pdCpuUs: [],
    }))
    const pdPid = cluster.processes?.pd.child?.pid ?? 0
    for (let round = 0; round <= options.rounds; round++) {
      for (const { row, figures, pdCpuUs } of results) {
        if (context.signal.aborted) break
        const before = cpuSeconds(pdPid)
        const figure = await row.run(cluster, round === 0 ? options.warmUp : options.seconds, context.signal)
        if (round === 0) continue
        figures.push(figure)
        pdCpuUs.push(((cpuSeconds(pdPid) - before) * 1e6) / figure.operations)
      }
    }
    return sectionOf(results)
  })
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
  return runNative(
    {
      program: 'karst',
      address: cluster.pd[0]!,
      connections: clients,
      window: 1,
      seconds,
      rate: 0,
      keys: 1,
      records: 1,
      theta: 0,
      seed: 1,
      hello: helloFrame(cluster.connection.pd.clusterId),
      templates: [timestampTemplate()],
    },
    signal,
  )
}

function sectionOf(
  results: readonly {
    readonly row: Row
    readonly figures: readonly LoadFigures[]
    readonly pdCpuUs: readonly number[]
  }[],
): Section {
  const heads = [
    'callers',
    'timestamps/s',
    'min–max',
    'p50 ms',
    'p99 ms',
    'PD µs/ts',
    'client µs/ts',
    'target',
    'failed',
  ]
  const whole = (value: number): string => Math.round(value).toLocaleString('en')
  const cells = results
    .filter(({ figures }) => figures.length > 0)
    .map(({ row, figures, pdCpuUs }) => {
      const of = (field: 'perSecond' | 'p50' | 'p99' | 'clientCpuUs'): number => median(figures.map(one => one[field]))
      const rates = figures.map(one => one.perSecond)
      return [
        row.name,
        whole(of('perSecond')),
        `${whole(Math.min(...rates))}–${whole(Math.max(...rates))}`,
        of('p50').toFixed(3),
        of('p99').toFixed(2),
        median(pdCpuUs).toFixed(2),
        of('clientCpuUs').toFixed(2),
        row.goal,
        String(figures.reduce((sum, one) => sum + one.failed, 0)),
      ]
    })
  return {
    heads,
    rows: cells,
    left: new Set(['callers']),
    notes: [],
    figures: { results: results.map(({ row, ...rest }) => ({ name: row.name, ...rest })) },
  }
}
