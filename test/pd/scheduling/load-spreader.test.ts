/** PD spreads the load of busy stores. The stores are modelled, and slow: each serves 3,000 reads or 650 writes a second. */
import t from 'tap'
import { ModelLoad, type ModelClients } from '../../../src/sim/pd-model/model-load.js'
import { keysEnd } from '../../../src/sim/pd-model/model-region.js'
import { evenly } from '../../../src/sim/pd-model/model.js'
import { isLong, longOnly, rounds } from '../../long.js'
import { mib, minute, Model, rangeOf } from '../model-kit.js'

const uniform =
  (from = 0, to = 1): ModelClients['keyAt'] =>
  share =>
    1 + Math.floor((keysEnd - 2) * (from + share * (to - from)))
const reads = { keyAt: uniform(), writeShare: 0 }
const writes = { keyAt: uniform(), writeShare: 1 }
/** What one store can serve if it has a fair share of leaders and followers. */
const perStore = { reads: 3_000, writes: 3_000 / (3 + 2 * 0.8) }
/** Longer than a cooldown and a measurement. */
const watchedMs = rounds(100_000, 10 * minute)

/** Each zone stands for a node. @param regions  they start on the first three stores, unless there is one for each store */
function cluster(zones: string, regions = 1, config = {}): { readonly model: Model; readonly load: ModelLoad } {
  const model = new Model(zones.split(''), config)
  model.fill(regions, regions < zones.length ? () => model.first.slice(0, 3) : evenly(model.first), 16 * mib)
  const load = new ModelLoad(model)
  model.run(11_000)
  return { model, load }
}

const changesIn = (model: Model, ms: number): readonly number[] => {
  const regions = model.regions.length
  return [model.movesIn(ms).length, model.regions.length - regions]
}

for (const [name, clients] of Object.entries({ reads, writes })) {
  for (const zones of isLong || clients === writes ? ['abc', 'abcabcabcabc'] : ['abc']) {
    t.test(`${name} of one region use ${zones.length} stores within a minute, and then nothing moves`, async t => {
      const { model, load } = cluster(zones)
      load.clients = [clients]
      model.run(minute)
      const share = load.rates[0]! / zones.length / perStore[name as keyof typeof perStore]
      t.ok(share > 0.85, `${share} of the ideal rate`)
      model.run(rounds(1, 2) * minute)
      t.ok(model.regions.length <= 2 * zones.length, `${model.regions.length} regions`)
      t.ok(
        model.regions.every(
          region => new Set(region.peers.map(peer => model.groups.storeOf(peer).labels.zone)).size === 3,
        ),
      )
      t.same(changesIn(model, watchedMs), [0, 0])
    })
  }
}

t.test(
  'the followers of a hot region get no more of its parts because following is cheaper than PD assumes',
  async t => {
    const { model, load } = cluster('abcabcabcabc')
    load.writeCost = { leader: 3, follower: 0.4 }
    load.busyExponent = 1
    load.clients = [writes]
    model.until('the load is spread', () => model.stores.every(store => store.requests > 0), minute)
    const requests = model.stores.map(store => Math.round(store.requests))
    t.ok(Math.max(...requests) < 1.3 * Math.min(...requests), requests.join())
  },
)

t.test('a move that a brief stall cancels is tried again', async t => {
  const { model, load } = cluster('abcabc')
  model.groups.snapshotBytesPerSecond = mib
  load.clients = [reads]
  model.until('replicas are moving', () => model.movesOf('replica').length > 0, minute)
  const { operators } = model.pd.leadership
  for (const { operator } of operators.all()) operators.cancel(operator.regionId, 'the store is slow')
  model.run(8_000)
  t.same([model.leaders, model.regions.length], [[1, 1, 1, 1, 1, 1], 6])
})

t.test('skewed keys are divided by their load', async t => {
  const { model, load } = cluster('abcabc')
  load.clients = [{ keyAt: share => uniform()(share ** 3, 0), writeShare: 0 }]
  model.run(minute)
  t.ok(load.rates[0]! > 0.85 * 6 * perStore.reads, `${load.rates[0]} requests/s`)
})

t.test('a node that joins a saturated cluster gets its share', async t => {
  const { model, load } = cluster('abcabc')
  load.clients = [writes]
  model.run(minute)
  for (const zone of 'dd') model.addStore({ zone })
  model.run(1.5 * minute)
  t.ok(load.rates[0]! > 0.85 * 8 * perStore.writes, `${load.rates[0]} requests/s`)
})

