// The safety rules of a store's leases, one at a time (docs/design/store-leases.md). Each of test/injected-bugs/lease-rule-* removes one.
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { logIndex, peerId, regionId, storeId, term } from '../../../src/common/ids.js'
import { message } from '../../../src/raft/message.js'
import { EntryType, MessageType } from '../../../src/raft/types.js'
import type { RpcHandlerContext } from '../../../src/transport/api.js'
import {
  decodeLease,
  encodeLease,
  isLeaseEnvelope,
  releaseOf,
  type LeaseHeartbeat,
  type LeaseResponse,
  type Notice,
} from '../../../src/wire/lease-heartbeat.js'
import type { RaftEnvelope } from '../../../src/wire/messages.js'
import { grantsVote, LeasedStores, noticesIn } from './kit.js'

type Body = LeaseHeartbeat | LeaseResponse

const isRaft = (one: RaftEnvelope): boolean => !isLeaseEnvelope(one)
const sealed = (from: number, to: number, body: Body): RaftEnvelope =>
  encodeLease({ from: storeId(from), to: storeId(to) }, body)

/** Waits for the next lease message on a link. */
function next(stores: LeasedStores, from: number, to: number, cause = (): void => {}): Body {
  const sent: RaftEnvelope[] = []
  stores.onSend = one => {
    if (isLeaseEnvelope(one) && one.from.storeId === from && one.to.storeId === to) sent.push(one)
  }
  cause()
  stores.must('a lease message', () => sent.length > 0)
  return decodeLease(sent[0]!)!
}

/** Sends one notice, in a new session. @returns whether the response accepts it */
function accepts(stores: LeasedStores, from: number, notice: Notice, to = 2): boolean {
  const first = { ...(next(stores, 1, 3) as LeaseHeartbeat), session: 7, sequence: 1, epoch: 0, notices: [] }
  const send = (heartbeat: LeaseHeartbeat): LeaseResponse =>
    next(stores, to, from, () => stores.deliver([sealed(from, to, heartbeat)])) as LeaseResponse
  return send({ ...first, sequence: 2, epoch: send(first).epoch, notices: [notice] }).refused.length === 0
}

/** The notice with which the leader of region 1 requests the promise of store 2. */
const noticeOf = (stores: LeasedStores): Notice => ({
  regionId: regionId(1),
  leader: peerId(11),
  follower: peerId(12),
  term: term(stores.term(stores.on(1))),
  commit: logIndex(0),
})

/** Stores in which the lease of store 1 rests on the promise of store 2 alone. */
function pair(): LeasedStores {
  const stores = new LeasedStores()
  stores.isolate(3)
  stores.watch(2_500)
  if (stores.holders().join() !== '1') throw new Error('store 1 has no lease')
  return stores
}

// --- the store that gives support -------------------------------------------------------------------------------------

t.test('a notice of a withdrawn epoch gets no promise, which no leader would ever release', async t => {
  // The second region keeps the heartbeats of the session going.
  const stores = new LeasedStores(['m'])
  const late: RaftEnvelope[] = []
  stores.onSend = one => void (noticesIn(one).length > 0 && late.push(one))
  stores.mustPut('z', 'v')
  stores.watch(500)
  stores.onSend = undefined
  // The leader of region 1 loses its quorum, and releases its followers. Then the epochs end.
  stores.hold(isRaft)
  stores.put(stores.on(1), 'z', 'v')
  stores.must('the step-down', () => stores.leader() === undefined)
  stores.watch(300)
  stores.hold(() => true)
  stores.watch(1_200)
  t.strictSame([late.length, stores.figure('store_lease_withdrawals_total')], [2, 2])
  stores.deliver(late)
  stores.hold(isRaft)
  stores.watch(500)
  stores.keeps = undefined
  stores.watch(5_000)
  t.equal(stores.holders().length, 1)
})

t.test('a release that a later heartbeat has overtaken ends no promise', async t => {
  const stores = pair()
  const heartbeat = next(stores, 1, 2) as LeaseHeartbeat
  stores.watch(300)
  stores.deliver([sealed(1, 2, { ...heartbeat, notices: [releaseOf(regionId(1))] })])
  stores.watch(800)
  t.strictSame([stores.holders(), grantsVote(stores)], [[1], false])
})

t.test("another store's release ends no promise, and neither does the end of its epoch", async t => {
  const stores = pair()
  accepts(stores, 3, releaseOf(regionId(1)))
  stores.watch(1_500)
  t.strictSame([stores.holders(), grantsVote(stores)], [[1], false])
})

t.test('an epoch that ends just after a heartbeat leaves a guard that outlasts its support', async t => {
  const stores = pair()
  next(stores, 2, 1)
  stores.watch(2)
  stores.sever(1, 2)
  stores.deliver([sealed(1, 2, { ...(next(stores, 1, 2) as LeaseHeartbeat), session: 7 })])
  t.strictSame([stores.holders(), grantsVote(stores)], [[1], false])
})

