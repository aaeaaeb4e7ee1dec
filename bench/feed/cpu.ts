/** The servers' CPU time for each transaction, on one cluster with a feed and on another that never had one. */
import { inRounds, inTurn, settingsOf, type Bench } from '../harness/bench.js'
import { median, succeeded } from '../harness/figures.js'
import { cpuSecondsOf } from '../harness/processes.js'
import type { Measure } from '../harness/verdicts.js'
import { KarstCluster, unsplit } from '../systems/karst-cluster.js'
import { spreadLeaders } from '../tikv/leaders.js'
import { goSide } from '../tikv/sides.js'
import { findWorkload } from '../workloads/workloads.js'
import { checkRows, withConsumer } from './consumer.js'

/** Covers the transactional keys of `goSide`. */
const ranges = [['bencht', 'benchu']] as const

interface Cost {
  readonly operations: number
  readonly cpuUs: number
}

/** Starts a cluster that client-go has loaded for two-key transactions. */
async function startTxnSide(bench: Bench) {
  const work = findWorkload('txn-2')!
  const cluster = await KarstCluster.start(bench, { settings: [unsplit] })
  await spreadLeaders(cluster.pd[0]!, bench.signal)
  const side = goSide('karst', cluster, bench.options.regions)
  await side.prepare({ work, inFlight: 1 }, settingsOf(bench))
  const cost = async (inFlight: number, seconds: number): Promise<Cost> => {
    const before = cpuSecondsOf(cluster.pids)
    const { operations } = succeeded(await side.drivers[0]!.run({ work, inFlight }, settingsOf(bench, { seconds })))
    return { operations, cpuUs: (1e6 * (cpuSecondsOf(cluster.pids) - before)) / operations }
  }
  return { cluster, cost }
}

export async function measureCpu(bench: Bench): Promise<Measure[]> {
  const { warmUp, seconds, inFlight: inFlights } = bench.options
  const followed = await startTxnSide(bench)
  const plain = await startTxnSide(bench)
  const results: Measure[] = []
  // The highest concurrency runs first, because it warms up the servers' code fastest.
  for (const inFlight of inFlights.toSorted((left, right) => right - left)) {
    const withFeed = async (length: number): Promise<Cost> => {
      const { rows, result } = await withConsumer(followed.cluster, { ranges }, () => followed.cost(inFlight, length))
      // The loader runs one more transaction before it starts to count.
      checkRows(rows, 2 * (result.operations + 1))
      return result
    }
    const pair = (round: number, length: number): Promise<[Cost, Cost]> =>
      inTurn(
        round,
        () => withFeed(length),
        () => plain.cost(inFlight, length),
      )
    if (warmUp > 0) await pair(0, warmUp)
    const name = `CPU time with a feed, ${inFlight} in flight`
    const pairs = await inRounds(bench, name, round => pair(round, seconds))
    const [withUs, withoutUs] = [0, 1].map(side => median(pairs.map(both => both[side]!.cpuUs)).toFixed(0))
    const note = `${withUs} µs for each transaction, and ${withoutUs} µs without a feed.`
    results.push({
      name,
      unit: '×',
      rounds: pairs.map(([one, other]) => one.cpuUs / other.cpuUs),
      required: 1.25,
      note,
    })
  }
  return results
}
