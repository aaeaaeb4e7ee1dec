/** A block of the engine that cannot be read costs one replica: the store, and the region, go on. */
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { StorageError } from '../../../src/common/errors.js'
import { logIndex, peerId, regionId } from '../../../src/common/ids.js'
import { tsZero } from '../../../src/common/keys/ts-codec.js'
import { damagedDownSeconds } from '../../../src/common/cluster/region.js'
import { err } from '../../../src/common/result.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import type { MemEngine } from '../../../src/engine/mem-engine.js'
import { MessageType } from '../../../src/raft/types.js'
import { regionKey } from '../../../src/store/replica/apply/state-records.js'
import type { RpcHandlerContext } from '../../../src/transport/api.js'
import { StoreCluster, stored, swap, type Machine } from '../kit.js'
import { Stores } from '../situation-kit.js'

/** From now on this row cannot be read on this machine, nor can whatever a scan finds around it. */
function rot({ engine }: Machine, cf: Cf, key: Uint8Array): void {
  const found = engine as MemEngine
  const { get, scan, tryGet, multiGetLater } = found
  const isIt = (other: Uint8Array): boolean => Buffer.compare(other, key) === 0
  found.get = (inCf, asked) => {
    if (inCf === cf && isIt(asked)) throw new StorageError('corruption', 'a rotten block')
    return get.call(found, inCf, asked)
  }
  found.tryGet = (inCf, asked, tailBytes) =>
    inCf === cf && isIt(asked) ? 'cold' : tryGet.call(found, inCf, asked, tailBytes)
  found.multiGetLater = (inCf, keys, bytesMax, done) =>
    multiGetLater.call(found, inCf, keys, bytesMax, result => {
      done(inCf === cf && keys.unpack().some(isIt) ? err(new StorageError('corruption', 'a rotten block')) : result)
    })
  found.scan = options => {
    const page = scan.call(found, options)
    if (options.cf === cf && page.rows.some(row => isIt(row.key)))
      throw new StorageError('corruption', 'a rotten block')
    return page
  }
}

function heal({ engine }: Machine): void {
  const own = engine as unknown as Record<string, unknown>
  delete own['get']
  delete own['scan']
}

/** Two regions, led by one store; `x` lies in the right one. */
function start(stores: number): { readonly cluster: StoreCluster; readonly leader: Machine } {
  const cluster = new StoreCluster(stores)
  cluster.bootstrap(stores)
  cluster.mustPut('a', '1')
  cluster.mustSplit('m')
  const leader = cluster.elect(cluster.at('x'))
  const put = cluster.write(
    leader,
    'x',
    new BatchWriter().put(Cf.Default, utf8('x'), stored('1')).finish(),
    cluster.region(cluster.at('x')),
  )
  if (!cluster.world.until(() => put.result?.ok === true, 5_000)) throw new Error('x was not written')
  return { cluster, leader }
}

t.test('the alarm for a damaged file stays until the engine has removed it', t => {
  const cluster = new StoreCluster(2)
  cluster.bootstrap(1)
  const { engine, store } = cluster.machines[1]!
  const found = [{ cf: Cf.Default, file: '/000012.sst', smallest: utf8('a'), largest: utf8('b'), reason: 'checksum' }]
  engine!.damages = () => found.splice(0)
  let failure: StorageError | undefined = new StorageError('io', 'it is in level 0')
  engine!.dropDamagedLater = (_cf, _first, _last, done) => done(failure)
  cluster.world.runFor(5_000)
  t.equal(store!.metrics()['engine_damaged_files'], 1)
  failure = undefined
  cluster.world.runFor(5_000)
  t.equal(store!.metrics()['engine_damaged_files'], 0)
  t.end()
})

/** Store 2 has no replica. `fill` asks it for a new region, and `damage` lets it find a damaged file in that range. */
function vacantStore(): { cluster: StoreCluster; engine: MemEngine; damage: () => void; fill: () => unknown } {
  const cluster = new StoreCluster(2)
  cluster.pdOverrides = { allocIds: (_count, done) => done(900), announceRecovery: done => done(tsZero) }
  cluster.bootstrap(1)
  const { engine, store } = cluster.machines[1]!
  const damage = (): void => {
    const found = [{ cf: Cf.Default, file: '/1.sst', smallest: utf8('b'), largest: utf8('c'), reason: 'checksum' }]
    engine!.damages = () => found.splice(0)
    cluster.world.runFor(5_000)
  }
  const fill = (): unknown => {
    let result: unknown
    const bounds = [utf8('a'), utf8('z')]
    const step = { action: 'fill', regionId: regionId(0), lastIndex: logIndex(0), version: 9, bounds }
    store!.unsafeRecovery.carryOut(step, one => void (result = one), {} as RpcHandlerContext)
    cluster.world.runFor(100)
    return result
  }
  return { cluster, engine: engine!, damage, fill }
}

