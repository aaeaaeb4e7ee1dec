import t, { type Test } from 'tap'
import { isHistoryBroken } from '../../src/backup/history-check.js'
import { KarstError } from '../../src/client/errors.js'
import type { WatchOptions } from '../../src/client/txn/watch.js'
import { gapAt, joinedGaps } from '../../src/meta/tso-gaps.js'
import { emptyBytes, fromUtf8, toHex, utf8 } from '../../src/common/encoding/bytes.js'
import { isRecovery, noIngests, recoveredHistory, withNote } from '../../src/meta/files/ingest-history.js'
import { composeTs, physicalOf, ts, type Ts } from '../../src/common/ids.js'
import { loadPdFacts } from '../../src/datadir/pd-facts.js'
import type { StreamBackupTaskInfo } from '../../src/kvproto/generated/backup.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { keyBytes, keysOfTask } from '../../src/logbackup/etcd-keys.js'
import { describeFailure, encodeContinuousTask } from '../../src/logbackup/task-info.js'
import { deleteKeys, putOp, readKeys } from '../../src/pd/api.js'
import { recordBreaks } from '../../src/pd/core/history-breaks.js'
import { coldStartMs, TsoOracle } from '../../src/pd/core/tso.js'
import { declareRewind } from '../../src/recovery/declare-rewind.js'
import { rebuildFrom, surveyStores } from '../../src/recovery/pd-rebuild.js'
import { UnsafeRecovery, type RecoveryOptions } from '../../src/recovery/unsafe-recovery.js'
import type { RpcChannel } from '../../src/transport/api.js'
import type { LogTask } from '../../src/wire/log-backup-messages.js'
import type { RequestContext } from '../../src/wire/messages.js'
import { engineKey, play, type Cluster, type Shape } from '../pd/cluster-kit.js'
import { put as putMutation } from '../txn/stores.js'
import { Consumer } from '../txn/stream/consumer.js'
import { prewriteOf } from '../txn/test-client.js'
import { SimLog } from './kit.js'

function withLog(t: Test, shape: Partial<Shape>, script: (c: Cluster, log: SimLog) => Promise<void>): Promise<void> {
  const log = new SimLog()
  const pd = { storeDisconnectMs: 3_000, ...shape.pd }
  const store = { storeHeartbeatMs: 500, regionHeartbeatMs: 500 }
  return play(t, { members: 1, stores: 3, logBackup: log.host, ...shape, pd, store }, c => script(c, log))
}

const twoStores: Partial<Shape> = { stores: 2, pd: { maxReplicas: 1 } }
const txnKey = (key: string): Uint8Array => engineKey(key, 'x')
const taskOf = async (c: Cluster): Promise<LogTask> => (await c.pd.controlLogBackup({})).task!
const logProblems = async (c: Cluster): Promise<string[]> =>
  (await c.pd.getHealth()).problems.filter(({ kind }) => kind.startsWith('log-')).map(one => `${one.kind}: ${one.text}`)

async function leaderOf(c: Cluster, key: string): Promise<{ readonly name: string; readonly context: RequestContext }> {
  for (;;) {
    for (const [name, store] of c.stores) {
      const region = store.regionAt(txnKey(key))
      const info = region && store.peers(region.regionId)[0]
      if (info?.role !== 'leader') continue
      const { regionId, epoch } = info.region
      return { name, context: { regionId, epoch, peerId: info.peerId, timeoutMs: 5_000 } }
    }
    await c.sleep(50)
  }
}

function place(c: Cluster, id: string, store: string, start: Uint8Array): Promise<void> {
  const rule = {
    group_id: 'pd',
    id,
    index: Number(id !== 'default'),
    override: true,
    start_key: toHex(start),
    end_key: '',
  }
  const only = { role: 'voter', count: 1, label_constraints: [{ key: 'name', op: 'in', values: [store] }] }
  return c.pd.setPlacement(JSON.stringify({ ...rule, ...only }))
}

