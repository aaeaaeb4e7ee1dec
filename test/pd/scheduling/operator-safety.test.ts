/** Manual operators: one that would cost the quorum or the last copy is refused, or needs force and says what would be lost. */
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { regionId, storeId } from '../../../src/common/ids.js'
import type { PeerRef } from '../../../src/common/cluster/region.js'
import { replacePlan } from '../../../src/pd/core/operators/operator-steps.js'
import type { ReceivedOperator } from '../../../src/wire/messages.js'
import { engineKeyOf, wireKey } from '../../../src/rawkv/codec.js'
import { ownFeatures } from '../../../src/wire/features.js'
import { Group, must, mustOk, World } from '../kit.js'
import { beat, peer, region, stats, store, type RegionShape } from '../samples.js'

type Beat = Parameters<typeof beat>[0]

/** Stores a, b, c …, and one region with a voter on each of the first three. */
class Cluster {
  readonly world = new World(11)
  readonly group = new Group(this.world, 1)
  readonly stores: number[] = []
  readonly peers: PeerRef[]
  readonly id: number
  confVer = 5

  constructor(count: number) {
    this.group.startAll()
    const { first } = mustOk(this.group, 'AllocId', { count: 2 * count + 2 })
    for (let i = 0; i < count; i++) this.stores.push(first + i)
    this.id = first + count
    this.peers = this.stores.slice(0, 3).map((on, at) => peer(this.id + 1 + at, on))
    const alone = { id: this.id, peers: [this.peers[0]!] }
    mustOk(this.group, 'Bootstrap', { store: store(this.stores[0]!), region: region(alone) })
    for (const id of this.stores.slice(1))
      mustOk(this.group, 'PutStore', { store: store(id), force: false, incarnation: 0, previous: [] })
    this.hear(this.stores)
    this.beat({})
  }

  hear(ids: readonly number[]): void {
    for (const id of ids) mustOk(this.group, 'StoreHeartbeat', { stats: stats(id), incarnation: 0, tsoBoundMs: 0 })
  }

  shape(more: RegionShape = {}): RegionShape {
    return { id: this.id, confVer: this.confVer, peers: this.peers, ...more }
  }

  beat(more: Beat): readonly ReceivedOperator[] {
    return mustOk(this.group, 'RegionHeartbeat', { beats: [beat({ ...this.shape(), ...more })] }).operators
  }

  /** Time goes on; only these are heard meanwhile. */
  silence(others: readonly number[]): void {
    for (let i = 0; i < 5; i++) {
      this.world.runFor(5_000)
      this.hear(others)
    }
    this.beat({})
  }

  add(kind: 'addLearner' | 'promoteLearner' | 'removePeer' | 'transferLeader', on: PeerRef, isForced = false): string {
    const operator = {
      kind,
      regionId: regionId(this.id),
      epoch: { confVer: 0, version: 0 },
      peer: on,
      ...(isForced && { isForced }),
    }
    const result = must(this.group, 'AddOperator', { operator })
    return result.ok
      ? 'ok'
      : 'reason' in result.error
        ? `${result.error.kind}: ${result.error.reason}`
        : result.error.kind
  }

  /** @param peers  each as it is to be; id 0: a new one */
  replace(peers: readonly PeerRef[], isForced = false): string {
    const place = { regionId: regionId(this.id), epoch: { confVer: 0, version: 0 } }
    const result = must(this.group, 'AddOperator', {
      operator: { kind: 'changePeers', ...place, peers, ...(isForced && { isForced }) },
    })
    return result.ok ? 'ok' : 'reason' in result.error ? result.error.reason : result.error.kind
  }

  /** All stores tell that they know what we know, twice, with time between. */
  hearStores(): void {
    for (let round = 0; round < 2; round++) {
      for (const id of this.stores) {
        must(
          this.group,
          'StoreHeartbeat',
          { stats: stats(id), incarnation: 0, tsoBoundMs: 0 },
          { role: 'store', nodeId: id, features: ownFeatures },
        )
      }
      this.world.runFor(500)
    }
  }

  tombstone(id: number, force: boolean): string {
    const result = must(this.group, 'PutStore', {
      store: store(id, { state: 'tombstone' }),
      force,
      incarnation: 0,
      previous: [],
    })
    return result.ok ? 'ok' : (result.error as { reason: string }).reason
  }

  offline(id: number): void {
    mustOk(this.group, 'PutStore', {
      store: store(id, { state: 'offline' }),
      force: false,
      incarnation: 0,
      previous: [],
    })
  }
}

