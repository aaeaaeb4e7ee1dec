// What a request may say beside its region: whom it means, how urgent it is, who may answer. The store validates all of it.
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import type { ServerError } from '../../src/common/errors.js'
import { storeId, term, ts } from '../../src/common/ids.js'
import { BatchOp, Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { noExtras } from '../../src/wire/context.js'
import type { RequestContext, RequestExtras } from '../../src/wire/messages.js'
import { StoreCluster, type Machine } from './kit.js'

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
    at.store!.read(this.context(extras), key, result => {
      heard.outcome = result.ok ? 'ok' : result.error
    })
    this.cluster.world.until(() => heard.outcome !== undefined, 5_000)
    return heard.outcome
  }

  /** @returns what it hears later, or undefined */
  write(extras: Partial<RequestExtras>, bytes = 1): { outcome?: Outcome } {
    const heard: { outcome?: Outcome } = {}
    const records = new BatchWriter().add(BatchOp.Put, Cf.Default, key.start, new Uint8Array(bytes)).finish()
    this.leader.store!.write(this.context(extras), key, records, result => {
      heard.outcome = result.ok ? 'ok' : result.error
    })
    return heard
  }
}

t.test('a request with another store, term or key layout gets an error', t => {
  const endpoint = new Endpoint()
  const { id } = endpoint.leader
  const leads = term(endpoint.cluster.term(endpoint.leader))
  t.equal(endpoint.read({ storeId: id, term: leads, apiVersion: 2 }), 'ok')
  t.same(endpoint.read({ storeId: storeId(77) }), { kind: 'StoreNotMatch', requestStoreId: 77, actualStoreId: id })
  t.same(endpoint.read({ term: term(leads - 1) }), { kind: 'StaleCommand' }, 'the leadership that it knew is over')
  t.match(endpoint.read({ apiVersion: 1 }), { kind: 'InvalidArgument', reason: /API version 2/ })
  t.same(endpoint.write({ term: term(leads - 1) }).outcome, { kind: 'StaleCommand' }, 'writes get the same check')
  t.end()
})

t.test('only leaders serve reads: a follower names its leader, and refuses stale reads without a safe timestamp', t => {
  const endpoint = new Endpoint()
  const follower = endpoint.cluster.machines.find(machine => machine !== endpoint.leader)!
  t.equal(endpoint.read({ readMode: 'replica' }), 'ok')
  t.match(endpoint.read({ readMode: 'replica' }, follower), {
    kind: 'NotLeader',
    leader: { storeId: endpoint.leader.id },
  })
  for (const machine of [endpoint.leader, follower]) {
    t.same(endpoint.read({ readMode: 'stale' }, machine), {
      kind: 'DataIsNotReady',
      regionId: 1,
      peerId: 0,
      safeTs: ts(0n),
    })
  }
  t.end()
})

t.test('low-priority requests are refused when half of the in-flight limit is used', t => {
  const endpoint = new Endpoint({ writesPendingBytesMax: 10_000 })
  const first = endpoint.write({}, 6_000)
  t.match(endpoint.write({ priority: 'low' }).outcome, { kind: 'ServerIsBusy', reason: /too many bytes/ })
  const urgent = [endpoint.write({ priority: 'normal' }), endpoint.write({ priority: 'high' })]
  endpoint.cluster.world.until(() => urgent.every(one => one.outcome !== undefined), 5_000)
  t.same(
    [first, ...urgent].map(one => one.outcome),
    ['ok', 'ok', 'ok'],
  )
  const later = endpoint.write({ priority: 'low' })
  endpoint.cluster.world.until(() => later.outcome !== undefined, 5_000)
  t.equal(later.outcome, 'ok')
  t.end()
})
