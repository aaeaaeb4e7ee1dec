/** The time from a commit until the resolved timestamp of all followed regions has reached it. */
import { BenchError, median } from '../harness/figures.js'
import { pause } from '../harness/processes.js'
import { runGo } from '../systems/go-load.js'
import { untilReady, type KarstCluster } from '../systems/karst-cluster.js'
import { spreadLeaders } from '../tikv/leaders.js'
import type { FeedPlan, FeedReport } from './consumer.js'
import type { Measure } from '../harness/verdicts.js'
import type { FeedTrial } from './trial.js'

const rate = 50
const requiredMs = { delay: 200, restart: 5_000 }

/** Splits the regions. @returns the plan of a consumer that writes to them */
async function prepare({ options, signal }: FeedTrial, cluster: KarstCluster): Promise<FeedPlan> {
  const prefixes = Array.from({ length: options.regions }, (_, at) => `feed${String(at).padStart(6, '0')}`)
  await spreadLeaders(cluster.pd[0]!, signal)
  const once = { isV1: true, isOnce: true, seconds: 600, inFlight: 1, valueBytes: 1, splitKeys: prefixes }
  await runGo(
    { system: 'karst', address: cluster.pd.join(), ...once, operations: [{ does: 'write', keys: prefixes }] },
    signal,
  )
  await spreadLeaders(cluster.pd[0]!, signal)
  return { ranges: [[prefixes[0]!, 'feee']], rate, prefixes }
}

function delaysOf({ delaysMs }: FeedReport): readonly number[] {
  if (delaysMs.length === 0) throw new BenchError('no transaction was committed in a round; raise --seconds')
  return delaysMs
}

export async function measureDelay(trial: FeedTrial): Promise<Measure[]> {
  const { seconds, warmUp, regions } = trial.options
  const rounds = await trial.onCluster({}, async cluster => {
    const plan = await prepare(trial, cluster)
    await trial.withConsumer(cluster, plan, () => pause(1_000 * warmUp))
    return await trial.rounds('delay', async () =>
      delaysOf(await trial.withConsumer(cluster, plan, () => pause(1_000 * seconds))),
    )
  })
  const all = rounds.flat().sort((left, right) => left - right)
  const p99 = all[Math.ceil(0.99 * all.length) - 1]!
  const note = `${all.length} commits in ${regions} regions, at ${rate} per second; their p99 is ${p99.toFixed(0)} ms.`
  return [{ name: 'median delay', unit: 'ms', rounds: rounds.map(median), required: requiredMs.delay, note }]
}

async function restartInTurn({ processes }: KarstCluster): Promise<void> {
  for (const node of processes!.nodes) {
    if ((await processes!.stop(node)) !== 0)
      throw new BenchError(`${node.kind} ${node.index} did not stop cleanly:\n${processes!.tail(node)}`)
    processes!.launch(node)
    await untilReady(node)
  }
}

export async function measureRestart(trial: FeedTrial): Promise<Measure[]> {
  const reports = await trial.onCluster({ members: 3 }, async cluster => {
    const plan = await prepare(trial, cluster)
    return await trial.rounds('restart', async () => {
      await spreadLeaders(cluster.pd[0]!, trial.signal)
      return await trial.withConsumer(cluster, plan, () => restartInTurn(cluster))
    })
  })
  // While no transaction can commit, only the standstill of the resolved timestamp shows the delay.
  const rounds = reports.map(report => Math.max(report.standstillMs, ...delaysOf(report)))
  const note = `the consumer subscribed again ${median(reports.map(({ retries }) => retries))} times in a round.`
  const name = 'longest delay in a rolling restart'
  return [{ name, unit: 'ms', rounds, required: requiredMs.restart, isWorstCase: true, note }]
}
