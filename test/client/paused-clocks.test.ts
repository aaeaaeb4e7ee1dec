// PD's leader or a client is paused together with its clocks.
import t, { type Test } from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { KarstClient } from '../../src/index.js'
import { SimCluster, type SimClusterOptions } from './sim-cluster.js'

function test(name: string, options: SimClusterOptions, body: (t: Test, cluster: SimCluster) => Promise<void>): void {
  void t.test(name, async t => {
    const cluster = await SimCluster.start(options)
    await cluster.run(() => body(t, cluster))
  })
}

const twoPhases = { asyncCommit: false, onePc: false }
const numberOf = (value: Uint8Array | undefined): number => Number(value && fromUtf8(value))
const put = (client: KarstClient, value: number, ...keys: string[]): Promise<void> =>
  client.transact(txn => {
    for (const key of keys) txn.put(key, String(value))
  }, twoPhases)
const increment = (client: KarstClient): Promise<void> =>
  client.transact(async txn => {
    txn.put('counter', String(numberOf(await txn.get('counter')) + 1))
  }, twoPhases)

for (const packets of ['wait', 'lost'] as const)
  test(
    `a client of a PD leader that was paused loses no update, with packets that ${packets === 'lost' ? 'are lost' : packets}`,
    { members: 3 },
    async (t, cluster) => {
      const early = cluster.connection().client
      const late = cluster.connection().client
      await put(late, 0, 'counter')
      const { node, pd } = cluster.world.pdHosts.find(host => host.pd!.isLeader)!
      node.freeze(packets)
      await cluster.pause(3_000)
      await increment(early)
      // The request is sent first, so that the old leader reads it before it learns of its successor.
      for (const other of cluster.world.pdHosts) if (other.node !== node) other.node.pause()
      node.thaw()
      t.ok(pd!.hasLease)
      const added = increment(late)
      await cluster.pause(300)
      for (const other of cluster.world.pdHosts) other.node.resume()
      await added
      t.equal(numberOf(await early.snapshot().get('counter')), 2)
    },
  )

test('a client that was paused has lost its locks, and commits nothing under them', {}, async (t, cluster) => {
  const machine = cluster.machine()
  const paused = cluster.connection(machine).client
  const other = cluster.connection().client
  await put(other, 0, 'counter')
  const lock = await paused.lock('job', { ttlMs: 2_000 })
  const fenced = paused.begin({ fence: lock })
  fenced.put('result', 'late')
  const locking = paused.begin({ pessimistic: true, lockTtlMs: 2_000 })
  locking.put('counter', String(numberOf(await locking.getForUpdate('counter')) + 1))
  machine.node.freeze('wait')
  const next = await other.lock('job')
  await increment(other)
  machine.node.thaw()
  t.ok(lock.isHeld, 'by its own clock')
  await Promise.all([
    t.rejects(fenced.commit(), { code: 'LockLost' }),
    t.rejects(locking.commit(), { code: /TxnLost|WriteConflict/ }),
  ])
  t.same([await other.snapshot().get('result'), numberOf(await paused.snapshot().get('counter'))], [undefined, 1])
  await cluster.pause(2_000)
  t.same([lock.isHeld, next.isHeld, next.token > lock.token], [false, true, true])
})

test(
  'a snapshot that GC has passed during a pause of its client is refused',
  { pd: { gcLifeTimeMs: 2_000 } },
  async (t, cluster) => {
    const machine = cluster.machine()
    const paused = cluster.connection(machine).client
    const other = cluster.connection().client
    await put(other, 0, 'a')
    const snapshot = paused.snapshot()
    await snapshot.get('a')
    machine.node.freeze('wait')
    await put(other, 1, 'a')
    await cluster.pause(25_000)
    machine.node.thaw()
    await t.rejects(snapshot.get('a'), { code: 'TooOld' })
  },
)

test('no stale snapshot is served at a time that a paused PD has not reached', {}, async (t, cluster) => {
  const reader = cluster.connection().client
  const writer = cluster.connection().client
  await put(writer, 0, 'a', 'b')
  await cluster.pause(3_000)
  await reader.snapshot().get('a')
  const resume = cluster.freeze(cluster.world.pdHosts)
  const before = reader.snapshot(undefined, { agoMs: 2_000 })
  t.equal(numberOf(await before.get('a')), 0)
  await cluster.pause(8_000)
  // It would see the later commit in the keys that it reads after the pause, and not in the others.
  const madeUp = before.ts! + (9_700n << 18n)
  const reads = [reader.snapshot(madeUp).get('a'), reader.snapshot(undefined, { agoMs: 2_000 }).get('a')]
  await Promise.all(reads.map(read => t.rejects(read, { code: /Timeout|Unavailable/ })))
  t.equal(numberOf(await reader.snapshot(undefined, { agoMs: 19_000 }).get('a')), 0, 'an older one needs no PD')
  resume()
  await put(writer, 1, 'a', 'b')
  t.equal(numberOf(await before.get('b')), 0)
})

test("nor is one whose estimate is further ahead than the store's, after two pauses", {}, async (t, cluster) => {
  const reader = cluster.connection().client
  const writer = cluster.connection().client
  await put(writer, 0, 'a')
  await cluster.pause(3_000)
  await reader.snapshot().get('a')
  const resume = cluster.freeze(cluster.world.pdHosts)
  await cluster.pause(1_000)
  resume()
  for (let read = 0; read < 8; read++) await Promise.all([writer.snapshot().get('a'), cluster.pause(200)])
  cluster.freeze(cluster.world.pdHosts)
  await cluster.pause(4_000)
  await t.rejects(reader.snapshot(undefined, { agoMs: 2_000 }).get('a'), { code: /Timeout|Unavailable/ })
})

test('an open snapshot goes on reading while PD is paused', {}, async (t, cluster) => {
  const { client } = cluster.connection()
  await put(client, 0, 'a', 'b')
  const snapshot = client.snapshot()
  await snapshot.get('a')
  cluster.freeze(cluster.world.pdHosts)
  await cluster.pause(5_000)
  t.equal(numberOf(await snapshot.get('b')), 0)
})

test('a TTL does not end early when a store, or every server, is paused', {}, async (t, cluster) => {
  const { client } = cluster.connection()
  const { storeHosts, pdHosts } = cluster.world
  for (const paused of [...storeHosts.map(host => [host]), [...storeHosts, ...pdHosts]]) {
    const fromMs = cluster.nowMs
    await client.raw.put('session', '1', { ttlSeconds: 12 })
    const resume = cluster.freeze(paused)
    await cluster.pause(4_000)
    resume()
    await cluster.pause(fromMs + 10_000 - cluster.nowMs)
    t.equal(numberOf(await client.raw.get('session')), 1)
  }
  await cluster.pause(20_000)
  t.equal(await client.raw.get('session'), undefined)
})
