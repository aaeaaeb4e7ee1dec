/** Tables whose keys are destroyed while programs have them open. */
import type { KarstClient } from '../../../src/client/client.js'
import { dropTable, openTable } from '../../../src/client/table/index.js'
import { catalogId, catalogKey, lastTableIdKey, tablePrefix } from '../../../src/client/table/keys.js'
import { newTable, readTable, writeTable } from '../../../src/client/table/stored-table.js'
import { bytesOf } from '../../../src/client/table/values.js'
import { fromUtf8 } from '../../../src/common/encoding/bytes.js'
import { simulatedQueries } from '../../../src/sim/cluster/queries.js'
import { TxnWorld } from '../txn-kit.js'
import { byShelf, createParts, partOf, partsDefinition, type Parts } from './alter-kit.js'
import { range } from './kit.js'

const world = await TxnWorld.start({ queries: simulatedQueries })
const { test, pause } = world.cluster
const client = world.client()
const other = world.client()
const dropped = { code: 'TableDropped' }

const destroyAll = (): Promise<void> => other.destroyKeys({ all: true })
const open = (name: string, by = client): Promise<Parts> =>
  openTable(by, { ...partsDefinition, name, alterable: false })
const idOf = async (name: string): Promise<number> => (await client.transact(txn => readTable(txn, name)))!.id
const rowIds = async (parts: Parts): Promise<number[]> => (await parts.query().toArray()).map(({ id }) => id)
const insert = (parts: Parts, id: number, by: KarstClient = client): Promise<void> =>
  by.transact(txn => parts.insert(txn, partOf(id)))

/** Creates a table with an id from the counter alone, as those that 0.7.0 stored have. */
const createByCounter = (
  name: string,
  columns = partsDefinition.columns as object,
  isAlterable = false,
): Promise<void> =>
  other.transact(async txn => {
    const last = await txn.getForUpdate(bytesOf(lastTableIdKey))
    const id = (last === undefined ? catalogId : Number(fromUtf8(last))) + 1
    txn.put(bytesOf(lastTableIdKey), String(id))
    const table = { id, columns: Object.entries(columns), primaryKey: ['id'], indexes: [] }
    writeTable(txn, name, newTable(table, isAlterable))
  })

test('a write through a table that was destroyed does not appear in a later table', async t => {
  await destroyAll()
  const tokens = await open('tokens')
  await destroyAll()
  const posts = await open('posts', other)
  await insert(tokens, 1)
  await insert(posts, 2)
  t.same([await rowIds(tokens), await rowIds(posts)], [[1], [2]])
})

test('ids only grow, whatever covers the counter, and keep the documented prefix', async t => {
  const counter = bytesOf(lastTableIdKey)
  const resets = [
    destroyAll,
    () => other.destroyKeys({ prefix: counter }, { includeInternal: true }),
    () => other.transact(txn => txn.delete(counter)),
  ]
  const ids: number[] = []
  for (const [at, reset] of resets.entries()) {
    await reset()
    await open(`new-${at}`)
    await createByCounter(`old-${at}`)
    await Promise.all([open(`left-${at}`), open(`right-${at}`, other)])
    const both = [await idOf(`left-${at}`), await idOf(`right-${at}`)].sort((left, right) => left - right)
    ids.push(await idOf(`new-${at}`), await idOf(`old-${at}`), ...both)
  }
  t.ok(
    ids.every((id, at) => id > (ids[at - 1] ?? 0)),
    ids.join(),
  )
  t.ok(ids.every(id => tablePrefix(id).startsWith('t\x80\x04')))
})

test('tables go on as empty ones after a destruction, and openTable finds their new rows', async t => {
  await destroyAll()
  await createByCounter('first')
  await createByCounter('second')
  const tables = [await open('third'), await open('second'), await open('first')]
  for (const round of range(0, 2)) {
    await destroyAll()
    await pause(round * 1_000)
    for (const parts of tables) t.same(await rowIds(parts), [])
    t.same(await client.snapshot().scan({}).toArray(), [], 'a read stores nothing')
    await Promise.all(tables.flatMap(parts => [insert(parts, round), insert(parts, 9)]))
    for (const { name } of tables) t.same(await rowIds(await open(name, other)), [round, 9])
  }
  await createByCounter('fourth')
  t.equal(await idOf('fourth'), (await idOf('third')) + 1, 'the counter is the highest id again')
})