t.test('a removal that leaves no quorum is refused, and carried out by force', async t => {
  const cluster = new Cluster(3)
  const [a, b, c] = cluster.stores as [number, number, number]
  const [, second, third] = cluster.peers as [PeerRef, PeerRef, PeerRef]
  cluster.silence([a, b])
  t.match(
    cluster.add('removePeer', second),
    /InvalidArgument: .*lose its quorum: of the 2 voters left, 1 would be healthy .*--force/,
  )
  t.equal(cluster.add('removePeer', third), 'ok', 'the dead one may go')
  t.match(cluster.add('removePeer', third), /ok/, 'who lost the answer asks again')
  t.match(cluster.add('removePeer', second, true), /another operator under way/)
  cluster.hear([c])
})

t.test('a forced operator may cost the quorum, and the leader receives the force flag', async t => {
  const cluster = new Cluster(3)
  const [a, b] = cluster.stores as [number, number, number]
  cluster.silence([a, b])
  t.equal(cluster.add('removePeer', cluster.peers[1]!, true), 'ok')
  t.match(cluster.beat({}), [{ kind: 'removePeer', isForced: true }])
})

t.test('replicas that have not caught up do not count, and do not get to vote or lead', async t => {
  const cluster = new Cluster(4)
  const [, second, third] = cluster.peers as [PeerRef, PeerRef, PeerRef]
  cluster.beat({ pending: [third] })
  t.match(cluster.add('removePeer', second), /lose its quorum/)
  t.match(cluster.add('transferLeader', third), /has not caught up/)
  const learner = peer(cluster.id + 4, cluster.stores[3]!, 'learner')
  cluster.peers.push(learner)
  cluster.confVer++
  cluster.beat({ pending: [learner] })
  t.match(cluster.add('promoteLearner', learner), /has not caught up/)
  t.match(cluster.add('promoteLearner', learner, true), /has not caught up/)
  t.match(cluster.add('promoteLearner', second), /is not a learner/)
  t.match(cluster.add('transferLeader', learner), /cannot lead/)
  cluster.beat({})
  t.equal(cluster.add('promoteLearner', learner), 'ok')
})

t.test('invalid operators are refused with a reason', async t => {
  const cluster = new Cluster(4)
  const [a, b, , d] = cluster.stores as [number, number, number, number]
  t.match(cluster.add('addLearner', peer(0, 77_777)), /there is no store 77777/)
  t.match(cluster.add('addLearner', peer(0, b)), /has a replica of region \d+ already/)
  t.match(cluster.add('addLearner', { ...cluster.peers[1]!, storeId: storeId(d) }), /has a peer \d+ already/)
  t.match(cluster.add('addLearner', peer(2 ** 40, d)), /never allocated/)
  t.match(cluster.add('removePeer', cluster.peers[0]!), /leader cannot be removed/)
  t.match(cluster.add('removePeer', peer(99, d)), /not in region/)
  cluster.offline(d)
  t.match(cluster.add('addLearner', peer(0, d)), /is offline/)
  t.equal(cluster.tombstone(d, false), 'ok', 'it holds nothing')
  t.match(cluster.add('addLearner', peer(0, d)), /is tombstone/)
  cluster.silence([a, b])
  t.match(cluster.add('transferLeader', cluster.peers[2]!), /does not respond/)
  const split = (...keys: string[]): string => {
    const operator = {
      kind: 'splitRegion' as const,
      regionId: regionId(cluster.id),
      epoch: { confVer: 0, version: 0 },
      keys: keys.map(key => (key.startsWith('!') ? utf8(key) : engineKeyOf(wireKey(0, utf8(key))))),
    }
    const result = must(cluster.group, 'AddOperator', { operator })
    return result.ok ? 'ok' : result.error.kind
  }
  t.equal(split(), 'InvalidArgument')
  t.equal(split('!no memcomparable key'), 'InvalidArgument')
  t.equal(split('b', 'a'), 'InvalidArgument')
  t.equal(split('a', 'a'), 'InvalidArgument')
  t.equal(split('a', 'b'), 'ok')
  t.equal(
    must(cluster.group, 'AddOperator', {
      operator: { kind: 'splitRegion', regionId: regionId(9_999), epoch: { confVer: 0, version: 0 }, keys: [] },
    }).ok,
    false,
  )
})

