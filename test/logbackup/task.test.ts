import t, { type Test } from 'tap'
import { concatBytes, toHex, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { physicalOf, ts, type Ts } from '../../src/common/ids.js'
import { KeyCodec } from '../../src/common/keys/key-codec.js'
import { allKeys } from '../../src/common/keys/key-range.js'
import { readU64 } from '../../src/common/keys/ts-codec.js'
import type { StreamBackupTaskInfo } from '../../src/kvproto/generated/backup.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { keyBytes, keysOfTask } from '../../src/logbackup/etcd-keys.js'
import { decodeMetadata, readChanges } from '../../src/logbackup/format/metadata.js'
import { coveredTs } from '../../src/logbackup/spans.js'
import { hourFolderOf } from '../../src/logbackup/store/log-layouts.js'
import { describeFailure } from '../../src/logbackup/task-info.js'
import { deleteKeys, putKey, putOp, readKeys, type EtcdMember } from '../../src/pd/api.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { plainCodec } from '../../src/sim/log-backup/bucket.js'
import type { Requests } from '../../src/wire/messages.js'
import { drawKnobs } from '../knobs.js'
import { engineKey, play, type Cluster, type Shape } from '../pd/cluster-kit.js'
import { put as putMutation } from '../txn/stores.js'
import { prewriteOf } from '../txn/test-client.js'
import { SimLog } from './kit.js'

function withLog(t: Test, shape: Partial<Shape>, script: (c: Cluster, log: SimLog) => Promise<void>): Promise<void> {
  const log = new SimLog()
  return play(t, { members: 1, stores: 3, logBackup: log.host, ...shape }, c => script(c, log))
}

const oneStore: Partial<Shape> = { stores: 1, pd: { maxReplicas: 1 } }
const putter = (client: ReturnType<Cluster['client']>) => (key: string | Uint8Array, value: string) =>
  client.transact(txn => Promise.resolve(txn.put(key, value)))
const owners = async (c: Cluster): Promise<string[]> => (await c.pd.getGcStatus()).barriers.map(({ owner }) => owner)
const problemKinds = async (c: Cluster): Promise<string[]> => (await c.pd.getHealth()).problems.map(({ kind }) => kind)
const etcdOf = (c: Cluster): EtcdMember => c.members.get(c.leader)!.etcd

async function toLeader<
  N extends 'KvIngest' | 'KvPrewrite' | 'KvCommit' | 'KvDeleteRange' | 'KvReplay' | 'SplitRegion',
>(c: Cluster, key: Uint8Array, name: N, request: Omit<Requests[N], 'context'>): Promise<string> {
  const { region, leader } = (await c.pd.getRegion(key))!
  const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader!.peerId, timeoutMs: 5_000 }
  const call = await c
    .channel(`${c.nameOf(leader!.storeId)}:20160`)
    .call(name, { ...request, context } as unknown as Requests[N], context)
  return !call.answered ? 'no response' : call.result.ok ? '' : JSON.stringify(call.result.error)
}

t.test('the checkpoint of a range is the lowest of the best spans of its keys', async t => {
  const span = (start: string, end: string, at: bigint) => ({ start: utf8(start), end: utf8(end), ts: ts(at) })
  t.equal(coveredTs([span('', 'c', 5n), span('c', '', 7n), span('', 'b', 9n), span('b', 'd', 6n)], allKeys), 6n)
  t.equal(coveredTs([span('', 'b', 5n), span('c', '', 7n)], allKeys), 0n)
  t.equal(coveredTs([span('', 'b', 5n), span('c', '', 7n)], span('c', 'e', 0n)), 7n)
  for (let ms = 0; ms < 5e12; ms += 1_234_567_891) {
    const expected = new Date(ms).toISOString().slice(0, 13).replaceAll('-', '').replace('T', '/')
    if (hourFolderOf(ms) !== expected) t.fail(expected)
  }
})

