/** Only an ingest of a stream's own keys is refused or ends the stream, however little the ingest history knows. */
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import type { Ts } from '../../../src/common/ids.js'
import { Cf } from '../../../src/engine/api.js'
import { unknownChange } from '../../../src/mvcc/last-change.js'
import { encodeWrite, newWrite, WriteType } from '../../../src/mvcc/write.js'
import { drawKnobs } from '../../knobs.js'
import { SimLog } from '../../logbackup/kit.js'
import { key } from '../stores.js'
import { scenario, type Importer } from '../watch/importer.js'
import { nameOf, type Received } from './consumer.js'

const write = (one: Importer, name: string): Promise<void> => one.client.transact(txn => txn.put(name, 'written'))

/** Waits until a feed is at the present. @returns its keys, and last the cause of a gap */
async function outcome(one: Importer, feed: Received): Promise<string[]> {
  const now = await one.now()
  await one.c.until('the feed', () => feed.resolvedTs >= now || feed.error !== undefined)
  const { changes, error } = feed
  return [...changes.map(nameOf), ...(error === undefined ? [] : [error.kind === 'gap' ? error.cause : error.kind])]
}

/** What a feed and a watch of a prefix get when they resume. */
const resumed = async (one: Importer, prefix: string, from: Ts): Promise<string[][]> => [
  await outcome(one, await one.subscribe(prefix, `${prefix}~`, from)),
  await one.watch({ prefix, from }),
]
const fails = [['ingest'], ['MissedIngest']]

scenario('indexes of 80 partitions are built while their feeds are paused or running', async (t, one) => {
  await one.ingest(['p110row0'], await one.now())
  await one.c.sleep(3_000)
  const commitTs = await one.now()
  for (const name of ['p110row1', 'p170row1']) await write(one, name)
  const paused = await one.now()
  const live = await one.subscribe('p170row', 'p170rox', paused)
  for (let at = 100; at < 180; at += 20)
    await Promise.all(Array.from({ length: 20 }, (_, more) => one.ingest([`p${at + more}index`], commitTs, 'KvIngest')))
  await write(one, 'p170row2')
  t.same(await outcome(one, live), ['p170row2'])
  t.same(await resumed(one, 'p110row', paused), [[], []], 'also with rows that were imported earlier')
  t.same(await resumed(one, 'p110index', paused), fails)
})

const tiny = { 'store.ingest-history.ranges': 1, 'txn.stream.page-rows': 1, 'txn.watch.search-rows': 1 }

scenario(
  'the smallest history, after a snapshot, a split, a merge and a restart',
  async (t, one) => {
    const { c } = one
    await one.transfer('k', 'store-1')
    c.kill('store-3')
    const commitTs = await one.now()
    for (const name of ['b1', 'b2', 'm1']) await write(one, name)
    const paused = await one.now()
    await one.ingest(['a', 'c'], commitTs)
    await one.ingest(['m2'], commitTs, 'deletes in a file')
    await one.ingest(['z'], await one.now(), 'direct KvIngest')
    await write(one, 'b3')
    const check = async (when: string): Promise<void> => {
      t.same(await resumed(one, 'b', paused), [['b3'], ['b3']], when)
      t.same(await resumed(one, 'm', paused), fails, when)
    }
    for (let count = 0; count < 40; count++) await one.client.raw.put('filler', `${count}`)
    await c.sleep(30_000)
    await c.startStore('store-3')
    await one.transfer('k', 'store-3')
    t.ok(c.logged.has('store-3 snapshot.received'))
    t.equal((await one.history('k')).ranges.length, 2, 'the last ingest, and all others')
    await check('snapshot')
    await one.split('k')
    await check('split')
    const [{ context }, target] = [await one.leader('b'), (await one.leader('z')).context.regionId]
    await c.pd.addOperator({ kind: 'mergeRegion', regionId: context.regionId, epoch: context.epoch, target })
    await c.until('the merge', async () => (await one.leader('b')).context.regionId === target)
    const names = [...c.stores.keys()]
    for (const name of names) c.kill(name)
    for (const name of names) await c.startStore(name)
    await check('merge and restart')
  },
  { store: { logGcCountLimit: 10 }, knobs: drawKnobs(t, { fixed: tiny }) },
)

for (const way of ['file', 'KvIngest', 'direct KvIngest', 'restore'] as const)
  scenario(
    `${way}: keys on both sides of running streams are accepted, and one among them is refused`,
    async (t, one) => {
      const startTs = await one.now()
      const commitTs = await one.now()
      const restored = encodeWrite(newWrite(WriteType.Put, startTs, utf8('restored'), unknownChange, 0n))
      const ingest = (...names: string[]): Promise<void> =>
        way === 'restore' ? one.ingestRow(names, Cf.Write, commitTs, restored) : one.ingest(names, commitTs, way)
      for (const name of ['f1', 'w1']) await write(one, name)
      const from = await one.now()
      const feed = await one.subscribe('f', 'g', from)
      const changes = one.client.watch({ prefix: 'w', from })[Symbol.asyncIterator]()
      const next = changes.next()
      await one.c.sleep(200)
      await t.rejects(ingest('a', 'f2', 'z'), /a change feed follows/)
      await t.rejects(ingest('a', 'w2', 'z'), /being watched/)
      await ingest('a', 'm', 'z')
      for (const name of ['f3', 'w3']) await write(one, name)
      t.same(await outcome(one, feed), ['f3'])
      t.same((await next).value.key, utf8('w3'))
      await changes.return?.()
      await one.transfer('k')
      t.same(await resumed(one, 'f', from), [['f3'], ['f3']])
      t.same(await resumed(one, 'k', from), [[], []], 'a range without rows')
      t.same(await resumed(one, 'm', from), fails)
    },
  )

