// What an observer hears of its store's regions: the seam on which locks in memory, timestamps and waits hang.
import t from 'tap'
import { fromUtf8, utf8 } from '../../../src/common/encoding/bytes.js'
import { peerId, storeId } from '../../../src/common/ids.js'
import type { ServerError } from '../../../src/common/errors.js'
import type { Region } from '../../../src/common/cluster/region.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter, readBatch } from '../../../src/engine/batch-writer.js'
import { casOperandLength, writeCasOperand } from '../../../src/rawkv/evaluator.js'
import { ApplyOp, type RegionObserver } from '../../../src/store/api.js'
import { StoreCluster, type Machine } from '../kit.js'

const rangeOf = ({ regionId, startKey, endKey }: Region): string =>
  `${regionId} [${fromUtf8(startKey)}, ${fromUtf8(endKey)})`

/** Writes down all that it hears. */
class Diary implements RegionObserver {
  readonly lines: string[] = []
  onLeading(region: Region, term: number): void {
    this.lines.push(`leading ${rangeOf(region)} in term ${term}`)
  }
  onFollowing(id: number): void {
    this.lines.push(`following ${id}`)
  }
  onSplit(regions: readonly Region[]): void {
    this.lines.push(`split ${regions.map(rangeOf).join(' ')}`)
  }
  onInstalled(region: Region): void {
    this.lines.push(`installed ${rangeOf(region)}`)
  }
  onDestroyed(id: number): void {
    this.lines.push(`destroyed ${id}`)
  }
}

function observed(machine: Machine): string[] {
  const diary = new Diary()
  machine.store!.observe(diary)
  return diary.lines
}

function transfer(
  cluster: StoreCluster,
  from: Machine,
  to: Machine,
): { error?: ServerError | undefined; isDone?: true } {
  const outcome: { error?: ServerError | undefined; isDone?: true } = {}
  from.store!.transferLeader(cluster.context(cluster.region()), to.id, error => {
    Object.assign(outcome, { error, isDone: true })
  })
  return outcome
}

t.test('a leadership is announced with its term once the leader has its region, and ends before another begins', t => {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  const first = cluster.elect()
  const firstTerm = cluster.term(first)
  const second = cluster.machines.find(machine => machine !== first)!
  const atFirst = observed(first)
  const atSecond = observed(second)
  t.same(atFirst, [`leading 1 [, ) in term ${firstTerm}`], 'who comes late hears what is')
  t.same(atSecond, [])
  transfer(cluster, first, second)
  t.ok(cluster.world.until(() => atSecond.length > 0, 5_000))
  t.same(atSecond, [`leading 1 [, ) in term ${cluster.term(second)}`])
  t.same(atFirst.slice(1), ['following 1'])
  cluster.isolate(second.id)
  t.ok(
    cluster.world.until(() => atSecond.includes('following 1'), 10_000),
    'also when nobody can tell it of another leader',
  )
  t.same(cluster.fatal, [])
  t.end()
})

t.test('every replica announces a split, and its children get leaders afterwards', t => {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  const leader = cluster.elect()
  const diaries = cluster.machines.map(observed)
  const [child] = cluster.mustSplit('m')
  const line = `split ${child!.regionId} [, m) 1 [m, )`
  t.ok(cluster.world.until(() => diaries.every(lines => lines.includes(line)), 5_000))
  cluster.elect(child!.regionId)
  t.ok(cluster.world.until(() => diaries.flat().some(one => one.startsWith(`leading ${child!.regionId} [, m)`)), 5_000))
  const atLeader = diaries[cluster.machines.indexOf(leader)]!
  t.notOk(atLeader.includes('following 1'), 'the old region goes on under its leader')
  t.end()
})

