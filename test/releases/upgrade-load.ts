/** The load of the upgrade test: raw writes that are read back, transfers between accounts, and a watch. Any error fails the test. */
import assert from 'node:assert/strict'
import type { KarstClient } from '../../src/index.js'
import { patienceMs, sleep, waitFor } from '../../src/verify/waiting.js'
import { rowsOfScan } from './stored-contents.js'

const writers = 8
const tellers = 3
const accounts = 10
const openingBalance = 1_000
const probedKeysMax = 100
const text = (bytes: Uint8Array | undefined): string | undefined => bytes && Buffer.from(bytes).toString()

/** Keys that the writers reach one after another. As boundaries, they leave most regions idle at any time. */
export const keysOfSteps = (count: number): string[] =>
  Array.from({ length: count }, (_, at) => `load/${at % writers}/${100 + Math.floor(at / writers)}`)

export async function checkRawRows(
  { raw }: KarstClient,
  prefix: string,
  wanted: ReadonlyMap<string, string>,
): Promise<void> {
  let count = 0
  for await (const { key, value } of raw.scan({ prefix })) {
    assert.ok(text(value) === wanted.get(text(key)!), `${text(key)} has a value that was not written`)
    count++
  }
  assert.equal(count, wanted.size, `rows under ${prefix}`)
}

export class UpgradeLoad {
  /** Acknowledged raw writes. */
  readonly rows = new Map<string, string>()
  readonly #client: KarstClient
  readonly #boundaries: readonly string[]
  readonly #balances = Array<number>(accounts).fill(openingBalance)
  /** Steps completed, by worker. */
  readonly #steps = Array<number>(writers + tellers).fill(0)
  readonly #watched = new Set<string>()
  readonly #errors: unknown[] = []
  #workers: Promise<void>[] = []
  readonly #endWatch = new AbortController()
  #transfers = 0
  #isStopped = false

  private constructor(client: KarstClient, boundaries: readonly string[]) {
    this.#client = client
    this.#boundaries = boundaries
  }

  /** @param boundaries  the raw keys at which regions start */
  static async start(client: KarstClient, boundaries: readonly string[]): Promise<UpgradeLoad> {
    await client.transact(async txn => {
      for (let at = 0; at < accounts; at++) await txn.put(`account/${at}`, String(openingBalance))
    })
    const load = new UpgradeLoad(client, boundaries)
    load.#watch().catch((error: unknown) => {
      if (!load.#endWatch.signal.aborted) load.#errors.push(error)
    })
    load.#workers = load.#steps.map((_, worker) =>
      load.#work(worker).catch((error: unknown) => {
        load.#errors.push(error)
      }),
    )
    return load
  }

  get summary(): string {
    return `${this.rows.size} puts, ${this.#transfers} transactions`
  }

  /** Resolves when every worker has completed 20 more steps. Throws the first error of any worker. */
  async progress(): Promise<void> {
    const before = [...this.#steps]
    await waitFor(
      'the load makes progress',
      patienceMs,
      () => this.#errors.length > 0 || this.#steps.every((steps, worker) => steps >= before[worker]! + 20) || undefined,
    )
    assert.ifError(this.#errors[0])
  }

  /** Reads from every region, because the workers would not notice an idle one that has no leader. */
  async readAllRegions(): Promise<void> {
    for (let at = 0; at < this.#boundaries.length; at += probedKeysMax)
      await this.#client.raw.batchGet(this.#boundaries.slice(at, at + probedKeysMax))
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#workers)
    await waitFor(
      'the watch has every transfer',
      patienceMs,
      () => this.#errors.length > 0 || this.#watched.size === this.#transfers || undefined,
    )
    assert.ifError(this.#errors[0])
    this.#endWatch.abort()
  }

  /** Every acknowledged write is there, and every transfer was applied exactly once. */
  async check(client: KarstClient): Promise<void> {
    await checkRawRows(client, 'load/', this.rows)
    await this.checkTransfers(client)
  }

  async checkTransfers(client: KarstClient): Promise<void> {
    const balances = await client.transact(txn =>
      Promise.all(this.#balances.map(async (_, at) => Number(text(await txn.get(`account/${at}`))))),
    )
    assert.deepEqual(balances, this.#balances)
    const transfers = await client.transact(txn => rowsOfScan(txn.scan({ prefix: 'transfer/' })))
    assert.equal(transfers.length, this.#transfers)
  }

  async #watch(): Promise<void> {
    // With the initial state, so that transfers which commit before the watch has started are delivered too.
    for await (const { key } of this.#client.watch({
      prefix: 'transfer/',
      withState: true,
      signal: this.#endWatch.signal,
    })) {
      assert.ok(!this.#watched.has(text(key)!), `the watch delivered ${text(key)} twice`)
      this.#watched.add(text(key)!)
    }
  }

  async #work(worker: number): Promise<void> {
    for (let step = 0; !this.#isStopped; this.#steps[worker] = ++step) {
      await (worker < writers ? this.#put(worker, step) : this.#transfer(worker, step))
      await sleep(5)
    }
  }

  async #put(worker: number, step: number): Promise<void> {
    const key = `load/${worker}/${step}`
    const value = `${worker}/${step}`.padEnd(step % 50 === 0 ? 40_000 : 100, '.')
    await this.#client.raw.put(key, value)
    this.rows.set(key, value)
    assert.ok(text(await this.#client.raw.get(key)) === value, `${key} was not read back`)
  }

  async #transfer(worker: number, step: number): Promise<void> {
    const from = (worker * 7 + step) % accounts
    const to = (from + 1 + ((step * step) % (accounts - 1))) % accounts
    const moves = [
      [from, -worker],
      [to, worker],
    ] as const
    await this.#client.transact(async txn => {
      for (const [account, amount] of moves)
        await txn.put(`account/${account}`, String(Number(text(await txn.get(`account/${account}`))) + amount))
      await txn.put(`transfer/${worker}/${step}`, 'done')
    })
    for (const [account, amount] of moves) this.#balances[account]! += amount
    this.#transfers++
  }
}
