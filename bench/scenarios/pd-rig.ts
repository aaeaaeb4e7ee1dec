/** Three real PD members around modelled stores, and the measures of their leader. */
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { PdClient } from '../../src/pd/api.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { defaultClusterSecretFile, readClusterSecret } from '../../src/security/cluster-secret.js'
import { openNodeEnv } from '../../src/server/process/node-env.js'
import type { NodeProcess, ProcessCluster } from '../../src/verify/process-cluster.js'
import type { Bench } from '../harness/bench.js'
import { mainThreadCpuSeconds, until } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { figureOf, KarstCluster } from '../systems/karst-cluster.js'
import { ModelledCluster, type ModelledShape } from '../systems/modelled-cluster.js'

export type Row = readonly [what: string, measured: string]

/** A run takes minutes, so it shows each figure at once. */
export function told(rows: Row[]): Row[] {
  for (const [what, value] of rows) say(`  ${what}: ${value}`)
  return rows
}

export interface PdRig {
  readonly processes: ProcessCluster
  readonly pd: PdClient
  readonly cluster: ModelledCluster
}

export async function startPdRig(bench: Bench, shape: ModelledShape): Promise<PdRig> {
  const environment = (folder: string): Record<string, string> => ({
    NODE_OPTIONS: `${process.env['NODE_OPTIONS'] ?? ''} --import ${new URL('pd-stretch-hook.js', import.meta.url).href}`,
    KARST_BENCH_STRETCHES: folder,
  })
  say(`starting PD, with ${shape.hosts * shape.storesPerHost} stores and ${shape.regions} regions`)
  const karst = await KarstCluster.prepare(bench, { stores: 0, members: 3, environment, timeoutMs: 60_000 })
  const [{ processes }, { pd }] = [karst, karst.connection]
  karst.launch()
  await pd.tso(1)
  const node = openNodeEnv({ name: 'stores', log: noLog })
  const secret = readClusterSecret(defaultClusterSecretFile(processes.folder))
  const cluster = new ModelledCluster({ env: node.env, secret, pdAddresses: karst.pd })
  bench.teardown(() => {
    for (const one of [cluster, node]) one.close()
  })
  await cluster.create(shape)
  return { processes, pd, cluster }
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
  say(`measuring: ${phase}`)
  const leader = await leaderOf(rig)
  const pid = leader.child!.pid!
  const term = await figureOf(leader, 'pd_raft_term')
  await takeStretchMs(rig, leader)
  const cpuBefore = mainThreadCpuSeconds(pid)
  const fromMs = performance.now()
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
