/** Node failures under a running workload. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeProcess, ProcessCluster } from '../../../src/verify/process-cluster.js'

const downMs = 5_000

export async function killAndRestart(cluster: ProcessCluster, node: NodeProcess): Promise<void> {
  await cluster.kill(node)
  await sleep(downMs)
  cluster.launch(node)
}

/** Runs `work` while the stores are killed in turn: the first after half a period, then one in each period. */
export function withStoreKills<T>(cluster: ProcessCluster, periodMs: number, work: () => Promise<T>): Promise<T> {
  return withKills('stores', cluster.stores, periodMs, work, node => cluster.kill(node), node => { cluster.launch(node) })
}

export async function withKills<T>(
  what: string, nodes: readonly NodeProcess[], periodMs: number, work: () => Promise<T>,
  kill: (node: NodeProcess) => Promise<unknown>, launch: (node: NodeProcess) => void,
): Promise<T> {
  const over = new AbortController()
  let kills = 0
  const killing = (async () => {
    while (await sleep(kills === 0 ? periodMs / 2 : periodMs - downMs, true, { signal: over.signal }).catch(() => false)) {
      const node = nodes[kills++ % nodes.length]!
      await kill(node)
      await sleep(downMs)
      launch(node)
    }
  })()
  let result: T
  try {
    result = await work()
  } finally {
    over.abort()
    await killing
  }
  console.log(`# ${what} killed: ${kills}`)
  if (kills === 0) throw new Error(`the run ended before any of the ${what} was killed`)
  return result
}

export async function pdLeader(cluster: ProcessCluster): Promise<NodeProcess | undefined> {
  const { name } = await (await fetch(`http://${cluster.pd.address}/pd/api/v1/leader`)).json() as { name?: string }
  return cluster.members.find(({ index }) => name === `pd-${index}`)
}
