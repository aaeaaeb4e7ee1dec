/** Rounds between stores, which confirm reads without a timestamp (docs/design/pauses.md). */
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { storeId } from '../../../src/common/ids.js'
import { singleKey } from '../../../src/common/keys/request-range.js'
import { ok } from '../../../src/common/result.js'
import { MessageType } from '../../../src/raft/types.js'
import { heldBytesMax } from '../../../src/store/read/read-ahead.js'
import { isLeaseEnvelope } from '../../../src/wire/lease-heartbeat.js'
import type { RaftEnvelope } from '../../../src/wire/messages.js'
import { names } from '../situation-kit.js'
import { LeasedStores, noticesIn } from './kit.js'

const isResponse = (one: RaftEnvelope): boolean =>
  isLeaseEnvelope(one) && one.message.type === MessageType.HeartbeatResponse

/** The time that a read at store 1 takes. @throws if it fails */
function readMs(stores: LeasedStores): number {
  const { world } = stores
  const fromMs = world.nowMs
  const read = stores.get(stores.on(1), 'k')
  while (read.done !== true && world.step(fromMs + 5_000)) continue
  if (read.done !== true || read.error !== undefined) throw new Error(JSON.stringify(read))
  return Math.round(world.nowMs - fromMs)
}

/** A point read at store 1 that reports when it runs and responds. Its result is the number of its run. */
function pointRead(stores: LeasedStores, bytes = 0, onRun = (respond: () => void): void => respond()) {
  const seen = { runs: 0, responses: [] as (number | string)[] }
  stores.on(1).store!.readPoint<number>(stores.context(stores.infoOn(1, 1)!.region), singleKey(utf8('k')), {
    serve: (_view, respond) => {
      const run = ++seen.runs
      onRun(() => respond(ok(run)))
    },
    bytesOf: () => bytes,
    respond: result => void seen.responses.push(result.ok ? result.value : result.error.kind),
  })
  return seen
}

t.test('one heartbeat to each store confirms the reads of all regions, which stay quiet', async t => {
  const keys = names('k', 30)
  const stores = new LeasedStores(keys)
  stores.latencyMs = () => 0.2
  stores.world.runFor(50)
  const sent: RaftEnvelope[] = []
  stores.onSend = one => void sent.push(one)
  const reads = keys.map(key => stores.get(stores.on(1), key))
  t.notOk(reads.some(read => read.done))
  stores.world.runFor(5)
  t.ok(reads.every(read => read.done === true && read.error === undefined))
  t.strictSame([sent.length, sent.every(isLeaseEnvelope), stores.figure('store_round_reads_total')], [4, true, 30])
  t.equal(stores.messagesIn(2_000), 0)
  t.equal(sent.length, 4 + 4 * 10, 'only the regular heartbeats follow')
})

t.test('a response to a heartbeat from before the read does not confirm it', async t => {
  const stores = new LeasedStores()
  const held = stores.hold(isResponse)
  const first = stores.get(stores.on(1), 'k')
  stores.world.runFor(5)
  const early = held.splice(0)
  const second = stores.get(stores.on(1), 'k')
  stores.world.runFor(5)
  stores.deliver(early)
  t.strictSame([first.done, second.done], [true, undefined])
  stores.deliver(held)
  t.equal(second.done, true)
})

t.test('a response confirms no region whose follower has not promised in its epoch', async t => {
  const stores = new LeasedStores()
  stores.restart(2)
  // Store 2 responds in a new epoch. Store 3 is silent, but its support lasts.
  stores.hold(one => one.from.storeId === 3 || !isLeaseEnvelope(one) || noticesIn(one).length > 0)
  const read = stores.get(stores.on(1), 'k')
  stores.world.runFor(150)
  t.strictSame(read, {})
})

t.test('with five voters, a read needs two other stores', async t => {
  const stores = new LeasedStores([], 5)
  for (const store of [4, 5]) stores.addLearner(1, store)
  stores.world.runFor(2_000)
  const held = stores.hold(isResponse)
  stores.get(stores.on(1), 'k')
  stores.world.runFor(3)
  t.strictSame(held.map(one => one.from.storeId).sort(), [2, 3], 'learners get no round')
  stores.keeps = undefined
  stores.mustOperate(stores.change(1, [4, 5], []), ({ peers }) => peers.every(({ role }) => role === 'voter'))
  stores.world.runFor(2_000)
  const responses = stores.hold(isResponse)
  const read = stores.get(stores.on(1), 'k')
  stores.world.runFor(5)
  const isDoneAfter = (store: number): boolean => {
    stores.deliver(responses.filter(one => one.from.storeId === store))
    return read.done === true
  }
  t.strictSame([5, 2].map(isDoneAfter), [false, true])
})

