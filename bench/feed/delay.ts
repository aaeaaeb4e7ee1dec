/** The time from a commit until the resolved timestamp of all followed regions has reached it. */
import { inRounds, type Bench } from '../harness/bench.js'
import { BenchError, median } from '../harness/figures.js'
import { pause } from '../harness/processes.js'
import type { Measure } from '../harness/verdicts.js'
import { runGo } from '../systems/go-load.js'
import { KarstCluster, unsplit } from '../systems/karst-cluster.js'
import { spreadLeaders } from '../tikv/leaders.js'
import { withConsumer, type FeedPlan, type FeedReport } from './consumer.js'

const rate = 50
const requiredMs = { delay: 200, restart: 5_000 }

/** Splits the regions. @returns the plan of a consumer that writes to them */
async function prepare(cluster: KarstCluster): Promise<FeedPlan> {
  const { options, signal } = cluster.bench
  const prefixes = Array.from({ length: options.regions }, (_, at) => `feed${String(at).padStart(6, '0')}`)
  await spreadLeaders(cluster.pd[0]!, signal)
  const once = { isOnce: true, seconds: 600, inFlight: 1, valueBytes: 1, splitKeys: prefixes }
  await runGo({ address: cluster.pd.join(), ...once, operations: [{ does: 'write', keys: prefixes }] }, signal)
  await spreadLeaders(cluster.pd[0]!, signal)
  return { ranges: [[prefixes[0]!, 'feee']], rate, prefixes }
}

function delaysOf({ delaysMs }: FeedReport): readonly number[] {
  if (delaysMs.length === 0) throw new BenchError('no transaction was committed in a round; raise --seconds')
  return delaysMs
}

export async function measureDelay(bench: Bench): Promise<Measure[]> {
  const { seconds, warmUp, regions } = bench.options
  const cluster = await KarstCluster.start(bench, { settings: [unsplit] })
  const plan = await prepare(cluster)
  await withConsumer(cluster, plan, () => pause(1_000 * warmUp))
  const rounds = await inRounds(bench, 'delay', async () =>
    delaysOf(await withConsumer(cluster, plan, () => pause(1_000 * seconds))),
  )
  const all = rounds.flat().sort((left, right) => left - right)
  const p99 = all[Math.ceil(0.99 * all.length) - 1]!
  const note = `${all.length} commits in ${regions} regions, at ${rate} per second; their p99 is ${p99.toFixed(0)} ms.`
  return [{ name: 'median delay', unit: 'ms', rounds: rounds.map(median), required: requiredMs.delay, note }]
}

export async function measureRestart(bench: Bench): Promise<Measure[]> {
  const cluster = await KarstCluster.start(bench, { settings: [unsplit], members: 3 })
  const plan = await prepare(cluster)
  const reports = await inRounds(bench, 'restart', async () => {
    await spreadLeaders(cluster.pd[0]!, bench.signal)
    return await withConsumer(cluster, plan, () => cluster.restartInTurn())
  })
  // While no transaction can commit, only the standstill of the resolved timestamp shows the delay.
  const rounds = reports.map(report => Math.max(report.standstillMs, ...delaysOf(report)))
  const note = `the consumer subscribed again ${median(reports.map(({ retries }) => retries))} times in a round.`
  const name = 'longest delay in a rolling restart'
  return [{ name, unit: 'ms', rounds, required: requiredMs.restart, isWorstCase: true, note }]
}
