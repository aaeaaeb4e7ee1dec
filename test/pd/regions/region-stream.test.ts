import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { peerId, regionId, storeId } from '../../../src/common/ids.js'
import { markOf } from '../../../src/meta/led-regions.js'
import type { Region } from '../../../src/common/cluster/region.js'
import { RegionFeed } from '../../../src/pd/core/regions/region-feed.js'
import { RegionTree } from '../../../src/pd/core/regions/region-tree.js'
import { Routes } from '../../../src/pd/regions/routes.js'
import { Slices } from '../../../src/pd/slices.js'
import { pdMetrics } from '../../../src/http/pd-pages.js'
import type { SyncPosition } from '../../../src/wire/member-messages.js'
import { play, refusalOf } from '../cluster-kit.js'
import { TestEnv, World } from '../kit.js'
import { rounds } from '../../long.js'

const key = (at: number): Uint8Array => Uint8Array.of(at >> 16, at >> 8, at)
const regionsOf = (tree: RegionTree): Region[] =>
  tree.scan(emptyBytes, emptyBytes, Infinity).map(record => record.region())

/** Its version is its id, and it is led by store 1 + id % 3. */
function put(tree: RegionTree, id: number, from: number, to: number): void {
  const peers = [0, 1, 2].map(at => ({
    peerId: peerId(3 * id + at),
    storeId: storeId(1 + ((id + at) % 3)),
    role: 'voter' as const,
  }))
  tree.putRegion(
    { regionId: regionId(id), startKey: key(from), endKey: key(to), epoch: { confVer: 1, version: id }, peers },
    peerId(3 * id),
  )
}

t.test('a follower gets all regions in bounded pages, however far it falls behind and whatever is lost', async t => {
  const seeds = rounds(6, 30)
  let copies = 0
  for (let seed = 1; seed <= seeds; seed++) {
    const world = new World(seed)
    const leader = new RegionTree()
    const follower = new RegionTree()
    const feed = new RegionFeed(7, { changesMax: 16, pageRegionsMax: 4, pageKeyBytesMax: seed % 2 === 0 ? 12 : 1_000 })
    leader.onPut = (record, before) => {
      feed.note(record, before)
    }
    let position: SyncPosition = { term: 7, sequence: 1e9, copyFrom: undefined }
    let id = 0
    let largest = 0
    const pull = (): boolean => {
      const page = feed.read(leader, position)
      largest = Math.max(largest, page.beats.length)
      if (world.random() < 0.2) return true
      if (position.copyFrom === undefined && page.copyFrom !== undefined) copies++
      for (const beat of page.beats) follower.putHeartbeat(beat)
      position = page
      return page.behind > 0 || page.copyFrom !== undefined
    }
    for (let step = 0; step < 500; step++) {
      // A stretch of two keys is merged, or split.
      const at = 2 * world.below(20)
      for (const [from, to] of world.random() < 0.5
        ? [[at, at + 2]]
        : [
            [at, at + 1],
            [at + 1, at + 2],
          ])
        put(leader, ++id, from!, to!)
      if (step % 100 < 80) while (world.random() < 0.6) pull()
    }
    while (pull()) continue
    t.equal(JSON.stringify(regionsOf(follower)), JSON.stringify(regionsOf(leader)), `seed ${seed}`)
    t.equal(largest, seed % 2 === 0 ? 2 : 4)
  }
  t.ok(copies > (100 * seeds) / 30, `${copies} copies were begun`)
})