t.test('a learner gets rounds as soon as it is promoted', async t => {
  const stores = new LeasedStores([], 4)
  stores.latencyMs = () => 0.2
  stores.addLearner(1, 4)
  stores.world.runFor(2_000)
  stores.hold(one => isResponse(one) && one.from.storeId === 3)
  stores.mustOperate(stores.change(1, [4], []), ({ peers }) => peers.every(({ role }) => role === 'voter'))
  t.ok(readMs(stores) <= 2)
})

for (const [name, harm] of Object.entries<(stores: LeasedStores, store: number) => void>({
  dead: (stores, store) => stores.kill(stores.on(store)),
  silent: (stores, store) => stores.isolate(store),
})) {
  for (const store of [2, 3]) {
    t.test(`a ${name} follower on store ${store} adds no latency`, async t => {
      const stores = new LeasedStores()
      stores.latencyMs = () => 2
      harm(stores, store)
      t.strictSame(new Set(Array.from({ length: 1_000 }, () => readMs(stores)).map(ms => ms <= 5)), new Set([true]))
      let sent = 0
      stores.onSend = one => void (sent += Number(one.to.storeId === store))
      for (let reads = 0; reads < 250; reads++) readMs(stores)
      t.ok(sent <= 6, `it gets only the regular heartbeats: ${sent}`)
    })
  }
}

t.test('rounds overlap on a long link, and need no disk', async t => {
  const stores = new LeasedStores()
  stores.latencyMs = () => 40
  for (const machine of stores.machines) machine.isStalled = true
  stores.get(stores.on(1), 'k')
  stores.world.runFor(0.5)
  t.ok(readMs(stores) <= 81)
  t.equal(stores.figure('store_index_reads_total'), 0)
})

t.test('the next regular heartbeat replaces a round that was lost', async t => {
  const stores = new LeasedStores()
  stores.hold(isLeaseEnvelope)
  const read = stores.get(stores.on(1), 'k')
  stores.world.runFor(5)
  stores.keeps = undefined
  stores.world.runFor(210)
  t.strictSame([read.done, stores.figure('store_round_reads_total')], [true, 1])
})

t.test('when support expires, a waiting read uses ReadIndex and reads again', async t => {
  const stores = new LeasedStores()
  stores.hold(isLeaseEnvelope)
  const read = pointRead(stores)
  stores.world.runFor(700)
  t.strictSame([read, stores.figure('store_index_reads_total')], [{ runs: 2, responses: [2] }, 1])
})

t.test('a read whose round is not sent, because support has expired, uses ReadIndex at once', async t => {
  const stores = new LeasedStores([], 3, { leaseMs: 1 })
  stores.latencyMs = () => 0.2
  const { world } = stores
  let longestMs = 0
  for (const endMs = world.nowMs + 1_000; world.nowMs < endMs;) {
    const fromMs = world.nowMs
    const first = stores.get(stores.on(1), 'k')
    world.runFor(0.1)
    const second = stores.get(stores.on(1), 'k')
    while (!(first.done === true && second.done === true) && world.step(endMs + 1_000)) continue
    longestMs = Math.max(longestMs, world.nowMs - fromMs)
  }
  t.ok(stores.figure('store_round_reads_total') > 0)
  t.ok(longestMs < 5, `${longestMs} ms`)
})

t.test('a leader that lacks an acknowledged write serves no read from a round', async t => {
  const stores = new LeasedStores()
  stores.mustPut('k', 'old')
  stores.world.runFor(300)
  stores.on(2).isStalled = true
  stores.mustPut('k', 'new')
  stores.kill(stores.on(1))
  stores.keeps = ({ from, message }) => from.storeId === 3 && message.type === MessageType.PreVote
  stores.must('a new leader', () => stores.infoOn(2, 1)!.role === 'leader')
  stores.world.runFor(1_000)
  const read = stores.get(stores.on(2), 'k')
  stores.world.runFor(50)
  t.strictSame(read, {})
  stores.release(stores.on(2))
  stores.world.runFor(50)
  t.equal(read.value, 'new')
})

t.test('promises confirm no read once a transfer has begun', async t => {
  const stores = new LeasedStores()
  const held = stores.hold(one => one.to.storeId === 1 && !isLeaseEnvelope(one))
  stores.on(1).store!.transferLeader(stores.context(stores.region()), storeId(2), () => {})
  stores.must('a new leader', () => stores.leader()?.id === 2)
  stores.mustPut('k', 'new')
  const read = pointRead(stores)
  stores.world.runFor(20)
  t.strictSame([stores.infoOn(1, 1)!.role, read.responses], ['leader', []])
  stores.deliver(held)
  stores.world.runFor(20)
  t.strictSame(read.responses, ['NotLeader'])
})

