/** The work of the change stream in regions without commits. */
import t from 'tap'
import { physicalOf } from '../../../src/common/ids.js'
import { DrawnKnobs, fixedKnobs } from '../../../src/sim/drawn-knobs.js'
import type { ConsumerKind } from '../../../src/txn/stream/api.js'
import { SubscribedRegion } from '../../../src/txn/stream/subscribed-region.js'
import { key, put, TxnStores } from '../stores.js'
import { Consumer, nameOf } from './consumer.js'

class FourAreMany extends DrawnKnobs {
  override readonly forNode = () => fixedKnobs({ 'txn.stream.stepped-regions': 4 })
}

/** Subscribes to four regions. All transactions are in the last one. */
function subscribeToAll(kind: ConsumerKind) {
  const stores = new TxnStores(3, {}, undefined, undefined, new FourAreMany(0))
  const { cluster } = stores
  const { world } = cluster
  cluster.link()
  const regions = ['b', 'c', 'd'].flatMap(name => cluster.mustSplit(name).slice(0, 1)).concat(cluster.region())
  world.runFor(15_000)
  const consumer = new Consumer(stores.txnsOf(cluster.leader()!).changes, kind)
  const all = regions.map(region => consumer.subscribe(region, stores.now()))
  world.runFor(2_000)
  return { stores, world, consumer, idle: all.slice(0, -1), written: all.at(-1)! }
}

t.test('a log backup of many regions advances each once a second, in the first round of that second', async t => {
  const { stores, world, consumer, idle } = subscribeToAll('backup')
  const seen: number[] = []
  consumer.onEvent = received => void (received === idle[0] && seen.push(physicalOf(received.resolvedTs)))
  world.runFor(9_000)
  t.equal(seen.length, 9)
  t.ok(seen.every(ms => ms % 1_000 <= 300) && physicalOf(stores.now()) - seen.at(-1)! < 1_300, seen.join())
  consumer.check()
})

t.test('a region that a lock has held back advances in the next round, without the others', async t => {
  const { stores, world, consumer, idle, written } = subscribeToAll('backup')
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('a', '1')], { lockTtl: 600_000n }))
  const secondOf = ({ resolvedTs }: typeof written): number => Math.floor(physicalOf(resolvedTs) / 1_000)
  t.ok(world.until(() => secondOf(idle[0]!) > Math.floor(physicalOf(startTs) / 1_000), 2_000))
  const stepTs = idle[0]!.resolvedTs
  t.ok(secondOf(written) < secondOf(idle[0]!))
  stores.must('KvCommit', { keys: [key('a')], startTs, commitTs: stores.now() })
  t.ok(world.until(() => written.resolvedTs > stepTs, 310))
  t.strictSame([written.changes.map(nameOf), idle[0]!.resolvedTs], [['a'], stepTs])
  consumer.check()
})

t.test('the regions of a feed advance in every round, and a commit costs nothing in the others', async t => {
  const { stores, world, consumer, idle, written } = subscribeToAll('feed')
  const rounds = consumer.batchSizes.length
  world.runFor(1_000)
  t.strictSame(consumer.batchSizes.slice(rounds), new Array<number>(10).fill(4))

  const { prototype } = SubscribedRegion
  const original = Object.getOwnPropertyDescriptor(prototype, 'isWaiting')!
  const visited = new Set<number>()
  t.teardown(() => void Object.defineProperty(prototype, 'isWaiting', original))
  Object.defineProperty(prototype, 'isWaiting', {
    get(this: typeof prototype): unknown {
      visited.add(this.led.region.regionId)
      return original.get!.call(this)
    },
  })
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('a', '1')]))
  const commitTs = stores.now()
  stores.must('KvCommit', { keys: [key('a')], startTs, commitTs })
  t.ok(world.until(() => written.resolvedTs >= commitTs, 20) && idle[0]!.resolvedTs < commitTs)
  t.strictSame([...visited], [written.region.regionId])
  consumer.check()
})
