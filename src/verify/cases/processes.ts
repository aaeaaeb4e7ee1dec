import { connectTo, storeIdOf } from '../cluster-access.js'
import type { NodeProcess, ProcessCluster, ProcessClusterOptions } from '../process-cluster.js'
import { seededRandom } from '../random.js'
import type { Island } from '../relays.js'
import type { Conclusion } from '../verdict.js'
import { patienceMs, sleep, waitFor } from '../waiting.js'
import { CaseFailure, type CaseCluster } from './api.js'
import { playCase } from './play.js'
import { has, shortLogEntries, storeCount, type CaseName } from './table.js'

export function processesFor(name: CaseName): Partial<ProcessClusterOptions> {
  const settings = [
    'raftstore.pd-heartbeat-tick-interval=1s',
    'raftstore.pd-store-heartbeat-tick-interval=700ms',
    'raftstore.peer-stale-state-check-interval=3s',
    ...(has(name, 'snapshots')
      ? [`raftstore.raft-log-gc-count-limit=${shortLogEntries}`, 'raftstore.idle-flush-interval=1s']
      : []),
    ...(has(name, 'splits') ? ['coprocessor.region-split-size=64KiB'] : []),
  ]
  return {
    stores: storeCount,
    hasRelays: true,
    flags: settings.flatMap(setting => ['--set', setting]),
    pdFlags: ['--set', `replication.max-replicas=${storeCount}`],
  }
}

/** Runs one case on real processes that were started with `processesFor`. */
export async function runCaseOn(cluster: ProcessCluster, name: CaseName, seed: number): Promise<Conclusion> {
  const connection = connectTo(cluster.pdAddresses, 3_000)
  const random = seededRandom(seed)
  const nodeOf = (store: string): NodeProcess => cluster.stores.find(node => node.address === store)!
  const reasons: string[] = []
  try {
    const islands = await Promise.all(
      cluster.stores.map(async node => ({
        address: node.address,
        nodeId: await waitFor('the id of a store', patienceMs, () => storeIdOf(connection, node), 300),
      })),
    )
    await playCase(
      {
        stores: islands.map(island => island.address),
        client: connection.client,
        channel: store => connection.channel(store),
        roundMs: 3_000,
        thinkMs: 200,
        valueBytes: has(name, 'splits') ? 4_096 : 16,
        random,
        sleep,
        nowMs: () => performance.now(),
        kill: async store => {
          await cluster.kill(nodeOf(store))
        },
        start: store => {
          cluster.launch(nodeOf(store))
        },
        ...networkOf(cluster, islands, random),
      },
      name,
    )
  } catch (error) {
    if (!(error instanceof CaseFailure)) throw error
    reasons.push(error.message)
  } finally {
    connection.close()
  }
  reasons.push(...cluster.crashes.map(crash => crash.text))
  return { verdict: reasons.length === 0 ? 'passed' : 'failed', reasons }
}

/** TCP does not lose individual messages, so in unreliable cases the stores' connections stall and are reset instead. */
function networkOf(
  { relays }: ProcessCluster,
  islands: readonly Island[],
  random: () => number,
): Pick<CaseCluster, 'partition' | 'setUnreliable'> {
  const state = { side: [] as readonly string[], isUnreliable: false }
  const change = (to: Partial<typeof state>): void => {
    const { side, isUnreliable } = Object.assign(state, to)
    relays.heal()
    relays.isolate(...islands.filter(island => side.includes(island.address)))
    if (isUnreliable) relays.disturb('all', 'loss', random)
  }
  return {
    partition: side => {
      change({ side })
    },
    setUnreliable: isUnreliable => {
      change({ isUnreliable })
    },
  }
}
