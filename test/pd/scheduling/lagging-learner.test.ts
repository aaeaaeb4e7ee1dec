/** A move whose caught-up learner lags again is kept, but must give way to more urgent work. */
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { regionId } from '../../../src/common/ids.js'
import type { PeerRef } from '../../../src/common/cluster/region.js'
import { Learners } from '../../../src/pd/core/learners.js'
import { replacePlan } from '../../../src/pd/core/operators/operator-steps.js'
import { RegionRecord } from '../../../src/pd/core/regions/region-record.js'
import type { ReceivedOperator } from '../../../src/wire/messages.js'
import { ownFeatures } from '../../../src/wire/features.js'
import { Group, must, mustOk, World } from '../kit.js'
import { beat, peer, region, stats, store } from '../samples.js'

type Beat = Parameters<typeof beat>[0]

/** Five stores, and one region with voters on the first three and a learner on the fourth. */
class Cluster {
  readonly world = new World(11)
  readonly group = new Group(this.world, 1)
  readonly stores: number[]
  readonly voters: [PeerRef, PeerRef, PeerRef]
  readonly learner: PeerRef
  readonly id: number
  #progress = 0

  constructor() {
    this.group.startAll()
    const { first } = mustOk(this.group, 'AllocId', { count: 12 })
    this.stores = [0, 1, 2, 3, 4].map(at => first + at)
    this.id = first + 5
    this.voters = [peer(first + 6, first), peer(first + 7, first + 1), peer(first + 8, first + 2)]
    this.learner = peer(first + 9, first + 3, 'learner')
    mustOk(this.group, 'Bootstrap', { store: store(first), region: region({ id: this.id, peers: [this.voters[0]] }) })
    for (const id of this.stores.slice(1))
      mustOk(this.group, 'PutStore', { store: store(id), force: false, incarnation: 0, previous: [] })
    this.run(500)
    this.run(500)
    this.beat({ confVer: 5, peers: this.voters })
  }

  run(ms: number): void {
    for (const id of this.stores) {
      const request = { stats: stats(id), incarnation: 0, tsoBoundMs: 0 }
      must(this.group, 'StoreHeartbeat', request, { role: 'store', nodeId: id, features: ownFeatures })
    }
    this.world.runFor(ms)
  }