t.test('the point is seconds old, and an idle cluster writes only checkpoints', t =>
  withLog(t, {}, async (c, log) => {
    await log.start(c)
    const put = putter(c.client())
    const end = c.load(round => put(`k${round % 5}`, `v${round}`), 100)
    await c.sleep(4_000)
    const ages: number[] = []
    for (; ages.length < 100; await c.sleep(130))
      ages.push(physicalOf(await c.pd.tso(1)) - physicalOf(log.checkpoint!.checkpointTs))
    t.ok(Math.max(...ages) < 3_000, `${Math.max(...ages)} ms`)
    const { rounds } = await end()
    await log.catchUp(c)
    t.equal((await log.rows())[`k${(rounds - 1) % 5}`], `v${rounds - 1}`)
    const before = log.bucket.writes.length
    await c.sleep(60_000)
    const written = log.bucket.writes.slice(before)
    t.ok(written.length <= 16 && written.every(({ path }) => path.endsWith('.json')), `${written.length} files`)
    t.ok(physicalOf(await c.pd.tso(1)) - physicalOf(log.checkpoint!.checkpointTs) < 12_000)
    const { task } = await c.pd.controlLogBackup({})
    t.same(await owners(c), ['log-backup'])
    await c.pd.setGcBarrier({ owner: 'log-backup-coordinator', ts: task!.checkpointTs, ttlMs: 1e6, reason: '' })
    t.equal((await c.pd.controlLogBackup({ action: 'stop', revision: task!.revision })).task, undefined)
    await c.sleep(5_000)
    const stopped = log.bucket.writes.length
    await put('late', 'v')
    await c.sleep(20_000)
    t.same([await owners(c), log.bucket.writes.length], [[], stopped], 'a stopped task leaves no barrier')
  }),
)

t.test('no checkpoint passes a change that arrived during a slow upload', t =>
  withLog(t, oneStore, async (c, log) => {
    await log.start(c)
    log.bucket.meanDelayMs = 500
    const put = putter(c.client())
    const acknowledged = new Map<string, Ts>()
    const end = c.load(async round => {
      await put(`k${round}`, 'v')
      acknowledged.set(`k${round}`, await c.pd.tso(1))
    }, 200)
    for (let left = 5; left > 0; left--) {
      const previousTs = log.checkpoint!.checkpointTs
      await c.until('the next checkpoint', () => log.checkpoint!.checkpointTs > previousTs)
      const { checkpointTs } = log.checkpoint!
      const rows = await log.rows()
      const missing = [...acknowledged].filter(([key, at]) => at <= checkpointTs && rows[key] !== 'v')
      t.same(missing, [])
    }
    await end()
    t.ok(Object.keys(await log.rows()).length > 10)
  }),
)

t.test('restarts, splits and a new PD leader cost seconds, and old changes are not written again', t =>
  withLog(t, { members: 3 }, async (c, log) => {
    await log.start(c)
    const put = putter(c.client())
    const expected: Record<string, string> = {}
    for (let at = 0; at < 50; at++) await put(`old${at}`, (expected[`old${at}`] = 'x'.repeat(2_000)))
    await log.catchUp(c)
    const dataBytes = (): number =>
      [...log.files].reduce((sum, [path, { length }]) => sum + (path.startsWith('data') ? length : 0), 0)
    const before = dataBytes()
    const leader = async (): Promise<string> => c.nameOf((await c.pd.getRegion(engineKey('old', 'x')))!.leader!.storeId)
    const events: Record<string, () => Promise<unknown>> = {
      split: () => toLeader(c, engineKey('old3', 'x'), 'SplitRegion', { keys: [engineKey('old3', 'x')] }),
      restart: async () => {
        const name = await leader()
        c.kill(name)
        await c.startStore(name)
      },
      pd: () => c.stop(c.leader),
      kill: async () => c.kill(await leader()),
    }
    for (const [name, run] of Object.entries(events)) {
      await put(name, (expected[name] = 'before'))
      await run()
      await put(`${name}2`, (expected[`${name}2`] = 'after'))
      // Not `catchUp`: a checkpoint just after the commit is followed by the next only at the pace of an idle cluster.
      const tookMs = await c.until('the row is restorable', async () => `${name}2` in (await log.rows()))
      t.ok(tookMs < 10_000, `${name}: ${tookMs} ms`)
    }
    t.same(await log.rows(), expected)
    t.ok(dataBytes() - before < 2_000)
  }),
)

