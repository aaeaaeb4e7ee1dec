/** Locks and elections: order, expiry, the holder's signal, unknown outcomes, and what is left afterwards. */
import { getEventListeners } from 'node:events'
import { holderKey, lockKeys, lockLimits } from '../../src/client/fencing/records.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import type { KarstClient, Lock } from '../../src/index.js'
import type { SimNode } from '../../src/sim/sim-env.js'
import { TxnWorld, type Fate } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
const one = world.client()
const two = world.client()
const ttlMs = 1_000

/** A client in a process that can be killed or paused. */
function mortal(): { readonly client: KarstClient; readonly node: SimNode } {
  const env = cluster.machine()
  return { client: connectFrom(env, cluster.world.pdAddresses, { pdTimeoutMs: 10_000 }), node: env.node }
}
const recordsOf = async (name: string): Promise<number> =>
  (await one.snapshot().scan(lockKeys.range(name)).toArray()).length
async function timed<T>(work: Promise<T>): Promise<[T, number]> {
  const startMs = cluster.nowMs
  return [await work, cluster.nowMs - startMs]
}

test('waiters are served in order, one at a time, with rising tokens, and leave no record', async t => {
  const first = await one.lock('order')
  const served: number[] = []
  const tokens = [first.token]
  let holders = 0
  const use = (client: KarstClient, id: number): Promise<void> =>
    client.withLock('order', async lock => {
      t.equal(++holders, 1)
      t.ok(lock.token > tokens.at(-1)!)
      tokens.push(lock.token)
      served.push(id)
      await pause(5)
      holders--
    })
  const waiting: Promise<void>[] = []
  for (let id = 0; id < 4; id++) {
    waiting.push(use(id % 2 === 0 ? two : one, id))
    await pause(30)
  }
  waiting.push(use(two, 4), use(two, 5), use(two, 6))
  await pause(30)
  t.equal(await two.tryLock('order'), undefined)
  const [, ms] = await timed(Promise.all([first.release(), first.release(), ...waiting]))
  t.same(served, [0, 1, 2, 3, 4, 5, 6])
  t.ok(ms < 1_000, `the watch wakes the waiters: ${ms} ms`)
  t.match(first.signal.reason, { code: 'LockLost', message: /released/ })
  await t.rejects(
    one.withLock('order', () => Promise.reject(new Error('mine'))),
    /mine/,
  )
  t.equal(await recordsOf('order'), 0)
})

test('a waiter only renews its entry, and a living holder keeps its lock through jumps of the clock', async t => {
  let scans = 0
  const waiter = world.client(name => {
    if (name === 'KvScan') scans++
    return 'served'
  })
  await using held = await one.lock('living', { ttlMs })
  const waiting = t.rejects(waiter.lock('living', { waitMs: 1_700 }), { name: 'LockBusyError', code: 'LockBusy' })
  for (const byMs of [120_000, -60_000]) {
    await pause(700)
    cluster.jumpPdClocks(byMs)
    await pause(100)
    t.equal(await two.tryLock('living'), undefined)
  }
  await waiting
  cluster.jumpPdClocks(60_000)
  t.equal(scans, 1)
  t.ok(held.isHeld)
  t.equal(await recordsOf('living'), 2)
})

test('a dead holder and many dead waiters delay the queue by one TTL', async t => {
  const { client, node } = mortal()
  await client.lock('dead', { ttlMs })
  for (let count = 0; count < 10; count++) void client.lock('dead', { ttlMs })
  await pause(100)
  node.kill('by the test')
  const [lock, ms] = await timed(two.lock('dead'))
  t.ok(ms >= ttlMs && ms < 1.3 * ttlMs, `${ms} ms`)
  await lock.release()
  t.equal(await recordsOf('dead'), 0)
})

test("tryLock gets a dead holder's lock: in one call by a new client, and in repeated calls if PD's clock stands still", async t => {
  for (const byMs of [0, -60_000]) {
    const { client, node } = mortal()
    await client.lock('try', { ttlMs })
    node.kill('by the test')
    cluster.jumpPdClocks(byMs)
    if (byMs !== 0) t.equal(await two.tryLock('try'), undefined)
    await pause(1.2 * ttlMs)
    const lock = await (byMs === 0 ? world.client() : two).tryLock('try')
    t.ok(lock?.isHeld)
    await lock?.release()
    cluster.jumpPdClocks(-byMs)
  }
})

