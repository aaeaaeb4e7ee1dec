/** The servers' CPU time for each operation of a load. */
import { settingsOf, type Bench } from '../harness/bench.js'
import { median, succeeded } from '../harness/figures.js'
import { cpuSecondsOf } from '../harness/processes.js'
import type { Measure } from '../harness/verdicts.js'
import { KarstCluster, unsplit } from '../systems/karst-cluster.js'
import { findWorkload } from '../workloads/workloads.js'
import { spreadLeaders } from './leaders.js'
import { goSide } from './sides.js'

export interface Cost {
  readonly operations: number
  readonly cpuUs: number
}

/** A cluster that client-go has loaded for two-key transactions. */
export interface TxnSide {
  readonly cluster: KarstCluster
  /** @throws BenchError if an operation fails */
  cost(inFlight: number, seconds: number): Promise<Cost>
}

export async function startTxnSide(bench: Bench): Promise<TxnSide> {
  const work = findWorkload('txn-2')!
  const cluster = await KarstCluster.start(bench, { settings: [unsplit] })
  await spreadLeaders(cluster.pd[0]!, bench.signal)
  const side = goSide('karst', cluster, bench.options.regions)
  await side.prepare({ work, inFlight: 1, rate: 0 }, settingsOf(bench))
  return {
    cluster,
    cost: async (inFlight, seconds) => {
      const before = cpuSecondsOf(cluster.pids)
      const { operations } = succeeded(
        await side.drivers[0]!.run({ work, inFlight, rate: 0 }, settingsOf(bench, { seconds })),
      )
      return { operations, cpuUs: (1e6 * (cpuSecondsOf(cluster.pids) - before)) / operations }
    },
  }
}

/** The CPU time with a feature ÷ without it, which may be 1.25. */
export function costMeasure(name: string, feature: string, pairs: readonly (readonly [Cost, Cost])[]): Measure {
  const [withUs, withoutUs] = [0, 1].map(side => median(pairs.map(both => both[side]!.cpuUs)).toFixed(0))
  const note = `${withUs} µs for each transaction, and ${withoutUs} µs without ${feature}.`
  return { name, unit: '×', rounds: pairs.map(([one, other]) => one.cpuUs / other.cpuUs), required: 1.25, note }
}
