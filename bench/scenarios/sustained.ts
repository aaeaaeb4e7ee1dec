/** `karst bench sustained`: does one store keep up with its compactions under random writes? bench/README.md describes the method. */
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { ignore } from '../../src/common/assert.js'
import { openConnection } from '../../src/client/connect/connection.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { ProcessCluster } from '../../src/verify/process-cluster.js'
import { BenchError } from '../harness/figures.js'
import { describe, machineFacts } from '../harness/machine.js'
import { optionLimits, type BenchOptions } from '../harness/options.js'
import { temporaryFolder } from '../harness/processes.js'
import { withDefaults, type RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import { untilReady } from '../systems/karst-cluster.js'
import { watchUsage } from '../systems/store-watch.js'
import { RandomWrites } from '../workloads/random-writes.js'
import { bytesWrittenBy, checkDisk } from './scale.js'
import { heads, rowOf, summaryOf, type Interval } from './sustained-report.js'

/** A batch is spread over all regions, so a small one would measure the requests and not the storage. */
const defaults = { mib: 25 << 10, valueBytes: 1 << 10, minutes: 20, seconds: 60, batchKeys: 1_000, inFlight: [4] }
/** The rows, and the overwritten versions that compaction has not reclaimed yet. */
const diskFactor = 2

export async function runSustained(given: BenchOptions, context: RunContext): Promise<void> {
  const options = withDefaults(given, defaults, context)
  const { mib, valueBytes, dir, vs, keyspace, set = [] } = options
  const records = context.isGiven('records') ? options.records : Math.ceil((mib * 2 ** 20) / valueBytes)
  const writers = options.inFlight[0]!
  if (vs !== undefined) throw new BenchError('sustained compares with nothing; remove --vs')
  if (records < writers || records > optionLimits.recordsMax)
    throw new BenchError(`sustained needs ${writers} to ${optionLimits.recordsMax} rows, not ${records}; change --mib`)
  checkDisk(dir, records * valueBytes * diskFactor, 'a lower --mib')
  const facts = describe(machineFacts(resolve(dir)))
  const folder = join(resolve(dir), `karst-${process.pid}`)
  const data = temporaryFolder(folder)
  const processes = await ProcessCluster.start({
    folder,
    stores: 1,
    mapsSources: false,
    flags: set.flatMap(one => ['--set', one]),
    pdFlags: ['--set', 'replication.max-replicas=1'],
  })
  const connection = openConnection({ name: 'bench', log: noLog, pdAddresses: processes.pdAddresses, keyspace })
  // Without this the writers of a failed run would spin on the closed client.
  const ended = new AbortController()
  const signal = AbortSignal.any([context.signal, ended.signal])
  try {
    for (const node of processes.nodes) await untilReady(node)
    const writes = new RandomWrites(connection.client, { ...options, records, writers, signal })
    const intervals: Interval[] = []
    const phase = (name: Interval['phase'], work: () => Promise<void>): Promise<void> =>
      measure(processes, writes, options.seconds, work, interval => {
        intervals.push({ phase: name, ...interval })
        process.stderr.write(`${rowOf(intervals.at(-1)!).join('  ')}\n`)
      })
    const audits: string[] = []
    // The intervals are reported even if the store has died.
    try {
      await phase('load', () => writes.load())
      await phase('overwrite', () => writes.overwrite(options.minutes * 60_000))
      if (!context.signal.aborted) audits.push(await writes.audit())
    } finally {
      const { notes, problems, figures } = summaryOf(intervals)
      const size = `${records} rows of ${valueBytes} bytes, in ${writers} batches of ${options.batchKeys} rows at a time`
      const section = { heads, rows: intervals.map(rowOf), left: new Set(['phase']), figures }
      printSection({ ...section, notes: [size, ...notes, ...audits, ...problems] }, facts, options, context)
    }
    const { problems } = summaryOf(intervals)
    if (problems.length > 0) throw new BenchError([...problems, writes.firstError].filter(Boolean).join('; '))
  } finally {
    ended.abort()
    connection.close()
    await processes.close()
    data.remove()
  }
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
  const [over, startMs] = [new AbortController(), performance.now()]
  let before = { ms: startMs, written: bytesWrittenBy(pid) }
  const working = work().finally(() => {
    over.abort()
  })
  const sample = async (): Promise<void> => {
    for (let isLast = false; !isLast; ) {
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
