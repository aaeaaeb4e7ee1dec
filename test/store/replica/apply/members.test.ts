/** Changes of members: who goes, goes for ever, so nobody else may forget why. */
import t from 'tap'
import { peerId, regionId, storeId } from '../../../../src/common/ids.js'
import { isJoint, type PeerRef, type Region } from '../../../../src/common/cluster/region.js'
import type { Operator } from '../../../../src/wire/messages.js'
import { StoreCluster, type Machine } from '../../kit.js'
import { rounds } from '../../../long.js'

const onStore = (region: Region, store: number): PeerRef => region.peers.find(one => one.storeId === store)!

t.test('a removed peer is notified only once the remaining peers have made its removal durable', t => {
  for (let seed = 1; seed <= rounds(2, 5); seed++) {
    const cluster = new StoreCluster(2, seed)
    cluster.bootstrap(2)
    cluster.mustPut('k', 'v')
    const leader = cluster.elect()
    const gone = cluster.machines.find(machine => machine !== leader)!
    const peer = cluster.region().peers.find(one => one.storeId === gone.id)!
    leader.disk.syncMs = 100
    cluster.operators.push({ kind: 'removePeer', regionId: regionId(1), epoch: cluster.region().epoch, peer })
    t.ok(
      cluster.world.until(() => gone.store!.peers(0).length === 0, 20_000),
      'it goes',
    )
    cluster.operators.length = 0
    cluster.kill(leader)
    leader.disk.syncMs = 1
    cluster.start(leader)
    const isServing = cluster.world.until(() => leader.store!.peers(regionId(1))[0]?.leaseValid === true, 20_000)
    t.ok(isServing, `seed ${seed}: who stayed needs no vote of who went`)
    if (isServing) t.equal(cluster.mustGet('k'), 'v')
    t.same(cluster.fatal, [])
  }
  t.end()
})

t.test('no voter is removed just after another has died: the remaining voters must respond first', t => {
  for (let seed = 1; seed <= rounds(2, 5); seed++) {
    const cluster = new StoreCluster(3, seed)
    cluster.bootstrap(3)
    cluster.mustPut('k', 'v')
    const leader = cluster.elect()
    const [dead, other] = cluster.machines.filter(machine => machine !== leader) as [Machine, Machine]
    const removal = (of: Machine): Operator => ({
      kind: 'removePeer',
      regionId: regionId(1),
      epoch: cluster.region().epoch,
      peer: onStore(cluster.region(), of.id),
    })
    cluster.kill(dead)
    cluster.operators.push(removal(other))
    cluster.world.runFor(5_000)
    cluster.operators.length = 0
    t.equal(cluster.region().peers.length, 3, `seed ${seed}`)
    cluster.mustPut('k', 'w')
    cluster.mustOperate(removal(dead), region => region.peers.length === 2)
    cluster.mustPut('k', 'x')
    t.same(cluster.fatal, [])
  }
  t.end()
})

t.test('a new peer stays although PD does not know it yet, also after a restart', t => {
  for (const isRestarted of [false, true]) {
    const cluster = new StoreCluster(4, 1, { peerStaleMs: 1_000 })
    cluster.bootstrap(3)
    cluster.mustPut('k', 'v')
    cluster.elect()
    const before = cluster.region()
    const newcomer = cluster.machines[3]!
    let hasAnswered = false
    cluster.onSend = envelope => {
      cluster.shapes.set(regionId(1), before)
      if (envelope.from.storeId === newcomer.id) hasAnswered = true
    }
    const peer = { peerId: peerId(24), storeId: storeId(4), role: 'learner' as const }
    cluster.operators.push({ kind: 'addLearner', regionId: regionId(1), epoch: before.epoch, peer })
    t.ok(
      cluster.world.until(() => hasAnswered, 10_000),
      'it is called',
    )
    cluster.operators.length = 0
    cluster.isolate(4)
    if (isRestarted) {
      cluster.kill(newcomer, 1)
      cluster.start(newcomer)
    }
    cluster.world.runFor(5_000)
    cluster.cut.clear()
    t.ok(
      cluster.world.until(() => cluster.row(newcomer, 'k') === 'v', 20_000),
      'its rows come',
    )
    t.same(cluster.fatal, [])
  }
  t.end()
})

const rolesOf = ({ peers }: Region): string =>
  [...peers]
    .sort((left, right) => left.storeId - right.storeId)
    .map(one => `${one.storeId} ${one.role}`)
    .join(', ')

/** Learners on the stores behind the first `voters`, which have caught up. */
function withLearners(count: number, voters: number, seed = 1): StoreCluster {
  const cluster = new StoreCluster(count, seed)
  cluster.bootstrap(voters)
  cluster.mustPut('k', 'v')
  for (let store = voters + 1; store <= count; store++) {
    const peer = { peerId: peerId(20 + store), storeId: storeId(store), role: 'learner' as const }
    const { epoch } = cluster.region()
    cluster.mustOperate(
      { kind: 'addLearner', regionId: regionId(1), epoch, peer },
      region => onStore(region, store) !== undefined,
    )
    cluster.world.until(
      () =>
        cluster.beats.get(regionId(1))?.pendingPeers.length === 0 &&
        cluster.row(cluster.machines[store - 1]!, 'k') === 'v',
    )
  }
  return cluster
}