t.test('a read that waits through a membership change uses ReadIndex', async t => {
  const stores = new LeasedStores([], 4)
  const held = stores.hold(isResponse)
  const read = pointRead(stores)
  stores.addLearner(1, 4)
  stores.deliver(held)
  stores.world.runFor(20)
  t.strictSame([read.responses, stores.figure('store_round_reads_total')], [[2], 0])
})

t.test('a store that stops responds to its waiting reads', async t => {
  const stores = new LeasedStores()
  stores.isolate(1)
  const read = pointRead(stores)
  stores.on(1).store!.stop(0, () => {})
  stores.world.runFor(50)
  t.match(read.responses, [/^(ServerIsBusy|ReadIndexNotReady)$/])
})

t.test('a point read runs during its round, and responds when both have ended', async t => {
  const stores = new LeasedStores()
  let finishSlow = (): void => {}
  const quick = pointRead(stores)
  const slow = pointRead(stores, 0, respond => (finishSlow = respond))
  t.strictSame([quick, slow], Array(2).fill({ runs: 1, responses: [] }))
  stores.world.runFor(5)
  t.strictSame([quick.responses, slow.responses], [[1], []])
  finishSlow()
  t.strictSame(slow, { runs: 1, responses: [1] })
})

t.test('results beyond the limit are not held, and their reads run again', async t => {
  const stores = new LeasedStores()
  for (const pass of ['first', 'second']) {
    const reads = [heldBytesMax - 1, 1, 1].map(bytes => pointRead(stores, bytes))
    stores.world.runFor(5)
    t.strictSame(
      reads.map(read => read.responses),
      [[1], [1], [2]],
      pass,
    )
  }
})

t.test('an exception in a point read fails only that read', async t => {
  const stores = new LeasedStores()
  const read = pointRead(stores, 0, () => {
    throw new Error('a bug')
  })
  stores.world.runFor(5)
  t.strictSame([read.responses, stores.fatal], [['OtherFailure'], []])
})

t.test('under load, reads wait up to 3 ms for each other only while their store competes for cores', async t => {
  const readMsAfter = (inFlight: number, competes: boolean, config = {}): number => {
    const stores = new LeasedStores([], 3, config)
    stores.latencyMs = () => 0.05
    stores.on(1).env.competesForCores = competes
    const burst = Array.from({ length: inFlight }, () => stores.get(stores.on(1), 'k'))
    stores.world.runFor(0.5)
    t.ok(
      burst.every(read => read.done),
      'a complete group does not wait',
    )
    return readMs(stores)
  }
  t.strictSame(
    [readMsAfter(20, true), readMsAfter(20, false), readMsAfter(4, true), readMsAfter(20, true, { groupCommitMs: 0 })],
    [3, 0, 0, 0],
  )
})

/** Stores whose first competes for cores, and has just had many reads in flight. */
function busyStores(stores: LeasedStores, latencyMs: LeasedStores['latencyMs'] = () => 0.05): LeasedStores {
  stores.latencyMs = latencyMs
  stores.on(1).env.competesForCores = true
  stores.world.runFor(1_000)
  const reads = Array.from({ length: 20 }, () => stores.get(stores.on(1), 'k'))
  const untilMs = stores.world.nowMs + 5_000
  while (!reads.every(read => read.done) && stores.world.step(untilMs)) continue
  if (!reads.every(read => read.done === true && read.error === undefined)) throw new Error(JSON.stringify(reads))
  return stores
}

t.test('after a burst, only the first single read waits for others', async t => {
  const stores = busyStores(new LeasedStores())
  t.strictSame([readMs(stores), readMs(stores)], [3, 0])
})

t.test('reads that are on a long link make only one later read wait for a group', async t => {
  const stores = busyStores(new LeasedStores(), () => 35)
  const { world } = stores
  for (let reads = 0; reads < 20; reads++) stores.get(stores.on(1), 'k')
  const sentAfterMs = (): number => {
    world.runFor(5)
    const fromMs = world.nowMs
    let isSent = false
    stores.onSend = one => void (isSent ||= one.from.storeId === 1 && !isResponse(one))
    stores.get(stores.on(1), 'k')
    while (!isSent && world.step(fromMs + 10)) continue
    return Math.round(world.nowMs - fromMs)
  }
  t.strictSame(Array.from({ length: 20 }, sentAfterMs), [3, ...Array<number>(19).fill(0)])
})