t.test('failing storage costs bounded memory, holds GC, and delays no write', t =>
  withLog(t, oneStore, async (c, log) => {
    log.settings.fileBytes = 64 << 10
    await log.start(c)
    const put = putter(c.client())
    log.bucket.downUntilMs = Infinity
    const end = c.load(round => put(`k${round}`, 'x'.repeat(10_000)), 100)
    await c.sleep(30_000)
    const { errors, longestMs, rounds } = await end()
    t.ok(errors.length === 0 && longestMs < 200 && rounds > 200)
    t.ok(c.figures.get('store-1')!()['log_backup_buffered_bytes']! < 3 * (64 << 10))
    const { problems, task } = await c.pd.controlLogBackup({})
    t.match(problems, [/the simulated storage has failed/])
    t.same(await problemKinds(c), ['log-backup-stalled', 'backup-without-base'])
    t.ok((await c.pd.raiseSafePoint(await c.pd.tso(1))).safePoint <= task!.checkpointTs)
    log.bucket.downUntilMs = 0
    await log.catchUp(c)
    t.equal(Object.keys(await log.rows()).length, rounds)
    t.same([(await c.pd.controlLogBackup({})).problems, await problemKinds(c)], [[], ['backup-without-base']])
  }),
)

t.test('a task that GC has passed fails visibly', t =>
  withLog(t, oneStore, async (c, log) => {
    await log.start(c)
    log.bucket.downUntilMs = Infinity
    await putter(c.client())('k', 'v')
    await c.sleep(5_000)
    await c.pd.dropGcBarrier('log-backup')
    const safePoint = await c.pd.tso(1)
    await c.pd.raiseSafePoint(safePoint)
    await c.until('the safe point', () => c.stores.get('store-1')!.safePoint >= safePoint, 200_000)
    c.kill('store-1')
    log.bucket.downUntilMs = 0
    await c.startStore('store-1')
    await c.until('the pause', async () => (await c.pd.controlLogBackup({})).task!.isPaused)
    t.match((await c.pd.controlLogBackup({})).failures.map(describeFailure), [/the log has a gap.*safe point/])
    t.ok(log.checkpoint!.checkpointTs < safePoint)
    t.same(await problemKinds(c), ['log-backup-failed', 'backup-without-base'])
  }),
)

t.test('a commit below the checkpoint fails the task visibly', t =>
  withLog(t, oneStore, async (c, log) => {
    await log.start(c)
    const startTs = await c.pd.tso(1)
    const commitTs = await c.pd.tso(1)
    await log.catchUp(c)
    const late = putMutation('late', 'v')
    const at = engineKey('late', 'x')
    t.equal(await toLeader(c, at, 'KvPrewrite', prewriteOf(startTs, [late])), '')
    t.equal(await toLeader(c, at, 'KvCommit', { keys: [late.key], startTs, commitTs }), '')
    await c.until('the pause', async () => (await c.pd.controlLogBackup({})).task!.isPaused)
    t.match((await c.pd.controlLogBackup({})).failures.map(describeFailure), [/the log has a gap.*already resolved/])
  }),
)