t.test("a promise comes only from the addressed replica, and goes only to its leader's store", async t => {
  const stores = new LeasedStores()
  const notice = noticeOf(stores)
  t.ok(accepts(stores, 1, notice))
  t.notOk(accepts(new LeasedStores(), 1, { ...notice, follower: peerId(99) }), 'an earlier or later replica')
  t.notOk(accepts(new LeasedStores(), 1, { ...notice, regionId: regionId(99) }), 'no replica')
  t.notOk(accepts(new LeasedStores(), 3, notice), "another store's support would keep the promise")
})

t.test('an uninitialized replica gives no promise, because a split would replace it without one', async t => {
  const stores = new LeasedStores([], 4)
  const notice = { ...noticeOf(stores), follower: peerId(14) }
  const region = stores.region()
  const to = { peerId: notice.follower, storeId: storeId(4), role: 'voter' } as const
  const sent = message({ type: MessageType.Heartbeat, from: 11, to: 14, term: notice.term })
  stores.deliver([{ ...region, from: region.peers[0]!, to, message: sent, isTombstone: false }])
  t.strictSame([stores.infoOn(4, 1)?.term, accepts(stores, 1, notice, 4)], [notice.term, false])
})

t.test('a store gives no support until a restart would keep its guard', async t => {
  const stores = pair()
  stores.on(2).disk.syncMs = 2_000
  Object.assign(stores.config, { leaseTicks: 9 })
  stores.restart(2)
  stores.watch(900)
  t.strictSame(stores.holders(), [])
})

t.test('unsafe recovery withdraws the epoch before it drops the frozen source of a merge', async t => {
  const stores = new LeasedStores(['m'])
  const source = stores.at('a')
  const { version } = stores.region(source).epoch
  stores.hold(one => one.regionId === 1)
  stores.runOperator(
    { kind: 'mergeRegion', ...stores.placeOf(source), target: regionId(1) },
    () => stores.infoOn(2, source)!.region.epoch.version > version,
  )
  const { epoch } = next(stores, 2, 1)
  const { lastIndex } = stores.infoOn(2, source)!
  const results: boolean[] = []
  stores
    .on(2)
    .store!.unsafeRecovery.carryOut(
      { regionId: regionId(source), action: 'drop', lastIndex, version: 0, bounds: [] },
      ({ ok }) => void results.push(ok),
      {} as RpcHandlerContext,
    )
  t.strictSame([results, next(stores, 2, 1).epoch === epoch], [[true], false])
})

// --- the store that receives support ----------------------------------------------------------------------------------

t.test('a promise that was forgotten in a restart counts only once its notice is accepted again', async t => {
  const stores = pair()
  // Responses to the later heartbeats arrive, which say nothing of the lost notices.
  stores.hold(one => isRaft(one) || noticesIn(one).length > 0)
  stores.restart(2)
  stores.watch(800)
  t.strictSame([stores.holders(), grantsVote(stores)], [[], true])
})

t.test('a notice that arrives in a new epoch is not granted, although the response does not refuse it', async t => {
  const stores = pair()
  const held = stores.hold(one => noticesIn(one).length > 0)
  stores.mustPut('a', 'v')
  stores.must('a notice', () => held.length > 0)
  stores.restart(2)
  stores.deliver(held)
  stores.hold(one => isRaft(one) || noticesIn(one).length > 0)
  stores.watch(800)
  t.strictSame(stores.holders(), [])
})

t.test('a refused promise stops counting, even if it was granted before', async t => {
  const stores = pair()
  stores.hold(one => one.to.storeId === 1)
  stores.deliver([sealed(2, 1, { ...(next(stores, 2, 1) as LeaseResponse), refused: [regionId(1)] })])
  t.strictSame(stores.holders(), [])
})

t.test("support counts from the heartbeat, for the shorter of the lease and the follower's guard", async t => {
  /** The time for which the lease lasts after a response, which has waited for 200 ms. */
  const leaseMs = (change: (response: LeaseResponse) => Partial<LeaseResponse>): number => {
    const stores = pair()
    stores.hold(one => one.to.storeId === 1)
    const response = next(stores, 2, 1) as LeaseResponse
    stores.watch(200)
    stores.deliver([sealed(2, 1, { ...response, ...change(response) })])
    const fromMs = stores.world.nowMs
    stores.must('the end of the lease', () => stores.holders().length === 0)
    return Math.round((stores.world.nowMs - fromMs) / 100) * 100
  }
  t.equal(
    leaseMs(() => ({})),
    300,
  )
  t.equal(
    leaseMs(() => ({ guardMs: 300 })),
    100,
  )
  t.equal(
    leaseMs(({ sentMs }) => ({ sentMs: sentMs + 60_000 })),
    500,
    'no heartbeat was sent in the future',
  )
  t.equal(
    leaseMs(() => ({ session: 7 })),
    100,
    'a response of another session, whose times have another origin, adds nothing to the previous support',
  )
})