test('the signal of a holder that is cut off fires before the takeover; a paused one learns at once', async t => {
  let fate: Fate = 'served'
  const cut = await world.client(() => fate).lock('signal', { ttlMs })
  let firedAtMs = Infinity
  cut.signal.addEventListener('abort', () => (firedAtMs = cluster.nowMs))
  const { client, node } = mortal()
  const next = client.lock('signal', { ttlMs })
  await pause(600)
  fate = 'deaf'
  const paused = await next
  t.ok(firedAtMs < cluster.nowMs - 0.15 * ttlMs)
  t.match(cut.signal.reason, { name: 'LockLostError', lockName: 'signal', token: cut.token, message: /no renewal/ })
  fate = 'served'
  node.pause()
  await using third = await two.lock('signal')
  t.equal(paused.isHeld, false, 'before any timer has run')
  node.resume()
  await Promise.all([cut.release(), paused.release()])
  await t.resolves(
    two.transact(() => {}, { fence: third }),
    'a late release does not free the lock of another',
  )
})

test('a waiter gets the lock although its watch never responds, or it was evicted during a pause', async t => {
  const held = await one.lock('lag', { ttlMs })
  const blind = world.client(name => (name === 'KvWatch' ? 'deaf' : 'served')).lock('lag')
  await pause(50)
  const { client, node } = mortal()
  const evicted = client.lock('lag', { ttlMs })
  await pause(50)
  node.pause()
  await pause(2.5 * ttlMs)
  t.ok(held.isHeld, 'renewals that the waiter has not seen still count')
  t.equal(await recordsOf('lag'), 3)
  node.resume()
  await held.release()
  const [lock, ms] = await timed(blind)
  t.ok(ms < 1.2 * ttlMs, `${ms} ms`)
  await lock.release()
  await (await evicted).release()
  t.equal(await recordsOf('lag'), 0)
})

test('a grant whose response is lost is adopted, or else released', async t => {
  let fate: Fate = 'mute'
  const client = world.client(name => (name === 'KvPrewrite' ? fate : 'served'), undefined, { timeoutMs: 300 })
  await t.rejects(client.lock('unknown', { signal: cluster.timeout(100) }), { code: 'Aborted' })
  await pause(100)
  t.equal(await recordsOf('unknown'), 0)
  const acquiring = client.lock('unknown', { ttlMs: 60_000 })
  await pause(100)
  const granted = await one.election('unknown').leader()
  await pause(300)
  fate = 'served'
  await using lock = await acquiring
  t.equal(lock.token, granted?.token)
})

test('an abort ends only the wait; close releases the locks and ends the waits', async t => {
  const owners = async (): Promise<string[]> => (await one.pd.getGcStatus()).barriers.map(({ owner }) => owner)
  const ofKilled = await owners()
  const { client } = mortal()
  const stop = new AbortController()
  const held = await client.lock('close', { signal: stop.signal })
  t.equal(getEventListeners(stop.signal, 'abort').length, 0)
  const aborted = client.lock('close', { signal: stop.signal })
  const closed = t.rejects(client.lock('close'), { code: 'Closed' })
  const observed = client.election('close').observe()
  await observed.next()
  const ended = t.rejects(observed.next(), { code: 'Closed' })
  const next = two.lock('close')
  await pause(50)
  stop.abort()
  await t.rejects(aborted, { code: 'Aborted' })
  t.ok(held.isHeld)
  client.close()
  t.notOk(held.isHeld)
  const [lock, ms] = await timed(next)
  t.ok(ms < 200, `${ms} ms`)
  await Promise.all([closed, ended, held.release(), lock.release()])
  await t.rejects(client.lock('close'), { code: 'Closed' })
  t.equal(await recordsOf('close'), 0)
  await pause(1_200)
  t.same(
    (await owners()).filter(owner => !ofKilled.includes(owner)),
    [],
    'no watch is left',
  )
})

test('a call whose grants all outlast their lease rejects, and leaves no record', async t => {
  let dueAtMs: number | undefined
  const slow = world.client(name => {
    if (name !== 'KvPrewrite') return 'served'
    if (cluster.nowMs < (dueAtMs ??= cluster.nowMs + 0.9 * ttlMs)) return 'broken'
    dueAtMs = undefined
    return 'served'
  })
  await t.rejects(slow.lock('sluggish', { ttlMs }), { code: 'LockLost', message: /its ttlMs is 1000/ })
  while ((await recordsOf('sluggish')) > 0) await pause(200)
})