t.test('a matching digest confirms the inherited regions of its store, a piece at a time, and no others', async t => {
  const each = process.argv.includes('--million') ? 333_334 : 5_000
  const world = new World(1)
  const confirmed = new RegionTree()
  const inherited = new RegionTree()
  const digests = [1, 2, 3].map(id => ({ storeId: storeId(id), count: each, digest: 0 }))
  for (let id = 1; id <= 3 * each; id++) {
    put(inherited, id, id, id + 1)
    const led = digests[id % 3]!
    led.digest = (led.digest ^ markOf(regionId(id), { confVer: 1, version: id }, peerId(3 * id), 0)) >>> 0
  }
  const before = process.cpuUsage()
  const env = new TestEnv(world, 'pd')
  const routes = new Routes(env, 2, { confirmed, inherited, slices: new Slices(env) })
  t.ok(routes.onDigest(digests[0]!))
  routes.onDigest(digests[1]!)
  t.notOk(routes.onDigest({ ...digests[2]!, digest: 1 }))
  t.equal(confirmed.size, 256, "the first slice reads only the store's own regions")
  world.runFor(each / 5)
  t.same(
    digests.map(led => confirmed.countsOf(led.storeId).leaders),
    [each, each, 0],
  )
  t.same([routes.tree.size, routes.unconfirmed], [3 * each, each])
  routes.onDigest(digests[2]!)
  t.same(
    [confirmed.size, routes.tree === confirmed],
    [3 * each, true],
    'with the last digest all of them count, without a walk',
  )
  world.runFor(1_000)
  t.equal(routes.unconfirmed, 0)
  t.comment(
    `${3 * each} regions: ${process.cpuUsage(before).user / 1e6} s of CPU, ${process.memoryUsage.rss() >> 20} MiB`,
  )
})

t.test('a new leader routes before any store has reached it, and decides nothing until then', t =>
  play(t, { members: 3, stores: 3 }, async c => {
    await c.split('b', 'c', 'd')
    await c.sleep(11_000)
    const routes = async (): Promise<string> =>
      JSON.stringify((await c.routes()).map(({ region, leader }) => [region, leader]))
    const figures = (): Record<string, number> => pdMetrics(c.members.get(c.leader)!)
    const before = await routes()
    for (const name of c.followers) {
      t.equal(pdMetrics(c.members.get(name)!)['pd_region_sync_regions'], 4)
      c.cut(name, c.stores.keys())
    }
    c.kill(c.leader)
    t.equal(await routes(), before)
    await c.client().raw.put('c', 'by a client that knew no route')
    await c.pd.setPlacement(JSON.stringify({ group_id: 'pd', id: 'default', role: 'voter', count: 1 }))
    await c.pd.transferPdLeader(c.memberId(c.followers[0]!))
    await c.sleep(5_000)
    t.equal(await routes(), before, 'and so does the next one')
    t.match(figures(), { pd_regions_unconfirmed: 4, pd_regions: 0, pd_operators: 0 })
    const { region } = (await c.routes())[0]!
    t.match(
      await refusalOf(c.pd.addOperator({ ...region, kind: 'transferLeader', peer: region.peers[1]! })),
      /no store has confirmed region/,
    )
    await c.sleep(20_000)
    t.ok(
      (await c.routes()).every(route => route.leader === undefined),
      'leaders that nobody confirms are not named for ever',
    )
    c.links.heal()
    await c.until('the rule is followed', async () =>
      (await c.routes()).every(route => route.region.peers.length === 1),
    )
    await c.sleep(2_000)
    const { routes: kept, tree } = c.members.get(c.leader)!.leadership!
    t.ok(kept.tree === tree, 'the inherited tree is let go')
  }),
)

t.test('schedulers go on within five seconds of a change of leader, long before the next report is due', t =>
  play(t, { members: 3, stores: 3, store: { regionHeartbeatMs: 30_000 } }, async c => {
    await c.split('b', 'c', 'd')
    await c.sleep(65_000 - c.now)
    await c.pd.transferPdLeader(c.memberId(c.followers[0]!))
    const ms = await c.until(
      'all is confirmed',
      () => pdMetrics(c.members.get(c.leader)!)['pd_scheduling_knows_regions'] === 1,
    )
    t.ok(ms <= 5_000, `${ms} ms`)
  }),
)
