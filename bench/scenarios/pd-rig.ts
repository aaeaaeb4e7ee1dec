/** Three real PD members around modelled stores, and the measures of their leader. */
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { openConnection } from '../../src/client/connect/connection.js'
import type { PdClient } from '../../src/pd/api.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { defaultClusterSecretFile, readClusterSecret } from '../../src/security/cluster-secret.js'
import { openNodeEnv } from '../../src/server/process/node-env.js'
import { ProcessCluster, type NodeProcess } from '../../src/verify/process-cluster.js'
import { mainThreadCpuSeconds, temporaryFolder, until } from '../harness/processes.js'
import { figureOf } from '../systems/karst-cluster.js'
import { ModelledCluster, type ModelledShape } from '../systems/modelled-cluster.js'

export type Row = readonly [what: string, measured: string]

/** A run takes minutes, so it says on standard error what it is doing, and what it has measured so far. */
export function tell(text: string): void {
  process.stderr.write(`${(performance.now() / 1_000).toFixed(0).padStart(4)} s  ${text}\n`)
}

export function told(rows: Row[]): Row[] {
  for (const [what, value] of rows) tell(`  ${what}: ${value}`)
  return rows
}

export interface PdRig {
  readonly processes: ProcessCluster
  readonly pd: PdClient
  readonly cluster: ModelledCluster
}

export async function withPdRig<T>(folder: string, shape: ModelledShape, run: (rig: PdRig) => Promise<T>): Promise<T> {
  const environment = {
    NODE_OPTIONS: `${process.env['NODE_OPTIONS'] ?? ''} --import ${new URL('pd-stretch-hook.js', import.meta.url).href}`,
    KARST_BENCH_STRETCHES: folder,
  }
  tell(`starting PD, with ${shape.hosts * shape.storesPerHost} stores and ${shape.regions} regions`)
  const processes = await ProcessCluster.start({ folder, stores: 0, members: 3, environment })
  const { pdAddresses } = processes
  const [data, node] = [temporaryFolder(folder), openNodeEnv({ name: 'stores', log: noLog })]
  const { pd, close } = openConnection({ name: 'bench', log: noLog, pdAddresses, timeoutMs: 60_000 })
  let cluster: ModelledCluster | undefined
  try {
    await pd.tso(1)
    const secret = readClusterSecret(defaultClusterSecretFile(folder))
    cluster = new ModelledCluster({ env: node.env, secret, pdAddresses })
    await cluster.create(shape)
    return await run({ processes, pd, cluster })
  } finally {
    for (const one of [cluster, { close }, node]) one?.close()
    await processes.close()
    data.remove()
  }
}

/** Waits through an election, since PD's leader moves when it is short of CPU. */
export async function leaderOf({ processes, pd }: PdRig): Promise<NodeProcess> {
  let leader: NodeProcess | undefined
  await until('a member of PD leads', async () => {
    const urls = (await pd.getMembers()).find(member => member.isLeader)?.clientUrls ?? []
    leader = processes.members.find(member => urls.some(url => url.endsWith(member.address)))
    return leader !== undefined
  })
  return leader!
}

/** The member's longest stretch of CPU time since the last call, in milliseconds (pd-stretch-hook.ts). */
async function takeStretchMs({ processes }: PdRig, { child }: NodeProcess): Promise<number> {
  const path = join(processes.folder, `${child!.pid}.stretch`)
  child!.kill('SIGWINCH')
  await until('a member has written its longest stretch', () => Promise.resolve(existsSync(path)))
  const ms = Number(readFileSync(path, 'utf8'))
  rmSync(path)
  return ms
}

/** Measures PD's leader while `run` runs. */
export async function measured(rig: PdRig, phase: string, run: () => Promise<void>): Promise<Row[]> {
  tell(`measuring: ${phase}`)
  const leader = await leaderOf(rig)
  const pid = leader.child!.pid!
  const term = await figureOf(leader, 'pd_raft_term')
  await takeStretchMs(rig, leader)
  const [cpuBefore, fromMs] = [mainThreadCpuSeconds(pid), performance.now()]
  await run()
  const share = (1_000 * (mainThreadCpuSeconds(pid) - cpuBefore)) / (performance.now() - fromMs)
  const stretchMs = await takeStretchMs(rig, leader)
  const elections = (await figureOf(await leaderOf(rig), 'pd_raft_term')) - term
  const valid = (text: string): string => (elections === 0 ? text : "not measured: PD's leader moved")
  return told([
    [`${phase}: the event loop's share of a core`, valid(share.toFixed(2))],
    [`${phase}: the longest stretch without timestamps, ms of CPU time`, valid(stretchMs.toFixed(0))],
    [`${phase}: elections`, String(elections)],
  ])
}
