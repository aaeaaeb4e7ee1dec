/** A scan or query that is being read holds its snapshot against GC. scan-holds.test.ts has the limits that take hours. */
import type { KarstClient } from '../../src/client/client.js'
import { TooOldError } from '../../src/client/errors.js'
import { codecs, integer, openTable, txnKeys } from '../../src/index.js'
import { simulatedQueries } from '../../src/sim/cluster/queries.js'
import { TxnWorld } from './txn-kit.js'

const lifeMs = 20_000
const world = await TxnWorld.start({ pd: { gcLifeTimeMs: lifeMs }, queries: simulatedQueries })
const { cluster } = world
const { test, pause } = cluster
const { pd } = cluster.connection()
const writer = world.client()

const ids = [0, 1, 2, 3, 4, 5]
const typed = txnKeys('typed', integer).withValues(codecs.json<string>())
const definition = {
  name: 'rows',
  columns: { id: 'integer', state: 'text' },
  primaryKey: ['id'],
} as const
const onePerPage = { pageRows: 1 }

async function write(state: string): Promise<void> {
  const table = await openTable(writer, definition)
  await writer.transact(async txn => {
    for (const id of ids) {
      txn.put(`plain/${id}`, state)
      txn.put(typed.key(id), state)
      await table.upsert(txn, { id, state })
    }
  })
}

const held = async (): Promise<bigint[]> => (await pd.getGcStatus()).barriers.map(({ ts }) => ts)
const safePoint = async (): Promise<bigint> => (await pd.getGcStatus()).safePoint

async function untilCollected(ts: bigint): Promise<void> {
  while ((await safePoint()) <= ts) await pause(1_000)
}

async function slowly<R>(rows: AsyncIterable<R>, rowMs = 20_000): Promise<R[]> {
  const read: R[] = []
  for await (const row of rows) {
    read.push(row)
    await pause(rowMs)
  }
  return read
}

/** @returns the timestamp of a scan of which one row was read */
async function abandon(client: KarstClient): Promise<bigint> {
  const snapshot = client.snapshot()
  await snapshot.scan({ prefix: 'plain/' }, onePerPage)[Symbol.asyncIterator]().next()
  return snapshot.ts!
}

const range = { prefix: 'plain/' }
const scans: Record<string, (client: KarstClient) => AsyncIterable<unknown> | Promise<AsyncIterable<unknown>>> = {
  'a snapshot': client => client.snapshot().scan(range, onePerPage),
  'pages in reverse': client => client.snapshot().reverseScan(range, onePerPage).pages(),
  'typed keys': client => client.snapshot().scan(typed.range(), onePerPage),
  'a transaction': client => client.begin().scan(range, onePerPage),
  'read committed': client => client.begin({ isolation: 'committed', pessimistic: true }).scan(range, onePerPage),
  'a large transaction': client => client.beginLarge().scan(range, onePerPage),
  'a query': async client => (await openTable(client, definition)).query(),
  'a query in a transaction': async client => (await openTable(client, definition)).query(client.begin()),
}

for (const [name, open] of Object.entries(scans)) {
  test(`${name}: a slow scan holds its snapshot`, async t => {
    await write('old')
    const expected = await slowly(await open(writer), 0)
    const client = world.client()
    const reading = slowly(await open(client), 15_000)
    await pause(1_000)
    await write('new')
    const writtenTs = await pd.tso(1)
    await pause(80_000)
    t.ok((await safePoint()) < writtenTs, 'GC waits')
    t.equal((await held()).length, 1)
    t.same(await reading, expected)
    await client.close()
    t.same(await held(), [], 'closing the client drops the barrier')
  })
}

test('the next scan of a held snapshot continues the hold, and GC resumes after the last', async t => {
  await write('old')
  const client = world.client()
  const snapshot = client.snapshot()
  await slowly(snapshot.scan(range, onePerPage), 10_000)
  await pause(45_000)
  t.equal((await slowly(snapshot.scan(typed.range(), onePerPage), 10_000)).length, ids.length)
  await pause(70_000)
  t.same(await held(), [])
  await untilCollected(snapshot.ts!)
  await client.close()
})

test('an abandoned scan or query holds its snapshot for a minute after its transaction has ended', async t => {
  await write('old')
  const client = world.client()
  const table = await openTable(client, definition)
  const scanner = client.begin()
  const querier = client.begin()
  const large = client.beginLarge()
  for (const rows of [scanner.scan(range, onePerPage), table.query(querier), large.scan(range, onePerPage)])
    await rows[Symbol.asyncIterator]().next()
  await pause(90_000)
  t.same(await held(), [scanner.startTs])
  await Promise.all([scanner.commit(), querier.rollback(), large.commit()])
  await pause(70_000)
  t.same(await held(), [])
  await client.close()
})

test('a scan that is still being read after its transaction has ended keeps its hold', async t => {
  await write('old')
  const client = world.client()
  const txn = client.begin()
  const rows = txn.scan(range, onePerPage)[Symbol.asyncIterator]()
  await rows.next()
  await txn.commit()
  await write('new')
  t.equal((await slowly(rows)).length, ids.length - 1)
  await client.close()
})

test('a transaction commits after a slow scan', async t => {
  await write('old')
  const client = world.client()
  const txn = client.begin()
  txn.put('count', String((await slowly(txn.scan(range, onePerPage))).length))
  await t.resolves(txn.commit())
  await client.close()
})

test('short scans send nothing to PD, however they end', async t => {
  await write('old')
  const client = world.client()
  const sent = t.capture(client.pd, 'setGcBarrier', client.pd.setGcBarrier)
  for (const open of Object.values(scans)) {
    await slowly(await open(client), 500)
    for await (const row of await open(client)) if (row !== undefined) break
  }
  await pause(20_000)
  t.equal(sent().length, 0)
  await client.close()
})

test('many slow scans and a watch share one barrier, at the oldest snapshot', async t => {
  await write('old')
  const client = world.client()
  const sent = t.capture(client.pd, 'setGcBarrier', client.pd.setGcBarrier)
  const oldest = await abandon(client)
  for (let count = 0; count < 100; count++) await abandon(client)
  const next = client.watch({ key: 'quiet' })[Symbol.asyncIterator]().next()
  next.catch(() => undefined)
  await pause(30_000)
  t.same(await held(), [oldest])
  const { length } = sent()
  t.ok(length >= 1 && length <= 4, `${length} requests`)
  await client.close()
  t.same(await held(), [])
})

test('the barrier of a killed process expires', async t => {
  await write('old')
  const node = cluster.world.addGuest('killed')
  const ts = await abandon(cluster.connection(node.boot()).client)
  await pause(15_000)
  t.same(await held(), [ts])
  node.kill('test')
  await pause(61_000)
  t.same(await held(), [])
  await untilCollected(ts)
})

test('a scan whose barrier is refused fails, and does not cost the others theirs', async t => {
  await write('old')
  const client = world.client()
  const { setGcBarrier } = client.pd
  client.pd.setGcBarrier = () => Promise.reject(new Error('over the quota'))
  const snapshot = client.snapshot()
  const late = snapshot.scan(range, onePerPage)[Symbol.asyncIterator]()
  await late.next()
  await untilCollected(snapshot.ts!)
  client.pd.setGcBarrier = setGcBarrier
  t.equal((await slowly(client.snapshot().scan(range, onePerPage))).length, ids.length)
  const error: unknown = await late.next().catch((thrown: unknown) => thrown)
  t.ok(error instanceof TooOldError)
  t.match(error, { message: /start again from the beginning with a new snapshot/ })
  await client.close()
})