/** Promotes learners and demotes voters in one change, named by their stores. */
function replace(cluster: StoreCluster, joining: readonly number[], leaving: readonly number[]): void {
  const peers = (region: Region): PeerRef[] => [
    ...joining.map(store => ({ ...onStore(region, store), role: 'voter' as const })),
    ...leaving.map(store => ({ ...onStore(region, store), role: 'learner' as const })),
  ]
  const region = cluster.region()
  const isDone = ({ peers: now }: Region): boolean =>
    !isJoint(now) &&
    peers(region).every(wanted => now.some(one => one.peerId === wanted.peerId && one.role === wanted.role))
  cluster.mustOperate({ kind: 'changePeers', regionId: regionId(1), epoch: region.epoch, peers: peers(region) }, isDone)
}

t.test(
  'several voters are replaced at once: the region goes through one joint configuration, and out of it by itself',
  t => {
    const cluster = withLearners(5, 3)
    const seen = new Set<string>()
    cluster.onSend = () => {
      for (const machine of cluster.machines)
        for (const { region } of machine.store?.peers(regionId(1)) ?? []) seen.add(rolesOf(region))
    }
    const leader = cluster.elect()
    const [second, third] = cluster.machines.filter(one => one !== leader && one.id <= 3) as [Machine, Machine]
    const before = cluster.region().epoch.confVer
    replace(cluster, [4, 5], [second.id, third.id])
    t.equal(cluster.region().epoch.confVer, before + 2, 'one entry in, one out')
    t.ok(
      [...seen].some(
        roles => roles.includes('4 incomingVoter, 5 incomingVoter') && roles.match(/demotingVoter/g)?.length === 2,
      ),
    )
    t.equal(cluster.elect(), leader, 'who stays leads on')
    for (const gone of [second, third]) cluster.kill(gone)
    cluster.mustPut('k', 'w')
    t.equal(cluster.mustGet('k'), 'w', 'the new voters are a majority of their own')
    t.same(cluster.fatal, [])
    t.end()
  },
)

t.test('a demoted leader first transfers to a remaining voter, or to an incoming one if none remains', t => {
  const some = withLearners(4, 3)
  const leader = some.elect()
  const term = some.term(leader)
  replace(some, [4], [leader.id])
  t.not(some.elect(), leader)
  t.equal(some.term(some.elect()), term + 1, 'asked to lead, and not elected after a silence')
  const all = withLearners(6, 3)
  const atMs = all.world.nowMs
  replace(all, [4, 5, 6], [1, 2, 3])
  t.ok(all.elect().id > 3)
  t.ok(all.world.nowMs - atMs < 3_000)
  t.same([...some.fatal, ...all.fatal], [])
  t.end()
})

t.test(
  'a leader that is lost between the two sets is followed by one that leaves them, also after a restart of all',
  t => {
    for (let seed = 1; seed <= rounds(3, 8); seed++) {
      const cluster = withLearners(5, 3, seed)
      const leader = cluster.elect()
      const others = cluster.machines.filter(one => one !== leader && one.id <= 3).map(one => one.id)
      const region = cluster.region()
      const peers = [4, 5, ...others].map(store => ({
        ...onStore(region, store),
        role: store > 3 ? ('voter' as const) : ('learner' as const),
      }))
      const isIn = (machine: Machine): boolean => isJoint(machine.store?.peers(regionId(1))[0]?.region.peers ?? [])
      cluster.operators.push({ kind: 'changePeers', regionId: regionId(1), epoch: region.epoch, peers })
      t.ok(
        cluster.world.until(() => isIn(leader), 20_000),
        'the leader is in',
      )
      cluster.operators.length = 0
      const victims = seed % 2 === 0 ? [leader] : [...cluster.machines]
      for (const machine of victims) cluster.kill(machine)
      for (const machine of victims) if (machine !== leader) cluster.start(machine)
      const isOut = (): boolean =>
        cluster.leader() !== undefined && cluster.leader() !== leader && !isJoint(cluster.region().peers)
      t.ok(cluster.world.until(isOut, 20_000), `seed ${seed}: settled without PD: ${rolesOf(cluster.region())}`)
      t.equal(cluster.mustGet('k'), 'v')
      t.same(cluster.fatal, [])
    }
    t.end()
  },
)

t.test('what a joint change would cost is refused by the leader', t => {
  const cluster = withLearners(5, 3)
  const leader = cluster.elect()
  const [second, third] = cluster.machines.filter(one => one !== leader && one.id <= 3) as [Machine, Machine]
  cluster.kill(cluster.machines[3]!)
  cluster.kill(cluster.machines[4]!)
  cluster.world.runFor(10_000)
  const region = cluster.region()
  const as = (store: number, role: 'voter' | 'learner'): PeerRef => ({ ...onStore(region, store), role })
  const changePeers = (...peers: PeerRef[]): void => {
    cluster.operators.push({ kind: 'changePeers', regionId: regionId(1), epoch: region.epoch, peers })
  }
  changePeers(as(4, 'voter'), as(5, 'voter'), as(second.id, 'learner'))
  changePeers(as(second.id, 'learner'), as(third.id, 'learner'), as(leader.id, 'learner'))
  changePeers(as(second.id, 'voter'))
  cluster.world.runFor(5_000)
  t.same(cluster.region().epoch, region.epoch, 'nothing has changed')
  t.same(cluster.fatal, [])
  t.end()
})