t.test('ingests and range destructions reach the log', t =>
  withLog(t, oneStore, async (c, log) => {
    const commitTs = await c.pd.tso(1)
    await log.start(c)
    const client = c.client()
    const put = putter(client)
    for (const key of ['a', 'b', 'c', 'd']) await put(key, key)
    const wireKey = (key: string): Uint8Array => utf8(`x\0\0\0${key}`)
    const rows = PackedRows.of([{ key: wireKey('i'), value: utf8('i'.repeat(2_000)) }])
    t.equal(await toLeader(c, engineKey('i', 'x'), 'KvIngest', { commitTs, rows, deletes: [] }), '')
    const deletion = { commitTs: await c.pd.tso(1), rows: PackedRows.of([]), deletes: [wireKey('d')] }
    await c.sleep(3_000)
    t.equal(await toLeader(c, engineKey('d', 'x'), 'KvIngest', deletion), '')
    const range = { start: engineKey('a', 'x'), end: engineKey('c', 'x') }

    log.bucket.downUntilMs = Infinity
    await put('a2', 'not logged yet')
    const before = await c.pd.tso(1)
    t.match(await toLeader(c, range.start, 'KvDeleteRange', range), /until the continuous backup has caught up/)
    log.bucket.downUntilMs = 0
    await log.catchUp(c)
    await c.pd.setGcBarrier({ owner: 'backup-0123456789ab', ts: await c.pd.tso(1), ttlMs: 1e6, reason: '' })
    t.match(await toLeader(c, range.start, 'KvDeleteRange', range), /reads a base/)
    await c.pd.dropGcBarrier('backup-0123456789ab')
    await client.destroyRange(range)
    await put('b', 'again')
    await log.catchUp(c)
    t.same(await log.rows(before), { a: 'a', a2: 'not logged yet', b: 'b', c: 'c', i: 'i'.repeat(2_000) })
    t.same(await log.rows(), { b: 'again', c: 'c', i: 'i'.repeat(2_000) })
  }),
)

t.test('the rows of a bulk write are complete when every page and part holds one row', t => {
  const names = ['image.page-rows', 'image.page-bytes', 'image.page-values', 'part-bytes', 'images-at-once']
  const knobs = drawKnobs(t, { fixed: Object.fromEntries(names.map(name => [`logbackup.${name}`, 1])) })
  return withLog(t, { ...oneStore, knobs }, async (c, log) => {
    const commitTs = await c.pd.tso(1)
    await log.start(c)
    const put = putter(c.client())
    const expected = { a: 'short', b: 'b'.repeat(2_000), c: 'c'.repeat(2_000), e: 'short', f: 'f'.repeat(2_000) }
    for (const value of ['old', 'newer', 'newest']) await put('d', value)
    const rows = Object.entries(expected).map(([key, value]) => ({ key: utf8(`x\0\0\0${key}`), value: utf8(value) }))
    t.equal(
      await toLeader(c, engineKey('a', 'x'), 'KvIngest', { commitTs, rows: PackedRows.of(rows), deletes: [] }),
      '',
    )
    await log.catchUp(c)
    t.same(await log.rows(), { ...expected, d: 'newest' })
  })
})

t.test('a restarted store neither destroys nor replays before PD has responded', t =>
  withLog(t, oneStore, async (c, log) => {
    await log.start(c)
    const client = c.client()
    for (const key of ['a', 'b']) await putter(client)(key, key)
    await log.catchUp(c)
    c.kill('store-1')
    await c.startStore('store-1')
    c.cut('store-1', ['pd-1'])
    await c.sleep(5_000)
    const range = { start: engineKey('a', 'x'), end: engineKey('b', 'x') }
    t.match(await toLeader(c, range.start, 'KvDeleteRange', range), /ServerIsBusy/)
    const check = { rows: PackedRows.of([]), isRangeUnused: false, isResumable: false }
    t.match(await toLeader(c, range.start, 'KvReplay', check), /ServerIsBusy/, 'BR gives up at any other refusal')
    c.links.heal()
    await log.catchUp(c)
    t.equal((await log.rows())['a'] !== undefined, (await client.transact(txn => txn.get('a'))) !== undefined)
  }),
)

t.test('a key that no backup holds, and no restore accepts, is not logged', t =>
  withLog(t, oneStore, async (c, log) => {
    await log.start(c)
    const stray = { ...putMutation('', 'v'), key: utf8('other') }
    const startTs = await c.pd.tso(1)
    const at = encodeBytes(stray.key)
    t.equal(await toLeader(c, at, 'KvPrewrite', prewriteOf(startTs, [stray])), '')
    t.equal(await toLeader(c, at, 'KvCommit', { keys: [stray.key], startTs, commitTs: await c.pd.tso(1) }), '')
    await log.catchUp(c)
    t.same(await log.rows(), {})
  }),
)

const keys = keysOfTask('pitr')

const tableKey = (id: number, rest = ''): Uint8Array =>
  Uint8Array.of(0x74, 0x80, 0, 0, 0, 0, 0, id >> 8, id, ...utf8(rest))
