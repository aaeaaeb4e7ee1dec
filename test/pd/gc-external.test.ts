/** Safe points that clients move, holds without a time limit, and GC after a clock jump. Real nodes in virtual time. */
import t from 'tap'
import { LockCleaner } from '../../src/client/lock-cleaner.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { composeTs, physicalOf, type Ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { savedSafePoint } from '../../src/gateway/pd/pd-safe-points.js'
import { gcPauseBarrier, gcPauseOwners } from '../../src/meta/files/gc-pause.js'
import { publishMs, SafePointDelay } from '../../src/pd/core/safe-point-delay.js'
import type { PdNode } from '../../src/pd/pd-node.js'
import { GcWorker } from '../../src/server/pd/gc-worker.js'
import type { Requests, RpcName } from '../../src/wire/messages.js'
import { play, refusalOf, type Cluster } from './cluster-kit.js'

const minute = 60_000
const hour = 3_600_000
const shape = { members: 1, stores: 3, store: { gcCheckMs: 500, storeHeartbeatMs: 1_000, idleFlushMs: 1_000 } }
const unlimited = { owner: 'gc_worker', ttlMs: Number.MAX_SAFE_INTEGER, reason: 'a service safe point' }

function collect(c: Cluster, node: PdNode): void {
  void new GcWorker({
    env: node.env,
    node,
    openCleaner: () => new LockCleaner({ env: c.env, openChannel: c.channel, pd: c.pdClient() }),
  })
}

async function restartPd(c: Cluster, jumpMs: number): Promise<PdNode> {
  c.kill('pd-1')
  c.machine('pd-1').node.clock.jumpWall(jumpMs)
  return await c.startMember('pd-1')
}

/** Sends a request to the leader of the only region. */
async function send<N extends RpcName>(c: Cluster, name: N, request: Omit<Requests[N], 'context'>): Promise<void> {
  const {
    region: { regionId, epoch },
    leader,
  } = (await c.routes())[0]!
  const context = { regionId, epoch, peerId: leader!.peerId, timeoutMs: 5_000 }
  const answer = await c
    .channel(`${c.nameOf(leader!.storeId)}:20160`)
    .call(name, { ...request, context } as Requests[N], context)
  if (!answer.answered || !answer.result.ok) throw new Error(`${name} failed`)
}

/** @param keys  of keyspace 0; the first is the primary */
async function prewrite(
  c: Cluster,
  names: readonly string[],
  lockTtl: bigint,
): Promise<{ startTs: Ts; primary: Uint8Array }> {
  const keys = names.map(name => utf8(`x\0\0\0${name}`))
  const startTs = await c.pd.tso(1)
  const put = {
    op: 'Put',
    value: utf8('v'),
    assertion: 'None',
    pessimisticAction: 'SkipPessimisticCheck',
    expectedForUpdateTs: undefined,
  } as const
  await send(c, 'KvPrewrite', {
    mutations: keys.map(key => ({ ...put, key })),
    primary: keys[0]!,
    startTs,
    forUpdateTs: tsZero,
    skipConstraintCheck: false,
    isRetryRequest: false,
    assertionLevel: 'Off',
    generation: 0n,
    lockTtl,
    txnSize: 2n,
    minCommitTs: tsZero,
    maxCommitTs: tsZero,
    secondaries: undefined,
    tryOnePc: false,
    txnSource: 0n,
  })
  return { startTs, primary: keys[0]! }
}

t.test('moving the safe point resolves the locks that the caller has not seen', t =>
  play(t, shape, async c => {
    await c.sleep(3_000)
    const secondaries = Array.from({ length: 300 }, (_, at) => `s${at}`)
    const { startTs, primary } = await prewrite(c, ['p', ...secondaries], 3_000n)
    await send(c, 'KvCommit', { keys: [primary], startTs, commitTs: await c.pd.tso(1) } as Omit<
      Requests['KvCommit'],
      'context'
    >)
    const client = c.client()
    for (let round = 0; round < 20; round++)
      await client.transact(txn => {
        txn.put('p', `${round}`.repeat(2_000))
      })
    const now = await c.pd.tso(1)
    const answers = await Promise.all([c.pd.raiseSafePoint(now), c.pd.raiseSafePoint(now)])
    t.same(
      answers.map(({ safePoint }) => safePoint),
      [now, now],
    )
    await c.sleep(20_000)
    const values = await client.snapshot().batchGet(secondaries)
    t.equal(values.filter(value => value !== undefined).length, 300)
  }),
)

