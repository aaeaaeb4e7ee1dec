import { regionId } from '../../src/common/ids.js'
import { writeEach } from './failover.js'
import { BenchError } from '../harness/figures.js'
import { figureOf, untilReady, type KarstCluster } from '../systems/karst-cluster.js'
import type { BenchOptions } from '../harness/options.js'
import { pause, until } from '../harness/processes.js'
import type { RunContext } from '../harness/run-context.js'
import { onOwnCluster } from '../harness/section.js'
import { keyOf } from '../workloads/workloads.js'

const lateMs = 20_000

/** All stores are killed and started together, but for one that comes later. */
export async function runMassStart(options: BenchOptions, context: RunContext): Promise<void> {
  const keys = Array.from({ length: context.isGiven('regions') ? options.regions : 5_000 }, (_, at) => keyOf(at))
  await onOwnCluster(options, context, [], async cluster => {
    const processes = cluster.processes!
    const [early, late] = [processes.stores.slice(0, -1), processes.stores.at(-1)!]
    // A transfer would count as an election.
    await cluster.connection.pd.changeScheduling({ action: 'pause', scheduler: 'balance-leader' })
    await cluster.split(keys.slice(1))
    await writeEach(cluster, keys)
    const before = await termsOf(cluster)
    await Promise.all(processes.stores.map(node => processes.kill(node)))
    const startMs = performance.now()
    for (const node of early) processes.launch(node)
    await until(
      '99 % of the regions are led',
      async () =>
        (await Promise.all(early.map(node => figureOf(node, 'store_leaders').catch(() => 0)))).reduce(
          (sum, count) => sum + count,
        ) >=
        0.99 * keys.length,
    )
    const ledMs = performance.now() - startMs
    await pause(Math.max(0, lateMs - ledMs))
    processes.launch(late)
    await untilReady(late)
    await writeEach(cluster, keys)
    const elections = [...(await termsOf(cluster))].reduce(
      (most, [id, term]) => Math.max(most, term - (before.get(id) ?? term)),
      0,
    )
    return {
      heads: ['regions', 's until 99 % are led', 'most elections of a region'],
      left: new Set(),
      notes: [],
      figures: { ledMs, elections },
      rows: [[String(keys.length), (ledMs / 1_000).toFixed(1), String(elections)]],
    }
  })
}

async function termsOf({ connection, processes }: KarstCluster): Promise<ReadonlyMap<number, number>> {
  const answer = await connection
    .channel(processes!.stores[0]!.address)
    .call('ListPeers', { regionId: regionId(0) }, { timeoutMs: 30_000 })
  if (!answer.answered || !answer.result.ok) throw new BenchError('the first store does not list its replicas')
  return new Map(answer.result.value.peers.map(({ region, term }) => [region.regionId, term]))
}