t.test('unsafe recovery creates no region where a damaged file is being dropped', async t => {
  const { cluster, engine, damage, fill } = vacantStore()
  const drops = t.capture(engine, 'dropDamagedLater')
  damage()
  t.match(fill(), { error: { kind: 'ServerIsBusy', reason: /damaged file/ } })
  drops()[0]!.args[3](undefined)
  t.match(fill(), { ok: true })
  t.same(cluster.fatal, [])
})

t.test('no damaged file is dropped where unsafe recovery is creating a region', async t => {
  const { engine, damage, fill } = vacantStore()
  const drops = t.capture(engine, 'dropDamagedLater')
  engine.flush = () => {}
  t.equal(fill(), undefined)
  damage()
  t.equal(drops().length, 0)
})

/** Store 3 finds a damaged file that holds only the key `b`. */
function damageFollower(stores: Stores): void {
  const found = [{ cf: Cf.Default, file: '/000012.sst', smallest: utf8('b'), largest: utf8('b'), reason: 'checksum' }]
  stores.on(3).engine!.damages = () => found.splice(0)
  stores.must('the damage is found', () => stores.figure('store_peers_damaged') === 1)
}

const isReported = (stores: Stores, id: number): boolean =>
  stores.world.until(
    () =>
      stores.beats
        .get(regionId(id))
        ?.downPeers.some(down => down.peer.storeId === 3 && down.downSeconds === damagedDownSeconds) === true,
    10_000,
  )

t.test('a region that is split from a damaged replica is reported too', t => {
  const stores = new Stores(3)
  stores.mustPut('b', '1')
  damageFollower(stores)
  t.ok(isReported(stores, stores.splitOff('m')))
  t.end()
})

/** Removes both replicas of store 3, and adds the damaged one again while the other still waits for its engine flush. */
function replaceWhileLeaving(): { readonly stores: Stores; readonly id: number; readonly flushes: (() => void)[] } {
  const stores = new Stores(3)
  stores.mustPut('b', '1')
  const id = stores.splitOff('m')
  damageFollower(stores)
  stores.world.runFor(30_000)
  const engine = stores.on(3).engine!
  const flush = engine.flush.bind(engine)
  const flushes: (() => void)[] = []
  engine.flush = done => {
    flush(() => {
      flushes.push(done)
    })
  }
  stores.remove(id, 3)
  stores.must('the first flush', () => flushes.length === 1)
  stores.remove(1, 3)
  stores.must('the second flush', () => flushes.length === 2)
  engine.flush = flush
  flushes.shift()!()
  stores.addLearner(id, 3)
  return { stores, id, flushes }
}

t.test('a replica that is replaced in place gets its snapshot after the damaged file is gone', t => {
  const { stores, flushes } = replaceWhileLeaving()
  stores.world.runFor(3_000)
  flushes.shift()!()
  stores.must('the new replica', () => stores.row(stores.on(3), 'b') === '1')
  stores.world.runFor(3_000)
  t.equal(stores.figure('engine_damaged_files'), 0)
  t.end()
})

t.test('a damaged file that cannot be dropped delays the new replica only for a while', t => {
  const { stores } = replaceWhileLeaving()
  stores.must('the new replica', () => stores.row(stores.on(3), 'b') === '1', 120_000)
  t.equal(stores.figure('engine_damaged_files'), 1)
  t.end()
})

t.test('a region that takes over the rows of a damaged replica in a merge is reported', t => {
  const stores = new Stores(3)
  stores.mustPut('b', '1')
  const source = stores.splitOff('m')
  // A leader that knows of the damage would refuse the merge.
  stores.keeps = ({ from, message }) => from.storeId === 3 && message.type === MessageType.HeartbeatResponse
  damageFollower(stores)
  stores.merge(source, 1)
  stores.keeps = undefined
  t.ok(isReported(stores, 1))
  t.end()
})

