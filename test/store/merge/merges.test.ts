/** Two neighbours become one region: with replicas that are not equally far, with ends in between, by entry and by raft snapshot. */
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { peerId, plus, regionId, type RegionId } from '../../../src/common/ids.js'
import type { Region } from '../../../src/common/cluster/region.js'
import { MessageType } from '../../../src/raft/types.js'
import { mergeHistory } from '../../../src/store/replica/apply/merge-records.js'
import type { Operator } from '../../../src/wire/messages.js'
import { TestEnv } from '../../pd/kit.js'
import { StoreCluster, type Machine } from '../kit.js'

/** Two regions, left and right of `m`, with rows in both. */
function halves(stores: number, seed: number, config = {}): { cluster: StoreCluster; left: Region; right: Region } {
  const cluster = new StoreCluster(stores, seed, config)
  cluster.bootstrap(Math.min(stores, 3))
  for (const key of ['a', 'b', 'x', 'y']) cluster.mustPut(key, `${key}0`)
  const [left, right] = cluster.mustSplit('m') as [Region, Region]
  cluster.elect(left.regionId)
  cluster.elect(right.regionId)
  return { cluster, left, right }
}

const mergeOperator = (cluster: StoreCluster, source: Region, target: Region): Operator => ({
  kind: 'mergeRegion',
  regionId: source.regionId,
  epoch: cluster.region(source.regionId).epoch,
  target: target.regionId,
})

const isGone = (machine: Machine, id: number): boolean => (machine.store?.peers(regionId(id)).length ?? 0) === 0

const isWhole = (cluster: StoreCluster, source: Region): boolean =>
  cluster.machines.every(machine => isGone(machine, source.regionId)) &&
  cluster.machines.every(({ store }) =>
    store!.peers(0).every(({ region }) => region.startKey.length === 0 && region.endKey.length === 0),
  )

function mustMerge(cluster: StoreCluster, source: Region, target: Region): void {
  const operator = mergeOperator(cluster, source, target)
  cluster.operators.push(operator)
  const isDone = cluster.world.until(() => isWhole(cluster, source), 20_000)
  cluster.operators.length = 0
  if (!isDone) throw new Error(`no merge: ${cluster.fatal.join('; ')}`)
}

t.test('either neighbour absorbs the other with all its rows, and the merged region serves both ranges', t => {
  for (const isLeftTaken of [true, false]) {
    const { cluster, left, right } = halves(3, isLeftTaken ? 1 : 2)
    const [source, target] = isLeftTaken ? [left, right] : [right, left]
    mustMerge(cluster, source, target)
    const merged = cluster.region(target.regionId)
    t.ok(merged.epoch.version > Math.max(left.epoch.version, right.epoch.version) + 1)
    for (const key of ['a', 'b', 'x', 'y']) t.equal(cluster.mustGet(key), `${key}0`)
    cluster.mustPut('a', 'a1')
    cluster.mustPut('x', 'x1')
    cluster.world.runFor(500)
    for (const machine of cluster.machines)
      t.same(
        ['a', 'x'].map(key => cluster.row(machine, key)),
        ['a1', 'x1'],
        `store ${machine.id}`,
      )
    t.same(cluster.fatal, [])
  }
  t.end()
})

t.test('a merged region is split and merged again, across restarts of all stores', t => {
  const { cluster, left, right } = halves(3, 3)
  mustMerge(cluster, left, right)
  for (let round = 0; round < 4; round++) {
    const [first, second] = cluster.mustSplit('m') as [Region, Region]
    cluster.mustPut('a', `a${round}`)
    cluster.mustPut('x', `x${round}`)
    for (const machine of cluster.machines) {
      cluster.kill(machine)
      cluster.start(machine)
    }
    cluster.elect(first.regionId)
    cluster.elect(second.regionId)
    mustMerge(cluster, first, second)
    for (const machine of round % 2 === 0 ? cluster.machines : []) {
      cluster.kill(machine)
      cluster.start(machine)
    }
    t.same([cluster.mustGet('a'), cluster.mustGet('x')], [`a${round}`, `x${round}`])
  }
  t.same(cluster.fatal, [])
  t.end()
})

