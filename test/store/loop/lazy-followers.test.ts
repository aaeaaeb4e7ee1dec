// Under a stream of writes, the followers that the quorum does not need get their entries in batches.
import t from 'tap'
import { MessageType } from '../../../src/raft/types.js'
import type { StoreConfig } from '../../../src/store/api.js'
import { defaultStoreConfig, storeLimits } from '../../../src/store/config.js'
import { Stores } from '../situation-kit.js'

const { lazyAppendMs } = defaultStoreConfig

class Streaming extends Stores {
  /** @returns the time that each put took */
  puts(count: number, value = 'v'): number[] {
    return Array.from({ length: count }, (_, at) => {
      const fromMs = this.world.nowMs
      this.mustPut(`k${at % 7}`, value)
      return this.world.nowMs - fromMs
    })
  }

  /** @returns by store, the appends with entries that so many puts cause */
  appends(count: number, value = 'v'): number[] {
    const sent = this.machines.map(() => 0)
    this.onSend = ({ to, message }) => {
      if (message.type === MessageType.Append && message.entries.length > 0) sent[to.storeId - 1]!++
    }
    this.puts(count, value)
    this.onSend = undefined
    return sent
  }

  lagOf(store: number): number {
    return this.infoOn(this.leader()!.id, 1)!.lastIndex - this.infoOn(store, 1)!.lastIndex
  }
}

function streaming(config: Partial<StoreConfig> = {}, count = 3): Streaming {
  const stores = new Streaming(count, config)
  stores.puts(50)
  return stores
}

t.test('single writes go to both followers at once, and so does a stream if the interval is 0', async t => {
  t.same(new Streaming(3).appends(10), [0, 10, 10])
  t.same(streaming({ lazyAppendMs: 0 }).appends(100), [0, 100, 100])
})

t.test('a stream goes to the next store at once, and to the other within the interval', async t => {
  const stores = streaming()
  const [, eager, lazy] = stores.appends(200)
  t.equal(eager, 200)
  t.ok(lazy! > 0 && lazy! < 40, `${lazy} appends`)
  stores.world.runFor(lazyAppendMs + 5)
  t.equal(stores.lagOf(3), 0)
  stores.mustAgree(t)
})

t.test('the last store sends to the first', async t => {
  const stores = streaming()
  stores.lead(1, 3)
  stores.puts(50)
  const [eager, lazy] = stores.appends(100)
  t.ok(eager === 100 && lazy! < 20, `${eager} and ${lazy} appends`)
})

t.test('of five voters two are lazy, and a learner never is', async t => {
  const stores = streaming({}, 6)
  for (const store of [4, 5, 6]) stores.addLearner(1, store)
  stores.mustAgree(t)
  stores.runOperator(
    stores.change(1, [4, 5], []),
    () => stores.region().peers.filter(({ role }) => role === 'voter').length === 5,
  )
  stores.world.runFor(1_000)
  stores.puts(600)
  t.same(
    stores.appends(100).map(count => count === 100),
    [false, true, true, false, false, true],
  )
})

t.test('what is withheld is limited in entries and in bytes', async t => {
  const stores = streaming({ lazyAppendMs: 1_000 })
  const lags = Array.from({ length: 300 }, () => stores.puts(1) && stores.lagOf(3))
  t.ok(
    Math.max(...lags) > 50 && Math.max(...lags) <= storeLimits.withheldProposalsMax + 2,
    `${Math.max(...lags)} entries`,
  )
  t.ok(stores.appends(10, 'v'.repeat(storeLimits.withheldBytesMax))[2]! >= 10)
})

t.test('a follower that falls silent delays a few writes by one interval each', async t => {
  const stores = streaming()
  stores.sever(1, 2, false)
  const slow = stores.puts(300).filter(ms => ms > 10)
  t.ok(slow.length <= 4 && Math.max(...slow) <= lazyAppendMs + 10, slow.join())
  t.equal(stores.figure('raft_followers_demoted_total'), 1)
  stores.cut.clear()
  stores.mustAgree(t)
})

t.test('a follower whose connection ends delays none', async t => {
  const stores = streaming()
  stores.sever(1, 2)
  t.same(
    stores.puts(100).filter(ms => ms > 10),
    [],
  )
})

t.test('a lazy follower takes the leadership at once when it is asked to', async t => {
  const stores = streaming({ lazyAppendMs: 1_000 })
  while (stores.lagOf(3) < 40) stores.puts(1)
  const fromMs = stores.world.nowMs
  stores.lead(1, 3)
  t.ok(stores.world.nowMs - fromMs < 60, `${stores.world.nowMs - fromMs} ms`)
})

t.test('acknowledged writes survive the leader while the lazy follower lacks them', async t => {
  const stores = streaming()
  while (stores.lagOf(3) < 3) stores.puts(1)
  stores.mustPut('last', 'acknowledged')
  t.ok(stores.lagOf(3) > 0)
  stores.kill(stores.on(1))
  t.equal(stores.elect().id, 2)
  t.equal(stores.mustGet('last'), 'acknowledged')
})

t.test('many regions with few writes each are a stream as well', async t => {
  const stores = new Streaming(3)
  const keys = Array.from({ length: 30 }, (_, at) => `r${String(at).padStart(2, '0')}`)
  for (const key of keys) stores.splitOff(key)
  const round = (): void => {
    for (const key of keys) stores.mustPut(key, 'v')
  }
  for (let at = 0; at < 14; at++) round()
  stores.world.runFor(lazyAppendMs + 5)
  stores.mustPut(keys[0]!, 'v')
  stores.world.runFor(10)
  const id = stores.at(keys[0]!)
  t.equal(stores.infoOn(1, id)!.lastIndex - stores.infoOn(3, id)!.lastIndex, 1)
})

t.test('entries leave the log cache when they are applied, and on the leader when all followers have them', async t => {
  const stores = streaming()
  const uncached = [0, 0, 0]
  for (const store of [1, 2, 3])
    stores.on(store).log!.uncache = (_, index) => {
      uncached[store - 1] = index
    }
  stores.isolate(3)
  stores.puts(50)
  stores.world.runFor(500)
  t.ok(uncached[0]! > 0 && uncached[0]! <= stores.infoOn(3, 1)!.lastIndex)
  t.equal(uncached[1], stores.infoOn(2, 1)!.applied)
})

t.test('a healthy follower is not demoted for being last with an entry that both were sent at once', async t => {
  const stores = new Stores(3)
  // Deliver in order, as a connection does. Otherwise a reordered append delays the eager follower by chance.
  stores.keeps = envelope => {
    stores.world.at(stores.world.nowMs + 0.7, () => {
      stores.on(envelope.to.storeId).store!.onRaft(envelope)
    })
    return true
  }
  // Every thirteenth write reaches the limit of withheld bytes.
  for (let at = 0; at < 2_000; at++) stores.mustPut('k', 'v'.repeat(20 << 10))
  t.equal(stores.on(1).store!.metrics()['raft_followers_demoted_total'], 0)
})
