/** Schedulers with real stores and their default intervals, in simulated time and under the simulator's oracles. */
import t from 'tap'
import type { Measure } from '../../src/common/cluster/traffic.js'
import { keyText } from '../../src/pd/core/key-text.js'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { form } from '../../src/sim/cluster/run.js'
import { ClusterWorld } from '../../src/sim/cluster/world.js'
import { drive } from '../../src/sim/drive.js'
import type { Settings } from '../../src/sim/program/options.js'
import { drawProgramPlan } from '../../src/sim/program/plan.js'
import { SimRandom } from '../../src/sim/random.js'
import { Trace } from '../../src/sim/trace.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import { isLong } from '../long.js'
import { heatOf, sum, totalOf } from '../pd/regions/heat-kit.js'

const keys = Array.from({ length: 12 }, (_, at) => `k${String(at).padStart(2, '0')}`)

/** Twelve regions on three of the stores, all led by one. */
async function cluster(stores: number, pd = 1) {
  const random = new SimRandom(1, 'scheduling')
  const calm = drawProgramPlan(random, { stores, pd, faults: new Set(), faultsMs: 0 } as unknown as Settings)
  const plan = {
    ...calm,
    store: defaultStoreConfig,
    pd: { locationLabels: [], cooldownMs: 20_000, slowRecoveryMs: 10_000 },
  }
  const world = new ClusterWorld(plan, random, new Trace(undefined))
  const { scheduler } = world
  const runUntil = (until: number) =>
    drive({
      scheduler,
      until,
      hasPromises: true,
      afterEvent: () => {
        world.afterEvent()
      },
      isOver: () => false,
    })
  const run = (ms: number) => runUntil(scheduler.now + ms)
  const within = async (ms: number, isSo: () => boolean): Promise<boolean> => {
    for (let left = ms; left > 0 && !isSo(); left -= 250) await run(250)
    return isSo()
  }
  const figure = (name: string): number[] => world.storeHosts.map(host => host.store!.metrics()[name]!)
  world.boot()
  await form(world, runUntil, () => false)
  await run(500)
  const { regionId, epoch } = world.leaders()[0]!.region
  world.addOperator({
    kind: 'splitRegion',
    regionId,
    epoch,
    keys: keys.slice(1).map(key => engineKeyOf(wireKeyOfText(0, key))),
  })
  await within(10_000, () => world.leaders().length === keys.length)
  const env = world.addGuest('guest').boot()
  return { world, env, run, within, figure, client: connectFrom(env, world.pdAddresses, { pdTimeoutMs: 2_000 }) }
}

t.test('a fourth store is filled while all regions are quiet; then they are quiet again, without polling', async t => {
  const { world, run, within, figure } = await cluster(4)
  const isAsleep = (): boolean => figure('store_regions_asleep').join() === figure('store_regions').join()
  t.ok(await within(9_000, isAsleep))
  t.same(figure('store_regions').sort(), [0, 12, 12, 12])
  t.ok(await within(20_000, () => figure('store_regions').every(count => count === 9)), figure('store_regions').join())
  const { dispatch } = world.pdHosts[0]!.pd!.leadership!
  t.ok(await within(20_000, () => isAsleep() && dispatch.pollMs === 0))
  // Regions are quiet between the steps of an operator too, so this must last.
  await run(5_000)
  t.ok(isAsleep())
  t.ok(Math.max(...figure('store_leaders')) <= 5, figure('store_leaders').join())
  t.equal(dispatch.pollMs, 0)
  t.same(world.complaints, [])
})