t.test(
  'writes to the source are acknowledged by another store: the target shows nothing before its own engine has them',
  t => {
    const { cluster, left, right } = halves(3, 5)
    const first = cluster.elect(left.regionId)
    const second = cluster.machines.find(machine => machine !== cluster.elect(left.regionId))!
    cluster.mustOperate(
      {
        kind: 'transferLeader',
        regionId: right.regionId,
        epoch: cluster.region(right.regionId).epoch,
        peer: cluster.region(right.regionId).peers.find(peer => peer.storeId === second.id)!,
      },
      () => cluster.leader(right.regionId) === second,
    )
    t.not(first, second)
    cluster.world.runFor(500)
    second.isStalled = true
    cluster.mustPut('a', 'late')
    cluster.operators.push(mergeOperator(cluster, left, right))
    t.ok(
      cluster.world.until(() => isGone(second, left.regionId), 5_000),
      'taken, and not in the engine yet',
    )
    const merged = second.store!.peers(right.regionId)[0]!.region
    const read = cluster.get(second, 'a', merged)
    cluster.world.runFor(100)
    t.equal(read.done, undefined, 'it waits')
    cluster.release(second)
    t.ok(cluster.world.until(() => read.done === true, 5_000))
    t.equal(read.value, 'late')
    t.same(cluster.fatal, [])
    t.end()
  },
)

t.test('a merge blocks no writes while a replica responds but lags, and completes once it has caught up', t => {
  const { cluster, left, right } = halves(3, 8)
  const leader = cluster.elect(left.regionId)
  const lagging = left.peers.find(({ storeId }) => storeId !== leader.id)!
  cluster.keeps = ({ message }) => message.to === lagging.peerId && message.type === MessageType.Append
  cluster.mustPut('a', 'a1')
  cluster.operators.push(mergeOperator(cluster, left, right))
  const puts: ReturnType<StoreCluster['put']>[] = []
  let blocked = 0
  for (let at = 0; at < 100; at++) {
    puts.push(cluster.put(leader, 'b', `b${at}`, left))
    cluster.world.runFor(50)
    // Each put gets 200 ms. With one follower stuck a few take 100 ms even without a merge, which blocks for 300 ms.
    if (at >= 3 && puts[at - 3]!.result?.ok !== true) blocked++
  }
  t.equal(blocked, 0)
  cluster.keeps = undefined
  t.ok(cluster.world.until(() => isWhole(cluster, left), 20_000))
  t.same([cluster.mustGet('a'), cluster.mustGet('b')], ['a1', 'b99'])
  t.same(cluster.fatal, [])
  t.end()
})

t.test('a replica that was away during the merge gets it by entry, or by raft snapshot when the log is cut', t => {
  for (const [seed, config] of [
    [6, {}],
    [7, { logGcCountLimit: 1, idleFlushMs: 300 }],
  ] as const) {
    const { cluster, left, right } = halves(3, seed, config)
    const away = cluster.machines.find(
      machine => machine !== cluster.leader(left.regionId) && machine !== cluster.leader(right.regionId),
    )!
    // It has all entries, and not the news that they are committed.
    cluster.mustPut('a', 'a1')
    cluster.world.runFor(1_000)
    cluster.isolate(away.id)
    const others = cluster.machines.filter(machine => machine !== away)
    cluster.operators.push(mergeOperator(cluster, left, right))
    t.ok(cluster.world.until(() => others.every(machine => isGone(machine, left.regionId)), 10_000))
    cluster.operators.length = 0
    for (let at = 0; at < 40; at++) cluster.mustPut(at % 2 === 0 ? 'b' : 'x', `${at}`)
    cluster.world.runFor(6_000)
    const snapshots = cluster.snapshots
    if (seed === 7) {
      cluster.kill(away)
      cluster.start(away)
    }
    cluster.cut.clear()
    t.ok(
      cluster.world.until(() => isGone(away, left.regionId) && cluster.row(away, 'x') === '39', 20_000),
      'it has caught up',
    )
    t.equal(cluster.snapshots > snapshots, seed === 7)
    t.same(
      ['a', 'b'].map(key => cluster.row(away, key)),
      ['a1', '38'],
    )
    t.same(cluster.fatal, [])
  }
  t.end()
})