/** Splits at `m`, and puts the only replicas of the two regions on store-1 and store-2. */
async function separate(c: Cluster): Promise<void> {
  const { name, context } = await leaderOf(c, 'm')
  await c.channel(`${name}:20160`).call('SplitRegion', { context, keys: [txnKey('m')] }, context)
  for (const [store, id] of c.storeIds) await c.pd.setStoreLabels(id, { name: store })
  await place(c, 'default', 'store-1', emptyBytes)
  await place(c, 'upper', 'store-2', txnKey('m'))
  const places = async (): Promise<string> =>
    (await c.routes()).map(({ region }) => region.peers.map(peer => c.nameOf(peer.storeId)).join('+')).join()
  await c.until('the placement', async () => (await places()) === 'store-1,store-2')
}

async function recover(c: Cluster, lost: readonly string[], more: Partial<RecoveryOptions> = {}): Promise<string> {
  const failed = lost.map(name => c.storeIds.get(name)!)
  return (await new UnsafeRecovery({ env: c.env, pd: c.pd, channel: c.channel, failed, ...more }).run()).outcome
}

/** Opens a watch. @returns a function that waits until it has reached the present, and gives its keys and its error */
function openWatch(c: Cluster, options: WatchOptions): () => Promise<string[]> {
  const stop = new AbortController()
  const seen = [] as string[]
  const watch = c.client().watch({ ...options, signal: stop.signal })
  const following = (async (): Promise<void> => {
    try {
      for await (const change of watch) seen.push(fromUtf8(change.key))
    } catch (error) {
      if (!(error instanceof KarstError)) throw error
      if (!stop.signal.aborted) seen.push(`${error.code}: ${error.message}`)
      stop.abort()
    }
  })()
  return async () => {
    const untilTs = await c.pd.tso(1)
    await c.until('the watch', () => stop.signal.aborted || watch.resolvedTs >= untilTs)
    stop.abort()
    await following
    return seen
  }
}

/** Follows one key as a change feed does. @returns the cause of its gap, or `live` */
async function feed(c: Cluster, key: string, checkpointTs: Ts): Promise<string> {
  for (; ; await c.sleep(100)) {
    const { name } = await leaderOf(c, key)
    const consumer = new Consumer(c.txns.get(name)!.changes)
    const range = { start: txnKey(key), end: txnKey(`${key}\0`) }
    const received = consumer.subscribe(c.stores.get(name)!.regionAt(range.start)!, checkpointTs, range)
    await c.until('the feed', () => received.error !== undefined || received.resolvedTs > checkpointTs)
    consumer.session.close()
    if (received.error === undefined) return 'live'
    if (received.error.kind === 'gap') return received.error.cause
  }
}

const putBoth = (c: Cluster): ((round: number) => Promise<unknown>) => {
  const client = c.client()
  return round =>
    client.transact(txn => {
      for (const key of ['a', 'z']) txn.put(key, `${round}`)
      return Promise.resolve()
    })
}

for (const [name, lost] of [
  ['all stores are replaced', ['store-1', 'store-2', 'store-3']],
  ['the survivor is behind', ['store-1', 'store-2']],
] as const) {
  t.test(`the log ends at its last consistent point: ${name}`, t =>
    withLog(t, { members: 3 }, async (c, log) => {
      await log.start(c)
      const put = putBoth(c)
      await put(1)
      c.cut('store-3', ['store-1', 'store-2'])
      await put(2)
      await log.catchUp(c)
      const before = await c.pd.tso(1)
      for (const store of lost) c.kill(store)
      if (lost.length === 3) await c.startStore('store-4')
      await c.sleep(4_000)
      t.equal(await recover(c, lost), 'finished')
      await put(3)
      await c.stop(c.leader)
      await c.sleep(5_000)
      const { revision, checkpointTs } = await taskOf(c)
      await c.pd.controlLogBackup({ action: 'resume', revision, info: (await taskOf(c)).info })
      await c.sleep(5_000)
      t.match(await taskOf(c), { checkpointTs, isPaused: true, endReason: /unsafe recovery/ })
      t.same(await log.rows(), { a: '2', z: '2' })
      t.match(await logProblems(c), [/^log-backup-failed: .* has ended.*unsafe recovery/])
      t.same((await c.pd.getGcStatus()).barriers, [])
      t.equal(await feed(c, 'a', before), 'recovery')

      await c.pd.controlLogBackup({ action: 'stop', revision })
      const startTs = await c.pd.tso(1)
      const info = encodeContinuousTask({ noop: {} }, startTs, 'log-20000101-000000-001')
      log.bucket.files.clear()
      await c.pd.controlLogBackup({ action: 'start', info, startTs })
      await c.until('the new log', () => log.checkpoint !== undefined)
      await put(4)
      await log.catchUp(c)
      t.same(await log.rows(), { a: '4', z: '4' })
      t.same(await logProblems(c), [])
    }),
  )
}

