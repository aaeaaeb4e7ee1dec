/** Real processes for tests: three stores by default and a PD of `karst store` and `karst pd`, in a folder of their own. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Connection } from '../../src/client/connect/connection.js'
import { connectTo, peersOn, waitReplicated, waitServing } from '../../src/verify/cluster-access.js'
import {
  isAlive,
  ProcessCluster,
  type NodeProcess,
  type ProcessClusterOptions,
} from '../../src/verify/process-cluster.js'
import { Survival, type SurvivalClient } from '../../src/verify/survival.js'
import { sleep, waitFor } from '../../src/verify/waiting.js'
import { patientElections } from '../cli/kit.js'
import { isLong } from '../long.js'

export const readyMsMax = 120_000
export const operationMsMax = 30_000

interface Ending {
  teardown(run: () => unknown): unknown
}

export interface Running {
  readonly cluster: ProcessCluster
  readonly connection: Connection
  readonly folder: string
}

/** Flags of stores: one that stops also waits for a client that stalls. */
export const patientStops = ['--set', 'server.graceful-shutdown-quiet-time=3s']

/** Leaders stay where a test puts them, however slow a busy machine makes their store. */
export async function pauseLeaderSchedulers({ pd }: Connection): Promise<void> {
  for (const scheduler of ['evict-slow-store', 'balance-leader', 'balance-hot-region']) {
    await waitFor(`a pause of ${scheduler}`, readyMsMax, () =>
      pd.changeScheduling({ action: 'pause', scheduler }).then(() => true),
    )
  }
}

/** A node opens all its ports, the status port too, before it serves these requests. */
async function isServing(connection: Connection, node: NodeProcess): Promise<boolean> {
  if (node.kind === 'store') return (await peersOn(connection, node, 0)).length > 0
  const response = await connection.channel(node.address).call('GetMembers', {}, { timeoutMs: operationMsMax })
  return response.answered && response.result.ok && response.result.value.members.some(({ isLeader }) => isLeader)
}

/**
 * Waits until the cluster takes a write, the first region has a voter on each store, and every running node serves. The first two hold
 * as soon as a majority is back from a restart. The error has the last log lines of each node.
 */
export async function untilWhole(cluster: ProcessCluster, connection: Connection): Promise<void> {
  try {
    await waitServing(connection, readyMsMax)
    await waitReplicated(connection, cluster.stores.length, readyMsMax)
    for (const node of cluster.nodes.filter(isAlive)) {
      const what = `the start of ${node.kind}-${node.index}`
      await waitFor(what, readyMsMax, async () => (await isServing(connection, node)) || undefined, 50)
    }
  } catch (error) {
    throw new Error(
      [error, ...cluster.nodes.map(node => `${node.kind}-${node.index}:\n${cluster.tail(node)}`)].join('\n'),
      { cause: error },
    )
  }
}

/** Serves and has all its replicas when it is handed out. At the end: nobody died by itself. */
export async function startProcesses(
  t: Ending,
  options: Partial<Omit<ProcessClusterOptions, 'folder'>> = {},
): Promise<Running> {
  const folder = mkdtempSync(join(tmpdir(), 'karst-e2e-'))
  const cluster = await ProcessCluster.start({
    folder,
    stores: 3,
    flags: patientElections,
    mapsSources: isLong,
    ...options,
  })
  const connection = connectTo([cluster.pd.address], operationMsMax)
  t.teardown(async () => {
    connection.close()
    await cluster.close()
    rmSync(folder, { recursive: true, force: true })
    if (cluster.crashes.length > 0) throw new Error(cluster.crashes.map(crash => crash.text).join('\n'))
  })
  await untilWhole(cluster, connection)
  return { cluster, connection, folder }
}

export interface Load {
  readonly survival: Survival
  /** So many more writes are acknowledged, in time; throws what broke the load otherwise. */
  goesOn(writes?: number): Promise<void>
  /** Throws what broke the load. Idempotent. */
  stop(): Promise<void>
}

/** Usually all writers of a load write together, once in this time. Under `npm run test:long` they run as fast as they can. */
const burstEveryMs = 100

const nextBurst = (): Promise<void> => sleep(burstEveryMs - (performance.now() % burstEveryMs))

/** Writers of keys that are written once; Survival knows what became of each. Ends with the test. */
export function startLoad(
  t: Ending,
  { connection }: Pick<Running, 'connection'>,
  prefix: string,
  writers: number,
): Load {
  const survival = new Survival(prefix)
  const abort = new AbortController()
  const broken: unknown[] = []
  const { raw } = connection.client
  let wanted = 0
  const put: SurvivalClient['raw']['put'] = async (...args) => {
    if (survival.acknowledged.length >= wanted) await nextBurst()
    await raw.put(...args)
  }
  const client = isLong ? connection.client : { raw: { put, batchGet: raw.batchGet.bind(raw) } }
  const running = survival
    .load([client], writers, abort.signal, operationMsMax)
    .catch((error: unknown) => broken.push(error))
  const stop = async (): Promise<void> => {
    abort.abort()
    await running
    if (broken.length > 0) throw broken[0]
  }
  t.teardown(() => {
    abort.abort()
  })
  return {
    survival,
    stop,
    goesOn: async (writes = 50) => {
      wanted = survival.acknowledged.length + writes
      const isEnough = (): true | undefined =>
        survival.acknowledged.length >= wanted || broken.length > 0 ? true : undefined
      await waitFor('acknowledged writes', readyMsMax, isEnough).catch((error: unknown) => {
        throw new Error(`${String(error)}; ${survival.failures.slice(-3).join('; ')}`)
      })
      if (broken.length > 0) throw broken[0]
    },
  }
}

/** Resident memory of a process, bytes. */
export function residentBytes(node: NodeProcess): number {
  const [, kilobytes = '0'] = /^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${node.child?.pid}/status`, 'utf8')) ?? []
  return Number(kilobytes) * 1_024
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((left, right) => left - right)
  return sorted[Math.floor(sorted.length / 2)] ?? Number.NaN
}

/** Processor time of all threads of a process so far, ms. Time in which others had the cores does not count. */
export function cpuMs(node: NodeProcess): number {
  const stat = readFileSync(`/proc/${node.child?.pid}/stat`, 'utf8')
  const [userTicks, systemTicks] = stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .slice(11, 13)
  return 10 * (Number(userTicks) + Number(systemTicks))
}