t.test('a live transaction limits the safe point, and an unreachable region keeps it where it is', t =>
  play(t, shape, async c => {
    await c.sleep(3_000)
    const { startTs } = await prewrite(c, ['p', 's'], 20_000n)
    t.match(await c.pd.raiseSafePoint(await c.pd.tso(1)), {
      safePoint: startTs,
      heldBy: new RegExp(`transaction ${startTs}`),
    })
    for (const name of ['store-1', 'store-2']) c.kill(name)
    await c.sleep(25_000)
    t.not(await refusalOf(c.pd.raiseSafePoint(await c.pd.tso(1))), '')
    t.equal((await c.pd.getGcStatus()).safePoint, startTs)
    await c.startStore('store-1')
    const now = await c.pd.tso(1)
    await c.until('the safe point moves', async () => (await refusalOf(c.pd.raiseSafePoint(now))) === '')
    t.equal((await c.pd.getGcStatus()).safePoint, now)
  }),
)

t.test('a polling client sees a safe point 100 s before stores enforce it, also across a restart of PD', t =>
  play(t, shape, async c => {
    await c.sleep(3_000)
    const poll = async (): Promise<string> => Buffer.from((await savedSafePoint(c.pd, undefined)) ?? []).toString()
    const endPolls = c.load(poll, 10_000)
    const now = await c.pd.tso(1)
    await c.pd.raiseSafePoint(now)
    t.equal(await poll(), String(now))
    await c.sleep(5_000)
    await restartPd(c, 0)
    const waitedMs = await c.until(
      'a store enforces it',
      () => [...c.stores.values()].some(store => store.safePoint === now),
      3 * minute,
    )
    t.ok(waitedMs >= publishMs && waitedMs < publishMs + 10_000, `after ${waitedMs} ms`)
    await endPolls()
  }),
)

t.test('a safe point that moves all the time is enforced all the same', async t => {
  const delay = new SafePointDelay(tsZero, 0)
  let enforced = tsZero
  for (let nowMs = 1; nowMs <= 300_000; nowMs += 100) {
    delay.polled(nowMs)
    enforced = delay.enforced(BigInt(nowMs) as Ts, nowMs)
  }
  t.ok(enforced <= 300_000 - publishMs && enforced > 298_000 - publishMs, `${enforced}`)
  t.equal(delay.enforced(300_000n as Ts, 300_000 + publishMs), 300_000n, 'at once when nobody polls')
})

t.test('an unlimited hold lasts, is reported after a day without movement, and can be removed', t =>
  play(t, { members: 1, stores: 1, pd: { gcLifeTimeMs: minute } }, async c => {
    collect(c, c.members.get('pd-1')!)
    await c.sleep(3_000)
    const ts = await c.pd.tso(1)
    // The raise follows the hold in PD's log, and must not shorten it.
    await Promise.all([c.pd.setGcBarrier({ ...unlimited, ts }), c.pd.raiseSafePoint(tsZero)])
    await c.pd.raiseSafePoint(ts)
    await c.sleep(35 * minute)
    t.match(await c.pd.getGcStatus(), { safePoint: ts, barriers: [{ owner: 'gc_worker', ts }], heldBy: /gc_worker/ })
    const stale = async (): Promise<string[]> =>
      (await c.pd.getHealth()).problems.filter(one => one.kind === 'gc-hold-stale').map(one => one.text)
    await restartPd(c, 23 * hour)
    t.same(await stale(), [])
    collect(c, await restartPd(c, hour))
    await c.pd.setGcBarrier({ ...unlimited, ts })
    await c.pd.raiseSafePoint(ts)
    t.match(await stale(), [/not moved for 24 h.*karst ctl gc drop gc_worker/], 'renewing it is no movement')
    const later = await c.pd.tso(1)
    await c.pd.setGcBarrier({ ...unlimited, ts: later })
    t.same(await stale(), [])
    await c.pd.dropGcBarrier('gc_worker')
    await c.until('GC continues', async () => (await c.pd.getGcStatus()).safePoint > later, 3 * minute)
  }),
)

t.test('after one start of PD with its clock a day ahead, GC reports the delay and continues', t =>
  play(t, { members: 1, stores: 1, pd: { gcLifeTimeMs: minute } }, async c => {
    collect(c, c.members.get('pd-1')!)
    await c.sleep(2 * minute)
    await restartPd(c, 24 * hour)
    await c.pd.tso(1)
    const node = await restartPd(c, -24 * hour)
    collect(c, node)
    const written = await c.pd.tso(1)
    t.match((await c.pd.getGcStatus()).heldBy, /clock is 86\d\d\d s ahead/)
    t.ok(node.leadership!.gc.lagMs > 23 * hour)
    const waitedMs = await c.until(
      'GC passes it',
      async () => (await c.pd.getGcStatus()).safePoint > written,
      2 * minute,
    )
    t.ok(waitedMs >= minute - 100, `the life time is kept: ${waitedMs} ms`)
    const { now, safePoint, heldBy } = await c.pd.getGcStatus()
    t.ok(physicalOf(now) - physicalOf(safePoint) < 2 * minute)
    t.equal(heldBy, '')
  }),
)