t.test('a store that must hold every region leads less, and so does a slow one', async t => {
  const { model, load } = cluster('abcbc')
  load.clients = [writes]
  model.run(3 * minute)
  t.ok(load.rates[0]! > 0.85 * 5 * perStore.writes, `${load.rates[0]} requests/s`)
  const slow = cluster('abc')
  slow.load.capacityOf = store => (store === slow.model.first[1] ? 1_000 : 3_000)
  slow.load.clients = [reads]
  slow.model.run(4 * minute)
  t.ok(slow.load.rates[0]! > 0.8 * 7_000, `${slow.load.rates[0]} requests/s`)
  t.same(changesIn(slow.model, watchedMs), [0, 0])
})

t.test('one hot key and appends are neither split nor passed around', async t => {
  for (const keyAt of [() => 7_000, (share: number, nowMs: number) => nowMs + Math.floor(1_000 * share)]) {
    const { model, load } = cluster('abcabc')
    load.clients = [{ keyAt, writeShare: 1 }]
    t.same(changesIn(model, watchedMs), [0, 0])
  }
})

t.test('a hot key is parted from the load around it, once', async t => {
  const { model, load } = cluster('abcabc')
  load.clients = [{ keyAt: share => uniform()(share < 0.3 ? share : share < 0.7 ? 0.3 : share, 0), writeShare: 0 }]
  model.run(3 * minute)
  t.ok(load.rates[0]! > (0.8 * perStore.reads) / 0.4, `${load.rates[0]} requests/s`)
  t.same(changesIn(model, watchedMs), [0, 0])
})

t.test('an evenly saturated cluster is left alone, even if its requests differ in cost', async t => {
  const { model, load } = cluster('abc', 3)
  load.clients = [1, 3, 20].map((cost, at) => ({
    keyAt: uniform(at / 3 + 0.01, (at + 1) / 3 - 0.01),
    writeShare: 0,
    cost,
  }))
  t.same(changesIn(model, watchedMs), [0, 0])
})

/** Under thousands of requests in flight, the stores with less load fill their time with small batches. */
function unevenlyBusy(clients: ModelClients): ReturnType<typeof cluster> {
  const { model, load } = cluster('abcabcabcabc', 36)
  load.busyExponent = 0.05
  load.clients = [
    { ...clients, keyAt: share => uniform()(share < 0.06 ? share / 3 : 0.02 + ((share - 0.06) * 0.98) / 0.94, 0) },
  ]
  model.run(8_000)
  return { model, load }
}

t.test('among stores that are all busy, the one whose reads queue is relieved', async t => {
  const { model, load } = unevenlyBusy(reads)
  t.ok(model.stores.every(store => store.busyPercent! > 95))
  const before = load.rates[0]! / (12 * perStore.reads)
  model.run(2 * minute)
  const after = load.rates[0]! / (12 * perStore.reads)
  t.ok(before < 0.75 && after > 0.95, `from ${before} to ${after} of the capacity`)
  t.same(changesIn(model, watchedMs), [0, 0])
})

/** Every 3 s the speed of all stores changes, by up to this share. One of them is a little slower than the others, and has the queue. */
function fluctuate({ model, load }: ReturnType<typeof cluster>, swing: number): void {
  let speed = 1
  let slowest = model.first[0]
  const change = (): void => {
    speed = 1 - model.random.between(0, swing)
    slowest = model.first[model.random.below(model.first.length)]!
    model.time.after(3_000, change)
  }
  change()
  // Stores that become busy together report together, until their timers drift apart.
  model.time.after(25_000, () => {
    for (const store of model.stores) store.heartbeatAtMs = model.time.now + model.random.below(5_000)
  })
  load.busyExponent = 0.05
  load.capacityOf = store => 3_000 * speed * (store === slowest ? 0.9 : 1)
}

for (const swing of [...longOnly(0.4), 0.8]) {
  t.test(
    `an even load stays in place while its rate swings by ${swing}, although the stores report at different times`,
    async t => {
      const even = cluster('abcabcabcabc', 36)
      fluctuate(even, swing)
      even.load.clients = [reads]
      t.same(changesIn(even.model, 2 * watchedMs), [0, 0])
    },
  )

  t.test(`one region is spread while its rate swings by ${swing}, and then nothing moves`, async t => {
    const { model, load } = cluster('abcabc')
    fluctuate({ model, load }, swing)
    load.clients = [reads]
    model.run(minute)
    const requests = model.stores.map(store => store.requests)
    t.ok(Math.max(...requests) < 1.15 * Math.min(...requests), requests.join())
    t.same(changesIn(model, watchedMs), [0, 0])
  })

  t.test(`a node that joins gets its share while the rate swings by ${swing}`, async t => {
    for (const clients of [reads, writes]) {
      const { model, load } = cluster('abc', 12)
      fluctuate({ model, load }, swing)
      load.clients = [clients]
      model.run(minute)
      model.addStore({ zone: 'd' })
      model.run(2 * minute)
      const requests = model.stores.map(store => Math.round(store.requests))
      t.ok(Math.min(...requests) > 0.5 * Math.max(...requests), requests.join())
    }
  })
}

