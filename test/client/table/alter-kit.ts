/** A small table for the tests of changes. */
import type { KarstClient } from '../../../src/client/client.js'
import { openTable, type BatchOptions, type RowOf, type Table } from '../../../src/client/table/index.js'
import { tablePrefix } from '../../../src/client/table/keys.js'
import { readTable } from '../../../src/client/table/stored-table.js'
import { bytesOf, latin1Of } from '../../../src/client/table/values.js'
import { range } from './kit.js'

const columns = { id: 'integer', shelf: 'integer', code: 'text?' } as const
export type Part = RowOf<typeof columns>
export type Parts = Table<Part, 'id'>
export const partsDefinition = { columns, primaryKey: ['id'], alterable: true } as const
export const byShelf = { columns: ['shelf'] } as const
export const byCode = { columns: ['code'], unique: true } as const
export const partOf = (id: number): Part => ({ id, shelf: id % 3, code: `c${id}` })

/** Creates a table with the rows from 0 to `rows` - 1. */
export async function createParts(client: KarstClient, name: string, rows: number, alterable = true): Promise<Parts> {
  const parts = await openTable(client, { ...partsDefinition, name, alterable })
  await client.transact(txn => parts.insert(txn, range(0, rows).map(partOf)))
  return parts
}

export const idsBy = async (query: ReturnType<Parts['query']>, index: string): Promise<number[]> =>
  (await query.useIndex(index).select('id').orderBy('id').toArray()).map(({ id }) => id)

export const prefixOf = async (client: KarstClient, name: string): Promise<string> =>
  tablePrefix((await client.transact(txn => readTable(txn, name)))!.id)

export const keysUnder = async (client: KarstClient, prefix: string): Promise<string[]> =>
  (
    await client
      .snapshot()
      .scan({ prefix: bytesOf(prefix) })
      .toArray()
  ).map(({ key }) => latin1Of(key))

/** Options that interrupt a call after its first batch of two rows. */
export function interrupting(): BatchOptions {
  const stop = new AbortController()
  const onProgress = (): void => {
    stop.abort()
  }
  return { batchRows: 2, signal: stop.signal, onProgress }
}

export const failureOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => undefined,
    (error: unknown) => error,
  )

export const invalid = (message: RegExp): { code: string; message: RegExp } => ({ code: 'InvalidArgument', message })
