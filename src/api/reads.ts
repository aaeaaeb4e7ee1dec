/** Runs reads and gives each result its version. A check is the same read, inside the transaction of a write. */
import { hash } from 'node:crypto'
import pMap from 'p-map'
import { Query } from '../client/table/query.js'
import type { Source } from '../client/table/versions.js'
import { DestroyedReadError } from '../client/txn/errors.js'
import { Snapshot } from '../client/txn/snapshot.js'
import { Transaction } from '../client/txn/transaction.js'
import { historyText } from '../client/txn/watch-position.js'
import { compareBytes, emptyBytes, prefixEnd } from '../common/encoding/bytes.js'
import type { KeyRange } from '../common/keys/key-range.js'
import type { Ticket } from './admission.js'
import { Budget } from './budget.js'
import { ApiError, inPart, invalid } from './errors.js'
import { bytesOfJson, jsonOfBytes, plainKey, plainParts } from './keys.js'
import type { Keyspace } from './keyspaces.js'
import { apiLimits } from './limits.js'
import { Page } from './page.js'
import { runQuery } from './queries.js'
import type { Shape } from './schemas.js'
import type { SharedSnapshot } from './shared-snapshots.js'
import { jsonOfRow, type JsonTable } from './tables.js'

type Result = Shape<'ReadResult'>

const concurrentReads = 8
/** A scan fetches this many keys at a time, or fewer if they are large. */
const scanRowsMax = 256

/** The reads of one request, at one snapshot. */
export class Reader {
  readonly #endMs: number
  #tables: Map<string, Promise<JsonTable>> | undefined
  #history: Promise<string> | undefined

  /** @param shared  if `source` is its snapshot */
  constructor(
    readonly keyspace: Keyspace,
    readonly source: Source,
    readonly budget: Budget,
    readonly shared?: SharedSnapshot,
  ) {
    this.#endMs = performance.now() + (shared?.leftMs ?? apiLimits.requestMs)
  }