t.test('a primary key that is lost after it was logged does not get into a restorable point without its secondary', t =>
  withLog(t, twoStores, async (c, log) => {
    await separate(c)
    await log.start(c)
    const first = await leaderOf(c, 'a')
    const second = await leaderOf(c, 'z')
    // The second region cannot check the primary, so its lock stays until the primary is lost.
    c.cut('store-1', ['store-2'])
    const startTs = await c.pd.tso(1)
    const primary = putMutation('a', '1')
    const secondary = putMutation('z', '1')
    for (const [{ name, context }, mutation] of [
      [first, primary],
      [second, secondary],
    ] as const) {
      const request = { ...prewriteOf(startTs, [mutation], { primary: primary.key }), context }
      t.match(await c.channel(`${name}:20160`).call('KvPrewrite', request, context), { result: { ok: true } })
    }
    const commit = { context: first.context, keys: [primary.key], startTs, commitTs: await c.pd.tso(1) }
    t.match(await c.channel('store-1:20160').call('KvCommit', commit, first.context), { result: { ok: true } })
    await c.sleep(6_000)
    c.kill('store-1')
    await c.sleep(4_000)
    t.equal(await recover(c, ['store-1']), 'finished')
    t.equal(await c.client().transact(txn => txn.get('z')), undefined, 'the secondary is rolled back')
    await c.sleep(12_000)
    t.same(await log.rows(), {})
  }),
)

t.test('only the feeds and watches of a recovered range fail, also after a merge and a restart', t =>
  withLog(t, twoStores, async c => {
    await separate(c)
    const put = putBoth(c)
    const from = await c.pd.tso(1)
    const lostWatch = openWatch(c, { key: 'z', from })
    const otherWatch = openWatch(c, { key: 'a', from })
    await put(1)
    await c.sleep(2_000)
    c.kill('store-2')
    await c.sleep(4_000)
    t.equal(await recover(c, ['store-2'], { isAborted: () => c.logged.has('store-1 region.salvage') }), 'finished')
    const after = await c.pd.tso(1)
    await put(2)
    t.match(await lostWatch(), ['z', /^MissedIngest: .*an unsafe recovery at \d+ recreated the range/])
    t.same(await otherWatch(), ['a', 'a'])
    const check = async (): Promise<void> => {
      t.match(await openWatch(c, { key: 'z', from })(), [/unsafe recovery/])
      t.same(await openWatch(c, { key: 'z', from: after })(), ['z'])
      t.same(await openWatch(c, { key: 'a', from })(), ['a', 'a'])
      t.same(
        [await feed(c, 'z', from), await feed(c, 'z', after), await feed(c, 'a', from)],
        ['recovery', 'live', 'live'],
      )
    }
    await check()
    await place(c, 'upper', 'store-1', emptyBytes)
    const [{ context }, target] = [await leaderOf(c, 'z'), (await leaderOf(c, 'a')).context.regionId]
    await c.pd.addOperator({ kind: 'mergeRegion', regionId: context.regionId, epoch: context.epoch, target })
    await c.until('the merge', async () => (await c.routes()).length === 1)
    c.kill('store-1')
    await c.startStore('store-1')
    await check()
  }),
)