t.test('a split of the target cancels the merge: the source is rolled back on all replicas, and merged again', t => {
  const { cluster, left, right } = halves(3, 8)
  const leader = cluster.elect(right.regionId)
  const epochs = (id: number): string[] =>
    cluster.machines.map(({ store }) => JSON.stringify(store!.peers(regionId(id))[0]?.region.epoch))
  // The target commits nothing: a split is in its log, and the commit of the merge comes behind it.
  cluster.keeps = envelope => envelope.regionId === right.regionId
  leader.store!.splitRegion(cluster.context(right), [utf8('x')], () => {})
  cluster.world.runFor(20)
  cluster.operators.push(mergeOperator(cluster, left, right))
  t.ok(
    cluster.world.until(() => epochs(left.regionId).every(epoch => epoch === '{"confVer":2,"version":3}'), 5_000),
    'frozen',
  )
  cluster.operators.length = 0
  const refused = cluster.get(cluster.leader(left.regionId)!, 'a')
  t.match(refused.error, { kind: 'ProposalInMergingMode', regionId: left.regionId })
  cluster.keeps = undefined
  t.ok(
    cluster.world.until(() => epochs(left.regionId).every(epoch => epoch === '{"confVer":2,"version":4}'), 20_000),
    'rolled back',
  )
  cluster.mustPut('a', 'a1')
  const middle = cluster.region(cluster.at('n'))
  t.not(middle.regionId, right.regionId)
  cluster.operators.push(mergeOperator(cluster, left, middle))
  t.ok(cluster.world.until(() => cluster.machines.every(machine => isGone(machine, left.regionId)), 20_000))
  cluster.operators.length = 0
  t.same(
    ['a', 'b', 'x'].map(key => cluster.mustGet(key)),
    ['a1', 'b0', 'x0'],
  )
  t.same(cluster.fatal, [])
  t.end()
})

for (const end of ['merged', 'merged, and a store is down', 'moved'] as const) {
  t.test(`a source is rolled back when its target was split and then ${end}`, t => {
    const { cluster, left, right: far } = halves(end === 'moved' ? 6 : 3, 11)
    const [source, target] = cluster.mustSplit('c') as [Region, Region]
    const { regionId: id } = target
    const homes = cluster.machines.slice(0, 3)
    t.equal(id, left.regionId)
    cluster.elect(source.regionId)
    const held = new Set([id])
    const leader = cluster.elect(id)
    // The target keeps its leader, and commits nothing.
    cluster.keeps = ({ regionId: of, message }) =>
      held.has(of) && (of !== id || message.type === MessageType.AppendResponse)
    leader.store!.splitRegion(cluster.context(target), [utf8('e')], () => {})
    cluster.world.runFor(20)
    cluster.operators.push(mergeOperator(cluster, source, target))
    t.ok(
      cluster.world.until(
        () => homes.every(({ store }) => store!.peers(source.regionId)[0]!.region.epoch.version > source.epoch.version),
        500,
      ),
    )
    cluster.operators.length = 0
    // The frozen source has no leader while its target leaves its side, and then its stores.
    held.add(source.regionId)
    t.ok(cluster.world.until(() => cluster.leader(source.regionId) === undefined, 10_000))
    held.delete(id)
    t.ok(cluster.world.until(() => cluster.at('d') !== id, 10_000))
    cluster.elect(id)
    if (end === 'moved') {
      const place = (): { regionId: typeof id; epoch: Region['epoch'] } => ({
        regionId: id,
        epoch: cluster.region(id).epoch,
      })
      const operate = (operator: Operator): void => {
        cluster.mustOperate(operator, now => now.epoch.confVer > operator.epoch.confVer)
      }
      for (const [at, old] of target.peers.entries()) {
        const peer = {
          peerId: peerId(cluster.nextId++),
          storeId: cluster.machines[3 + at]!.id,
          role: 'learner',
        } as const
        operate({ kind: 'addLearner', ...place(), peer })
        operate({ kind: 'promoteLearner', ...place(), peer })
        operate({ kind: 'removePeer', ...place(), peer: old })
      }
    } else cluster.operators.push(mergeOperator(cluster, target, far))
    t.ok(cluster.world.until(() => homes.every(machine => isGone(machine, id)), 20_000))
    cluster.operators.length = 0
    if (end === 'merged, and a store is down') cluster.kill(homes[2]!)
    held.clear()
    cluster.world.runFor(8_000)
    cluster.mustPut('a', 'a1')
    t.same(
      ['a', 'b', 'x'].map(key => cluster.mustGet(key)),
      ['a1', 'b0', 'x0'],
    )
    t.same(cluster.fatal, [])
    t.end()
  })
}