  beat(more: Beat): readonly ReceivedOperator[] {
    const shape = { id: this.id, confVer: 6, peers: [...this.voters, this.learner], ...more }
    const beats = [{ ...beat(shape), pendingProgress: (this.#progress += 1_000) }]
    return mustOk(this.group, 'RegionHeartbeat', { beats }).operators
  }

  /** Starts a move of balance-region, and takes it to its joint change unless `first` says that the learner lags. */
  move(old: PeerRef, first: Beat = {}): void {
    const place = { regionId: regionId(this.id), epoch: { confVer: 5, version: 1 } }
    const voter: PeerRef = { ...this.learner, role: 'voter' }
    const plan = replacePlan({ kind: 'changePeers', ...place, peers: [voter, { ...old, role: 'learner' }] }, [voter])
    const { node, env } = this.group.leader!
    node!.leadership!.operators.add({ ...plan, by: 'balance-region' }, 'scheduler', env.clock.monotonicMs())
    this.beat(first)
  }

  /** Starts a move that promotes nothing. */
  moveLearner(source: 'scheduler' | 'manual'): void {
    const place = { regionId: regionId(this.id), epoch: { confVer: 5, version: 1 } }
    const steps = [
      { kind: 'addLearner', ...place, peer: this.learner },
      { kind: 'removePeer', ...place, peer: this.voters[2] },
    ] as const
    const { node, env } = this.group.leader!
    node!.leadership!.operators.add({ name: 'moveReplica', steps }, source, env.clock.monotonicMs())
  }

  /** The learner responds but does not advance, until the move has ended. */
  stall(): void {
    const { operators } = this.group.leader!.node!.leadership!
    const beats = [beat({ id: this.id, confVer: 6, peers: [...this.voters, this.learner], pending: [this.learner] })]
    for (let seconds = 0; seconds < 900; seconds++) {
      mustOk(this.group, 'RegionHeartbeat', { beats })
      if (operators.pendingOf(regionId(this.id))?.source !== 'scheduler') return
      this.run(1_000)
    }
  }

  replicasText(store: number): string | undefined {
    const { facts } = mustOk(this.group, 'Explain', { subject: 'store', name: String(store) })
    return facts.find(fact => fact.startsWith('replicas:'))
  }

  /** The learner advances but stays behind. @returns the seconds until PD sends another step than the joint change */
  secondsHeld(more: Beat = {}): number {
    let seconds = 0
    for (; seconds < 900; seconds += 5) {
      if (this.beat({ pending: [this.learner], ...more })[0]?.kind !== 'changePeers') break
      this.run(5_000)
    }
    return seconds
  }

  offline(id: number): void {
    const request = { store: store(id, { state: 'offline' }), force: false, incarnation: 0, previous: [] }
    mustOk(this.group, 'PutStore', request)
  }
}

t.test('it gives way to an eviction of the leader', async t => {
  const cluster = new Cluster()
  cluster.move(cluster.voters[2])
  const scheduler = `evict-leader-${cluster.stores[0]!}`
  const range = { start: emptyBytes, end: emptyBytes }
  mustOk(cluster.group, 'ChangeScheduling', { action: 'add', scheduler, ...range, storeId: 0, limit: 0 })
  const seconds = cluster.secondsHeld()
  t.ok(seconds <= 15, `held for ${seconds} s`)
})

t.test('it gives way to the replacement of a voter on an offline store', async t => {
  const cluster = new Cluster()
  cluster.move(cluster.voters[2])
  cluster.offline(cluster.stores[1]!)
  const seconds = cluster.secondsHeld()
  t.ok(seconds <= 15, `held for ${seconds} s`)
})

t.test('it does not promote a learner whose store went offline meanwhile', async t => {
  const cluster = new Cluster()
  cluster.move(cluster.voters[2])
  cluster.beat({ pending: [cluster.learner] })
  cluster.offline(cluster.learner.storeId)
  cluster.run(5_000)
  t.match(cluster.beat({}), [{ kind: 'removePeer', peer: cluster.learner }])
})

t.test('it gives way when a voter is down', async t => {
  const cluster = new Cluster()
  cluster.move(cluster.voters[2])
  t.equal(cluster.secondsHeld({ down: [{ peer: cluster.voters[1], downSeconds: 11 }] }), 0)
})

t.test('a manual joint change with an existing learner survives its own leader transfer', async t => {
  const cluster = new Cluster()
  const [first, second] = cluster.voters
  cluster.beat({})
  const peers: PeerRef[] = [
    { ...cluster.learner, role: 'voter' },
    { ...first, role: 'learner' },
  ]
  const place = { regionId: regionId(cluster.id), epoch: { confVer: 0, version: 0 } }
  mustOk(cluster.group, 'AddOperator', { operator: { kind: 'changePeers', ...place, peers } })
  t.match(cluster.beat({}), [{ kind: 'changePeers' }])
  cluster.beat({ leader: second, term: 6, pending: [cluster.learner] })
  t.match(cluster.beat({ leader: second, term: 6 }), [{ kind: 'changePeers' }])
})

t.test('a store that responds to PD but not the leader gets no replicas for a time, which doubles', async t => {
  const cluster = new Cluster()
  const { storeId } = cluster.learner
  for (const seconds of [10, 20, 40]) {
    cluster.move(cluster.voters[2])
    cluster.beat({ pending: [cluster.learner], down: [{ peer: cluster.learner, downSeconds: 25 }] })
    t.match(
      cluster.replicasText(storeId),
      new RegExp(`a move to store ${storeId} failed.*next attempt in ${seconds} s`),
    )
    t.equal(cluster.replicasText(cluster.stores[4]!), 'replicas: it can receive more')
    for (let passed = 0; passed < seconds; passed += 5) {
      cluster.run(5_000)
      cluster.beat({})
    }
    t.equal(cluster.replicasText(storeId), 'replicas: it can receive more')
  }
})

t.test('a move that promotes nothing starts that wait too', async t => {
  const cluster = new Cluster()
  const { learner } = cluster
  cluster.moveLearner('scheduler')
  cluster.beat({ pending: [learner], down: [{ peer: learner, downSeconds: 25 }] })
  t.match(cluster.replicasText(learner.storeId), /replicas: a move to store \d+ failed/)
})

for (const [end, hasCaughtUp] of [
  ['times out before its joint change', true],
  ['is cancelled because its first snapshot never completes', false],
] as const)
  t.test(`a move that ${end} starts that wait, which doubles`, async t => {
    const cluster = new Cluster()
    const { storeId } = cluster.learner
    for (const seconds of [10, 20]) {
      cluster.move(cluster.voters[2], hasCaughtUp ? {} : { pending: [cluster.learner] })
      cluster.stall()
      t.match(
        cluster.replicasText(storeId),
        new RegExp(`a move to store ${storeId} failed.*next attempt in ${seconds} s`),
      )
      for (let passed = 0; passed < seconds + 30; passed += 5) {
        cluster.run(5_000)
        cluster.beat({})
      }
    }
  })

t.test("an operator that is not a scheduler's starts no wait, and one that succeeds ends it", async t => {
  const cluster = new Cluster()
  const { learner, voters } = cluster
  const unreached = { pending: [learner], down: [{ peer: learner, downSeconds: 25 }] }
  cluster.moveLearner('manual')
  cluster.beat(unreached)
  t.equal(cluster.replicasText(learner.storeId), 'replicas: it can receive more')
  for (let moves = 0; moves < 2; moves++) {
    cluster.moveLearner('scheduler')
    cluster.beat(unreached)
  }
  t.match(cluster.replicasText(learner.storeId), /keep up; next attempt in 10 s/, 'moves that fail together count once')
  cluster.moveLearner('manual')
  cluster.beat({ confVer: 7, peers: [voters[0], voters[1], learner] })
  t.equal(cluster.replicasText(learner.storeId), 'replicas: it can receive more')
})

for (const known of ['not requested', 'requested without a peer id'] as const)
  t.test(`a new learner that was ${known} is watched, and not the rule's learner before it`, async t => {
    const kept = peer(4, 4, 'learner')
    const added = peer(5, 5, 'learner')
    const peers = [peer(1, 1), peer(2, 2), peer(3, 3), kept, added]
    const learners = new Learners()
    if (known !== 'not requested') learners.requested(regionId(1), peer(0, 5, 'learner'), 0)
    for (const nowMs of [0, 60_000])
      learners.observe(RegionRecord.fromHeartbeat(beat({ id: 1, peers, pending: [added] })), nowMs, 1)
    t.same(
      [learners.stuckMs(regionId(1), 60_000), learners.on(kept.storeId), learners.on(added.storeId)],
      [60_000, 0, 1],
    )
  })

t.test("a requested learner keeps its slot while a rule's learner lags", async t => {
  const kept = peer(4, 4, 'learner')
  const learners = new Learners()
  learners.requested(regionId(1), peer(0, 5, 'learner'), 0)
  learners.observe(RegionRecord.fromHeartbeat(beat({ id: 1, peers: [peer(1, 1), kept], pending: [kept] })), 0, 1)
  t.equal(learners.newOn(regionId(1)), 5)
})

t.test("a learner that has caught up is not removed for another one's lack of progress", async t => {
  const cluster = new Cluster()
  const { learner, voters, id, stores } = cluster
  const stalled = peer(id + 5, stores[4]!, 'learner')
  const shape = { id, confVer: 7, peers: [voters[0], learner, stalled], pending: [stalled] }
  const { group } = cluster
  const steer = (action: 'pause' | 'resume'): unknown =>
    mustOk(group, 'ChangeScheduling', {
      action,
      scheduler: 'all',
      start: emptyBytes,
      end: emptyBytes,
      storeId: 0,
      limit: 0,
    })
  steer('pause')
  for (let seconds = 0; seconds < 660; seconds += 5) {
    mustOk(group, 'RegionHeartbeat', { beats: [beat(shape)] })
    cluster.run(5_000)
  }
  steer('resume')
  t.match(mustOk(group, 'RegionHeartbeat', { beats: [beat(shape)] }).operators, [
    { kind: 'promoteLearner', peer: { peerId: learner.peerId } },
  ])
})

t.test("a new learner that is damaged is watched again after a rule's learner has lagged", async t => {
  const kept = peer(4, 4, 'learner')
  const added = peer(5, 5, 'learner')
  const shape = { id: 1, peers: [peer(1, 1), kept, added], down: [{ peer: added, downSeconds: 1 }] }
  const learners = new Learners()
  learners.observe(RegionRecord.fromHeartbeat(beat({ ...shape, pending: [kept] })), 0, 1)
  for (const nowMs of [1_000, 61_000]) learners.observe(RegionRecord.fromHeartbeat(beat(shape)), nowMs, 1)
  t.equal(learners.stuckMs(regionId(1), 61_000), 60_000)
})
