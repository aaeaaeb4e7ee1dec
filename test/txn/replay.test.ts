/** KvReplay and the GC pause, on a cluster in virtual time. */
import t from 'tap'
import { emptyBytes, fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedRows, type Row } from '../../src/common/encoding/rows.js'
import { gcPauseBarrier, gcPauseOwners } from '../../src/meta/files/gc-pause.js'
import {
  decodeIngestHistory,
  encodeIngestHistory,
  joinedHistory,
  noIngests,
  withNote,
} from '../../src/meta/files/ingest-history.js'
import { replayedRow, ReplayKind } from '../../src/meta/files/replayed-rows.js'
import { composeTs, physicalOf, ts, type Ts } from '../../src/common/ids.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { play, type Cluster } from '../pd/cluster-kit.js'
import { key } from './stores.js'

const shape = { members: 1, stores: 3, store: { gcCheckMs: 200, idleFlushMs: 100 } }
const long = 'v'.repeat(2_000)

const row = (kind: ReplayKind, name: string, at: number | Ts, value?: string): Row =>
  replayedRow({
    kind,
    key: key(name),
    ts: ts(BigInt(at)),
    startTs: ts(BigInt(at) - 1n),
    value: value === undefined ? undefined : utf8(value),
  })

/** @returns `ok`, or the error as text */
async function send(c: Cluster, rows: readonly Row[], at = rows[0]!.key): Promise<string> {
  const { region, leader } = (await c.pd.getRegion(at))!
  if (leader === undefined) return 'NotLeader'
  const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader.peerId, timeoutMs: 5_000 }
  const request = { context, rows: PackedRows.of(rows), isRangeUnused: false, isResumable: true }
  const call = await c.channel(`${c.nameOf(leader.storeId)}:20160`).call('KvReplay', request, { timeoutMs: 10_000 })
  if (!call.answered) return call.failure.kind
  return call.result.ok ? 'ok' : JSON.stringify(call.result.error)
}

const replay = (c: Cluster, ...rows: readonly Row[]): Promise<number> =>
  c.until('a replay', async () => (await send(c, rows)) === 'ok', 30_000)

async function paused(c: Cluster): Promise<void> {
  await c.whole()
  await c.pd.changeScheduling({ action: 'pause', scheduler: 'all' })
  await c.pd.raiseSafePoint(await c.pd.tso(1))
  await c.pd.setGcBarrier(gcPauseBarrier(gcPauseOwners.br, await c.pd.tso(1)))
  await c.until('the safe point', () => [...c.stores.values()].every(({ safePoint }) => safePoint > 0n))
}

const rowsOn = (c: Cluster, store: string, cf: Cf = Cf.Write): number =>
  c.machine(store).disk.engine.scan({ cf, start: emptyBytes, end: emptyBytes, rowsMax: 100, bytesMax: 1e6 }).rows.length

async function read(c: Cluster, name: string): Promise<string | undefined> {
  const value = await c.client().snapshot().get(name)
  return value && fromUtf8(value)
}

t.test('no replica collects a Delete before the older versions have arrived', t =>
  play(t, shape, async c => {
    await paused(c)
    const stores = [...c.stores.keys()]
    await replay(c, row(ReplayKind.delete, 'a', 30), row(ReplayKind.delete, 'z', 30), row(ReplayKind.longPut, 'z', 20))
    await c.split('m')
    for (const store of stores) {
      c.kill(store)
      await c.startStore(store)
      await c.sleep(5_000)
    }
    t.same(
      stores.map(store => rowsOn(c, store)),
      [3, 3, 3],
      'through restarts and a split',
    )
    t.match((await c.pd.getHealth()).problems, [{ kind: 'gc-paused', text: /karst ctl gc drop br-restore-point/ }])

    const [late, ...others] = stores as [string, ...string[]]
    c.kill(late)
    await replay(c, row(ReplayKind.put, 'a', 20, 'old'))
    await replay(c, row(ReplayKind.value, 'z', 19, long))
    await replay(c, row(ReplayKind.put, 'b', 20, long))
    await c.pd.dropGcBarrier(gcPauseOwners.br)
    await c.until('GC', () => others.every(store => rowsOn(c, store) === 1))
    c.cut(late, others)
    await c.startStore(late)
    await c.sleep(20_000)
    t.equal(
      rowsOn(c, late),
      3,
      'a replica that has missed the end of the restore waits, although PD has ended the pause',
    )
    c.links.heal()
    await c.until('GC on the late replica', () => rowsOn(c, late) === 1)
    t.same(
      stores.map(store => rowsOn(c, store, Cf.Default)),
      [1, 1, 1],
    )
    t.same([await read(c, 'a'), await read(c, 'b'), await read(c, 'z')], [undefined, long, undefined])
  }),
)

