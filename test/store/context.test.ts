// What a request may say beside its region: whom it means, how urgent it is, who may answer. The store's door judges all of it.
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/bytes.js'
import type { ServerError } from '../../src/common/errors.js'
import { storeId, term, ts } from '../../src/common/ids.js'
import { BatchOp, Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { noExtras } from '../../src/wire/context.js'
import type { RequestContext, RequestExtras } from '../../src/wire/messages.js'
import { StoreCluster } from './kit.js'
import type { Machine } from './kit.js'

const key = { start: utf8('k'), end: emptyBytes, single: true }
type Outcome = ServerError | 'ok' | undefined

class Endpoint {
  readonly cluster: StoreCluster
  readonly leader: Machine

  constructor(config = {}) {
    this.cluster = new StoreCluster(3, 1, config)
    this.cluster.bootstrap(3)
    this.leader = this.cluster.elect()
  }

  context(extras: Partial<RequestExtras>): RequestContext {
    return { ...this.cluster.context(this.cluster.region()), extras: { ...noExtras, ...extras } }
  }

  read(extras: Partial<RequestExtras>, at = this.leader): Outcome {
    const heard: { outcome?: Outcome } = {}
    at.store!.read(this.context(extras), key, result => { heard.outcome = result.ok ? 'ok' : result.error })
    this.cluster.world.until(() => heard.outcome !== undefined, 5_000)
    return heard.outcome
  }

  /** @returns what it hears later, or undefined */
  write(extras: Partial<RequestExtras>, bytes = 1): { outcome?: Outcome } {
    const heard: { outcome?: Outcome } = {}
    const records = new BatchWriter().add(BatchOp.Put, Cf.Default, key.start, new Uint8Array(bytes)).finish()
    this.leader.store!.write(this.context(extras), key, records, result => { heard.outcome = result.ok ? 'ok' : result.error })
    return heard
  }
}

t.test('a request with another store, term or key layout gets an error', t => {
  const door = new Endpoint()
  const { id } = door.leader
  const leads = term(door.cluster.term(door.leader))
  t.equal(door.read({ storeId: id, term: leads, apiVersion: 2 }), 'ok')
  t.same(door.read({ storeId: storeId(77) }), { kind: 'StoreNotMatch', requestStoreId: 77, actualStoreId: id })
  t.same(door.read({ term: term(leads - 1) }), { kind: 'StaleCommand' }, 'the leadership that it knew is over')
  t.match(door.read({ apiVersion: 1 }), { kind: 'InvalidArgument', reason: /API version 2/ })
  t.same(door.write({ term: term(leads - 1) }).outcome, { kind: 'StaleCommand' }, 'writes go through the same door')
  t.end()
})

t.test('only leaders serve reads: a follower names its leader, and refuses stale reads without a safe timestamp', t => {
  const door = new Endpoint()
  const follower = door.cluster.machines.find(machine => machine !== door.leader)!
  t.equal(door.read({ readMode: 'replica' }), 'ok')
  t.match(door.read({ readMode: 'replica' }, follower), { kind: 'NotLeader', leader: { storeId: door.leader.id } })
  for (const machine of [door.leader, follower]) {
    t.same(door.read({ readMode: 'stale' }, machine), { kind: 'DataIsNotReady', regionId: 1, peerId: 0, safeTs: ts(0n) })
  }
  t.end()
})

t.test('low-priority requests are refused when half of the in-flight limit is used', t => {
  const door = new Endpoint({ writesPendingBytesMax: 10_000 })
  const first = door.write({}, 6_000)
  t.match(door.write({ priority: 'low' }).outcome, { kind: 'ServerIsBusy', reason: /too many bytes/ })
  const urgent = [door.write({ priority: 'normal' }), door.write({ priority: 'high' })]
  door.cluster.world.until(() => urgent.every(one => one.outcome !== undefined), 5_000)
  t.same([first, ...urgent].map(one => one.outcome), ['ok', 'ok', 'ok'])
  const later = door.write({ priority: 'low' })
  door.cluster.world.until(() => later.outcome !== undefined, 5_000)
  t.equal(later.outcome, 'ok')
  t.end()
})