t.test(
  '50 ms more for each sync: the leaders are gone within 15 s, stay away, and return when the disk is well',
  { skip: !isLong },
  async t => {
    const { world, env, client, run, within, figure } = await cluster(3)
    const errors: unknown[] = []
    const write = (count: number): void => {
      client.raw.put(keys[count % keys.length]!, 'v').catch((error: unknown) => errors.push(error))
      env.setTimer(1_000 / 24, () => {
        write(count + 1)
      })
    }
    t.ok(await within(30_000, () => figure('store_leaders').every(count => count === 4)))
    env.defer(() => {
      write(0)
    })
    await run(12_000)
    const hot = client.pd.getHotRegions()
    await run(100)
    t.same(
      (await hot).map(({ reads, writes }) => [reads, writes]),
      Array(12).fill([0, 2]),
      'PD knows what the client does',
    )
    const { disk } = world.storeHosts[0]!
    disk.syncDelayMs = 50
    t.ok(await within(15_000, () => figure('store_leaders').join() === '0,6,6'))
    const elections = figure('raft_elections_total')
    await run(30_000)
    t.same(figure('raft_elections_total'), elections)
    disk.syncDelayMs = 0
    t.ok(await within(40_000, () => figure('store_leaders')[0] === 4))
    t.same(errors, [])
  },
)

t.test('a stopping store notifies PD, and gets no leaders', async t => {
  const { world, run, within, figure } = await cluster(3)
  t.ok(await within(30_000, () => figure('store_leaders').every(count => count === 4)))
  const { store, identity } = world.storeHosts[0]!
  store!.stop(5_000, () => {})
  await run(2_000)
  const { coordinator, operators } = world.pdHosts[0]!.pd!.leadership!
  t.match(coordinator.leaderBar(identity!.storeId), /is stopping/)
  t.equal(figure('store_leaders')[0], 0)
  t.notOk(operators.all().some(({ operator }) => 'peer' in operator && operator.peer.storeId === identity!.storeId))
})

t.test(
  'the heat map has what clients did, to the request, over a transfer and a split; the next leader of PD has it too',
  async t => {
    const { world, env, client, run, within } = await cluster(3, 3)
    const leading = () => world.pdHosts.find(host => host.pd?.isLeader)
    const heat = (measure: Measure, key?: string) => {
      const border = (text: string): string => keyText(engineKeyOf(wireKeyOfText(0, text)))
      return heatOf(
        leading()!.pd!.leadership!,
        measure,
        300_000,
        key === undefined ? {} : { start: border(key), end: border('k06') },
      )
    }
    const work = async (): Promise<void> => {
      for (let count = 0; count < 100; count++) {
        await client.raw.put('k05z', 'v'.repeat(50))
        await client.raw.get('k05z')
        await client.raw.batchGet(['k05z', 'k05y'])
        await new Promise<void>(resolve => env.setTimer(300, resolve))
      }
    }
    const hot = () => leading()!.pd!.leadership!.tree.byKey(engineKeyOf(wireKeyOfText(0, 'k05z')))!
    await run(15_000)
    const worked = work()
    await run(8_000)
    const { regionId, epoch, peers } = hot().region()
    const peer = peers.find(one => one.peerId !== hot().leaderId)!
    world.addOperator({ kind: 'transferLeader', regionId, epoch, peer })
    t.ok(await within(10_000, () => hot().leaderId === peer.peerId))
    world.addOperator({ kind: 'splitRegion', regionId, epoch, keys: [engineKeyOf(wireKeyOfText(0, 'k05m'))] })
    t.ok(await within(10_000, () => hot().version > epoch.version))
    await run(55_000)
    await worked
    const totals = (key?: string) =>
      (['writes', 'reads', 'readBytes'] as const).map(measure => totalOf(heat(measure, key)))
    t.same(totals(), [100, 200, 10_000])
    t.same(totals('k05'), totals(), 'all of it at the right keys')
    const before = leading()!
    before.pd!.stop(0, () => {})
    await run(40_000)
    t.not(leading(), before)
    t.same(totals('k05'), [100, 200, 10_000])
    const gapMs = sum(
      heat('reads')
        .columns.slice(-7)
        .map(({ coveredMs }) => 10_000 - coveredMs),
    )
    t.ok(gapMs > 0 && gapMs <= 25_000, `a gap of ${gapMs} ms is told as one`)
  },
)