t.test('after its pause has ended, a restore cannot send a Put that one of its Deletes hid', t =>
  play(t, shape, async c => {
    await paused(c)
    await replay(c, row(ReplayKind.delete, 'b', 30), row(ReplayKind.delete, 'y', 40))
    await c.split('m')
    await c.pd.dropGcBarrier(gcPauseOwners.br)
    await c.until('GC', () => [...c.stores.keys()].every(store => rowsOn(c, store) === 0))
    for (const store of [...c.stores.keys()]) {
      c.kill(store)
      await c.startStore(store)
    }
    await c.pd.setGcBarrier(gcPauseBarrier(gcPauseOwners.br, await c.pd.tso(1)))
    // Another restore writes other tables, and one that continues a finished restore has later timestamps.
    await replay(c, row(ReplayKind.put, 'a', 20, 'other'))
    await replay(c, row(ReplayKind.put, 'z', 20, 'other'), row(ReplayKind.put, 'x', 41, 'later'))
    await replay(c, row(ReplayKind.delete, 'c', 50))
    await replay(c, row(ReplayKind.put, 'c', 45, 'hidden under this pause'))
    for (const old of [row(ReplayKind.put, 'b', 20, 'old'), row(ReplayKind.longPut, 'y', 39)])
      t.match(await send(c, [old]), /this restore cannot be resumed/)
    t.same(await Promise.all(['b', 'c', 'x', 'y'].map(name => read(c, name))), [
      undefined,
      undefined,
      'later',
      undefined,
    ])
  }),
)

t.test('the record of replayed Deletes is bounded, and outlives merges', async t => {
  const deleted = (at: number): typeof noIngests => {
    const pauseTs = ts(BigInt(at))
    const start = Uint8Array.of(at)
    const end = Uint8Array.of(at + 1)
    const deletes = { pauseTs, start, end, newestTs: pauseTs }
    return withNote(withNote(noIngests, { kind: 'pause', pauseTs, oldestTs: tsZero, deletes }), {
      kind: 'resume',
      pauseTs,
    })
  }
  const merged = decodeIngestHistory(encodeIngestHistory([6, 1, 2, 3, 4, 5].map(deleted).reduce(joinedHistory)))
  t.equal(merged.gcPauseTs, undefined)
  t.same(
    merged.deletes!.map(({ start, end, newestTs }) => `${start[0]}-${end[0]} ${newestTs}`),
    ['1-4 3', '4-5 4', '5-6 5', '6-7 6'],
  )
})