test('every use fails once the name belongs to another table, or if only the record is gone', async t => {
  const cases = {
    name: async () => {
      await destroyAll()
      await open('tokens', other)
    },
    both: async () => {
      await destroyAll()
      await createByCounter('tokens', { id: 'integer', title: 'text?' })
    },
    record: () => other.destroyKeys({ prefix: bytesOf(catalogKey('')) }, { includeInternal: true }),
  }
  for (const [what, replace] of Object.entries(cases)) {
    await destroyAll()
    await createByCounter('tokens')
    const writer = await open('tokens')
    const reader = await open('tokens')
    await insert(writer, 1)
    await replace()
    const before = await client.snapshot().scan({}).toArray()
    for (const pessimistic of [false, true]) {
      const txn = client.begin({ pessimistic })
      await t.rejects(writer.insert(txn, partOf(1)), dropped, what)
      await t.rejects(writer.upsert(txn, partOf(2)), dropped, what)
      await t.rejects(writer.update(txn, { id: 1 }, { shelf: 7 }), dropped, what)
      await t.rejects(writer.delete(txn, { id: 1 }), dropped, what)
      await txn.commit()
    }
    await pause(1_000)
    await t.rejects(reader.get(client.snapshot(), { id: 1 }), dropped, what)
    await t.rejects(rowIds(reader), dropped, what)
    t.same(await client.snapshot().scan({}).toArray(), before, what)
  }
})

test('an alterable table that was destroyed counts as dropped, and its index ids are not those of its successor', async t => {
  const parts = await createParts(client, 'altered', 2)
  const source = await createParts(client, 'source', 2, false)
  const running = client.begin()
  await parts.insert(running, partOf(5))
  await destroyAll()
  await t.rejects(running.commit(), { code: 'WriteConflict' })
  await t.rejects(insert(parts, 3), dropped)
  await t.rejects(rowIds(parts), dropped)
  const successor = await createParts(other, 'altered', 0)
  await t.rejects(insert(parts, 3), dropped)
  await t.rejects(parts.addIndex('byShelf', byShelf), dropped)
  await t.rejects(successor.copyFrom(source), dropped)
  t.same([await rowIds(successor), await successor.indexes()], [[], []])
  t.ok(await dropTable(client, 'altered'))

  await destroyAll()
  await createByCounter('altered', partsDefinition.columns, true)
  const old = await openTable(client, { ...partsDefinition, name: 'altered' })
  await destroyAll()
  await createByCounter('altered', { id: 'integer', title: 'text?' }, true)
  await t.rejects(insert(old, 1), dropped, 'the same name and id, with other columns')
})

test('concurrent writers share the check, and reads repeat it once a second', async t => {
  let gets = 0
  const counted = world.client(name => {
    if (name === 'KvGet') gets++
    return 'served'
  })
  const getsOf = async (work: () => Promise<unknown>): Promise<number> => {
    const before = gets
    await work()
    return gets - before
  }
  const parts = await open('counted', counted)
  const writes = (): Promise<unknown> => Promise.all(range(0, 20).map(id => insert(parts, id, counted)))
  t.equal(await getsOf(writes), 21)
  const reads = async (): Promise<void> => {
    for (const id of range(0, 5)) await parts.get(counted.snapshot(), { id })
  }
  t.equal(await getsOf(reads), 5)
  await pause(1_000)
  t.equal(await getsOf(reads), 6)
})

test('a table works in a transaction from before its creation, after a long pause, and without the client that opened it', async t => {
  const early = client.begin()
  await early.get('anything')
  const opener = world.client()
  const parts = await open('lasting', opener)
  await parts.insert(early, partOf(0))
  await early.commit()
  await pause(61_000)
  await insert(parts, 1)
  await opener.close()
  await insert(parts, 2)
  t.same(await rowIds(await open('lasting')), [0, 1, 2])
})