const tidbClient = (c: Cluster): ReturnType<Cluster['client']> =>
  connectFrom(c.env, ['pd-1:2379'], { pdTimeoutMs: 10_000, keyspace: 0xfffffe, allowV1Keys: true })

async function startBrTask(c: Cluster): Promise<Ts> {
  const startTs = await c.pd.tso(1)
  const info = codecOf<StreamBackupTaskInfo>('backup.StreamBackupTaskInfo').encode({
    storage: { noop: {} },
    startTs,
    securityConfig: {},
  })
  const puts = [
    [keys.info, info] as const,
    [`${keys.ranges}m`, utf8('n')] as const,
    [`${keys.ranges}t`, utf8('u')] as const,
  ]
  await etcdOf(c).txn({
    compare: [],
    success: puts.map(([key, value]) => putOp({ key: keyBytes(key), value })),
    failure: [],
  })
  return startTs
}

t.test("a task of br log writes TiKV's files, and pauses after lasting failures", t =>
  withLog(t, oneStore, async (c, log) => {
    await c.sleep(6_000)
    await startBrTask(c)
    const put = putter(tidbClient(c))
    const written = [tableKey(300, '_r1'), tableKey(301, '_r1'), utf8('mDB:1'), utf8('other')]
    for (const key of written) await put(encodeBytes(key), 'v'.repeat(300))
    const storedTs = (): bigint => {
      const bytes = [...log.bucket.files].find(([path]) => /^v1\/global_checkpoint\/\d+\.ts$/.test(path))?.[1]
      return bytes === undefined ? 0n : Buffer.from(bytes).readBigUInt64LE()
    }
    const stored = async (): Promise<number> => {
      const now = await c.pd.tso(1)
      return await c.until('the checkpoint', () => storedTs() >= now, 200_000)
    }
    const logged = async (): Promise<string[]> => {
      const found: string[] = []
      for (const [path, bytes] of log.bucket.files) {
        for (const group of path.endsWith('.meta') ? decodeMetadata(bytes).fileGroups : []) {
          const { isMeta } = group.dataFilesInfo[0]!
          t.match(
            group.path,
            isMeta ? /^v1\/\d{8}\/\d\d\/schema-meta\/\d+-[\da-f-]{36}\.log$/ : /^v1\/\d{8}\/\d\d\/\d+\//,
          )
          const tables = group.dataFilesInfo.filter(({ cf }) => cf === 'write').map(({ tableId }) => tableId)
          const changes = [...(await readChanges(log.bucket.files.get(group.path)!, group, plainCodec))]
          found.push(...changes.map(({ key }, at) => `${tables[at]} ${toHex(key)}`))
        }
      }
      return found.sort()
    }
    await stored()
    t.same(await logged(), [
      `0 ${toHex(encodeBytes(written[2]!))}`,
      ...[0, 1].map(at => `${300 + at} ${toHex(encodeBytes(written[at]!))}`),
    ])
    const flushMs = await stored()
    t.ok(flushMs > 130_000 && flushMs < 150_000, "TiKV's interval")
    await c.sleep(2_000)
    const valueOf = async (key: string): Promise<Uint8Array | undefined> =>
      (await readKeys(etcdOf(c), { key: keyBytes(key) })).kvs[0]?.value
    const storeId = c.storeIds.get('store-1')!
    for (const key of [`${keys.checkpoints}central_global`, `${keys.storageCheckpoints}${storeId}`])
      t.equal(readU64((await valueOf(key))!, 0), storedTs())

    log.bucket.downUntilMs = Infinity
    await put(encodeBytes(tableKey(400, '_r1')), 'v')
    await c.until('the pause', async () => (await valueOf(keys.pause)) !== undefined, 600_000)
    t.match(describeFailure((await valueOf(`${keys.errors}${storeId}`))!), /the simulated storage has failed/)
    t.same(await owners(c), ['log-backup'])
    log.bucket.downUntilMs = 0
    await c.sleep(3_000)
    await deleteKeys(etcdOf(c), { key: keyBytes(keys.pause) })
    await stored()
    t.equal((await logged()).length, 4)

    await putKey(etcdOf(c), { key: keyBytes(keys.info), value: utf8('damaged') })
    await c.until('the pause', async () => (await valueOf(keys.pause)) !== undefined)
    await deleteKeys(etcdOf(c), { key: keyBytes(keys.info) })
    await c.until('no barrier', async () => (await owners(c)).length === 0)
  }),
)