t.test('several replicas change at once if the new voters have a quorum', async t => {
  const cluster = new Cluster(5)
  const [a, b, c, d, e] = cluster.stores as [number, number, number, number, number]
  const [first, second, third] = cluster.peers as [PeerRef, PeerRef, PeerRef]
  const gone = (one: PeerRef): PeerRef => ({ ...one, role: 'learner' })
  t.match(cluster.replace([]), /at least one/)
  t.match(cluster.replace([peer(0, d), peer(0, d)]), /named twice/)
  t.match(cluster.replace([peer(0, c)]), /has a replica of region/)
  t.match(cluster.replace([peer(0, d, 'learner')]), /no voter on store/)
  t.match(cluster.replace([second]), /is not a learner/)
  t.match(cluster.replace([peer(0, d, 'incomingVoter')]), /must become voter or learner/)
  t.match(cluster.replace([gone(first), gone(second), gone(third)]), /would have no voter/)
  cluster.silence([a, b, d, e])
  t.match(cluster.replace([gone(second)]), /only 1 of 2 voters would be healthy.*--force/)
  t.equal(cluster.replace([peer(0, d), peer(0, e), gone(second), gone(third)]), 'ok')
  t.match(cluster.beat({}), [{ kind: 'addLearner', peer: { storeId: d, role: 'learner' } }], 'they learn first')
  const joint = [first, peer(second.peerId, b, 'demotingVoter')]
  cluster.beat({ peers: joint, confVer: cluster.confVer + 1 })
  t.match(cluster.replace([gone(first)]), /another membership change is under way/)
})

t.test('a store that dies between two operators counts as dead for the second', async t => {
  const cluster = new Cluster(4)
  const [a, , c] = cluster.stores as [number, number, number, number]
  t.equal(cluster.add('transferLeader', cluster.peers[2]!), 'ok')
  cluster.beat({ leader: cluster.peers[2]!, term: 6 })
  cluster.silence([a, c])
  cluster.beat({ leader: cluster.peers[2]!, term: 6 })
  t.match(cluster.add('transferLeader', cluster.peers[1]!), /does not respond/)
  t.match(cluster.add('removePeer', cluster.peers[0]!), /lose its quorum/)
})

t.test('an operator that became unsafe before it ran is cancelled', async t => {
  const cluster = new Cluster(3)
  const [a, b] = cluster.stores as [number, number, number]
  t.equal(cluster.add('removePeer', cluster.peers[1]!), 'ok')
  cluster.silence([a, b])
  t.same(cluster.beat({}), [])
})

for (const by of ['balance-region', 'balance-hot-region', 'scatter-range', undefined]) {
  t.test(`a move by ${by ?? 'hand'} goes on when a new leader has not yet heard from its learner`, async t => {
    const cluster = new Cluster(4)
    cluster.hearStores()
    const [first, second] = cluster.peers as [PeerRef, PeerRef]
    const [voter, learner] = (['voter', 'learner'] as const).map(role => peer(cluster.id + 4, cluster.stores[3]!, role))
    const place = { regionId: regionId(cluster.id), epoch: { confVer: cluster.confVer, version: 1 } }
    const plan = replacePlan({ kind: 'changePeers', ...place, peers: [voter!, { ...first, role: 'learner' }] }, [
      voter!,
    ])
    const { operators } = cluster.group.leader!.node!.leadership!
    operators.add(
      { ...plan, ...(by && { by }) },
      by === undefined ? 'manual' : 'scheduler',
      cluster.group.leader!.env.clock.monotonicMs(),
    )
    cluster.peers.push(learner!)
    cluster.confVer++
    t.match(cluster.beat({}), [{ kind: 'changePeers' }])
    cluster.beat({ leader: second, term: 6, pending: [learner!] })
    cluster.world.runFor(5_000)
    t.match(cluster.beat({ leader: second, term: 6 }), [{ kind: 'changePeers' }])
  })
}

t.test('tombstoning a store with replicas lists what each region loses, and needs force', async t => {
  const cluster = new Cluster(3)
  const [a, b, c] = cluster.stores as [number, number, number]
  t.match(cluster.tombstone(c, false), /must be offline/)
  cluster.offline(c)
  t.match(cluster.tombstone(c, false), /holds replicas of 1 regions: they would be under-replicated/)
  cluster.offline(b)
  cluster.silence([a])
  t.match(cluster.tombstone(b, false), new RegExp(`regions ${cluster.id} would lose their quorum.*--force`))
  cluster.silence([b])
  cluster.offline(a)
  t.match(cluster.tombstone(a, false), /would lose their quorum/)
  cluster.silence([])
  t.match(cluster.tombstone(a, false), new RegExp(`regions ${cluster.id} would lose their last healthy copy.*--force`))
  t.equal(cluster.tombstone(a, true), 'ok')
  t.equal(mustOk(cluster.group, 'GetStores', {}).stores.find(one => one.storeId === a)?.state, 'tombstone')
})

t.test('PD cannot say what a store holds until all regions have reported', async t => {
  const cluster = new Cluster(4)
  const d = cluster.stores[3]!
  cluster.offline(d)
  cluster.group.kill(cluster.group.members[0]!, 1)
  cluster.group.start(cluster.group.members[0]!)
  t.match(cluster.tombstone(d, false), /not all regions have reported/)
  t.equal(cluster.tombstone(d, true), 'ok')
})
