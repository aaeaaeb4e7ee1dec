/** Runs a program on PD and three stores with default settings, in a tree's simulator and without faults. */
import type { KarstClient } from '../../../src/index.js'
import { engineKeyOf } from '../../../src/rawkv/codec.js'
import type { ClusterWorld } from '../../../src/sim/cluster/world.js'
import { drive } from '../../../src/sim/drive.js'
import type { GeoPlan, ZonePath } from '../../../src/sim/geography.js'
import { SimRandom } from '../../../src/sim/random.js'
import type { SimEnv } from '../../../src/sim/sim-env.js'
import { Trace } from '../../../src/sim/trace.js'
import type { Outcome, Program, Site } from './program.js'
import { defaultLimits, runProgram, shards, type Host } from './run-program.js'
import type { Simulator } from './simulator.js'

const runMsMax = 900_000
/** The share of a request's CPU time that a store spends on reading it, and so also on one that it refuses. */
const readShare = 0.04

function geoOf({ zonePath, clientPath }: Site): GeoPlan {
  const stores = zonePath ? ['a', 'b', 'c'] : ['a']
  const paths: ZonePath[] = []
  if (zonePath) paths.push(['a', 'b', zonePath], ['a', 'c', zonePath], ['b', 'c', zonePath])
  if (clientPath) paths.push(...stores.map((zone): ZonePath => ['client', zone, clientPath]))
  return { stores, members: ['a'], paths }
}

/** The audits of replicas hash all data again and again. `npm run sim` runs them, and here the ledger checks the data. */
function disableOracles({ oracles }: ClusterWorld): void {
  for (const name of ['beforeLog', 'onLog', 'onPdSent', 'onStoreSent', 'afterEvent', 'check'] as const)
    oracles[name] = () => []
}

const sleepOn = (env: SimEnv, ms: number): Promise<void> => new Promise(resolve => env.setTimer(ms, resolve))

/** Gives every tree the same regions and leaders to start with. Otherwise chance would decide which tree is faster. */
async function placeRegions(world: ClusterWorld, env: SimEnv, { pd }: KarstClient, site: Site): Promise<void> {
  const starts = ['r', 'x']
    .flatMap(mode => shards.map(shard => engineKeyOf(Buffer.from(`${mode}\0\0\0${shard}`))))
    .slice(0, site.isSplit === true ? undefined : 1)
  for (let isPlaced = false; !isPlaced;) {
    await sleepOn(env, 300)
    isPlaced = true
    for (const [at, key] of starts.entries()) {
      const route = await pd.getRegion(key)
      const { storeId } = world.storeHosts[site.zonePath ? 0 : at % shards.length]!.identity!
      const needsSplit = world.leaders().length < starts.length
      if (!needsSplit && route?.leader?.storeId === storeId) continue
      isPlaced = false
      const peer = route?.region.peers.find(one => one.storeId === storeId)
      if (route === undefined || peer === undefined) continue
      const { regionId, epoch } = route.region
      if (!needsSplit) world.addOperator({ kind: 'transferLeader', regionId, epoch, peer })
      else if (at === 0) world.addOperator({ kind: 'splitRegion', regionId, epoch, keys: starts.slice(1) })
    }
  }
}

async function prepareHost(simulator: Simulator, world: ClusterWorld, site: Site): Promise<Host> {
  const connect = (env: SimEnv): KarstClient =>
    simulator.connectFrom(env, world.pdAddresses, { pdTimeoutMs: defaultLimits.operationMs })
  const local = world.addGuest('inspector', 'a').boot()
  const inspector = connect(local)
  await placeRegions(world, local, inspector, site)
  for (const host of world.storeHosts)
    host.costs = { readMs: readShare * site.requestMs, runMs: (1 - readShare) * site.requestMs }
  if (site.hasFastDisks === true)
    for (const { disk } of world.storeHosts) disk.quality = { ...disk.quality, flushMeanMs: 0.05 }
  const env = world.addGuest('application', site.clientPath ? 'client' : 'a').boot()
  const client = connect(env)
  await client.warmUp()
  env.node.iterationMs = site.iterationMs ?? 0
  return {
    client,
    inspector,
    nowMs: () => env.clock.monotonicMs(),
    sleep: ms => sleepOn(env, ms),
    onResult: () => env.node.charge(site.resultMs ?? 0),
  }
}

/**
 * @param run  for tests of the check
 * @throws if a node crashes, or the program does not end
 */
export async function runInVirtualTime(simulator: Simulator, program: Program, run = runProgram): Promise<Outcome> {
  const random = new SimRandom(program.seed, 'cluster')
  const calm = simulator.drawProgramPlan(random.fork('plan'), { stores: 3, pd: 1, faults: new Set(), faultsMs: 0 })
  const plan = { ...calm, store: simulator.defaultStoreConfig, pd: {}, geo: geoOf(program.site) }
  const world = new simulator.ClusterWorld(plan, random, new Trace(undefined))
  const { scheduler } = world
  const ends: PromiseSettledResult<Outcome>[] = []
  const runUntil = (until: number): Promise<void> =>
    drive({ scheduler, until, hasPromises: true, afterEvent: () => world.afterEvent(), isOver: () => ends.length > 0 })
  disableOracles(world)
  world.boot()
  await simulator.form(world, runUntil, () => false)
  scheduler.after(0, () => {
    const outcome = prepareHost(simulator, world, program.site).then(host => run(host, program))
    void Promise.allSettled([outcome]).then(([end]) => ends.push(end))
  })
  await runUntil(runMsMax)
  const [end] = ends
  if (end === undefined) throw new Error(`the program has not ended after ${runMsMax} ms of virtual time`)
  if (end.status === 'rejected') throw end.reason as Error
  return end.value
}
