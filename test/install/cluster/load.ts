/**
 * A steady load of raw puts and transactions. The client retries by itself, so any error that it returns fails the check. Only a write
 * that is sent to a host as it vanishes cannot have a known outcome.
 */
import assert from 'node:assert/strict'
import { CommitUndeterminedError, UndeterminedError, type KarstClient } from '../../../src/index.js'
import { patienceMs, sleep, waitFor } from '../../../src/verify/waiting.js'
import { checkRawRows } from '../../releases/upgrade-load.js'

/** The check has regions that start at these keys. */
export const prefixes = ['load/a', 'load/b', 'load/c', 'load/d']
const counters = ['left', 'right']
const pauseMs = 1_000
const numberOf = (bytes: Uint8Array | undefined): number => Number(Buffer.from(bytes ?? []).toString())

export class Load {
  readonly #client: KarstClient
  readonly #rows = new Map<string, string>()
  readonly #errors: unknown[] = []
  readonly #workers: Promise<unknown>
  #transactions = 0
  #slowestMs = 0
  #isStopped = false
  #isHostVanishing = false

  constructor(client: KarstClient) {
    this.#client = client
    // A run that is continued finds the keys of the failed one.
    const cleared = Promise.all([
      client.raw.deleteRange({ prefix: 'load/' }),
      client.transact(async txn => {
        for (const key of counters) await txn.delete(key)
      }),
    ])
    const put = async (): Promise<void> => {
      const key = `${prefixes[this.#rows.size % prefixes.length]}/${this.#rows.size}`
      await client.raw.put(key, `value of ${key}`)
      this.#rows.set(key, `value of ${key}`)
    }
    const increment = async (): Promise<void> => {
      await client.transact(async txn => {
        for (const key of counters) await txn.put(key, String(numberOf(await txn.get(key)) + 1))
      })
      this.#transactions++
    }
    this.#workers = Promise.all(
      [put, increment].map(step =>
        cleared.then(() => this.#repeat(step)).catch((error: unknown) => this.#errors.push(error)),
      ),
    )
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    while (!this.#isStopped) {
      const startMs = performance.now()
      await step().catch((error: unknown) => this.#settle(error))
      this.#slowestMs = Math.max(this.#slowestMs, performance.now() - startMs)
      await sleep(pauseMs)
    }
  }

  /** Call it before a host is cut off. Until the next `progress` has resolved, a write may end with an unknown outcome. */
  expectHostLoss(): void {
    this.#isHostVanishing = true
  }

  /** Does what an application would: it finds out whether the transaction has committed, or repeats the put. */
  async #settle(error: unknown): Promise<void> {
    if (!this.#isHostVanishing) throw error
    if (error instanceof CommitUndeterminedError) {
      if ((await this.#client.fateOf(error)).isCommitted) this.#transactions++
    } else if (!(error instanceof UndeterminedError)) throw error
  }

  /** Resolves when both kinds of writes have made progress. Throws the first error of either. */
  async progress(): Promise<void> {
    const rows = this.#rows.size
    const transactions = this.#transactions
    const hasMoved = (): boolean => this.#rows.size > rows && this.#transactions > transactions
    await waitFor('the load makes progress', patienceMs, () => this.#errors.length > 0 || hasMoved() || undefined)
    assert.ifError(this.#errors[0])
    this.#isHostVanishing = false
  }

  /** Checks that every acknowledged write is there, and was applied once. @returns a summary */
  async finish(): Promise<string> {
    this.#isStopped = true
    await this.#workers
    assert.ifError(this.#errors[0])
    await checkRawRows(this.#client, 'load/', this.#rows)
    const values = await this.#client.transact(txn => Promise.all(counters.map(key => txn.get(key))))
    assert.deepEqual(values.map(numberOf), [this.#transactions, this.#transactions])
    this.#client.close()
    return `${this.#rows.size} puts and ${this.#transactions} transactions; the slowest took ${Math.round(this.#slowestMs)} ms`
  }
}
