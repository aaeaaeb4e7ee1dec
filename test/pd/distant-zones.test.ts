// Elections, leases and slow-store scores at 300 ms round trips with 1 % loss, with the setting for PD members that are far apart.
import t from 'tap'
import type { Leadership } from '../../src/pd/leadership.js'
import { rounds } from '../long.js'
import { threeZones } from '../client/sim-cluster.js'
import { Zones } from './zones-kit.js'

const path = { rttMs: 300, loss: 0.01 }
const zones = await Zones.start({ geo: threeZones(path, path), pd: { confirmBy: 'lease' } }, 'a')
const { cluster, leaders, pdLeader } = zones
const { world } = cluster

/** Calls `run` ten times a second. @returns the share of the calls that took less than a round trip */
async function localShare(ms: number, run: () => Promise<unknown>): Promise<number> {
  const times: Promise<number>[] = []
  for (const untilMs = cluster.nowMs + ms; cluster.nowMs < untilMs; await cluster.pause(97)) {
    const sinceMs = cluster.nowMs
    times.push(run().then(() => cluster.nowMs - sinceMs))
  }
  return (await Promise.all(times)).filter(tookMs => tookMs < 100).length / times.length
}

/** The shares of snapshot reads and of timestamps that the leaders served from their leases, and whether there was no election. */
async function serve(ms: number): Promise<{ reads: number; timestamps: number; isCalm: boolean }> {
  const [near, nearPd] = [leaders(), pdLeader()].map(zone => cluster.connection(cluster.machine(zone)).client)
  await Promise.all([near!.raw.put('key', 'value'), nearPd!.pd.tso(1)])
  const snapshot = near!.snapshot()
  await snapshot.get('key')
  const terms = zones.terms()
  const [reads, timestamps] = await Promise.all([
    localShare(ms, () => snapshot.get('key')),
    localShare(ms, () => nearPd!.pd.tso(1)),
  ])
  for (const client of [near, nearPd]) client!.close()
  return { reads, timestamps, isCalm: zones.terms() === terms }
}

t.test('a distant cluster serves, splits and merges, and then loses its leaders', async t => {
  await cluster.step(t, 'leaders stay and keep their leases, and no store counts as slow or unstable', async t => {
    await cluster.pause(3_000)
    const { reads, timestamps, isCalm } = await serve(rounds(5_000, 200_000))
    t.ok(isCalm)
    t.ok(reads > 0.9, `${reads} of the reads`)
    t.ok(timestamps > 0.9, `${timestamps} of the timestamps`)
    t.equal(world.slowStoreAtMs, undefined)
    t.same(
      world.storeHosts.map(({ store }) => store!.metrics()['store_peers_unstable']),
      [0, 0, 0],
    )
  })

  await cluster.step(t, 'a region splits, and merges under writes', async t => {
    await zones.split('m')
    const isSettled = ({ operators, tree }: Leadership): boolean =>
      operators.size === 0 &&
      world.leaders().length === 2 &&
      world.leaders().every(({ region }) => tree.byId(region.regionId)?.pending.length === 0)
    await cluster.pause(1_000)
    await zones.until('the parts have their leaders', () =>
      world.pdHosts.some(({ pd }) => pd?.leadership && isSettled(pd.leadership)),
    )
    const [source, target] = world
      .leaders()
      .map(({ region }) => region)
      .sort((left, right) => left.startKey.length - right.startKey.length)
    const writing = localShare(5_000, () => zones.client.raw.put('key', 'more'))
    await zones.pd.addOperator({
      kind: 'mergeRegion',
      regionId: source!.regionId,
      epoch: source!.epoch,
      target: target!.regionId,
    })
    await writing
    t.equal(world.leaders().length, 1)
  })

  await cluster.step(t, 'one election replaces a dead leader, and two voters stay in office', async t => {
    const store = zones.storeIndex(leaders())
    const member = zones.memberIndex(pdLeader())
    const term = world.leaders()[0]!.term
    cluster.killStore(store)
    world.pdHosts[member]!.node.kill('by the test')
    await zones.until('new leaders', () => leaders() !== '' && pdLeader() !== '', 8_000)
    t.ok(world.leaders()[0]!.term <= term + 2, 'at most one split vote')
    await cluster.pause(2_000)
    const { reads, timestamps, isCalm } = await serve(rounds(5_000, 100_000))
    t.ok(isCalm)
    t.ok(Math.min(reads, timestamps) > 0.6, `${reads} of the reads, ${timestamps} of the timestamps`)
    // Sooner or later a packet is lost on the only path to a majority.
    while (world.pdHosts.every(({ pd }) => pd!.leaseWaits === 0)) t.ok((await serve(2_000)).isCalm)
  })
})