t.test(
  'a task of br log stays failed after `br log resume`, and so does a new one that starts before the recovery',
  t =>
    withLog(t, {}, async (c, log) => {
      log.settings.maxFlushIntervalMs = 3_000
      const { etcd } = c.members.get('pd-1')!
      const keys = keysOfTask('pitr')
      const startTs = await c.pd.tso(1)
      const info = codecOf<StreamBackupTaskInfo>('backup.StreamBackupTaskInfo').encode({
        storage: { noop: {} },
        startTs,
      })
      const puts = [
        putOp({ key: keyBytes(keys.info), value: info }),
        putOp({ key: keyBytes(`${keys.ranges}t`), value: utf8('u') }),
      ]
      await etcd.txn({ compare: [], success: puts, failure: [] })
      await c.until('a checkpoint', async () => (await taskOf(c)).checkpointTs > 0n)
      for (const store of ['store-1', 'store-2']) c.kill(store)
      await c.sleep(4_000)
      t.equal(await recover(c, ['store-1', 'store-2']), 'finished')
      const { checkpointTs, revision } = await taskOf(c)
      const failures = async (): Promise<string[]> => (await c.pd.controlLogBackup({})).failures.map(describeFailure)
      for (const key of [keys.pause, `${keys.errors}0`]) await deleteKeys(etcd, { key: keyBytes(key) })
      await c.sleep(8_000)
      t.match(await taskOf(c), { checkpointTs, isPaused: true })
      t.equal((await readKeys(etcd, { key: keyBytes(keys.pause) })).kvs.length, 1)
      t.match(await failures(), [/^an unsafe recovery may have lost writes/])

      await c.pd.controlLogBackup({ action: 'stop', revision })
      log.bucket.files.clear()
      await etcd.txn({ compare: [], success: puts, failure: [] })
      await c.until('its failure', async () => (await taskOf(c)).isPaused)
      t.match(await failures(), [/gap: an unsafe recovery/])
      t.equal((await taskOf(c)).checkpointTs, 0n)
    }),
)

t.test('a position from a time when the whole cluster was down is refused, and no other', t =>
  withLog(t, { members: 3 }, async c => {
    const put = putBoth(c)
    const from = await c.pd.tso(1)
    const open = openWatch(c, { key: 'a', from })
    /** @returns a timestamp that the cluster would have issued meanwhile */
    const outage = async (stores: readonly string[]): Promise<Ts> => {
      const members = [...c.members.keys()]
      const lastMs = physicalOf(await c.pd.tso(1))
      for (const name of [...members, ...stores]) c.kill(name)
      await c.sleep(20_000)
      for (const name of members) await c.startMember(name)
      await Promise.all(stores.map(name => c.startStore(name)))
      await put(lastMs)
      await c.sleep(2_000)
      return composeTs(lastMs + 10_000, 1)
    }
    const withoutPd = await outage(['store-1'])
    const abandoned = await outage([...c.stores.keys()])
    await c.stop(c.leader)
    await outage([...c.stores.keys()])
    t.same(await open(), ['a', 'a', 'a'], 'an open watch continues')
    t.same(await openWatch(c, { key: 'a', from })(), ['a', 'a', 'a'])
    t.same(await openWatch(c, { key: 'a', from: withoutPd })(), ['a', 'a', 'a'], 'stores have run through that time')
    t.match(await openWatch(c, { key: 'a', from: abandoned })(), [/^MissedIngest: .*older copy of its folders/])
    t.same([await feed(c, 'a', abandoned), await feed(c, 'a', from)], ['rewind', 'live'])
    const syncPoint = composeTs(physicalOf(abandoned), 0)
    for (const position of [syncPoint, ts(syncPoint - 1n)])
      t.equal(await feed(c, 'a', position), 'live', 'TiCDC computes its sync points from a time')

    await c.pd.raiseSafePoint(syncPoint)
    await c.until('the safe point', () => [...c.stores.values()].every(store => store.safePoint >= syncPoint), 200_000)
    const [tooOld] = await openWatch(c, { key: 'a', from })()
    const safeTs = BigInt(/^TooOld: .* safe point (\d+)/.exec(tooOld!)![1]!)
    t.same(await openWatch(c, { key: 'a', from: safeTs })(), ['a', 'a'], 'so does GC, and a watch can restart there')
  }),
)

