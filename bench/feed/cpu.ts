/** The servers' CPU time for each transaction, on one cluster with a feed and on another that never had one. */
import { inRounds, inTurn, type Bench } from '../harness/bench.js'
import type { Measure } from '../harness/verdicts.js'
import { costMeasure, startTxnSide, type Cost } from '../tikv/cost.js'
import { checkRows, withConsumer } from './consumer.js'

/** Covers the transactional keys of `goSide`. */
const ranges = [['bencht', 'benchu']] as const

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
    results.push(costMeasure(name, 'a feed', await inRounds(bench, name, round => pair(round, seconds))))
  }
  return results
}
