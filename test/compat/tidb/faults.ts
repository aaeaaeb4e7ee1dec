/** Node failures under a running workload. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeProcess, ProcessCluster } from '../../../src/verify/process-cluster.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'

const downMs = 5_000

export async function killAndRestart(cluster: ProcessCluster, node: NodeProcess): Promise<void> {
  await cluster.kill(node)
  await sleep(downMs)
  cluster.launch(node)
}

/** Runs `work` while the stores are killed in turn: the first after half a period, then one in each period. */
export function withStoreKills<T>(cluster: ProcessCluster, periodMs: number, work: () => Promise<T>): Promise<T> {
  return withKills(
    'stores',
    cluster.stores,
    periodMs,
    work,
    node => cluster.kill(node),
    node => {
      cluster.launch(node)
    },
  )
}

export async function withKills<T>(
  what: string,
  nodes: readonly NodeProcess[],
  periodMs: number,
  work: () => Promise<T>,
  kill: (node: NodeProcess) => Promise<unknown>,
  launch: (node: NodeProcess) => void,
): Promise<T> {
  const over = new AbortController()
  let kills = 0
  const killing = (async () => {
    while (
      await sleep(kills === 0 ? periodMs / 2 : periodMs - downMs, true, { signal: over.signal }).catch(() => false)
    ) {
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
  const { name } = (await (await fetch(`http://${cluster.pd.address}/pd/api/v1/leader`)).json()) as { name?: string }
  return cluster.members.find(({ index }) => name === `pd-${index}`)
}

/** One figure of each store. */
export async function metricOf({ stores }: Pick<ProcessCluster, 'stores'>, name: string): Promise<number[]> {
  return await Promise.all(
    stores.map(async ({ statusAddress }) => {
      const page = await (await fetch(`http://${statusAddress}/metrics`)).text()
      return Number(new RegExp(`^karst_${name}\\S* (\\S+)$`, 'm').exec(page)?.[1] ?? Number.NaN)
    }),
  )
}

/** Starts `work`, and runs `fault` as soon as the first store stages a file for it. */
export async function whileStaging<T>(
  cluster: ProcessCluster,
  work: () => Promise<T>,
  fault: () => Promise<unknown>,
): Promise<T> {
  const staged = async (): Promise<number> => (await metricOf(cluster, 'ingest_staged_files'))[0]!
  const before = await waitFor('the store', patienceMs, () => staged().catch(() => undefined))
  let fewest = before
  let isOver = false
  const [result] = await Promise.all([
    work().finally(() => {
      isOver = true
    }),
    (async () => {
      await waitFor(
        'a staged file',
        10 * patienceMs,
        async () => {
          const now = await staged()
          fewest = Math.min(fewest, now)
          return isOver || now > fewest || undefined
        },
        100,
      )
      if (isOver) throw new Error('the work ended before the fault')
      await fault()
    })(),
  ])
  return result
}