t.test('a declared rewind fails every feed and watch from before it, and the log goes on', t =>
  withLog(t, { members: 3 }, async (c, log) => {
    await log.start(c)
    const put = putBoth(c)
    const from = await c.pd.tso(1)
    await put(1)
    const { name } = await leaderOf(c, 'a')
    const open = new Consumer(c.txns.get(name)!.changes).subscribe(c.stores.get(name)!.regionAt(txnKey('a'))!, from)
    const watch = openWatch(c, { key: 'a', from })
    await c.sleep(1_000)
    const last = await c.pd.tso(1)
    const { ts: first, silent } = await declareRewind(c.pd, c.sleep)
    t.same(silent, [])
    t.match(open.error, { kind: 'gap', cause: 'rewind', reason: /older copy of its folders/ })
    t.match(await watch(), ['a', /^MissedIngest: .*older copy of its folders/])
    await put(2)
    const check = async (): Promise<void> => {
      for (const position of [from, last, open.resolvedTs, composeTs(physicalOf(last), 0)]) {
        t.equal(await feed(c, 'a', position), 'rewind')
        t.match(await openWatch(c, { key: 'a', from: position })(), [/^MissedIngest/])
      }
      t.equal(await feed(c, 'a', first), 'live')
      t.same(await openWatch(c, { key: 'a', from: first })(), ['a'])
      t.same([await isHistoryBroken(c.pd, from), await isHistoryBroken(c.pd, first)], [true, false])
    }
    await check()
    const members = [...c.members.keys()]
    const stores = [...c.stores.keys()]
    for (const node of [...members, ...stores]) c.kill(node)
    for (const member of members) await c.startMember(member)
    await Promise.all(stores.map(store => c.startStore(store)))
    await check()
    await log.catchUp(c)
    t.same(await log.rows(), { a: '2', z: '2' })

    c.kill('store-3')
    t.same((await declareRewind(c.pd, c.sleep)).silent, [c.storeIds.get('store-3')])
  }),
)

/** Heartbeats are so rare that a store learns nothing from them by chance. */
const rareHeartbeats: Shape = {
  members: 1,
  stores: 3,
  pd: { storeDisconnectMs: 20_000 },
  store: { storeHeartbeatMs: 15_000, regionHeartbeatMs: 500 },
}

/** Loses two of the first three stores, once a fourth has joined that has no replica. @returns the names of the others */
async function loseMajority(c: Cluster): Promise<string[]> {
  await c.whole()
  await c.pd.changeScheduling({ action: 'pause', scheduler: 'all' })
  await c.startStore('store-4')
  for (const name of ['store-2', 'store-3']) c.kill(name)
  await c.sleep(21_000)
  return ['store-1', 'store-4']
}

/** Cuts the power of the stores. @returns whether `recover-pd` would learn of the break from each */
const keptBreaks = (c: Cluster, names: readonly string[]): boolean[] =>
  names.map(name => {
    c.kill(name)
    return loadPdFacts(c.machine(name).disk.log).recoveredMs !== undefined
  })

t.test('an unsafe recovery creates no region until every connected store has its time', t =>
  play(t, rareHeartbeats, async c => {
    const living = await loseMajority(c)
    c.cut('store-4', ['pd-1'])
    const untilMs = c.now + 15_000
    t.equal(await recover(c, ['store-2', 'store-3'], { isAborted: () => c.now > untilMs }), 'aborted')
    t.equal((await c.routes())[0]!.region.peers.length, 3, 'the region is still the old one')
    c.links.heal()
    t.equal(await recover(c, ['store-2', 'store-3']), 'finished')
    t.same(keptBreaks(c, living), [true, true])
  }),
)

t.test('a store that is cut off from PD does not stop the recovery of the regions of another', t =>
  play(t, rareHeartbeats, async c => {
    const living = await loseMajority(c)
    c.cut('store-4', ['pd-1'])
    await c.sleep(21_000)
    t.equal(await recover(c, ['store-2', 'store-3']), 'finished')
    t.same(keptBreaks(c, living), [true, false])
  }),
)

t.test('a rebuilt PD finds the time that a store has kept after its TSO gaps', t =>
  play(t, rareHeartbeats, async c => {
    await loseMajority(c)
    t.equal(await recover(c, ['store-2', 'store-3']), 'finished')
    const { recoveredMs, tsoGapsMs = [] } = await c.pd.controlLogBackup({})
    const found = await surveyStores(['store-1:20160'], c.channel, 0)
    t.same(found.surveys[0]!.tsoGapsMs ?? [], tsoGapsMs, 'the store takes it for no bound')
    t.ok(recoveredMs! > 0)
    t.equal(rebuildFrom(found, c.env, 1).parts.breaks.recoveredMs, recoveredMs)
  }),
)