t.test('a replica that a raft snapshot fills, and one that is removed', t => {
  const cluster = new StoreCluster(4)
  cluster.bootstrap(3)
  cluster.elect()
  const fourth = observed(cluster.machines[3]!)
  const peer = { peerId: peerId(44), storeId: storeId(4), role: 'learner' } as const
  const has = (region: Region): boolean => region.peers.some(one => one.peerId === 44)
  const { regionId } = cluster.region()
  cluster.mustOperate({ kind: 'addLearner', regionId, epoch: cluster.region().epoch, peer }, has)
  t.ok(cluster.world.until(() => fourth.includes('installed 1 [, )'), 10_000))
  cluster.mustOperate({ kind: 'removePeer', regionId, epoch: cluster.region().epoch, peer }, region => !has(region))
  t.ok(cluster.world.until(() => fourth.includes('destroyed 1'), 10_000))
  t.end()
})

t.test('before a transfer, a stop and a split, what is in memory goes through raft; the next leader has it', t => {
  for (const event of ['transfer', 'stop', 'split'] as const) {
    const cluster = new StoreCluster(3)
    cluster.bootstrap(3)
    const leader = cluster.elect()
    const heir = cluster.machines.find(machine => machine !== leader)!
    let saved: ReturnType<StoreCluster['put']> = {}
    leader.store!.observe({
      before: (what, _region, _term, ready) => {
        if (what !== event) return ready()
        leader.env.defer(() => {
          saved = cluster.put(leader, 'only-in-memory', event)
          const look = (): void => {
            if (saved.result === undefined) leader.env.setTimer(1, look)
            else ready()
          }
          look()
        })
      },
    })
    const atHeir = observed(heir)
    let seen: string | undefined
    heir.store!.observe({
      onLeading: () => {
        seen ??= cluster.row(heir, 'only-in-memory')
      },
      onSplit: () => {
        seen ??= cluster.row(heir, 'only-in-memory')
      },
    })
    if (event === 'transfer') transfer(cluster, leader, heir)
    if (event === 'stop') leader.store!.stop(5_000, () => {})
    if (event === 'split') cluster.mustSplit('m')
    t.ok(
      cluster.world.until(
        () => cluster.machines.some(machine => machine !== leader && cluster.row(machine, 'only-in-memory') === event),
        5_000,
      ),
      event,
    )
    if (event !== 'stop') t.ok(cluster.world.until(() => atHeir.length > 0, 5_000))
    if (event !== 'stop') t.equal(seen, event, 'before the event')
  }
  t.end()
})

t.test('an observer that is never ready holds nothing up for long', t => {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  const leader = cluster.elect()
  const heir = cluster.machines.find(machine => machine !== leader)!
  leader.store!.observe({ before: () => {} })
  const askedMs = cluster.world.nowMs
  const outcome = transfer(cluster, leader, heir)
  t.ok(cluster.world.until(() => outcome.isDone === true, 5_000))
  t.equal(outcome.error, undefined)
  t.ok(cluster.world.nowMs - askedMs < 1_500)
  t.equal(cluster.leader(), heir)
  t.end()
})

t.test("entries are delivered in order on the leader, also those with another client's conditional write", t => {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  const leader = cluster.elect()
  const heard = cluster.machines.map(machine => {
    const keys: string[] = []
    machine.store!.observe({
      onApplied: (_regionId, index, records) => {
        for (const { key } of readBatch(records)) keys.push(`${index} ${fromUtf8(key)}`)
      },
    })
    return keys
  })
  const operand = { expected: undefined, value: utf8('swapped'), ttlSeconds: 0 }
  const cas = new Uint8Array(casOperandLength(operand))
  writeCasOperand(cas, 0, operand)
  const writes = [
    cluster.put(leader, 'a', 'plain'),
    cluster.write(
      leader,
      'b',
      new BatchWriter().add(ApplyOp.CompareAndSwap, Cf.Default, utf8('b'), cas).finish(),
      cluster.region(),
    ),
  ]
  t.ok(cluster.world.until(() => writes.every(({ result }) => result?.ok), 5_000))
  const atLeader = heard[cluster.machines.indexOf(leader)]!
  const [index] = atLeader[0]!.split(' ')
  t.same(
    atLeader.filter(line => !line.endsWith(' ')),
    [`${index} a`, `${index} b`],
    'one entry',
  )
  t.same(heard.flat().length, atLeader.length, 'followers hear nothing')
  t.end()
})
