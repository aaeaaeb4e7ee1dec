/** The part `expiry`: a tenant inserts rows that live for seconds, renews some, and reads them all. PD must delete them once they are due. */
import assert from 'node:assert/strict'
import { physicalOf, ts as toTs } from '../../src/common/ids.js'
import { openTable, type KarstClient } from '../../src/index.js'
import { classify, patienceMs, waitFor } from '../../src/verify/waiting.js'
import { secretText } from './tenant.js'

interface Session {
  readonly id: number
  readonly until: Date
}

/** The lifetimes of one transaction's rows. The first is due at once, so that reads meet due rows however fast PD deletes them. */
const lifetimesMs = [-60_000, 3_000, 6_000, 9_000, 12_000, 15_000, 20_000, 30_000]
/** Longer than the lifetime of the row that is renewed, which is the second. */
const renewedMs = 25_000
/** After a change of PD's leader, a snapshot's time of day can be some seconds before its timestamp. */
const leadMsMax = 5_000

/** The expiry times that each row may have. A row's writes must have ascending times. */
export class Lifetimes {
  readonly #rows = new Map<number, { readonly acknowledgedMs: number; readonly possibleMs: readonly number[] }>()

  record({ id, until }: Session, outcome: 'acknowledged' | 'unknown'): void {
    const ms = until.getTime()
    const { acknowledgedMs = 0, possibleMs = [] } = this.#rows.get(id) ?? {}
    this.#rows.set(
      id,
      outcome === 'acknowledged'
        ? { acknowledgedMs: ms, possibleMs: [ms] }
        : { acknowledgedMs, possibleMs: [...possibleMs, ms] },
    )
  }

  /** Checks a read of all rows, whose snapshot has a time of day between these bounds. Then it forgets the rows that are due. */
  check(found: readonly Session[], earliestMs: number, latestMs: number): void {
    for (const { id, until } of found) {
      const ms = until.getTime()
      assert.ok(ms > earliestMs, `row ${id} was read at least ${earliestMs - ms} ms after it was due`)
      const possibleMs = this.#rows.get(id)?.possibleMs ?? []
      assert.ok(possibleMs.includes(ms), `row ${id} expires at ${ms}, but its writes allow only [${possibleMs.join()}]`)
    }
    const ids = new Set(found.map(({ id }) => id))
    for (const [id, { acknowledgedMs, possibleMs }] of this.#rows) {
      const leftMs = acknowledgedMs - latestMs
      assert.ok(ids.has(id) || leftMs <= 0, `row ${id} is missing at least ${leftMs} ms before it is due`)
      if (Math.max(...possibleMs) < earliestMs - patienceMs) this.#rows.delete(id)
    }
  }
}

/** @param stored  all rows, including those that are due */
export function assertDeleted(stored: readonly Session[], dueMs: number): void {
  const left = stored.filter(({ until }) => until.getTime() <= dueMs)
  assert.ok(left.length === 0, `${left.length} due rows are still stored, such as row ${left[0]?.id}`)
}

const openSessions = (client: KarstClient) =>
  openTable(client, {
    name: 'sessions',
    columns: { id: 'integer', note: 'text', until: 'timestamp' },
    primaryKey: ['id'],
    indexes: { byTime: { columns: ['until'] } },
    expiresAt: 'until',
  })

export class ExpiringRows {
  readonly #lifetimes = new Lifetimes()
  readonly #counts = { inserted: 0, renewed: 0, read: 0, storedMax: 0 }
  #nextId = 0

  private constructor(
    readonly client: KarstClient,
    readonly table: Awaited<ReturnType<typeof openSessions>>,
  ) {}

  static async create(client: KarstClient): Promise<ExpiringRows> {
    return new ExpiringRows(client, await openSessions(client))
  }

  /** Ids are never reused, so only PD deletes rows. Calls must not overlap. */
  async writeAndRead(): Promise<void> {
    const { client, table } = this
    const nowMs = Date.now()
    // This row was inserted two calls ago, and is about to fall due, so its renewal races with its expiry.
    const renewal = { id: this.#nextId - 2 * lifetimesMs.length + 1, until: new Date(nowMs + renewedMs) }
    const rows = lifetimesMs.map(ms => ({ id: this.#nextId++, note: secretText, until: new Date(nowMs + ms) }))
    try {
      const renewed = await client.transact(async txn => {
        await table.insert(txn, rows)
        return await table.update(txn, { id: renewal.id }, { until: renewal.until })
      })
      for (const row of renewed ? [...rows, renewal] : rows) this.#lifetimes.record(row, 'acknowledged')
      this.#counts.inserted += rows.length
      if (renewed) this.#counts.renewed++
    } catch (error) {
      if (classify(error) === 'unknown') for (const row of [...rows, renewal]) this.#lifetimes.record(row, 'unknown')
      throw error
    }
    await this.#read()
  }

  async #read(): Promise<void> {
    const startedMs = Date.now()
    const snapshot = this.client.snapshot()
    const found = await this.table.query(snapshot).toArray()
    const snapshotMs = physicalOf(toTs(snapshot.ts!))
    this.#lifetimes.check(found, Math.min(startedMs, snapshotMs) - leadMsMax, snapshotMs)
    this.#counts.read += found.length
  }

  /** Waits until PD has deleted all rows that are due now. That bounds the stored rows, although a fault may delay the deletion. */
  async untilDeleted(): Promise<void> {
    const dueMs = Date.now()
    const laterId = this.#nextId
    const poll = async (): Promise<true> => {
      const stored = await this.table.query(this.client.snapshot()).toArray({ withExpired: true })
      this.#counts.storedMax = Math.max(this.#counts.storedMax, stored.length)
      assertDeleted(
        stored.filter(({ id }) => id < laterId),
        dueMs,
      )
      return true
    }
    await waitFor('the deletion of the due rows', patienceMs, poll, 1_000)
  }

  /** The last check, after the load has stopped. */
  async finish(): Promise<string> {
    await this.untilDeleted()
    await this.#read()
    assert.deepEqual((await this.table.check()).problems, [], 'the table differs from its index')
    const { inserted, renewed, read, storedMax } = this.#counts
    assert.ok(renewed > 0 && read > 0, `not exercised: ${renewed} rows were renewed, and ${read} were read`)
    return `${inserted} rows were inserted and ${renewed} renewed; the checks found at most ${storedMax} stored`
  }
}