t.test('a watch fails although its store was cut off from PD until after the bound of a rewind', t =>
  play(t, { ...rareHeartbeats, store: { storeHeartbeatMs: 600_000 } }, async c => {
    await c.sleep(6_000)
    await putBoth(c)(1)
    const watched = openWatch(c, { from: await c.pd.tso(1) })
    await c.sleep(2_000)
    c.cut('pd-1', c.stores.keys())
    await c.pd.controlLogBackup({ action: 'rewind' })
    await c.sleep(21_000)
    c.links.heal()
    t.match(await watched(), [/^MissedIngest.*older copy/])
  }),
)

t.test('a store has the time before it creates a region, even if the command has not sent it', t =>
  play(t, rareHeartbeats, async c => {
    await loseMajority(c)
    const channel = (address: string): RpcChannel => {
      const real = c.channel(address)
      const call: RpcChannel['call'] = (name, request, options) =>
        real.call(name, name === 'SyncRegistry' ? ({ revision: 0 } as typeof request) : request, options)
      return { call } as RpcChannel
    }
    t.equal(await recover(c, ['store-2', 'store-3'], { channel }), 'finished')
    t.same(keptBreaks(c, ['store-1']), [true])
  }),
)

t.test("a declared rewind names a store that has missed it, although a jump of PD's clock shortens the wait", t =>
  play(t, { members: 1, stores: 3, pd: { storeDisconnectMs: 20_000 } }, async c => {
    await c.whole()
    c.cut('store-3', ['pd-1'])
    c.machine('pd-1').node.clock.jumpWall(3_600_000)
    t.same((await declareRewind(c.pd, c.sleep)).silent, [c.storeIds.get('store-3')])
    t.same(keptBreaks(c, ['store-1', 'store-2', 'store-3']), [true, true, false])
  }),
)

t.test('a watch that starts during a declaration fails once, and not in a loop', t =>
  withLog(t, {}, async c => {
    await putBoth(c)(1)
    await c.pd.controlLogBackup({ action: 'rewind' })
    await c.sleep(1_000)
    t.match(await openWatch(c, { key: 'a', from: await c.pd.tso(1) })(), [/^MissedIngest/])
    t.same(await openWatch(c, { key: 'a', from: await c.pd.tso(1) })(), [])
  }),
)

t.test('a leader issues no timestamp in a gap whose first window was never saved', t =>
  withLog(t, { members: 3 }, async c => {
    await putBoth(c)(1)
    const leader = c.members.get(c.leader)!
    const { tsoBoundMs } = leader.state
    const tsoGaps = [{ fromMs: tsoBoundMs, toMs: tsoBoundMs + 60_000 }]
    await new Promise(resolve => {
      leader.propose(recordBreaks({ tsoGaps }), resolve)
    })
    c.kill(c.leader)
    await c.sleep(10_000)
    const from = await c.pd.tso(1)
    t.equal(gapAt(tsoGaps, from), undefined)
    t.equal(await feed(c, 'a', from), 'live')
  }),
)

for (const how of ['stop', 'kill'] as const) {
  t.test(`the last and the first timestamp around a full restart are valid positions, and the log goes on: ${how}`, t =>
    withLog(t, {}, async (c, log) => {
      await log.start(c)
      for (const downMs of [0, 120_000]) {
        await putBoth(c)(downMs)
        const last = await c.pd.tso(1)
        const stores = [...c.stores.keys()]
        for (const name of ['pd-1', ...stores]) await (how === 'stop' ? c.stop(name) : Promise.resolve(c.kill(name)))
        await c.sleep(downMs)
        await c.startMember('pd-1')
        await Promise.all(stores.map(name => c.startStore(name)))
        const first = await c.pd.tso(1)
        for (const from of [last, ts(first - 1n)]) {
          t.equal(await feed(c, 'a', from), 'live')
          t.same(await openWatch(c, { key: 'a', from })(), [])
          t.notOk(await isHistoryBroken(c.pd, from))
        }
        await log.catchUp(c)
        t.same(await log.rows(), { a: `${downMs}`, z: `${downMs}` })
        t.notOk((await taskOf(c)).isPaused)
        t.equal((await c.pd.controlLogBackup({})).rewoundMs, undefined)
      }
    }),
  )
}

