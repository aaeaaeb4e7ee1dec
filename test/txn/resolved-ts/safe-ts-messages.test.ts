/** Rounds in which more regions change than fit in one message. */
import t from 'tap'
import type { Ts } from '../../../src/common/ids.js'
import { useDrawnKnobs } from '../../knobs.js'
import type { Machine } from '../../store/kit.js'
import { key, put, TxnStores } from '../stores.js'

const changesMax = 2
useDrawnKnobs(t, { 'txn.safe-ts.changes': changesMax })

const busy = ['b', 'c', 'd', 'e', 'f']
const idle = 'g'
const engineKey = (name: string): string => `x\0\0\0${name}`

/** One store leads a region for each name. */
function start() {
  const stores = new TxnStores()
  const { cluster } = stores
  const names = [...busy, idle]
  for (const name of names) cluster.mustSplit(engineKey(name))
  cluster.world.runFor(5_000)
  const regionOf = (name: string) => cluster.region(cluster.at(engineKey(name)))
  const leader = cluster.leader(regionOf(idle).regionId)!
  if (names.some(name => cluster.leader(regionOf(name).regionId) !== leader)) throw new Error('several leaders')
  const prewrite = (name: string, startTs: Ts): void => {
    const request = stores.prewriteOf(startTs, [put(name, 'value')], { lockTtl: 60_000n })
    stores.answerOf(stores.send('KvPrewrite', { ...request, context: cluster.context(regionOf(name)) }, leader))
  }
  const writeFor = (ms: number): void => {
    for (const untilMs = cluster.world.nowMs + ms; cluster.world.nowMs < untilMs; cluster.world.runFor(200))
      for (const name of busy) {
        const context = cluster.context(regionOf(name))
        const startTs = stores.now()
        prewrite(name, startTs)
        stores.answerOf(
          stores.send('KvCommit', { context, keys: [key(name)], startTs, commitTs: stores.now() }, leader),
        )
      }
  }
  const safeTs = (machine: Machine, name: string): Ts => stores.txnsOf(machine).safeTs(regionOf(name))
  /** The replicas that cannot serve `ts` yet. */
  const behind = (ts: Ts): string[] =>
    cluster.machines.flatMap(machine =>
      names.filter(name => safeTs(machine, name) < ts).map(name => `${name} on ${machine.id}`),
    )
  return { stores, cluster, leader, prewrite, writeFor, behind }
}

t.test('busy and idle regions advance on every replica', t => {
  const { stores, writeFor, behind } = start()
  writeFor(3_000)
  const ts = stores.now()
  writeFor(2_000)
  t.same(behind(ts), [])
  t.equal(Math.max(...stores.safeTsUpdates.map(({ changes }) => changes.length)), changesMax)
  t.end()
})

t.test('a lock holds back its region, whichever message has the change', t => {
  const { stores, cluster, prewrite, writeFor, behind } = start()
  writeFor(2_000)
  prewrite(idle, stores.now())
  const ts = stores.now()
  writeFor(3_000)
  t.same(
    behind(ts),
    cluster.machines.map(({ id }) => `${idle} on ${id}`),
  )
  t.end()
})

t.test('a store that is cut off between two messages of a round catches up', t => {
  const { stores, cluster, leader, writeFor, behind } = start()
  writeFor(2_000)
  stores.safeTsUpdates.length = 0
  t.ok(cluster.world.until(() => stores.safeTsUpdates.length > 2, 2_000))
  t.equal(stores.safeTsUpdates[0]!.closedTs, 0n, 'the round has more messages')
  cluster.isolate(cluster.machines.find(machine => machine !== leader)!.id)
  writeFor(600)
  cluster.cut.clear()
  const ts = stores.now()
  writeFor(4_000)
  t.same(behind(ts), [])
  t.end()
})

t.test('no full update is built for a store until it responds again', t => {
  const { stores, cluster, leader, behind } = start()
  const silent = cluster.machines.find(machine => machine !== leader)!
  cluster.isolate(silent.id)
  cluster.world.runFor(4_000)
  stores.safeTsUpdates.length = stores.safeTsTargets.length = 0
  cluster.world.runFor(4_000)
  t.ok(stores.safeTsTargets.includes(silent.id))
  t.strictSame(
    stores.safeTsUpdates.flatMap(({ changes }) => changes),
    [],
  )
  cluster.cut.clear()
  const ts = stores.now()
  cluster.world.runFor(3_000)
  t.strictSame(behind(ts), [])
  t.end()
})

// A store reports each doubt once. If that response is lost, the response to an overlapping message would confirm a deposed leader.
t.test('a store gets no message while an earlier one may still be answered', t => {
  // With one region, every round has a single message.
  const stores = new TxnStores()
  const { cluster } = stores
  const leader = cluster.leader(cluster.region(cluster.at(engineKey(idle))).regionId)!
  stores.advanceMs = 100
  const silent = cluster.machines.find(machine => machine !== leader)!
  cluster.isolate(silent.id)
  cluster.world.runFor(2_000)
  stores.safeTsTargets.length = 0
  cluster.world.runFor(2_000)
  const toSilent = stores.safeTsTargets.filter(id => id === silent.id).length
  t.ok(toSilent >= 3 && toSilent <= 5, `${toSilent} messages, which each time out after 500 ms`)
  t.ok(stores.safeTsTargets.length - toSilent >= 15, 'the other follower gets every round')
  t.end()
})
