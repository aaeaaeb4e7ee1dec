/** Deletes and rewrites data, and measures how the number of regions follows. Registers between the records are checked throughout. */
import type { KarstClient } from '../../src/client/client.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import { HistoryRecorder } from '../../src/verify/history.js'
import { checkRegister } from '../../src/verify/linearizability/register.js'
import { seededRandom } from '../../src/verify/random.js'
import { registerClient } from '../../src/verify/register-run.js'
import { runRegister } from '../../src/verify/register-workload.js'
import { classify } from '../../src/verify/waiting.js'
import { wait, type Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { MovingCluster } from '../systems/moving-cluster.js'
import { keyOf } from '../workloads/workloads.js'
import { ycsbB } from './scheduling.js'

/** What goes is cut into so many stretches, with a register before each. */
const stretches = 32
const deleteBatchKeys = 1_000
/** The count of regions has come to rest when it stays for so long. */
const restMs = 20_000
/** PD does not merge busy regions, and the registers keep a few of them busy, so too little data never gets far enough. */
const stalledMs = 180_000
/** Merges must divide the count of the deleted range's regions by this. */
const mergeFactor = 5

export async function runShrink(bench: Bench): Promise<void> {
  const { options } = bench
  const kept = Math.ceil(options.records / 10)
  const borders = Array.from(
    { length: stretches + 1 },
    (_, at) => kept + Math.floor((at * (options.records - kept)) / stretches),
  )
  const cluster = await MovingCluster.start(bench, {
    ...ycsbB(options),
    nextRecord: ycsbB({ ...options, records: kept }).nextRecord,
    pdSettings: ['schedule.split-merge-interval=30s'],
  })
  const registers = borders.slice(0, -1).map(border => `${keyOf(border - 1)}/register`)
  const counts: number[] = []
  const rest = async (phase: string, isFarEnough: (count: number) => boolean): Promise<number> => {
    const count = await cluster.phase(phase, () => regionsAtRest(cluster, kept, isFarEnough))
    counts.push(count)
    return count
  }
  const checked = await withRegisters(cluster, registers, async () => {
    const whole = await rest('all data', () => true)
    await cluster.phase('90 % are deleted', () => deleteStretches(cluster.karst.client, borders))
    await rest('regions merge', count => count <= whole / mergeFactor)
    await cluster.phase('written again', () => cluster.fill(kept))
    await rest('regions split', count => count >= whole / 2)
  })
  const [before, merged, split] = counts
  const followed =
    `the deleted range had ${before} regions, ${merged} after the merges, and ${split} after the splits; ` +
    `the table also counts those of the remaining tenth, which ${options.inFlight[0]} requests in flight keep from merging`
  cluster.report([followed, checked, await cluster.audit()])
}

/** Every other one as a range, the others key by key. */
async function deleteStretches({ raw }: KarstClient, borders: readonly number[]): Promise<void> {
  for (let at = 0; at < stretches; at++) {
    const [from, to] = [borders[at]!, borders[at + 1]!]
    if (at % 2 === 0) {
      await raw.deleteRange({ start: keyOf(from), end: `${keyOf(to - 1)}/` })
      continue
    }
    for (let first = from; first < to; first += deleteBatchKeys) {
      await raw.batchDelete(
        Array.from({ length: Math.min(deleteBatchKeys, to - first) }, (_, next) => keyOf(first + next)),
      )
    }
  }
}

/**
 * Counts only the regions from the record `first` on. The load runs on the records before it, whose regions it splits and keeps from
 * merging. Their number depends on the speed of the machine.
 */
async function regionsAtRest(
  { karst }: MovingCluster,
  first: number,
  isFarEnough: (count: number) => boolean,
): Promise<number> {
  const start = engineKeyOf(wireKeyOfText(karst.keyspace, keyOf(first)))
  let last = { count: 0, sinceMs: 0 }
  const seen = { counts: new Set<number>(), newAtMs: 0 }
  for (; ; await wait(karst.bench, 250)) {
    const count = (await karst.connection.pd.scanRegions(start, emptyBytes, 0)).length
    if (count !== last.count) last = { count, sinceMs: performance.now() }
    if (!seen.counts.has(count)) seen.newAtMs = performance.now()
    seen.counts.add(count)
    if (performance.now() - seen.newAtMs > stalledMs)
      throw new BenchError(
        `the deleted range has stalled at about ${count} regions: raise --records, or lower coprocessor.region-split-size with --set`,
      )
    if (isFarEnough(count) && performance.now() - last.sinceMs >= restMs) return count
  }
}

/** @returns the verdict in words @throws BenchError */
async function withRegisters(
  { connection, options }: MovingCluster,
  keys: readonly string[],
  work: () => Promise<void>,
): Promise<string> {
  const [recorder, stop] = [new HistoryRecorder(undefined), new AbortController()]
  const clients = Array.from({ length: 8 }, () => registerClient(connection))
  const workload = runRegister({
    clients,
    keys,
    recorder,
    classify,
    random: seededRandom(options.seed),
    signal: stop.signal,
    thinkMs: 10,
  })
  await work().finally(() => {
    stop.abort()
  })
  const { ok, info } = await workload
  const check = checkRegister(recorder.lines)
  if (check.verdict !== 'linearizable') throw new BenchError(`the registers: ${JSON.stringify(check)}`)
  await connection.client.raw.batchDelete(keys)
  return `${ok} operations on ${keys.length} registers are linearizable; ${info} had no known outcome`
}