  get #leftMs(): number {
    return Math.max(1, Math.ceil(this.#endMs - performance.now()))
  }

  table(name: string): Promise<JsonTable> {
    this.#tables ??= new Map()
    return this.#tables.getOrInsertComputed(name, () => this.keyspace.tables.find(this.source, name))
  }

  /** Names the cluster, the keyspace and its last restore. After a restore, the same timestamp can stand for other data. */
  history(): string | Promise<string> {
    const { source, shared } = this
    if (shared !== undefined) return shared.history
    const access = source instanceof Transaction ? Transaction.accessOf(source) : Snapshot.accessOf(source)
    return (this.#history ??= access
      .reads({})
      .then(({ calls }) => calls.history(access.keyspace, access.deadline({})))
      .then(historyText))
  }

  /** @param list  the name of the list in the request, for errors */
  all(list: string, reads: readonly Shape<'Read'>[]): Promise<Result[]> {
    const one = (at: number): Promise<Result> => inPart(list, at, () => this.#read(reads[at]!))
    return reads.length === 1
      ? one(0).then(result => [result])
      : pMap(reads.keys(), one, { concurrency: concurrentReads })
  }

  async #read(read: Shape<'Read'>): Promise<Result> {
    switch (read.type) {
      case 'key': {
        const key = plainKey(read.key)
        const { value, commitTs } = await (this.shared?.get(key) ??
          this.source.get(key, { withCommitTs: true, timeoutMs: this.#leftMs }))
        if (value === undefined) return { version: null }
        const json = jsonOfBytes(value)
        this.budget.countResult(JSON.stringify(json).length)
        return { version: `${commitTs}@${await this.history()}`, value: json }
      }
      case 'row': {
        const table = await this.table(read.table)
        const found = await table.table.get(this.source, table.keyOf(read.key), { timeoutMs: this.#leftMs })
        if (found === undefined) return { version: null }
        const page = new Page<Shape<'Row'>>(1, this.budget.countResult)
        page.add(jsonOfRow(found, table.typeOf))
        return { version: await this.#versionOf(page, table.id), row: page.items[0]! }
      }
      case 'range':
        return await this.#range(read)
      case 'query': {
        const table = await this.table(read.table)
        const page = new Page<Shape<'Row'>>(read.limit, this.budget.countResult)
        const query = Query.metered(table.table.query(this.source), this.budget.countWork)
        await runQuery(table, query, read, page, AbortSignal.timeout(this.#leftMs))
        return { version: await this.#versionOf(page, table.id), rows: page.items, cursor: page.cursor }
      }
    }
  }

  async #range(read: Shape<'RangeRead'>): Promise<Result> {
    const page = new Page<Shape<'Entry'>>(read.limit, this.budget.countResult)
    const signal = AbortSignal.timeout(this.#leftMs)
    const parts = plainParts(rangeOf(read))
    let last: Uint8Array = emptyBytes
    scanning: for (const { start, end } of read.reverse === true ? parts.toReversed() : parts) {
      const bounds = { ...(start.length > 0 && { start }), ...(end.length > 0 && { end }) }
      // One key beyond the page shows whether there is another page.
      const options = { signal, limit: page.limit - page.items.length + 1, pageRows: scanRowsMax }
      const scan = read.reverse === true ? this.source.reverseScan(bounds, options) : this.source.scan(bounds, options)
      for await (const { key, value } of scan) {
        if (page.isFull) {
          page.cursor = Buffer.from(last).toString('base64url')
          break scanning
        }
        page.add({ key: jsonOfBytes(key), value: jsonOfBytes(value) })
        last = key
      }
    }
    return { version: await this.#versionOf(page), entries: page.items, cursor: page.cursor }
  }

  /** A digest, because the commit timestamps of what exists say nothing about what was deleted. */
  async #versionOf(page: Page<object>, tableId = 0): Promise<string | null> {
    if (page.items.length === 0) return null
    const digest = hash('sha256', `${tableId} ${page.cursor !== undefined} ${page.digest()}`, 'base64url')
    return `${digest.slice(0, 27)}@${await this.history()}`
  }
}

/** A cursor is the last key of a page. It can only narrow the range. */
function rangeOf({ prefix, start = '', end = '', cursor, reverse }: Shape<'RangeRead'>): KeyRange {
  if (prefix !== undefined && (start !== '' || end !== '')) throw invalid('a range has a prefix, or start and end')
  const from = bytesOfJson(prefix ?? start)
  const range = { start: from, end: prefix === undefined ? bytesOfJson(end) : prefixEnd(from) }
  const isBeforeEnd = (key: Uint8Array): boolean => range.end.length === 0 || compareBytes(key, range.end) < 0
  if (range.end.length > 0 && compareBytes(from, range.end) > 0) throw invalid('the start of a range is after its end')
  if (cursor === undefined) return range
  const last = Buffer.from(cursor, 'base64url')
  if (last.toString('base64url') !== cursor || last.length === 0 || compareBytes(last, from) < 0 || !isBeforeEnd(last))
    throw invalid('the cursor is not from this range')
  return reverse === true
    ? { start: from, end: last }
    : { start: Buffer.concat([last, Uint8Array.of(0)]), end: range.end }
}

export async function read(
  keyspace: Keyspace,
  request: Shape<'ReadRequest'>,
  ticket: Ticket,
): Promise<Shape<'ReadResponse'>> {
  const shared = request.snapshot === undefined ? await keyspace.snapshots.next() : undefined
  if (shared !== undefined) {
    const reader = new Reader(keyspace, shared.snapshot, new Budget(ticket), shared)
    return { snapshot: shared.text, results: await reader.all('reads', request.reads) }
  }
  const given = request.snapshot === undefined ? undefined : /^(\d{1,19})@(.+)$/.exec(request.snapshot)
  if (given === null) throw invalid('snapshot must be that of an earlier response')
  const snapshot = keyspace.client.snapshot(given && BigInt(given[1]!))
  const reader = new Reader(keyspace, snapshot, new Budget(ticket))
  const gone = (): ApiError =>
    new ApiError(
      'MissedIngest',
      'the snapshot is of another keyspace, or from before a restore or a destruction: read without it',
    )
  if (given !== undefined) {
    // The client learns of a restore with a timestamp, and this snapshot needs none.
    await keyspace.client.pd.tso(1)
    if (given[2] !== (await reader.history())) throw gone()
  }
  const results = await reader.all('reads', request.reads).catch((error: unknown) => {
    throw given !== undefined && error instanceof DestroyedReadError ? gone() : error
  })
  const history = await reader.history()
  return { snapshot: `${snapshot.ts}@${history}`, results }
}
