/** `karst bench coprocessor`: push-down queries, one at a time, beside PostgreSQL. */
import { scoped, type Bench } from '../harness/bench.js'
import { BenchError, median, medianOf, sumOf } from '../harness/figures.js'
import { processCpuMs, residentBytes } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { fixed, printSection } from '../harness/section.js'
import { findPostgres } from '../systems/postgres.js'
import { loadSql, works, type Work } from './data.js'
import { LoadedStore, patient } from './loaded-store.js'
import { Postgres } from './postgres.js'

const runsPerRound = 3
const peer = 'postgres'
const cached = 'karst, cached'

/** Of one round, or the medians of all. */
interface Measurement {
  readonly work: string
  readonly system: string
  readonly perSecond: number
  readonly serverCpuUs: number
  readonly clientCpuUs: number
}

/** A way to run a query. */
interface Contender {
  readonly system: string
  /** Of the server. */
  readonly pid: number
  /** @returns a function that gives the result as lines, and the duration if the contender has timed itself */
  readonly run: (run: number) => Promise<{ readonly lines: () => string[]; readonly ms?: number }>
}

const pushedDown = (system: string, work: Work, store: LoadedStore, cache: boolean): Contender => ({
  system,
  pid: store.pid,
  run: async run => {
    const rows = await work.query(store.sales.query(), run).toArray({ ...patient, cache })
    return { lines: () => rows.map(row => Object.values(row).join('|')) }
  },
})

function contendersOf(work: Work, store: LoadedStore, postgres: Postgres | undefined): Contender[] {
  const contenders = [pushedDown('karst', work, store, false), pushedDown(cached, work, store, true)]
  if (postgres !== undefined) {
    contenders.push({
      system: peer,
      pid: postgres.pid,
      run: run => postgres.query(work.sql(run)).then(({ rows, ms }) => ({ lines: () => rows, ms })),
    })
  }
  return contenders
}

/** Runs the contenders in turn, and checks that their results are equal. */
async function measure(
  work: string,
  contenders: readonly Contender[],
  { options, signal }: Bench,
): Promise<Measurement[]> {
  say(work)
  const measurements: Measurement[] = []
  let first = 0
  // A short query needs more runs than a long one until its code is compiled.
  for (const { run } of contenders) {
    const untilMs = performance.now() + 1_000 * options.warmUp
    do await run(first++)
    while (performance.now() < untilMs && !signal.aborted)
  }
  for (let round = 1; round <= options.rounds; round++) {
    const runs = Array.from({ length: runsPerRound }, () => first++)
    const expected = new Map<number, string>()
    for (const { system, pid, run } of contenders) {
      const times = [] as number[]
      const serverMs = [] as number[]
      const clientMs = [] as number[]
      for (const at of runs) {
        signal.throwIfAborted()
        const serverBefore = processCpuMs(pid)
        const before = process.cpuUsage()
        const startMs = performance.now()
        const { lines, ms = performance.now() - startMs } = await run(at)
        const { user, system: kernel } = process.cpuUsage(before)
        times.push(ms)
        serverMs.push(processCpuMs(pid) - serverBefore)
        clientMs.push(system === peer ? 0 : (user + kernel) / 1_000)
        const result = lines().sort().join()
        if (result !== (expected.get(at) ?? result))
          throw new BenchError(`${work}: ${system} and ${contenders[0]!.system} differ`)
        expected.set(at, result)
      }
      measurements.push({
        work,
        system,
        perSecond: (1_000 * times.length) / sumOf(times),
        serverCpuUs: median(serverMs) * 1_000,
        clientCpuUs: median(clientMs) * 1_000,
      })
    }
  }
  return measurements
}

const heads = ['query', 'system', 'ms', 'server CPU ms', 'client CPU ms', 'speed ×', 'by CPU ×']
const cpuUs = ({ serverCpuUs, clientCpuUs }: Measurement): number => serverCpuUs + clientCpuUs

function report(bench: Bench, measurements: readonly Measurement[], notes: readonly string[]): void {
  const summary = [...Map.groupBy(measurements, ({ work, system }) => `${work} ${system}`).values()].map(rounds => ({
    ...rounds[0]!,
    perSecond: medianOf(rounds, 'perSecond'),
    serverCpuUs: medianOf(rounds, 'serverCpuUs'),
    clientCpuUs: medianOf(rounds, 'clientCpuUs'),
  }))
  const rows = summary.map(one => {
    const other = summary.find(({ work, system }) => work === one.work && system === peer && one.system !== peer)
    const ratios = [other && one.perSecond / other.perSecond, other && cpuUs(other) / cpuUs(one)]
    const times = [1e6 / one.perSecond, one.serverCpuUs, one.clientCpuUs].map(us => (us / 1_000).toFixed(1))
    return [one.work, one.system, ...times, ...ratios.map(ratio => fixed(ratio, 2))]
  })
  printSection(bench, { heads, rows, notes, figures: { summary, measurements } })
}

export async function runQueries(bench: Bench): Promise<void> {
  const { rows, vs } = bench.options
  if (vs === peer) findPostgres()
  const store = await LoadedStore.start(bench, { withIndex: true })
  const measurements = [] as Measurement[]
  const loadedBytes = residentBytes(store.pid)
  const postgres = await scoped(bench, async inner => {
    // PostgreSQL keeps a table in its buffers during a scan only if it takes less than a quarter of them.
    const server = vs === peer ? await Postgres.start(inner, Math.max(128 << 20, 512 * rows)) : undefined
    await server?.send(loadSql(rows))
    for (const work of works) measurements.push(...(await measure(work.name, contendersOf(work, store, server), bench)))
    return server
  })
  const mib = (bytes: number): number => Math.round(bytes / 2 ** 20)
  const notes = [
    `${rows.toLocaleString('en')} rows on one store; constants change with each run; the index range covers a tenth of the rows`,
    'karst divides the region among its workers, except to group; "by CPU" compares the CPU time of all threads',
    'karst bypasses the column cache, and "karst, cached" uses it; the results of all systems were equal',
    ...(postgres === undefined
      ? []
      : [`ratios are against PostgreSQL ${postgres.version}, warm and without parallel workers`]),
    `the store had ${mib(loadedBytes)} MiB resident after loading, and ${mib(residentBytes(store.pid))} MiB after the queries`,
  ]
  report(bench, measurements, notes)
}