t.test('a recovery that is run again after an interruption also ends a log that was started in between', t =>
  withLog(t, {}, async (c, log) => {
    await log.start(c)
    const put = putBoth(c)
    const lost = ['store-1', 'store-2']
    await put(1)
    await log.catchUp(c)
    for (const store of lost) c.kill(store)
    await c.sleep(4_000)
    const isAborted = (): boolean =>
      [...c.members.get('pd-1')!.state.stores.values()].some(({ state }) => state === 'tombstone')
    t.equal(await recover(c, lost, { isAborted }), 'aborted')
    const { revision, endReason } = await taskOf(c)
    t.match(endReason, /unsafe recovery/)
    t.same(await log.rows(), { a: '1', z: '1' })

    await c.pd.controlLogBackup({ action: 'stop', revision })
    log.bucket.files.clear()
    const startTs = await c.pd.tso(1)
    const info = encodeContinuousTask({ noop: {} }, startTs, 'log-20000101-000000-001')
    await c.pd.controlLogBackup({ action: 'start', info, startTs })
    t.equal(await recover(c, lost), 'finished')
    await put(2)
    await c.sleep(15_000)
    t.match(await taskOf(c), { checkpointTs: 0n, endReason: /unsafe recovery/ })
  }),
)

t.test('a log that is behind is a problem although no store reports one', t =>
  withLog(t, {}, async (c, log) => {
    await log.start(c)
    c.cut('store-1', ['store-2', 'store-3'])
    c.cut('store-2', ['store-3'])
    await c.sleep(40_000)
    t.match(await logProblems(c), [/^log-backup-stalled: .* s behind: a region has no leader/])
    c.kill('store-3')
    await c.stop('pd-1')
    await c.startMember('pd-1')
    await c.sleep(10_000)
    t.match((await c.pd.controlLogBackup({})).problems, [/s behind: there is no report from store \d+$/])
    c.links.heal()
    await log.catchUp(c)
    await c.sleep(1_000)
    t.same(await logProblems(c), [])
    log.settings.continuousFlushIntervalMs = 120_000
    await c.until('a lag of 35 s', () => c.memberFigures.get('pd-1')!()['pd_log_backup_lag_seconds']! > 35)
    t.same(await logProblems(c), [], 'a long flush interval')
  }),
)

t.test('the limits of the records lose no break', async t => {
  const gaps = joinedGaps(Array.from({ length: 257 }, (_, at) => ({ fromMs: 10 * at, toMs: 10 * at + 5 })))
  t.equal(gaps.length, 256)
  t.same(
    [4, 14, 15, 2_564].map(ms => gapAt(gaps, composeTs(ms, 1)) !== undefined),
    [true, true, false, true],
  )
  let history = recoveredHistory(noIngests, { startKey: emptyBytes, endKey: emptyBytes }, ts(10n))
  for (const key of 'abc')
    history = withNote(history, { kind: 'open', start: utf8(key), end: utf8(`${key}0`), oldestTs: ts(5n) }, 1)
  t.match(history.ranges.filter(isRecovery), [{ ingestedTs: 10n }])
})

t.test('a copy of PD that is put back at once starts above the timestamps of the original', async t => {
  const config = { saveIntervalMs: 3_000, forwardJumpMsMax: 60_000 }
  const savedAtMs = 1_000_000
  const boundMs = 1_003_000
  for (let startMs = savedAtMs; startMs < savedAtMs + 8_000; startMs += 700) {
    const original = new TsoOracle(config)
    original.begin(boundMs, { wallMs: startMs, monotonicMs: 0 }, undefined, coldStartMs(boundMs, startMs, config))
    const reissued = [10, 500, 2_000, 7_000].filter(ranMs => {
      const lastMs = original.clockMs({ wallMs: startMs + ranMs, monotonicMs: ranMs })
      const wallMs = startMs + ranMs + 10
      return Math.max(wallMs, coldStartMs(boundMs, wallMs, config)) < lastMs + 1
    })
    t.same(reissued, [])
  }
})
