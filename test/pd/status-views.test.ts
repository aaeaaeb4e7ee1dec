import t from 'tap'
import { viewCluster, viewStatus } from '../../src/pd/status-views.js'
import { Group, World, mustOk } from './kit.js'
import { beat, peer, region, stats, store } from './samples.js'

t.test("the views use PD's names and survive JSON", async t => {
  const world = new World(1)
  const group = new Group(world, 3)
  group.startAll()
  const { first } = mustOk(group, 'AllocId', { count: 3 })
  const shape = { id: first + 1, peers: [peer(first + 2, first)] }
  mustOk(group, 'Bootstrap', { store: store(first, { labels: { zone: 'a' } }), region: region(shape) })
  const { first: second } = mustOk(group, 'AllocId', { count: 1 })
  mustOk(group, 'PutStore', { store: store(second), force: false, incarnation: 0, previous: [] })
  mustOk(group, 'StoreHeartbeat', { stats: stats(first), incarnation: 0, tsoBoundMs: 0 })
  mustOk(group, 'StoreHeartbeat', { stats: stats(second), incarnation: 0, tsoBoundMs: 0 })
  mustOk(group, 'RegionHeartbeat', { beats: [beat(shape)] })
  world.runFor(3_000)
  const node = group.awaitLeader().node!
  const json = (value: unknown): unknown => JSON.parse(JSON.stringify(value))
  t.match(json(viewCluster(node)), { id: node.clusterId.toString(), is_bootstrapped: true, store_count: 2 })
  t.match(json(viewStatus(node)), { is_leader: true, has_lease: true, raft: { role: 'leader' } })
  const follower = group.members.find(member => member.node !== node)!.node!
  t.match(json(viewStatus(follower)), { is_leader: false, tso: null })
})