t.test('under br log, only the ranges that TiDB has dropped can be destroyed, and an ingested index is logged', t =>
  withLog(t, oneStore, async (c, log) => {
    log.settings.maxFlushIntervalMs = 5_000
    const client = tidbClient(c)
    const put = (key: Uint8Array, value: string): Promise<unknown> => putter(client)(encodeBytes(key), value)
    const field = (hash: string, name: string): Uint8Array =>
      concatBytes(utf8('m'), encodeBytes(utf8(hash)), utf8('\0\0\0\0\0\0\0h'), encodeBytes(utf8(name)))
    await put(field('DBs', 'DB:1'), '{"id":1,"db_name":{"O":"mysql","L":"mysql"}}')
    await put(field('DB:1', 'TID:20'), '30000')
    await put(field('DB:1', 'Table:20'), '{"id":20,"name":{"L":"gc_delete_range"}}')
    await put(field('DB:1', 'Table:22'), '{"id":22,"name":{"L":"gc_delete_range_done"}}')
    await c.sleep(6_000)
    await startBrTask(c)
    const index = (id: number): Uint8Array => tableKey(300, `_i\0\0\0\0\0\0\0${String.fromCharCode(id)}`)
    const destroy = (start: Uint8Array, end: Uint8Array): Promise<string> =>
      toLeader(c, KeyCodec.v1.toEngine(start), 'KvDeleteRange', KeyCodec.v1.engineRange(start, end))
    const refused = /cannot record the destruction/
    await put(tableKey(20, '_r1'), `\x01\x02${toHex(tableKey(301))}${toHex(tableKey(302))}\x03`)
    await put(tableKey(20, '_r2'), `\x01\x02${toHex(tableKey(303))}${toHex(tableKey(304))}\x03`)
    await put(tableKey(22, '_r1'), `\x02\x4c${toHex(index(1))}\x08\x08\x02\x4c${toHex(index(2))}\x08`)
    t.match(await destroy(tableKey(301), tableKey(302)), refused, 'the log has not reached the drop')
    await c.sleep(20_000)
    await client.transact(txn => Promise.resolve(txn.delete(encodeBytes(tableKey(20, '_r2')))))
    await c.sleep(10)
    t.match(await destroy(tableKey(303), tableKey(304)), refused, 'a recovered table')
    t.match(await destroy(tableKey(300), tableKey(301)), refused, 'a live table')
    t.match(await destroy(tableKey(300), tableKey(302)), refused, 'a live table beside a dropped one')
    t.match(await destroy(index(2), index(3)), refused, 'a live index')
    t.match(await destroy(tableKey(300, '_r1'), tableKey(300, '_r2')), refused, 'some rows')
    t.equal(await destroy(tableKey(301), tableKey(302)), '')
    t.equal(await destroy(tableKey(301, '_r5'), tableKey(302)), '', "a region's part")
    t.equal(await destroy(index(1), index(2)), '')
    t.equal(await destroy(utf8('o'), utf8('p')), '', 'keys that are not logged')

    const entry = concatBytes(index(7), utf8('entry'))
    const rows = PackedRows.of([{ key: KeyCodec.v1.toStored(entry), value: utf8('0') }])
    const request = { commitTs: await c.pd.tso(1), rows, deletes: [] }
    t.equal(await toLeader(c, KeyCodec.v1.toEngine(entry), 'KvIngest', request), '')
    await c.sleep(10_000)
    t.ok(
      [...log.bucket.files].some(
        ([path, bytes]) => path.endsWith('.log') && toHex(bytes).includes(toHex(encodeBytes(entry))),
      ),
    )
    await putKey(etcdOf(c), { key: keyBytes(keys.pause), value: utf8('') })
    t.same(await problemKinds(c), ['log-backup-paused'])
  }),
)
