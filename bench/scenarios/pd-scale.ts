/** Three real members of PD that hear of very many regions over their sockets; then their leader is killed. */
import { join, resolve } from 'node:path'
import type { PdClient } from '../../src/pd/api.js'
import { defaultClusterSecretFile, readClusterSecret } from '../../src/security/cluster-secret.js'
import { openConnection } from '../../src/client/connect/connection.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { openNodeEnv } from '../../src/server/process/node-env.js'
import { ProcessCluster, type NodeProcess } from '../../src/verify/process-cluster.js'
import { firstSuccess } from './failover.js'
import { figureOf } from '../systems/karst-cluster.js'
import { describe, machineFacts } from '../harness/machine.js'
import { modelledBeat, ModelledStore, type ModelledCluster } from '../systems/modelled-stores.js'
import type { BenchOptions } from '../harness/options.js'
import { cpuSeconds, inParallel, pause, residentBytes, temporaryFolder, until } from '../harness/processes.js'
import type { RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'

const storeCounts = { min: 3, max: 100, regionsEach: 100 }
const routesAsked = 100

type Row = readonly [what: string, measured: string]

export async function runPdScale(options: BenchOptions, context: RunContext): Promise<void> {
  const facts = describe(machineFacts(resolve(options.dir)))
  const folder = join(resolve(options.dir), `karst-${process.pid}`)
  const processes = await ProcessCluster.start({ folder, stores: 0, members: 3, pdFlags: ['--set', 'gc.life-time=0s'] })
  const { pdAddresses } = processes
  const [data, node] = [temporaryFolder(folder), openNodeEnv({ name: 'stores', log: noLog })]
  const { pd, close } = openConnection({ name: 'bench', log: noLog, pdAddresses, timeoutMs: 60_000 })
  const stores: ModelledStore[] = []
  try {
    await pd.tso(1)
    const regions = context.isGiven('regions') ? options.regions : 1_000_000
    const storeCount = Math.min(
      Math.max(Math.ceil(regions / storeCounts.regionsEach), storeCounts.min),
      storeCounts.max,
    )
    const cluster = {
      env: node.env,
      secret: readClusterSecret(defaultClusterSecretFile(folder)),
      pdAddresses,
      stores: storeCount,
      regions,
    }
    for (let index = 0; index < storeCount; index++) stores.push(new ModelledStore(cluster, index))
    for (const store of stores) await store.join()
    const rows = [...(await hearAll(processes, pd, stores, regions)), ...(await killLeader(processes, pd, cluster))]
    const heads = [`${regions} regions on ${storeCount} stores`, 'measured']
    printSection(
      { heads, rows, left: new Set(heads.slice(0, 1)), notes: [], figures: Object.fromEntries(rows) },
      facts,
      options,
      context,
    )
  } finally {
    for (const one of [...stores, { close }, node]) one.close()
    await processes.close()
    data.remove()
  }
}

/** Waits through an election, since PD's leader moves when it is short of CPU. */
async function leaderOf({ members }: ProcessCluster, pd: PdClient): Promise<NodeProcess> {
  let leader: NodeProcess | undefined
  await until('a member of PD leads', async () => {
    const urls = (await pd.getMembers()).find(member => member.isLeader)?.clientUrls ?? []
    leader = members.find(member => urls.some(url => url.endsWith(member.address)))
    return leader !== undefined
  })
  return leader!
}

async function hearAll(
  processes: ProcessCluster,
  pd: PdClient,
  stores: readonly ModelledStore[],
  regions: number,
): Promise<Row[]> {
  const leader = await leaderOf(processes, pd)
  const pid = leader.child!.pid!
  const rate = async (): Promise<string> => {
    const before = cpuSeconds(pid)
    await inParallel(stores.length, 8, at => stores[at]!.tellAll())
    return (regions / (cpuSeconds(pid) - before)).toFixed(0)
  }
  const hasMoved = async (): Promise<boolean> => (await leaderOf(processes, pd)) !== leader
  const first = await rate()
  for (const member of processes.members.filter(one => one !== leader)) {
    const hasAll = async (): Promise<boolean> => (await figureOf(member, 'pd_region_sync_regions')) === regions
    // A member that has become the leader copies no regions.
    await until('a member has all regions', async () => (await hasAll()) || (await hasMoved()))
  }
  const again = await rate()
  const invalid = (await hasMoved()) ? "not measured: PD's leader moved" : undefined
  await pause(3_000)
  return [
    ["new regions a second of the leader's processor time, while two members copy them", invalid ?? first],
    ['heartbeats of known ones', invalid ?? again],
    ['peak RSS of the members, MiB', processes.members.map(peakMib).join(', ')],
  ]
}

const peakMib = ({ child }: NodeProcess): number => Math.floor(residentBytes(child!.pid!, 'VmHWM') / 2 ** 20)

async function killLeader(processes: ProcessCluster, pd: PdClient, cluster: ModelledCluster): Promise<Row[]> {
  const leader = await leaderOf(processes, pd)
  const killedAtMs = performance.now()
  const since = (): string => (performance.now() - killedAtMs).toFixed(0)
  await processes.kill(leader)
  await firstSuccess(async () => {
    await pd.tso(1)
  })
  const timestamp = since()
  const asked = Array.from({ length: routesAsked }, (_, at) =>
    modelledBeat(cluster, Math.floor((at * cluster.regions) / routesAsked)),
  )
  const found = await Promise.all(
    asked.map(async beat => (await pd.getRegion(beat.region.startKey))?.leader?.peerId === beat.leader.peerId),
  )
  const routes = since()
  await until('the stores have confirmed their regions', async () => (await pd.getScheduling()).unknown === '')
  return [
    ['the leader is killed: ms to a timestamp', timestamp],
    [`to ${found.filter(Boolean).length} right routes of ${routesAsked}`, routes],
    ['to scheduling', since()],
  ]
}