test('an election is observed through a proclamation, a resignation and a death', async t => {
  const election = two.election('vote')
  using leaders = election.observe()
  const next = async (): Promise<string | undefined> =>
    ((await leaders.next()).value as Lock & { value?: string })?.value
  t.equal(await next(), undefined)
  const first = await one.election('vote').campaign('a')
  t.equal(await next(), 'a')
  const { client, node } = mortal()
  const second = client.election('vote').campaign('b', { ttlMs })
  await Promise.all([first.proclaim('a1'), first.proclaim('a2')])
  t.same(await election.leader(), { name: 'vote', token: first.token, value: 'a2' })
  t.equal(JSON.stringify(await election.leader()), `{"name":"vote","token":"${first.token}","value":"a2"}`)
  t.equal(await next(), 'a2')
  await first.resign()
  await t.rejects(first.proclaim('late'), { code: 'LockLost' })
  t.equal((await second).value, 'b')
  await pause(50)
  t.equal(await next(), 'b')
  node.kill('by the test')
  t.equal(await next(), undefined, 'without another candidate')
  const pending = leaders.next()
  leaders.close()
  t.match(await pending, { done: true })

  const last = mortal()
  await last.client.election('unobserved').campaign('c', { ttlMs })
  last.node.kill('by the test')
  await pause(1.2 * ttlMs)
  t.equal(await one.election('unobserved').leader(), undefined)
})

test('an observer that may not write reports a dead leader as gone, and then its successor', async t => {
  let writes = 0
  const election = world.client(name => (name === 'KvPrewrite' && ++writes > 0 ? 'denied' : 'served')).election('role')
  const { client, node } = mortal()
  await client.election('role').campaign('a', { ttlMs })
  using leaders = election.observe()
  t.match(await leaders.next(), { value: { value: 'a' } })
  node.kill('by the test')
  t.same(await leaders.next(), { value: undefined, done: false })
  const next = leaders.next()
  t.equal(await election.leader(), undefined)
  await using second = await one.election('role').campaign('b')
  t.match(await next, { value: { token: second.token } })
  t.ok(writes <= 3, `${writes} denied requests`)
})

test('a failure that an idle observer has not collected does not fail later waiters', async t => {
  using leaders = two.election('stale').observe()
  await leaders.next()
  await one.transact(txn => txn.put(holderKey('stale'), 'text'))
  await pause(600)
  await one.transact(txn => txn.delete(holderKey('stale')))
  const held = await one.lock('stale')
  const waiting = t.resolves(two.withLock('stale', () => {}))
  await pause(50)
  await held.release()
  await waiting
})

test('bad input, a foreign record and a full queue are refused', async t => {
  for (const name of ['', 5, undefined, '\ud800'])
    await t.rejects(one.lock(name as string), { code: 'InvalidArgument' })
  for (const options of [{ ttlMs: 999 }, { ttlMs: NaN }, { ttlMs: 4e6 }, { waitMs: -1 }, { signal: 1 }, null])
    await t.rejects(one.lock('bad', options as never), { code: 'InvalidArgument' })
  await t.rejects(one.lock('n'.repeat(1_025)), { code: 'LimitExceeded' })
  await t.rejects(one.withLock('bad', {} as never), { code: 'InvalidArgument' })
  await t.rejects(one.election('bad').campaign('v'.repeat(4_097)), { code: 'LimitExceeded' })
  await t.rejects(one.election('bad').campaign(1 as never), { code: 'InvalidArgument' })
  await one.transact(txn => txn.put(holderKey('foreign'), 'text'))
  await t.rejects(one.lock('foreign'), { name: 'InvalidValueError', message: /delete the key/ })
  const cutOff = world.client(() => 'deaf')
  const stop = new AbortController()
  const waiting = Array.from({ length: lockLimits.contendersMax }, () => cutOff.lock('full', { signal: stop.signal }))
  await t.rejects(cutOff.lock('full'), { code: 'LimitExceeded', limit: 'lockContendersMax' })
  stop.abort()
  t.ok((await Promise.allSettled(waiting)).every(({ status }) => status === 'rejected'))
})