t.test('a response that is overtaken, or that answers no heartbeat, does not disturb the support', async t => {
  const stores = pair()
  const response = next(stores, 2, 1) as LeaseResponse
  stores.watch(1_000)
  for (const sequence of [response.sequence, response.sequence + 1_000]) {
    stores.deliver([sealed(2, 1, { ...response, sequence })])
    t.strictSame(stores.holders(), [1])
  }
})

// --- the commit index of a notice -------------------------------------------------------------------------------------

t.test("a notice does not commit the entries that remain in a follower's log from an earlier leader", async t => {
  const stores = new LeasedStores()
  stores.isolate(1)
  stores.put(stores.on(1), 'a', 'never committed')
  stores.must('another leader', () => stores.holders().some(store => store !== 1))
  // Heartbeats bring the new term to store 1, but no append repairs its log.
  stores.hold(one => one.to.storeId === 1 && one.message.type === MessageType.Append)
  let notices = 0
  stores.onSend = one => void (notices += one.to.storeId === 1 ? noticesIn(one).length : 0)
  stores.cut.clear()
  stores.watch(3_000)
  t.strictSame([notices > 0, stores.row(stores.on(1), 'a')], [true, undefined])
})

t.test('a notice does not reveal a removal that the leader could forget in a crash', async t => {
  const stores = new LeasedStores()
  stores.onSend = one => {
    if (one.message.entries.some(({ type }) => type !== EntryType.Normal)) stores.on(1).disk.syncMs = 4_000
  }
  const removal = { kind: 'removePeer', ...stores.placeOf(1), peer: stores.region().peers[2]! } as const
  stores.runOperator(removal, () => stores.on(1).disk.syncMs > 1)
  stores.watch(50)
  // Its new epoch makes the leader send a notice.
  stores.restart(3)
  stores.watch(800)
  const leader = stores.infoOn(1, 1)!
  t.strictSame([leader.committed, leader.applied], [leader.lastIndex, leader.lastIndex - 1])
  t.equal(stores.infoOn(3, 1)?.committed, leader.applied, 'the replica still exists, and can vote')
})

// --- what voids a lease -----------------------------------------------------------------------------------------------

t.test('a commit renews the lease from the proposal, however late the acknowledgements are', async t => {
  const stores = new LeasedStores([], 3, { storeLeases: false })
  const held = stores.hold(one => one.to.storeId === 1)
  const put = stores.put(stores.on(1), 'a', 'v')
  stores.watch(600)
  stores.deliver(held.filter(one => one.message.type === MessageType.AppendResponse))
  stores.watch(20)
  t.strictSame([put.result?.ok, stores.holders()], [true, []])
})

t.test('a read whose ReadIndex round times out is refused, although its leader still leads', async t => {
  const stores = new LeasedStores([], 3, { storeLeases: false })
  // Without their context, the responses pass the quorum check, but confirm no round.
  stores.keeps = one => {
    if (one.message.type !== MessageType.HeartbeatResponse) return false
    stores.world.after(1, () => stores.deliver([{ ...one, message: { ...one.message, context: emptyBytes } }]))
    return true
  }
  stores.watch(600)
  const read = stores.get(stores.on(1), 'a')
  stores.must('a response', () => read.done === true)
  t.equal(read.error?.kind, 'ReadIndexNotReady')
})

t.test("a new leader has no lease until its predecessor's writes are visible", async t => {
  const stores = new LeasedStores()
  stores.on(2).isStalled = true
  stores.mustPut('a', 'v')
  stores.lead(1, 2)
  stores.watch(600)
  t.strictSame([stores.row(stores.on(2), 'a'), stores.holders()], [undefined, []])
})

t.test('a leader has no lease while its followers may have applied a split before it', async t => {
  const stores = new LeasedStores()
  stores.hold(one => one.to.storeId === 1 && one.message.type === MessageType.AppendResponse)
  stores.on(1).store!.splitRegion(stores.context(stores.region()), [Buffer.from('m')], () => {})
  stores.watch(50)
  t.strictSame(stores.holders(), [])
})

t.test('the frozen source of a merge has no lease, because the target may own its rows', async t => {
  const stores = new LeasedStores(['m'])
  const source = stores.at('a')
  const { version } = stores.region(source).epoch
  stores.hold(one => one.regionId === 1)
  stores.runOperator(
    { kind: 'mergeRegion', ...stores.placeOf(source), target: regionId(1) },
    () => stores.region(source).epoch.version > version,
  )
  stores.watch(50)
  t.strictSame(stores.holders(source), [])
})

t.test("the target of a merge has no lease until the source's rows are visible", async t => {
  const stores = new LeasedStores(['m'])
  const source = stores.at('a')
  const { version } = stores.region().epoch
  stores.onSend = one => {
    if (one.regionId === 1 && one.message.entries.length > 0) stores.on(1).isStalled = true
  }
  stores.runOperator(
    { kind: 'mergeRegion', ...stores.placeOf(source), target: regionId(1) },
    () => stores.region().epoch.version > version,
  )
  t.strictSame(stores.holders(), [])
  stores.release(stores.on(1))
  stores.watch(50)
  t.strictSame(stores.holders(), [1])
})
