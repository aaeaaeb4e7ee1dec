/** Transactions with keys on both sides of a destroyed range's bound, whose locks outlast their client. */
import type { KarstClient } from '../../src/client/client.js'
import { survivorsOf } from '../../src/client/txn/dependent-locks.js'
import type { TxnOptions } from '../../src/client/txn/txn-options.js'
import { emptyBytes, fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { keyspaceRanges } from '../../src/meta/keyspaces.js'
import { engineKey, TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { test, pause } = world.cluster
const other = world.client()

let prefixes = 0
/** Three keys of a new prefix, each in a region of its own. */
async function spread(): Promise<readonly [string, string, string]> {
  const prefix = `p${100 + prefixes++}/`
  for (const name of ['b', 'c']) await world.split(prefix + name)
  return [`${prefix}a`, `${prefix}b`, `${prefix}c`]
}
const stored = async (keys: readonly string[]): Promise<unknown[]> =>
  (await other.snapshot().batchGet(keys)).map(value => value && fromUtf8(value))

/** A client that is cut off after some commit requests. */
const dying = (commits: number): KarstClient =>
  world.client(name => (name === 'KvTxnHeartBeat' || (name === 'KvCommit' && commits-- <= 0) ? 'deaf' : 'served'))

const destroyers = {
  destroyKeys: (key: string) => other.destroyKeys({ prefix: key }),
  destroyRange: (key: string) => other.destroyRange({ start: engineKey(key), end: engineKey(`${key}0`) }),
}
const cases: readonly (readonly [string, TxnOptions, commits: number, destroyed: number, keyof typeof destroyers])[] = [
  ['the primary of two phases', { asyncCommit: false }, 1, 0, 'destroyKeys'],
  ['the primary of two phases', { asyncCommit: false }, 1, 0, 'destroyRange'],
  ['the locked primary of an async commit', {}, 0, 0, 'destroyKeys'],
  ['the committed primary of an async commit', {}, 1, 0, 'destroyKeys'],
  ['a secondary of an async commit', {}, 0, 2, 'destroyKeys'],
]
for (const [what, options, commits, destroyed, call] of cases)
  test(`an acknowledged commit survives when ${call} removes ${what}`, async t => {
    const keys = await spread()
    await dying(commits).transact(txn => keys.forEach(key => txn.put(key, 'new')), options)
    await pause(100)
    await destroyers[call](keys[destroyed]!)
    t.same(
      await stored(keys),
      keys.map((_, at) => (at === destroyed ? undefined : 'new')),
    )
  })

test('it also survives if another of its locks is destroyed during the resolution', async t => {
  const [a, b] = await spread()
  const keys = [a, `${b}/1`, `${b}/2`] as const
  await dying(1).transact(txn => keys.forEach(key => txn.put(key, 'new')), { asyncCommit: false })
  let state = 'listing'
  const slow = world.client(name => {
    if (name !== 'KvResolveLock' || state === 'destroyed') return 'served'
    if (state === 'listing') void other.destroyKeys({ prefix: keys[1] }).then(() => (state = 'destroyed'))
    state = 'destroying'
    return 'broken'
  })
  await slow.destroyKeys({ prefix: a })
  t.same(await stored(keys), [undefined, undefined, 'new'])
})

test('undecided transactions with a primary outside the range are neither rolled back nor awaited', async t => {
  const [a, b, c] = await spread()
  const unrelated = other.beginLarge({ flushBytes: 1 })
  for (const key of [`${a}/large`, `${c}/large`]) await unrelated.put(key, 'new')
  const related = other.begin()
  await related.get(a, { snapshot: true })
  const blocker = other.beginLarge({ flushBytes: 1 })
  for (const key of [`${a}/blocker`, c, `${c}/next`]) await blocker.put(key, 'blocked')
  await pause(100)
  for (const key of [a, b, c]) related.put(key, 'new')
  const committed = related.commit()
  await pause(100)
  await other.destroyKeys({ start: c, end: `${c}/a` }, { timeoutMs: 500 })
  await t.resolves(committed)
  await blocker.rollback()
  await t.resolves(unrelated.commit())
})

test('nothing is deleted while the locks cannot be listed, unless no transactional key is left', async t => {
  const client = world.client(name => (name === 'KvScanLock' ? 'deaf' : 'served'), undefined, { keyspace: 7 })
  await client.transact(txn => txn.put('k', 'old'))
  await t.rejects(client.destroyKeys({ prefix: 'k' }, { timeoutMs: 500 }), { name: 'TimeoutError' })
  await client.destroyKeys({ prefix: 'k' }, { only: 'raw' })
  t.ok(await client.snapshot().get('k'))
  await client.destroyKeys({ all: true })
  t.notOk(await client.snapshot().get('k'))
})

test('only the keyspaces that a range divides are searched', async t => {
  const [[, first], [, third]] = [keyspaceRanges(0), keyspaceRanges(2)]
  const start = engineKey('k')
  const end = encodeBytes(utf8('x\0\0\x02k'))
  t.same(survivorsOf({ start, end }), [
    { start: first.start, end: start },
    { start: end, end: third.end },
  ])
  t.same(survivorsOf({ start: utf8('x\0\0\x01'), end: utf8('x\0\0\x02') }), [])
  t.same(survivorsOf({ start: emptyBytes, end: emptyBytes }), [])
  const [m, n, tables, t1, t2, u] = ['m', 'n', 't', 't1', 't2', 'u'].map(key => encodeBytes(utf8(key)))
  t.same(survivorsOf({ start: t1!, end: t2! }), [
    { start: m, end: n },
    { start: tables, end: t1 },
    { start: t2, end: u },
  ])
})

test('fateOf does not report a destroyed commit as rolled back', async t => {
  const txn = other.begin()
  txn.put('fate/a', 'new')
  await txn.commit()
  const ticket = { startTs: txn.startTs!, primary: utf8('fate/a') }
  await other.destroyKeys({ prefix: 'fate/a' })
  for (const attempt of ['first', 'second'])
    await t.rejects(other.fateOf(ticket), { name: 'UndeterminedError', message: /destroyed/ }, attempt)
  t.same(await other.fateOf({ ...ticket, primary: utf8('fate/b') }), { isCommitted: false })
  t.same(await other.fateOf({ ...ticket, startTs: await other.pd.tso(1) }), { isCommitted: false })
})
