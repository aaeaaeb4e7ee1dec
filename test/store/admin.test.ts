// What operators ask of a store: which boundaries regions may have, and what an answer promises.
import t from 'tap'
import { validateBoundary } from '../../src/common/keys/boundary.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { ServerError } from '../../src/common/errors.js'
import { peerId, regionId } from '../../src/common/ids.js'
import type { Region } from '../../src/common/cluster/region.js'
import { MessageType } from '../../src/raft/types.js'
import type { Result } from '../../src/common/result.js'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import { StoreCluster, type Machine } from './kit.js'

type Answer = Result<readonly Region[], ServerError>

function split(cluster: StoreCluster, leader: Machine, key: Uint8Array): { result?: Answer } {
  const outcome: { result?: Answer } = {}
  leader.store!.splitRegion(cluster.context(cluster.region()), [key], result => {
    outcome.result = result
  })
  return outcome
}

const kindOf = (outcome: { result?: Answer }): string | undefined =>
  outcome.result === undefined ? undefined : outcome.result.ok ? 'ok' : outcome.result.error.kind

t.test('region boundaries are valid keys, whoever requests the split', t => {
  const cluster = new StoreCluster(3)
  cluster.validateBoundary = validateBoundary
  cluster.bootstrap(3)
  const leader = cluster.elect()
  for (const bad of [
    utf8('m'),
    engineKeyOf(utf8('nn')),
    engineKeyOf(utf8('s')),
    engineKeyOf(utf8('rr')),
    engineKeyOf(new Uint8Array(9_000).fill(0x72)),
  ]) {
    const outcome = split(cluster, leader, bad)
    cluster.world.runFor(200)
    t.equal(kindOf(outcome), 'InvalidArgument')
    cluster.operators.push({ kind: 'splitRegion', regionId: regionId(1), epoch: cluster.region().epoch, keys: [bad] })
  }
  cluster.world.runFor(5_000)
  t.equal(cluster.region().epoch.version, 1, 'nor when PD asks')
  cluster.operators.length = 0
  const outcome = split(cluster, leader, engineKeyOf(wireKeyOfText(0, 'm')))
  t.ok(cluster.world.until(() => kindOf(outcome) === 'ok', 1_000))
  t.end()
})

t.test('a store reports an unknown operator to PD', t => {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  cluster.elect()
  cluster.world.runFor(2_000)
  t.equal(cluster.beats.get(regionId(1))?.unknownOperator, false)
  cluster.operators.push({ kind: 'other', regionId: regionId(1) })
  t.ok(cluster.world.until(() => cluster.beats.get(regionId(1))?.unknownOperator === true, 2_000))
  cluster.operators.length = 0
  cluster.world.runFor(2_000)
  t.equal(cluster.beats.get(regionId(1))?.unknownOperator, false, 'once is enough')
  t.same(cluster.fatal, [])
  t.end()
})

t.test('a split with an unknown outcome is undetermined, and may be applied later', t => {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  cluster.mustPut('a', '1')
  const leader = cluster.elect()
  // The proposal reaches a follower, and nothing comes back.
  for (const machine of cluster.machines) if (machine !== leader) cluster.cut.add(`${machine.id}>${leader.id}`)
  const outcome = split(cluster, leader, utf8('m'))
  cluster.world.runFor(500)
  const answered: string[] = []
  leader.store!.stop(50, () => {
    answered.push(kindOf(outcome) ?? 'nothing')
  })
  cluster.world.runFor(500)
  t.same(answered, ['Undetermined'])
  cluster.kill(leader)
  t.ok(
    cluster.world.until(() => (cluster.leader()?.store?.peers(0).length ?? 0) > 1, 10_000),
    'as here, by the next leader',
  )
  t.end()
})