scenario('a restored file from below the safe point spares a paused stream between its keys', async (t, one) => {
  const startTs = await one.now()
  const commitTs = await one.now()
  await write(one, 'm1')
  const from = await one.now()
  await one.c.pd.raiseSafePoint(from)
  await one.c.until('the stores know it', () => [...one.c.stores.values()].every(store => store.safePoint >= from))
  const names = ['a', 'z'].flatMap(table => Array.from({ length: 20 }, (_, at) => `${table}${10 + at}`))
  const restored = encodeWrite(newWrite(WriteType.Put, startTs, utf8('restored'), unknownChange, 0n))
  await one.ingestRow(names, Cf.Write, commitTs, restored)
  t.same(await resumed(one, 'm', from), [[], []])
  for (const name of ['a10', 'a29', 'z10', 'z17']) t.same(await resumed(one, name, from), fails)
})

const restoredAt = (startTs: Ts, value = 'restored'): Uint8Array =>
  encodeWrite(newWrite(WriteType.Put, startTs, utf8(value), unknownChange, 0n))

scenario('a large restored file spares a paused stream between its keys', async (t, one) => {
  const startTs = await one.now()
  const commitTs = await one.now()
  await write(one, 'm1')
  const from = await one.now()
  const long = 'k'.repeat(2_000)
  const names = ['a', 'z'].flatMap(table => Array.from({ length: 1_000 }, (_, at) => `${table}${1_000 + at}${long}`))
  await one.ingestRow(names, Cf.Write, commitTs, restoredAt(startTs))
  t.same(await resumed(one, 'm', from), [[], []])
  for (const name of ['a1000', 'a1999', 'z1000', 'z1500', 'z1999']) t.same(await resumed(one, name, from), fails)
})

scenario('later restores in the region do not close the gap between two restored tables', async (t, one) => {
  const startTs = await one.now()
  const commitTs = await one.now()
  await write(one, 'm1')
  const from = await one.now()
  const rowsOf = (table: string): string[] => Array.from({ length: 8 }, (_, at) => `${table}${at}`)
  await one.ingestRow([...rowsOf('a'), ...rowsOf('n')], Cf.Write, commitTs, restoredAt(startTs))
  for (let at = 10; at < 22; at++) await one.ingestRow(rowsOf(`z${at}`), Cf.Write, commitTs, restoredAt(startTs))
  t.equal((await one.history('m')).ranges.length, 64)
  t.same(await resumed(one, 'm', from), [[], []])
  for (const name of ['a0', 'n7', 'z103', 'z217']) t.same(await resumed(one, name, from), fails)
})

scenario('a version that is stored above a rollback record is found too', async (t, one) => {
  const commitTs = await one.now()
  await one.call('KvBatchRollback', 'm', { keys: [key('m')], startTs: await one.now() })
  const from = await one.now()
  await one.ingest(['a', 'm', 'z'], commitTs, 'KvIngest')
  t.same(await resumed(one, 'm', from), fails)
})

scenario('an ingested delete that GC may have removed is a gap', async (t, one) => {
  await write(one, 'm')
  const commitTs = await one.now()
  const from = await one.now()
  await one.ingest(['a', 'm', 'z'], commitTs, 'deletes in a file')
  await one.c.pd.raiseSafePoint(from)
  await one.c.until('the stores know it', () => [...one.c.stores.values()].every(store => store.safePoint >= from))
  await one.c.sleep(60_000)
  t.same(await resumed(one, 'm', from), fails)
})

scenario('a feed that subscribes during an ingest of its keys either refuses it or fails', async (t, one) => {
  for (let round = 0; round < 12; round++) {
    const commitTs = await one.now()
    const from = await one.now()
    const name = `k${10 + round}`
    const ingesting = one.ingest(['a', name, 'z'], commitTs).then(
      () => ['ingest'],
      () => [],
    )
    await one.c.sleep(3 * round)
    const feed = await one.subscribe(name, `${name}~`, from)
    const expected = await ingesting
    t.same(await outcome(one, feed), expected)
  }
})

const log = new SimLog()
scenario(
  'a log backup does not copy the rows between the keys of an ingest',
  async (t, one) => {
    const logged = (): number =>
      [...log.bucket.files].reduce((sum, [path, { length }]) => sum + (path.endsWith('.log') ? length : 0), 0)
    await log.start(one.c)
    const commitTs = await one.now()
    const long = 'l'.repeat(50_000)
    await one.client.transact(txn => txn.put('m', long))
    await log.catchUp(one.c)
    const before = logged()
    await one.ingest(['a', 'z'], commitTs)
    await log.catchUp(one.c)
    t.same(await log.rows(), { a: 'ingested', m: long, z: 'ingested' })
    t.ok(before > long.length && logged() - before < 5_000)
  },
  { logBackup: log.host },
)