for (const laterMerges of [0, 2]) {
  t.test(
    `a source whose target took another region is rolled back, after a long merge history and ${laterMerges} later merges`,
    t => {
      const { cluster, left, right } = halves(3, 10)
      const at = (key: string): Region => cluster.region(cluster.at(key))
      const split = (key: string): void => {
        for (const part of cluster.mustSplit(key)) cluster.elect(part.regionId)
      }
      const merge = (source: Region, target: Region): void => {
        cluster.operators.push(mergeOperator(cluster, source, target))
        t.ok(cluster.world.until(() => cluster.machines.every(machine => isGone(machine, source.regionId)), 20_000))
        cluster.operators.length = 0
      }
      // Both parts of a split inherit the history, so each merge doubles it until older entries are dropped.
      mustMerge(cluster, left, right)
      for (let round = 0; round < 7; round++) {
        split('m')
        merge(at('a'), at('x'))
      }
      split('c')
      split('m')
      const loser = at('x')
      const winner = at('a')
      const target = at('d')
      const isFrozen = ({ regionId: id, epoch }: Region): boolean =>
        cluster.machines.every(({ store }) => store!.peers(id)[0]?.region.epoch.version === epoch.version + 1)
      const held = new Set([target.regionId])
      cluster.keeps = envelope => held.has(envelope.regionId)
      for (const source of [winner, loser]) {
        cluster.operators.push(mergeOperator(cluster, source, target))
        t.ok(
          cluster.world.until(() => isFrozen(source), 500),
          'frozen',
        )
        cluster.operators.length = 0
      }
      // The loser has no leader while the target moves on.
      held.add(loser.regionId)
      t.ok(cluster.world.until(() => cluster.leader(loser.regionId) === undefined, 10_000))
      held.delete(target.regionId)
      t.ok(cluster.world.until(() => cluster.machines.every(machine => isGone(machine, winner.regionId)), 20_000))
      for (let round = 0; round < laterMerges; round++) {
        split('c')
        merge(at('a'), at('d'))
      }
      held.clear()
      cluster.world.runFor(10_000)
      cluster.mustPut('x', 'x1')
      t.same(
        ['a', 'x', 'y'].map(key => cluster.mustGet(key)),
        ['a0', 'x1', 'y0'],
      )
      t.same(cluster.fatal, [])
      t.end()
    },
  )
}

t.test(
  'a store that dies before it has flushed a split and the merge of its child replays both, and keeps the rows of before',
  t => {
    const { cluster, left, right } = halves(3, 9)
    const victim = cluster.machines.find(machine => machine !== cluster.leader(right.regionId))!
    victim.engine!.flush = () => {}
    mustMerge(cluster, left, right)
    cluster.world.runFor(50)
    cluster.kill(victim)
    t.equal(cluster.row(victim, 'a'), undefined, 'the engine has kept nothing')
    cluster.start(victim)
    cluster.world.runFor(500)
    t.same(
      ['a', 'b', 'x'].map(key => cluster.row(victim, key)),
      ['a0', 'b0', 'x0'],
    )
    t.same(cluster.fatal, [])
    t.end()
  },
)