t.test('a split that lost to another entry is certainly not done', t => {
  for (const seed of [1, 2, 3]) {
    const cluster = new StoreCluster(3, seed)
    cluster.bootstrap(3)
    cluster.mustPut('a', '1')
    const leader = cluster.elect()
    cluster.isolate(leader.id)
    const outcome = split(cluster, leader, utf8('m'))
    cluster.world.runFor(100)
    t.ok(cluster.world.until(() => cluster.leader() !== leader, 5_000))
    cluster.mustPut('b', '2')
    cluster.cut.clear()
    t.ok(cluster.world.until(() => outcome.result !== undefined, 10_000))
    t.equal(kindOf(outcome), 'StaleCommand')
    t.equal(cluster.region().epoch.version, 1)
  }
  t.end()
})

t.test('PD receives all of many regions, in batches', t => {
  const cluster = new StoreCluster(1)
  const machine = cluster.machines[0]!
  const store = cluster.start(machine)
  const count = 700
  const key = (at: number): Uint8Array => (at === 0 || at === count ? new Uint8Array(0) : Uint8Array.of(at >>> 8, at))
  for (let at = 0; at < count; at++) {
    store.bootstrapRegion({
      regionId: regionId(at + 1),
      startKey: key(at),
      endKey: key(at + 1),
      epoch: { confVer: 1, version: 1 },
      peers: [{ peerId: peerId(10_000 + at), storeId: machine.id, role: 'voter' }],
    })
  }
  cluster.kill(machine, 1)
  const engine = machine.engine!
  const estimate = engine.estimateLater.bind(engine)
  let pending = 0
  let most = 0
  engine.estimateLater = (ranges, done) => {
    most = Math.max(most, (pending += ranges.length))
    estimate(ranges, result => {
      pending -= ranges.length
      done(result)
    })
  }
  cluster.start(machine)
  cluster.world.runFor(5_000)
  t.equal(cluster.shapes.size, count)
  t.ok(most > 0 && most <= 256, `${most} estimates at once`)
  t.notOk([...cluster.beats.values()].some(beat => beat.isSizeUnknown === true))
  t.same(cluster.fatal, [])
  t.end()
})

t.test('KeyNotInRegion names one of the requested keys', t => {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  const leader = cluster.elect()
  const boundary = engineKeyOf(wireKeyOfText(0, 'm'))
  const parts = split(cluster, leader, boundary)
  t.ok(cluster.world.until(() => kindOf(parts) === 'ok', 1_000))
  const [left] = parts.result?.ok === true ? parts.result.value : []
  t.ok(cluster.world.until(() => leader.store!.peers(0).filter(one => one.role === 'leader').length === 2, 5_000))
  const keys = ['a', 'z'].map(key => engineKeyOf(wireKeyOfText(0, key)))
  const last = keys[1]!
  const end = new Uint8Array(last.length + 1)
  end.set(last)
  const reported: unknown[] = []
  leader.store!.read(cluster.context(left!), { start: keys[0]!, end, single: false, last }, result => {
    reported.push(result.ok ? 'ok' : result.error)
  })
  cluster.world.runFor(100)
  t.match(reported, [{ kind: 'KeyNotInRegion', key: last, endKey: boundary }])
  t.end()
})

t.test('a write during a leader transfer waits: it gets the new leader, or succeeds if the transfer fails', t => {
  for (const takesOver of [true, false]) {
    const cluster = new StoreCluster(3)
    cluster.bootstrap(3)
    const leader = cluster.elect()
    const heir = cluster.machines.find(machine => machine !== leader)!
    cluster.keeps = ({ from, message }) =>
      !takesOver && from.storeId === heir.id && message.type === MessageType.AppendResponse
    cluster.mustPut('before', 'value')
    leader.store!.transferLeader(cluster.context(cluster.region()), heir.id, () => {})
    const write = cluster.put(leader, 'row', 'value')
    t.ok(cluster.world.until(() => write.result !== undefined, 5_000))
    if (takesOver) t.match(write.result, { ok: false, error: { kind: 'NotLeader' } })
    else t.match(write.result, { ok: true })
    t.ok(cluster.world.until(() => cluster.leader() === (takesOver ? heir : leader), 5_000))
    t.same(cluster.fatal, [])
  }
  t.end()
})
