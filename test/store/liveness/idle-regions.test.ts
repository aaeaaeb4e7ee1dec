// Regions without requests cost nothing, and still serve requests, fail over and change their members.
import t, { type Test } from 'tap'
import { peerId, regionId } from '../../../src/common/ids.js'
import { message } from '../../../src/raft/message.js'
import { MessageType } from '../../../src/raft/types.js'
import { type Machine, StoreCluster } from '../kit.js'

const keys = Array.from({ length: 10 }, (_, at) => `k${at + 10}`)

const figure = ({ machines }: StoreCluster, name: string): number =>
  machines.reduce((sum, { store }) => sum + (store?.metrics()[name] ?? 0), 0)
const asleep = (cluster: StoreCluster): number => figure(cluster, 'store_regions_asleep')

function fallAsleep(cluster: StoreCluster, replicas: number, msMax: number): boolean {
  for (let ms = 0; ms < msMax && asleep(cluster) !== replicas; ms += 100) cluster.world.runFor(100)
  return asleep(cluster) === replicas
}

function sleeping(t: Test, regions = keys): StoreCluster {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  for (const key of regions) cluster.mustSplit(key)
  cluster.link()
  t.ok(fallAsleep(cluster, 3 * (regions.length + 1), 20_000), 'all sleep')
  return cluster
}

const terms = ({ machines }: StoreCluster): number[] =>
  machines
    .find(({ store }) => store !== undefined)!
    .store!.peers(0)
    .map(({ term }) => term)

t.test('an idle region costs nothing, sends nothing, and serves the next request', t => {
  const cluster = sleeping(t)
  const before = terms(cluster)
  const ticks = figure(cluster, 'store_region_ticks_total')
  const messages = figure(cluster, 'raft_messages_sent_total')
  cluster.world.runFor(600_000)
  t.equal(figure(cluster, 'store_region_ticks_total') - ticks, 0, 'no ticks in ten minutes')
  t.equal(figure(cluster, 'raft_messages_sent_total') - messages, 0, 'and no messages')
  for (const key of keys) {
    const startedMs = cluster.world.nowMs
    cluster.mustPut(key, key)
    t.equal(cluster.mustGet(key), key)
    t.ok(cluster.world.nowMs - startedMs < 50, 'at once')
  }
  cluster.world.runFor(1_000)
  t.same(terms(cluster), before, 'nobody else was elected')
  t.ok(fallAsleep(cluster, 33, 20_000), 'and they sleep again')
  t.same(cluster.fatal, [])
  t.end()
})

t.test('a read of an idle region is not served by a leader that was replaced', t => {
  const cluster = sleeping(t, [])
  const old = cluster.elect()
  cluster.isolate(old.id)
  for (const other of cluster.machines) if (other !== old) other.store!.onLinkDown(old.id)
  t.ok(
    cluster.world.until(() => cluster.leader() !== old, 5_000),
    'another leads',
  )
  const asked = cluster.get(old, 'a', old.store!.peers(regionId(1))[0]!.region)
  cluster.world.runFor(3_000)
  t.ok(asked.done !== true || asked.error !== undefined, 'the old one does not answer')
  t.end()
})

t.test('a dead store wakes the regions that it led, and they have other leaders before long', t => {
  const cluster = sleeping(t)
  const dead = cluster.elect()
  const led = (machine: Machine): number => machine.store?.peers(0).filter(({ role }) => role === 'leader').length ?? 0
  const rest = cluster.machines.filter(machine => machine !== dead)
  cluster.kill(dead)
  t.ok(
    cluster.world.until(() => rest.reduce((sum, one) => sum + led(one), 0) === keys.length + 1, 3_000),
    'all are led again in 3 s',
  )
  cluster.world.runFor(20_000)
  t.equal(asleep(cluster), 22, 'the others sleep without it')
  const before = terms(cluster)
  cluster.start(dead)
  cluster.link()
  t.ok(fallAsleep(cluster, 33, 30_000), 'all sleep again when it is back')
  t.same(terms(cluster), before, 'its return costs no election')
  t.same(cluster.fatal, [])
  t.end()
})

t.test('broken connections alone change no leader', t => {
  const cluster = sleeping(t)
  const before = terms(cluster)
  const leader = cluster.elect()
  const followers = cluster.machines.filter(machine => machine !== leader)
  followers[0]!.store!.onLinkDown(leader.id)
  cluster.world.runFor(5_000)
  t.same(terms(cluster), before, 'one way, of one of them')
  cluster.link()
  t.ok(fallAsleep(cluster, 33, 20_000), 'all sleep again')
  for (const one of followers) {
    one.store!.onLinkDown(leader.id)
    leader.store!.onLinkDown(one.id)
  }
  cluster.world.runFor(5_000)
  t.same(terms(cluster), before, 'both ways, of all')
  t.same(cluster.fatal, [])
  t.end()
})

t.test("a follower's campaign in an idle region does not depose the leader", t => {
  const cluster = sleeping(t, [])
  const leader = cluster.elect()
  const [loud, other] = cluster.machines.filter(machine => machine !== leader) as [Machine, Machine]
  const { region, peerId: from, term, lastIndex } = loud.store!.peers(regionId(1))[0]!
  for (const machine of [other, leader]) {
    const to = region.peers.find(peer => peer.storeId === machine.id)!
    const asked = message({
      type: MessageType.PreVote,
      from,
      to: to.peerId,
      term: term + 1,
      index: lastIndex,
      logTerm: term,
    })
    machine.store!.onRaft({
      regionId: regionId(1),
      epoch: region.epoch,
      from: region.peers.find(peer => peer.peerId === peerId(from))!,
      to,
      message: asked,
      startKey: region.startKey,
      endKey: region.endKey,
      isTombstone: false,
    })
  }
  cluster.world.runFor(3_000)
  t.equal(cluster.leader(), leader)
  t.equal(cluster.term(leader), term, 'the leader leads on, in its term')
  t.end()
})

t.test('members change, regions split and leaders move out of their sleep', t => {
  const cluster = sleeping(t, [])
  const leader = cluster.elect()
  const to = cluster.region().peers.find(({ storeId }) => storeId !== leader.id)!
  cluster.mustOperate(
    { kind: 'transferLeader', regionId: regionId(1), epoch: cluster.region().epoch, peer: to },
    () => cluster.leader()?.id === to.storeId,
  )
  t.ok(fallAsleep(cluster, 3, 20_000))
  cluster.mustSplit('m')
  t.ok(fallAsleep(cluster, 6, 20_000))
  const gone = cluster.region().peers.find(({ storeId }) => storeId !== cluster.leader()!.id)!
  cluster.mustOperate(
    { kind: 'removePeer', regionId: regionId(1), epoch: cluster.region().epoch, peer: gone },
    ({ peers }) => peers.length === 2,
  )
  t.ok(fallAsleep(cluster, 5, 20_000))
  t.same(cluster.fatal, [])
  t.end()
})