t.test('a merge waits for the disk of the leader of the source, which may lose entries that its followers have', t => {
  const { cluster, left, right } = halves(3, 10)
  const slow = cluster.leader(left.regionId)!
  const other = cluster.machines.find(machine => machine !== slow)!
  cluster.mustOperate(
    {
      kind: 'transferLeader',
      regionId: right.regionId,
      epoch: cluster.region(right.regionId).epoch,
      peer: cluster.region(right.regionId).peers.find(peer => peer.storeId === other.id)!,
    },
    () => cluster.leader(right.regionId) === other,
  )
  cluster.world.runFor(500)
  slow.disk.syncMs = 4_000
  cluster.mustPut('a', 'a1')
  cluster.operators.push(mergeOperator(cluster, left, right))
  cluster.world.until(() => isGone(other, left.regionId), 1_500)
  cluster.kill(slow)
  slow.disk.syncMs = 1
  cluster.start(slow)
  t.ok(
    cluster.world.until(() => isWhole(cluster, left), 20_000),
    'every store has merged the regions',
  )
  t.same(
    cluster.machines.map(machine => cluster.row(machine, 'a')),
    ['a1', 'a1', 'a1'],
  )
  t.same(cluster.fatal, [])
  t.end()
})

/** Discards all entries of a region on a store that is down, so that its PrepareMerge no longer proves the merge. */
function truncateLog({ world }: StoreCluster, { disk }: Machine, id: RegionId): void {
  const log = disk.open(new TestEnv(world, 'truncation'))
  const { lastIndex } = log.region(id)!
  const batch = log.batch()
  batch.compact(id, lastIndex, log.entries(id, lastIndex, plus(lastIndex, 1), 0)[0]!.term)
  log.append(batch, true, () => {})
  world.runFor(10)
}

for (const dropped of ['a later region', 'the first region', 'a region whose entries are truncated'])
  t.test(`a store starts after a merge of ${dropped} that its log has lost, and the merge history has dropped`, t => {
    const { cluster, left, right } = halves(3, 11)
    const merge = (source: RegionId, target: RegionId, isDone: () => boolean): void => {
      cluster.operators.push(mergeOperator(cluster, cluster.region(source), cluster.region(target)))
      if (!cluster.world.until(isDone, 20_000)) throw new Error(`no merge: ${cluster.fatal.join('; ')}`)
      cluster.operators.length = 0
    }
    // The second source brings a full history. A split leaves the first region's id with the rightmost part.
    const [first, second] =
      dropped === 'the first region' ? [right.regionId, left.regionId] : [left.regionId, right.regionId]
    for (let count = 0; count < mergeHistory.usual; count++) {
      const [{ regionId: child }] = cluster.mustSplit(second === left.regionId ? 'b' : 'x') as [Region, Region]
      cluster.elect(child)
      merge(child, second, () => cluster.machines.every(machine => isGone(machine, child)))
    }
    const [{ regionId: target }] = cluster.mustSplit('p') as [Region, Region]
    const [leader] = [target, first, second].map(id => cluster.elect(id))
    const victim = cluster.machines.find(machine => machine !== leader)!
    const others = cluster.machines.filter(machine => machine !== victim)
    cluster.world.runFor(500)
    cluster.keeps = ({ regionId, to }) => regionId === target && to.storeId === victim.id
    for (const source of [first, second]) merge(source, target, () => others.every(machine => isGone(machine, source)))
    cluster.world.runFor(200)
    victim.disk.syncMs = 4_000
    cluster.keeps = undefined
    t.ok(cluster.world.until(() => isGone(victim, first) && isGone(victim, second), 20_000))
    victim.engine!.flush(() => {})
    cluster.world.runFor(200)
    cluster.kill(victim)
    victim.disk.syncMs = 1
    if (dropped.endsWith('truncated')) truncateLog(cluster, victim, first)
    cluster.start(victim)
    t.ok(cluster.world.until(() => isWhole(cluster, left) && isWhole(cluster, right), 20_000))
    t.same([cluster.row(victim, 'a'), cluster.row(victim, 'x'), cluster.fatal], ['a0', 'x0', []])

    // The history leaves the store with the merged region, so the next start must not depend on it.
    const { epoch, peers } = cluster.region(target)
    const peer = peers.find(({ storeId }) => storeId === victim.id)!
    cluster.mustOperate({ kind: 'removePeer', regionId: target, epoch, peer }, () => isGone(victim, target))
    cluster.world.runFor(5_000)
    cluster.kill(victim)
    cluster.start(victim)
    t.same([victim.store!.peers(0), cluster.fatal], [[], []])
    t.end()
  })
