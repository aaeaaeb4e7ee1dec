import t from 'tap'
import type { Region } from '../../src/common/cluster/region.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { regionId } from '../../src/common/ids.js'
import { LeaseOverlapOracle } from '../../src/sim/oracles/lease-overlap.js'

const overlap = { message: /./, rule: 'no two replicas hold a lease for the same key' }

const region = (id: number, start: string, end: string): Region => ({
  regionId: regionId(id),
  startKey: utf8(start),
  endKey: utf8(end),
  epoch: { confVer: 1, version: 1 },
  peers: [],
})
const whole = region(1, '', '')
const left = region(2, '', 'm')
const right = region(1, 'm', '')

class Holder {
  leases: readonly Region[] = []
  readonly node = { name: 'store', isAlive: true, eventsRun: 0 }
  readonly store = { leasedRegions: (): readonly Region[] => this.leases }
}

class TwoStores {
  readonly first = new Holder()
  readonly second = new Holder()
  readonly #oracle = new LeaseOverlapOracle()

  /** Runs an event on a store, after which it holds these leases. */
  run(holder: Holder, ...leases: readonly Region[]): void {
    holder.leases = leases
    holder.node.eventsRun++
    this.#oracle.afterEvent([this.first, this.second])
  }
}

t.test('neighbours may hold leases, until one grows over the other', async t => {
  const stores = new TwoStores()
  stores.run(stores.first, right)
  stores.run(stores.second, left)
  t.throws(() => stores.run(stores.first, whole), overlap)
})

t.test('two regions of one store may not overlap', async t => {
  const stores = new TwoStores()
  stores.run(stores.first, whole)
  t.throws(() => stores.run(stores.first, whole, left), overlap)
})

t.test('a lease that expired between events does not count, until it is renewed', async t => {
  const stores = new TwoStores()
  stores.run(stores.first, whole)
  stores.first.leases = []
  stores.run(stores.second, whole)
  t.throws(() => stores.run(stores.first, whole), overlap)
})

t.test('a dead process holds no lease', async t => {
  const stores = new TwoStores()
  stores.run(stores.first, whole)
  stores.first.node.isAlive = false
  t.doesNotThrow(() => stores.run(stores.second, whole))
})