t.test('a replay is refused without the pause, and with a malformed row', t =>
  play(t, shape, async c => {
    await paused(c)
    const good = row(ReplayKind.put, 'a', 20, 'v')
    const withKey = (bytes: Uint8Array): Row => ({ ...good, key: Uint8Array.from([...bytes, ...good.key.slice(-8)]) })
    const bad = [
      { ...good, key: emptyBytes },
      { ...good, key: good.key.subarray(1) },
      withKey(emptyBytes),
      withKey(encodeBytes(utf8('r\0\0\0raw'))),
      withKey(encodeBytes(key('k'.repeat(9_000)))),
      withKey(Uint8Array.from([...encodeBytes(key('a')), ...encodeBytes(key('a'))])),
      withKey(Uint8Array.of(0x78, 0, 0, 0, 1, 1, 1, 1, 0xfb)),
      { ...good, value: emptyBytes },
      { ...good, value: Uint8Array.of(9) },
      { ...good, value: good.value.subarray(0, 5) },
      row(ReplayKind.delete, 'a', 20, 'v'),
      row(ReplayKind.removeValue, 'a', 20, 'v'),
      row(ReplayKind.put, 'a', 1),
      row(ReplayKind.put, 'a', tsMax),
    ]
    for (const one of bad) t.match(await send(c, [good, one]), /InvalidArgument.*cannot replay the row/)
    t.equal(await send(c, [], good.key), 'ok')
    t.match(await send(c, [row(ReplayKind.put, 'a', 20, 'v'.repeat(8 << 20))]), /RaftEntryTooLarge/)
    await c.pd.dropGcBarrier(gcPauseOwners.br)
    t.match(await send(c, [good]), /GC is not paused/)
    t.equal(await read(c, 'a'), undefined)
  }),
)

t.test('versions are visible under Lock records and locks, and later rows replace earlier ones', t =>
  play(t, shape, async c => {
    await paused(c)
    const txn = c.client()
    const names = Array.from({ length: 40 }, (_, at) => `k${at + 10}`)
    for (let round = 0; round < 10; round++) await txn.transact(one => one.lock(names))
    const open = txn.begin({ pessimistic: true })
    await open.lock(['k10'])
    await c.sleep(2_000)
    const chosen = ['k10', 'k11', 'k30', 'k49']
    await replay(c, ...chosen.map(name => row(ReplayKind.put, name, 20, 'first')))
    await replay(c, row(ReplayKind.put, 'k49', 20, 'second'))
    await open.commit().catch(() => {})
    for (let round = 0; round < 10; round++) await txn.transact(one => one.lock(names))
    t.same(await Promise.all(chosen.map(name => read(c, name))), ['first', 'first', 'first', 'second'])
  }),
)

t.test("PD's timestamps pass the replayed ones, by at most a day", t =>
  play(t, shape, async c => {
    await paused(c)
    const inHours = async (hours: number): Promise<Ts> =>
      composeTs(physicalOf(await c.pd.tso(1)) + hours * 3_600_000, 5)
    t.match(await send(c, [row(ReplayKind.put, 'a', await inHours(30), 'v')]), /h ahead of PD, at most 24 h/)
    await replay(c, row(ReplayKind.put, 'a', await inHours(2), 'v'))
    t.equal(await read(c, 'a'), 'v')
  }),
)

t.test('a watched range is refused, because the watch would miss the versions', t =>
  play(t, shape, async c => {
    await paused(c)
    const watch = c.client().watch({ prefix: 'w' })
    const first = watch[Symbol.asyncIterator]().next()
    await c.sleep(1_000)
    t.match(await send(c, [row(ReplayKind.put, 'w1', 20, 'v')]), /being watched/)
    t.equal(await send(c, [row(ReplayKind.put, 'a', 20, 'v')]), 'ok')
    await c.client().transact(one => one.put('w2', 'v'))
    await first
  }),
)

t.test('a pause outlives merges, other notes, and the end of an earlier pause', async t => {
  const pause = (at: bigint): typeof noIngests =>
    withNote(noIngests, { kind: 'pause', pauseTs: ts(at), oldestTs: tsZero })
  const merged = joinedHistory(pause(9n), pause(5n))
  const closed = withNote(merged, { kind: 'close', ingestedTs: ts(20n), safePoint: ts(8n) })
  t.equal(decodeIngestHistory(encodeIngestHistory(closed)).gcPauseTs, 9n)
  t.equal(joinedHistory(noIngests, closed).gcPauseTs, 9n)
  t.equal(withNote(closed, { kind: 'resume', pauseTs: ts(5n) }).gcPauseTs, 9n)
  t.strictSame(withNote(closed, { kind: 'resume', pauseTs: ts(9n) }), noIngests)
})