t.test('written regions are not split for a queue alone', async t => {
  t.same(changesIn(unevenlyBusy(writes).model, watchedMs), [0, 0])
})

t.test('stores that are all over 90% busy are left alone if they report no queues', async t => {
  const { model, load } = cluster('abc', 3)
  load.reportsQueues = false
  load.clients = [
    { keyAt: share => uniform()(share < 0.37 ? share / 1.11 : 1 / 3 + (share - 0.37) / 0.945, 0), writeShare: 0 },
  ]
  t.same(changesIn(model, watchedMs), [0, 0])
  t.ok(model.stores.every(store => store.busyPercent! > 90))
})

t.test('a small difference in size waits while stores are busy, and a large one does not', async t => {
  for (const [regionMib, isMovedUnderLoad] of [
    [2, false],
    [96, true],
  ] as const) {
    const model = new Model('abcabc'.split(''))
    model.steer('pause', 'balance-leader')
    model.steer('pause', 'balance-region')
    model.fill(24, at => (at < 6 ? evenly(model.first)(at) : model.first.slice(0, 3)), regionMib * mib)
    const load = new ModelLoad(model)
    load.clients = [{ keyAt: uniform(0, 0.245), writeShare: 0 }]
    const moves = (ms: number): number => model.movesIn(ms).filter(move => move.of === 'replica').length
    model.run(15_000)
    model.steer('resume', 'balance-region')
    t.equal(moves(watchedMs) > 0, isMovedUnderLoad, `regions of ${regionMib} MiB`)
    load.clients = []
    model.run(5 * minute)
    const counts = model.first.map(
      ({ storeId }) => model.regions.filter(one => one.peers.some(peer => peer.storeId === storeId)).length,
    )
    t.ok(rangeOf(counts) <= 5, `even once the load has ended: ${counts.join(', ')}`)
  }
})

t.test('the stores that a read load has been spread to get no small followers while they are busy', async t => {
  const { model, load } = cluster('abcabcabcabc')
  load.clients = [reads]
  model.until('the load is spread', () => model.stores.every(store => store.requests > 0), minute)
  for (const region of model.regions) model.groups.split(region)
  model.run(10_000)
  t.same(changesIn(model, watchedMs), [0, 0])
})

t.test('nothing happens for a short burst, for a store that is not busy, or while the scheduler is paused', async t => {
  const { model, load } = cluster('abc')
  load.clients = [reads]
  model.run(6_000)
  load.clients = [{ ...reads, rateMax: 1_000 }]
  t.same(changesIn(model, minute), [0, 0])
  model.steer('pause', 'balance-hot-region')
  load.clients = [reads]
  t.same(changesIn(model, minute), [0, 0])
  t.equal(model.regions.length, 1)
})

t.test('leaders stay where the placement rules want them', async t => {
  const { model, load } = cluster('abcabc')
  model.setRules(['leader', 1, 'a'], ['follower', 2, 'b', 'c'])
  load.clients = [reads]
  model.run(2 * minute)
  t.same(
    model.stores.map(store => Math.round(store.requests / perStore.reads)),
    [1, 0, 0, 1, 0, 0],
  )
  t.equal(model.regions.length, 2)
})

t.test('the parts are merged only after the load has ended', async t => {
  const { model, load } = cluster('abcabc', 1, { splitMergeIntervalMs: minute })
  load.capacityOf = () => 300
  load.clients = [{ ...reads, rateMax: 400 }]
  model.run(minute)
  t.equal(model.stores.filter(store => store.requests > 0).length, 6)
  t.same(changesIn(model, watchedMs), [0, 0])
  load.clients = []
  t.ok(model.until('the regions are merged', () => model.regions.length === 1, 5 * minute))
})

t.test('a light load keeps small regions from merging only on slow stores, and PD says so', async t => {
  const mergedWith = (capacity: number): Model => {
    const model = new Model(3, { splitMergeIntervalMs: 30_000 })
    model.fill(12, evenly(model.first), mib)
    const load = new ModelLoad(model)
    load.capacityOf = () => capacity
    load.clients = [{ ...reads, rateMax: 120 }]
    model.run(2 * minute)
    return model
  }
  t.equal(mergedWith(100_000).regions.length, 1)
  const slow = mergedWith(300)
  t.equal(slow.regions.length, 12)
  t.match(
    JSON.stringify(slow.explain('region', slow.regions[0]!.regionId)),
    /merge: its requests take \d+% of its leader's time/,
  )
})
