/** The servers' CPU time for each transaction, on one cluster with a feed and on another that never had one. */
import { median } from '../harness/figures.js'
import type { KarstCluster } from '../systems/karst-cluster.js'
import { costOf, type Cost } from '../tikv/cost.js'
import { spreadLeaders } from '../tikv/leaders.js'
import { GoSide } from '../tikv/sides.js'
import { findWorkload } from '../workloads/workloads.js'
import type { Measure } from '../harness/verdicts.js'
import { checkRows, inTurn, type FeedTrial } from './trial.js'

const required = 1.25
const work = findWorkload('txn-2')!
/** Covers the transactional keys of `GoSide`. */
const ranges = [['bencht', 'benchu']] as const

async function compare(trial: FeedTrial, followed: KarstCluster, plain: KarstCluster): Promise<Measure[]> {
  const { options, settings } = trial
  const sideOf = async (cluster: KarstCluster): Promise<GoSide> => {
    const side = new GoSide('karst', cluster, options.regions)
    await spreadLeaders(cluster.pd[0]!, trial.signal)
    await side.prepare({ work, inFlight: 1, rate: 0 }, settings)
    return side
  }
  const [followedSide, plainSide] = await Promise.all([sideOf(followed), sideOf(plain)])
  const results: Measure[] = []
  // The highest concurrency runs first, because it warms up the servers' code fastest.
  for (const inFlight of options.inFlight.toSorted((left, right) => right - left)) {
    const cell = { work, inFlight, rate: 0 }
    const withFeed = async (seconds: number): Promise<Cost> => {
      const run = (): Promise<Cost> => costOf(followedSide, cell, { ...settings, seconds })
      const { rows, result } = await trial.withConsumer(followed, { ranges }, run)
      // The loader runs one more transaction before it starts to count.
      checkRows(rows, 2 * (result.operations + 1))
      return result
    }
    const pair = (round: number, seconds: number): Promise<[Cost, Cost]> =>
      inTurn(
        round,
        () => withFeed(seconds),
        () => costOf(plainSide, cell, { ...settings, seconds }),
      )
    if (options.warmUp > 0) await pair(0, options.warmUp)
    const name = `CPU time with a feed, ${inFlight} in flight`
    const pairs = await trial.rounds(name, round => pair(round, options.seconds))
    const [withUs, withoutUs] = [0, 1].map(side => median(pairs.map(both => both[side]!.cpuUs)).toFixed(0))
    const note = `${withUs} µs for each transaction, and ${withoutUs} µs without a feed.`
    results.push({ name, unit: '×', rounds: pairs.map(([one, other]) => one.cpuUs / other.cpuUs), required, note })
  }
  return results
}

export function measureCpu(trial: FeedTrial): Promise<Measure[]> {
  return trial.onCluster({}, followed => trial.onCluster({}, plain => compare(trial, followed, plain)))
}
