/** `karst bench sustained`: does one store keep up with its compactions under random writes? bench/README.md describes the method. */
import { setTimeout as sleep } from 'node:timers/promises'
import { ignore } from '../../src/common/assert.js'
import type { ProcessCluster } from '../../src/verify/process-cluster.js'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { optionLimits } from '../harness/options.js'
import { say } from '../harness/progress.js'
import { printSection, tableOf } from '../harness/section.js'
import { KarstCluster, oneReplica, untilReady } from '../systems/karst-cluster.js'
import { watchUsage } from '../systems/store-usage.js'
import { RandomWrites } from '../workloads/random-writes.js'
import { bytesWrittenBy, checkDisk } from './scale.js'
import { rowOf, summaryOf, type Interval } from './sustained-report.js'

/** The rows, and the overwritten versions that compaction has not reclaimed yet. */
const diskFactor = 2

export async function runSustained(bench: Bench): Promise<void> {
  const { options } = bench
  const { mib, valueBytes, dir } = options
  const records = bench.isGiven('records') ? options.records : Math.ceil((mib * 2 ** 20) / valueBytes)
  const writers = options.inFlight[0]!
  if (records < writers || records > optionLimits.recordsMax)
    throw new BenchError(`sustained needs ${writers} to ${optionLimits.recordsMax} rows, not ${records}; change --mib`)
  checkDisk(dir, records * valueBytes * diskFactor, 'a lower --mib')
  const cluster = await KarstCluster.prepare(bench, oneReplica)
  const { processes } = cluster
  cluster.launch()
  for (const node of processes.nodes) await untilReady(node)
  // Without this the writers of a failed run would spin on the closed client.
  const ended = new AbortController()
  bench.teardown(() => ended.abort())
  const writes = new RandomWrites(cluster.client, {
    ...options,
    records,
    writers,
    signal: AbortSignal.any([bench.signal, ended.signal]),
  })
  const [intervals, audits]: [Interval[], string[]] = [[], []]
  const phase = (name: Interval['phase'], work: () => Promise<void>): Promise<void> =>
    measure(processes, writes, options.seconds, work, interval => {
      intervals.push({ phase: name, ...interval })
      say(Object.values(rowOf(intervals.at(-1)!)).join('  '))
    })
  // The intervals are reported even if the store has died.
  try {
    await phase('load', () => writes.load())
    await phase('overwrite', () => writes.overwrite(options.minutes * 60_000))
    if (!bench.signal.aborted) audits.push(await writes.audit())
  } finally {
    const { notes, problems, figures } = summaryOf(intervals)
    const size = `${records} rows of ${valueBytes} bytes, in ${writers} batches of ${options.batchKeys} rows at a time`
    printSection(bench, { ...tableOf(intervals.map(rowOf)), notes: [size, ...notes, ...audits, ...problems], figures })
  }
  const { problems } = summaryOf(intervals)
  if (problems.length > 0) throw new BenchError([...problems, writes.firstError].filter(Boolean).join('; '))
}

/** Runs `work`, and reports an interval every `seconds` and at its end. */
async function measure(
  processes: ProcessCluster,
  writes: RandomWrites,
  seconds: number,
  work: () => Promise<void>,
  report: (interval: Omit<Interval, 'phase'>) => void,
): Promise<void> {
  const pid = processes.stores[0]!.child!.pid!
  const over = new AbortController()
  const startMs = performance.now()
  let before = { ms: startMs, written: bytesWrittenBy(pid) }
  const working = work().finally(() => {
    over.abort()
  })
  const sample = async (): Promise<void> => {
    for (let isLast = false; !isLast;) {
      let part: Omit<Interval, 'phase' | 'usage'> | undefined
      const usage = await watchUsage(processes, async () => {
        await sleep(1_000 * seconds, undefined, { signal: over.signal }).catch((error: unknown) => {
          ignore(error, 'the work has ended')
        })
        if (processes.crashes[0]) throw new BenchError(processes.crashes[0].text)
        const now = { ms: performance.now(), written: bytesWrittenBy(pid) }
        isLast = over.signal.aborted
        part = {
          ...writes.take(),
          endSeconds: (now.ms - startMs) / 1_000,
          seconds: (now.ms - before.ms) / 1_000,
          writtenBytes: now.written - before.written,
        }
        before = now
      })
      report({ ...part!, usage })
    }
  }
  await Promise.all([working, sample()])
}
