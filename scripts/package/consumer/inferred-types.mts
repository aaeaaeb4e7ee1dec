// The types that a user's program gets from key spaces, codecs and table definitions. This file is compiled but never run.
import { codecs, count, integer, openTable, rawKeys, text, txnKeys, type KarstClient, type StandardSchema } from 'karst-client'

declare const client: KarstClient
const txn = client.begin()

const raw = rawKeys('k', text).key('a')
const transactional = txnKeys('k', text).key('a')
await client.raw.get(raw)
txn.put(transactional, 'x')
// @ts-expect-error a key of transactions
await client.raw.get(transactional)
// @ts-expect-error a raw key
txn.put(raw, 'x')
// @ts-expect-error the first element is a text
rawKeys('k', text).key(1)
// @ts-expect-error a range fixes the first elements
rawKeys('k', text, integer).range(1)

declare const length: StandardSchema<string, number>
const word = txnKeys('word', text).withValues(codecs.validated(codecs.text, length, { store: 'input' })).key('a')
txn.put(word, 'four')
export const letters: number | undefined = await txn.get(word)
// @ts-expect-error a write takes the schema's input
txn.put(word, 4)
// @ts-expect-error bytes bypass the codec
txn.put(word, new Uint8Array())
// @ts-expect-error a key of transactions
await client.raw.get(word)
const counter = txnKeys('counter', text).withValues(codecs.integer).key('a')
await client.add(counter, 1)
// @ts-expect-error the counter holds a number
await client.add(counter, 1n)

const items = await openTable(client, {
  name: 'items',
  columns: { id: 'integer', shop: 'text', code: 'bigint?', price: 'double', stock: 'integer?', isNew: 'boolean' },
  primaryKey: ['id'],
})
const item = { id: 1, shop: 'a', code: null, price: 2, stock: 3, isNew: true }
await items.insert(txn, item)
// @ts-expect-error a missing column
await items.insert(txn, { id: 1 })
// @ts-expect-error an unknown column
await items.insert(txn, { ...item, colour: 1 })
// @ts-expect-error a large transaction
await items.insert(client.beginLarge(), item)
// @ts-expect-error the primary key
await items.update(txn, { id: 1 }, { id: 2 })
// @ts-expect-error a snapshot
await items.delete(client.snapshot(), { id: 1 })
// @ts-expect-error an unknown column
await items.addIndex('index', { columns: ['colour'] })
// @ts-expect-error not a function
await items.addIndex('index', { columns: ['shop'] }, { onProgress: 1 })
// @ts-expect-error a change is not a position
items.watch({ from: { key: { id: 1 }, commitTs: 1n } })

const query = items.query()
export const sums: { worth: number | null; cost: number }[] =
  await query.select(row => ({ worth: row.price.times(row.stock), cost: row.price.plus(1) })).toArray()
// @ts-expect-error stock is nullable
export const worths: { worth: number }[] = await query.select(row => ({ worth: row.price.times(row.stock) })).toArray()
export const groups: { isNew: boolean; rows: number; codes: bigint | null }[] =
  await query.groupBy('isNew').aggregate(row => ({ rows: count(), codes: row.code.sum() })).toArray()
// @ts-expect-error a string for a number
query.where(row => row.price.gt('5'))
// @ts-expect-error null
query.where(row => row.stock.eq(null))
// @ts-expect-error a JavaScript comparison
query.where(row => row.id === row.stock)
// @ts-expect-error a sum of text
query.aggregate(row => ({ all: row.shop.sum() }))
// @ts-expect-error not selected
query.select('id').orderBy('shop')