t.test('GC keeps the history that an hourly collector requests, across restarts and until a reset', t =>
  play(t, { members: 1, stores: 1, pd: { gcLifeTimeMs: minute } }, async c => {
    collect(c, c.members.get('pd-1')!)
    await c.sleep(2 * minute)
    const ageMs = async (): Promise<number> =>
      c.pd.getGcStatus().then(({ now, safePoint }) => physicalOf(now) - physicalOf(safePoint))
    const { now, safePoint } = await c.pd.getGcStatus()
    await c.pd.raiseSafePoint(composeTs(physicalOf(now) - 3 * hour, 0))
    await c.pd.raiseSafePoint(tsZero)
    const { requestedAgeMs = 0 } = await c.pd.getGcStatus()
    t.ok(requestedAgeMs >= 3 * hour && requestedAgeMs < 3 * hour + 1_000, `${requestedAgeMs} ms`)
    await c.pd.dropGcBarrier('gc_worker')
    const node = await restartPd(c, 0)
    collect(c, node)
    await c.sleep(5 * minute)
    t.match(await c.pd.getGcStatus(), { safePoint, requestedAgeMs, heldBy: /^$/ })
    t.equal(node.leadership!.gc.lagMs, 0)

    await c.pd.raiseSafePoint(composeTs(physicalOf(await c.pd.tso(1)) - 3 * minute, 0))
    await c.pd.dropGcBarrier('gc_worker')
    await c.sleep(3 * minute)
    t.equal(Math.floor((await ageMs()) / minute), 3, 'GC continues at the age of the last request')
    t.match(await c.pd.resetGcAge(), { requestedAgeMs: undefined, barriers: { length: 0 } })
    await c.sleep(10_000)
    t.equal(Math.floor((await ageMs()) / minute), 1)
  }),
)

t.test("the life time in one member's file limits an external collector under every leader", t => {
  const file = { gcLifeTimeMs: 20_000, isGcLifeTimeSet: true }
  return play(t, { members: 3, stores: 1, pd: file }, async c => {
    await c.sleep(25_000)
    Object.assign(file, { gcLifeTimeMs: 0 })
    const client = c.client()
    await client.transact(txn => void txn.put('k', 'old'))
    const ts = await c.pd.tso(1)
    await client.transact(txn => void txn.put('k', 'new'))
    c.kill('pd-3')
    for (const name of ['pd-1', 'pd-2']) {
      c.kill(name)
      await c.startMember(name)
    }
    await c.sleep(6_000)
    const collected = async (): Promise<Ts> => (await c.pd.raiseSafePoint(await c.pd.tso(1))).safePoint
    t.ok((await collected()) < ts)
    await c.sleep(3_000)
    t.same(await client.snapshot(ts).get('k'), utf8('old'))
    await c.sleep(40_000)
    t.ok((await collected()) > ts, 'and the collector goes on behind it')
  })
})

t.test("the leader saves GC's clock while an external collector is in charge", t =>
  play(t, { members: 1, stores: 1, pd: { gcLifeTimeMs: minute } }, async c => {
    const node = c.members.get('pd-1')!
    collect(c, node)
    await c.pd.setGcBarrier({ ...unlimited, ts: await c.pd.tso(1) })
    await c.sleep(minute)
    t.ok(physicalOf(await c.pd.tso(1)) - node.state.gc.clockMs < 40_000)
  }),
)

t.test("a negative gc.ratio-threshold stops PD's own GC where it is", t =>
  play(t, { members: 1, stores: 1, pd: { gcLifeTimeMs: 5_000 } }, async c => {
    collect(c, c.members.get('pd-1')!)
    await c.sleep(10_000)
    const { safePoint } = await c.pd.setGcBarrier(gcPauseBarrier(gcPauseOwners.br, await c.pd.tso(1)))
    await c.sleep(10_000)
    t.match(await c.pd.getGcStatus(), { safePoint, heldBy: /^br-restore-point/ })
    await c.pd.dropGcBarrier(gcPauseOwners.br)
    await c.until('GC continues', async () => (await c.pd.getGcStatus()).safePoint > safePoint)
  }),
)
