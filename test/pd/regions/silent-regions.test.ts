// A region in which nothing happens is not reported again and again: its store sends a digest of all that it leads. PD's views stay right.
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { peerId, regionId, storeId } from '../../../src/common/ids.js'
import { markOf } from '../../../src/meta/led-regions.js'
import type { PeerRef } from '../../../src/common/cluster/region.js'
import type { RegionBeat, Responses } from '../../../src/wire/messages.js'
import { Group, mustOk, World } from '../kit.js'
import { beat, peer, region, stats, store } from '../samples.js'

/** PD, two stores that replicate one region, and a third one that may come. */
class Cluster {
  readonly world = new World(12)
  readonly group = new Group(this.world, 1)
  readonly ids: [number, number, number]
  readonly id: number
  readonly peers: [PeerRef, PeerRef]

  constructor() {
    this.group.startAll()
    const { first } = mustOk(this.group, 'AllocId', { count: 20 })
    this.ids = [first, first + 1, first + 2]
    this.id = first + 3
    this.peers = [peer(first + 4, first), peer(first + 5, first + 1)]
    mustOk(this.group, 'Bootstrap', { store: store(first), region: region({ id: this.id, peers: [this.peers[0]] }) })
    this.join(first + 1)
  }

  join(id: number): void {
    mustOk(this.group, 'PutStore', { store: store(id), force: false, incarnation: 0, previous: [] })
  }

  /** The first store says that it leads this region, in term 5, and no other. */
  report(version: number, beats: readonly RegionBeat[] = []): Responses['RegionHeartbeat'] {
    const digest = markOf(regionId(this.id), { confVer: 2, version }, this.peers[0].peerId, 5)
    return mustOk(this.group, 'RegionHeartbeat', { beats, led: { storeId: storeId(this.ids[0]), count: 1, digest } })
  }

  whole(version: number): RegionBeat {
    return beat({ id: this.id, confVer: 2, version, peers: this.peers })
  }

  runFor(ms: number, heard: readonly number[], each: () => void = () => {}): void {
    for (let at = 0; at < ms; at += 5_000) {
      this.world.runFor(5_000)
      for (const id of heard) mustOk(this.group, 'StoreHeartbeat', { stats: stats(id), incarnation: 0, tsoBoundMs: 0 })
      each()
    }
  }
}

t.test("a store's digest confirms all regions that it leads; without it they become stale", async t => {
  const cluster = new Cluster()
  const both = cluster.ids.slice(0, 2)
  const leader = (): { leader: PeerRef | undefined; ageMs: number } => {
    const { route, heardMsAgo } = mustOk(cluster.group, 'GetRegion', { key: emptyBytes })
    return { leader: route?.leader, ageMs: heardMsAgo }
  }
  t.equal(cluster.report(1, [cluster.whole(1)]).knowsAll, true)
  cluster.runFor(120_000, both, () => {
    t.equal(cluster.report(1).knowsAll, true)
  })
  t.match(leader(), { leader: cluster.peers[0] })
  t.ok(leader().ageMs < 5_000, `${leader().ageMs} ms`)
  cluster.runFor(60_000, both)
  t.equal(leader().leader, undefined, 'a store that lives and says nothing of it')
  t.ok(leader().ageMs >= 60_000, `${leader().ageMs} ms`)
})

t.test('PD reports a digest mismatch, and the store resends all its regions', async t => {
  const cluster = new Cluster()
  t.equal(cluster.report(1).knowsAll, false, 'a new leader of PD has heard of no leader')
  t.equal(cluster.report(1, [cluster.whole(1)]).knowsAll, true)
  t.equal(cluster.report(2).knowsAll, false, 'a report of the region was lost')
  t.equal(cluster.report(2, [cluster.whole(2)]).knowsAll, true)
})

t.test('operators for a silent region come with the response to its store', async t => {
  const cluster = new Cluster()
  cluster.report(1, [cluster.whole(1)])
  cluster.runFor(20_000, cluster.ids.slice(0, 2), () => {
    t.same(cluster.report(1).operators, [], 'there is no third store')
  })
  cluster.join(cluster.ids[2])
  cluster.runFor(10_000, cluster.ids, () => {
    cluster.report(1)
  })
  const [operator] = cluster.report(1).operators
  t.match(operator, { kind: 'addLearner', regionId: cluster.id, peer: { storeId: cluster.ids[2] } })
  const { peer: made } = operator as { peer: PeerRef }
  t.not(made.peerId, peerId(0))
  t.same(cluster.report(1).operators, [operator], 'until it is done')
  const joined = beat({
    id: cluster.id,
    confVer: 3,
    peers: [...cluster.peers, { ...made, role: 'learner' }],
    pending: [made],
  })
  t.same(mustOk(cluster.group, 'RegionHeartbeat', { beats: [joined] }).operators, [])
})
