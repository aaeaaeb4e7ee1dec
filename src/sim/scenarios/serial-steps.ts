/** The steps of a random transaction. Each runs on the client, and again on a model, where it must return the same. */
import type { RowOf, Table } from '../../client/table/index.js'
import type { Transaction } from '../../client/txn/transaction.js'
import { fromUtf8 } from '../../common/encoding/bytes.js'
import type { Dice } from '../program/scenario.js'

export const definition = {
  name: 'items',
  columns: { id: 'integer', shelf: 'integer', stamp: 'integer' },
  primaryKey: ['id'],
  indexes: { byShelf: { columns: ['shelf'] } },
} as const
type Item = RowOf<typeof definition.columns>
export type Items = Table<Item, 'id'>

/** The keys and values. A row of the table is the key `row/ID`, with its JSON. */
export type Model = Map<string, string>
export type Write = (key: string, value: string | undefined) => void

export interface Step {
  readonly text: string
  /** @returns what it has read */
  readonly run: (txn: Transaction, write: Write) => Promise<unknown> | undefined
  readonly replay: (model: Model) => unknown
}

export interface StepTools {
  readonly random: Dice
  readonly items: Items
  /** A number that no other step has. */
  readonly stamp: number
}

const keys = ['k0', 'k1', 'k2', 'k3', 'k4', 'k5']
const ids = 5
const shelves = 3
const textOf = (value: Uint8Array | undefined): string | undefined => value && fromUtf8(value)
const rowsIn = (model: Model): Item[] =>
  [...model]
    .flatMap(([key, value]) => (key.startsWith('row/') ? [JSON.parse(value) as Item] : []))
    .sort((left, right) => left.id - right.id)

export const applyTo =
  (model: Model): Write =>
  (key, value) =>
    void (value === undefined ? model.delete(key) : model.set(key, value))

type Draw = (tools: StepTools) => Step

const get: Draw = ({ random }) => {
  const key = random.pick(keys)
  const call = random.pick(['get', 'get', 'getForUpdate'] as const)
  return {
    text: `${call} ${key}`,
    run: async txn => textOf(await (call === 'get' ? txn.get(key) : txn.getForUpdate(key))),
    replay: model => model.get(key),
  }
}

const batchGet: Draw = ({ random }) => {
  const some = [random.pick(keys), random.pick([...keys, 'n'])]
  return {
    text: `batchGet ${some.join()}`,
    run: async txn => (await txn.batchGet(some)).map(textOf),
    replay: model => some.map(key => model.get(key)),
  }
}

const scan: Draw = ({ random }) => {
  const from = random.below(keys.length)
  const range = { start: `k${from}`, end: `k${from + 1 + random.below(3)}` }
  const isReverse = random.chance(0.5)
  const limit = random.pick([1, 2, Infinity])
  const taken = random.pick([1, Infinity, Infinity])
  const options = { limit, pageRows: random.pick([1, 1_024]) }
  return {
    text: `scan ${JSON.stringify({ ...range, ...options, isReverse, taken })}`,
    run: async txn => {
      const rows: string[][] = []
      for await (const { key, value } of isReverse ? txn.reverseScan(range, options) : txn.scan(range, options))
        if (rows.push([fromUtf8(key), fromUtf8(value)]) === taken) break
      return rows
    },
    replay: model =>
      (isReverse ? keys.toReversed() : keys)
        .filter(key => key >= range.start && key < range.end && model.has(key))
        .slice(0, Math.min(limit, taken))
        .map(key => [key, model.get(key)]),
  }
}

/** With `stamp`, the index does not suffice and the rows are looked up. */
const query: Draw = ({ random, items }) => {
  const shelf = random.below(shelves)
  const index = random.pick(['byShelf', 'byShelf', 'primary'])
  const direction = random.pick(['asc', 'desc'] as const)
  const limit = random.pick([1, 2, ids])
  const kind = random.pick(['ids', 'rows', 'even', 'count', 'locked', 'newest'] as const)
  const matching = (txn: Transaction): ReturnType<Items['query']> =>
    items
      .query(txn)
      .useIndex(index)
      .where(row => row.shelf.eq(shelf))
  return {
    text: `query ${JSON.stringify({ kind, shelf, index, direction, limit })}`,
    run: txn => {
      if (kind === 'count') return matching(txn).count()
      if (kind === 'newest') return matching(txn).orderBy('stamp', direction).limit(limit).toArray()
      const ordered = matching(txn).orderBy('id', direction)
      if (kind === 'ids') return ordered.select('id').limit(limit).toArray()
      const rows = (kind === 'even' ? ordered.where(row => row.stamp.in(evens)) : ordered).limit(limit)
      return (kind === 'locked' ? rows.forUpdate() : rows).toArray()
    },
    replay: model => {
      const rows = rowsIn(model).filter(row => row.shelf === shelf && (kind !== 'even' || evens.includes(row.stamp)))
      if (kind === 'count') return rows.length
      if (kind === 'newest') rows.sort((left, right) => left.stamp - right.stamp)
      const found = (direction === 'asc' ? rows : rows.toReversed()).slice(0, limit)
      return kind === 'ids' ? found.map(({ id }) => ({ id })) : found
    },
  }
}
const evens = Array.from({ length: 200 }, (_, at) => 2 * at)

const getRow: Draw = ({ random, items }) => {
  const id = random.below(ids)
  return {
    text: `row ${id}`,
    run: txn => items.get(txn, { id }),
    replay: model => rowsIn(model).find(row => row.id === id),
  }
}

export const put: Draw = ({ random, stamp }) => {
  const key = random.pick(keys)
  const value = random.chance(0.4) ? undefined : String(stamp)
  return {
    text: `${key} = ${value}`,
    run: (txn, write) => {
      if (value === undefined) txn.delete(key)
      else txn.put(key, value)
      return void write(key, value)
    },
    replay: model => applyTo(model)(key, value),
  }
}

const putRow: Draw = ({ random, items, stamp }) => {
  const id = random.below(ids)
  const row = random.chance(0.3) ? undefined : { id, shelf: random.below(shelves), stamp }
  const key = `row/${id}`
  const value = row && JSON.stringify(row)
  return {
    text: `${key} = ${value}`,
    run: async (txn, write) => {
      if (row !== undefined) await items.upsert(txn, row)
      else if (!(await items.delete(txn, { id }))) return false
      write(key, value)
      return true
    },
    replay: model => {
      const isChanged = row !== undefined || model.has(key)
      applyTo(model)(key, value)
      return isChanged
    },
  }
}

const add: Draw = () => ({
  text: 'add n',
  run: async (txn, write) => {
    const sum = await txn.add('n', 1)
    write('n', String(sum))
    return sum
  },
  replay: model => {
    const sum = Number(model.get('n') ?? 0) + 1
    model.set('n', String(sum))
    return sum
  },
})

/** The steps on plain keys, and those on the table. */
export const stepKinds = {
  keys: { reads: [get, batchGet, scan, scan], writes: [put, put, put, put, add] },
  table: { reads: [query, query, query, getRow], writes: [putRow] },
} as const

/** The reads of keys that take no lock. */
export const plainReads = [batchGet, scan] as const