t.test("a leader that cannot read a condition's row steps down; its replica is reported and rebuilt", t => {
  const { cluster, leader } = start(3)
  const id = regionId(cluster.at('x'))
  const old = cluster.region(id).peers.find(peer => peer.storeId === leader.id)!
  rot(leader, Cf.Default, utf8('x'))
  const asked = cluster.write(leader, 'x', swap('x', '1', '2'), cluster.region(id))
  t.ok(
    cluster.world.until(() => asked.result !== undefined, 1_000),
    'nobody waits for a row that never comes',
  )
  t.match(asked.result, { ok: false, error: { kind: 'Undetermined', reason: /damaged/ } })
  t.ok(
    cluster.world.until(() => cluster.leader(id) !== undefined && cluster.leader(id) !== leader, 2_000),
    'another one leads soon',
  )
  const next = cluster.elect(id)
  t.same(next.engine!.get(Cf.Default, utf8('x')), stored('2'), 'and has carried it out')
  cluster.mustPut('a', '2')
  t.equal(cluster.mustGet('a'), '2', 'the other region goes on')
  t.ok(
    cluster.world.until(
      () =>
        cluster.beats
          .get(id)
          ?.downPeers.some(down => down.peer.peerId === old.peerId && down.downSeconds === damagedDownSeconds) === true,
      5_000,
    ),
    'PD is told',
  )

  // The power goes; the block is as rotten as before.
  cluster.kill(leader)
  cluster.start(leader)
  cluster.world.runFor(3_000)
  cluster.mustPut('a', '3')
  t.not(cluster.elect(id), leader)

  cluster.mustOperate(
    { kind: 'removePeer', regionId: id, epoch: cluster.region(id).epoch, peer: old },
    region => region.peers.length === 2,
  )
  t.ok(cluster.world.until(() => leader.store!.peers(id).length === 0, 5_000))
  heal(leader)
  const peer = { peerId: peerId(5_000), storeId: leader.id, role: 'learner' as const }
  cluster.mustOperate(
    { kind: 'addLearner', regionId: id, epoch: cluster.region(id).epoch, peer },
    region => region.peers.length === 3,
  )
  t.ok(
    cluster.world.until(
      () => Buffer.compare(leader.engine!.get(Cf.Default, utf8('x')) ?? utf8(''), stored('2')) === 0,
      20_000,
    ),
  )
  t.same(cluster.fatal, [])
  t.end()
})

t.test('the only copy stays, refuses what it cannot do, and its neighbour goes on', t => {
  const { cluster, leader } = start(1)
  const id = regionId(cluster.at('x'))
  rot(leader, Cf.Default, utf8('x'))
  const asked = cluster.write(leader, 'x', swap('x', '1', '2'), cluster.region(id))
  t.ok(cluster.world.until(() => asked.result !== undefined, 1_000))
  const later = cluster.write(
    leader,
    'y',
    new BatchWriter().put(Cf.Default, utf8('y'), stored('1')).finish(),
    cluster.region(id),
  )
  t.match(later.result, { ok: false, error: { kind: 'ServerIsBusy', reason: /damaged/ } })
  t.ok(cluster.world.errors.some(line => line.includes('peer.damaged') && line.includes('only copy')))
  for (let life = 0; life < 2; life++) {
    cluster.mustPut('a', String(life))
    t.equal(cluster.mustGet('a'), String(life))
    cluster.kill(leader)
    cluster.start(leader)
  }
  t.same(cluster.fatal, [])
  t.end()
})

t.test(
  'a store that cannot read the record of one region starts with the others; that one is silent until it has a successor',
  t => {
    const { cluster, leader } = start(3)
    const id = regionId(cluster.at('x'))
    const machine = cluster.machines.find(one => one !== leader)!
    const old = cluster.region(id).peers.find(peer => peer.storeId === machine.id)!
    machine.engine!.persist()
    cluster.kill(machine)
    rot(machine, Cf.Raft, regionKey(id))
    cluster.start(machine)
    let spoke = 0
    cluster.onSend = envelope => {
      if (envelope.from.peerId === old.peerId) spoke++
    }
    cluster.world.runFor(5_000)
    t.equal(spoke, 0, 'it breaks no promise: it makes none')
    t.equal(machine.store!.peers(0).length, 1, 'the other region is there')
    cluster.mustPut('a', '2')
    t.ok(cluster.world.until(() => cluster.row(machine, 'a') === '2', 2_000))
    cluster.mustOperate(
      { kind: 'removePeer', regionId: id, epoch: cluster.region(id).epoch, peer: old },
      region => region.peers.length === 2,
    )
    heal(machine)
    const peer = { peerId: peerId(5_000), storeId: machine.id, role: 'learner' as const }
    cluster.mustOperate(
      { kind: 'addLearner', regionId: id, epoch: cluster.region(id).epoch, peer },
      region => region.peers.length === 3,
    )
    t.ok(cluster.world.until(() => machine.store!.peers(id)[0]?.peerId === 5_000, 20_000))
    t.ok(cluster.world.until(() => machine.store!.peers(id)[0]!.applied > 5, 20_000))
    t.same(cluster.fatal, [])
    t.end()
  },
)
