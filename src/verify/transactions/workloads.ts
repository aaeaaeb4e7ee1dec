import type { Random } from '../../common/env.js'
import { commitModes, TxnFailed, type CheckedTxn, type Fate, type TxnOptions, type TxnSource } from './api.js'

/** Records the lines of a history. */
export interface TxnHistory {
  /** Call it before the first request. @returns a function that records the outcome */
  invoke(
    f: string,
    value: unknown,
    more?: object,
  ): (type: 'ok' | 'fail' | 'info', value?: unknown, more?: object) => void
}

export interface Workload {
  /** Runs one transaction, or one read of everything. Rejects only on a bug, or with what the client's `step` throws. */
  act(source: TxnSource): Promise<void>
  /** The final read, after all writers have stopped. @returns false if it failed */
  readAll(source: TxnSource): Promise<boolean>
}

export const some = <T>(random: Random, list: readonly T[]): T => list[random.below(list.length)]!

const drawOptions = (random: Random): TxnOptions => ({
  isPessimistic: random.below(3) === 0,
  mode: some(random, commitModes),
})
const readOnly: TxnOptions = { isPessimistic: false, mode: '2pc' }

/** Pads some values, so that they are too long to be stored inline in their write records. */
const fillUp = (random: Random, text: string): string => (random.below(5) === 0 ? `${text};${'.'.repeat(1_100)}` : text)
const plain = (value: string | undefined): string => value?.split(';')[0] ?? ''

/** Runs `body` in a transaction. @returns undefined if it threw TxnFailed, in which case nothing was written */
export async function run<T>(
  source: TxnSource,
  options: TxnOptions,
  body: (txn: CheckedTxn) => Promise<T>,
): Promise<Done<T>> {
  let txn: CheckedTxn | undefined
  try {
    txn = await source.begin(options)
    return { value: await body(txn), txn }
  } catch (error) {
    if (!(error instanceof TxnFailed)) throw error
    await txn?.rollback()
    return undefined
  }
}

const timesOf = (txn: CheckedTxn, fate?: Fate): object => ({
  start_ts: String(txn.startTs),
  ...(txn.readTs !== undefined && txn.readTs !== txn.startTs && { read_ts: String(txn.readTs) }),
  ...(fate?.kind === 'committed' && { commit_ts: String(fate.commitTs) }),
})
const typeOf = { committed: 'ok', failed: 'fail', unknown: 'info' } as const

type Done<T> = { readonly value: T; readonly txn: CheckedTxn } | undefined

/** The completion line for a transaction. @param done  has no fate if the transaction only read */
export function outcomeOf(done: Done<Fate | undefined>, value: unknown): Parameters<ReturnType<TxnHistory['invoke']>> {
  return done === undefined
    ? ['fail']
    : [done.value === undefined ? 'ok' : typeOf[done.value.kind], value, timesOf(done.txn, done.value)]
}

export type Micro = readonly ['r' | 'rl', string, readonly number[] | null] | readonly ['append', string, number]

/** After this many elements a list moves to a new key, so that lists stay short. */
const elementsMax = 40

/** Transactions that read lists and append to some of them. The order of the elements reveals the order of the transactions. */
export class AppendWorkload implements Workload {
  readonly #appended: number[]
  #element = 0

  constructor(
    readonly random: Random,
    readonly history: TxnHistory,
    readonly lists: number,
    readonly keyOf: (list: number, generation: number) => string,
  ) {
    this.#appended = Array.from({ length: lists }, () => 0)
  }

  #key(list: number): string {
    return this.keyOf(list, Math.floor(this.#appended[list]! / elementsMax))
  }

  async act(source: TxnSource): Promise<void> {
    const { random } = this
    const options = drawOptions(random)
    const lists = this.#appended.map((_, list) => list)
    const plan = Array.from({ length: 1 + random.below(Math.min(4, this.lists)) }, () => {
      const [list] = lists.splice(random.below(lists.length), 1)
      const key = this.#key(list!)
      if (random.below(5) < 2) return { key, element: undefined }
      this.#appended[list!]!++
      return { key, element: ++this.#element }
    })
    const isWriting = plan.some(({ element }) => element !== undefined)
    const microsOf = (found: ReadonlyMap<string, readonly number[]>): Micro[] =>
      plan.flatMap(({ key, element }): Micro[] => {
        const read = options.isPessimistic && element !== undefined ? ('rl' as const) : ('r' as const)
        return [
          [read, key, found.get(key) ?? null],
          ...(element === undefined ? [] : [['append', key, element] as const]),
        ]
      })
    const end = this.history.invoke(
      'txn',
      microsOf(new Map()),
      options.isPessimistic ? { pessimistic: true } : undefined,
    )
    const found = new Map<string, readonly number[]>()
    const done = await run(source, options, async txn => {
      const locking = options.isPessimistic
        ? plan.filter(({ element }) => element !== undefined).map(({ key }) => key)
        : []
      for (const key of locking) found.set(key, listOf(await txn.getForUpdate(key)))
      const others = plan.map(({ key }) => key).filter(key => !locking.includes(key))
      for (const keys of random.below(2) === 0 ? [others] : others.map(key => [key])) {
        const values = keys.length > 0 ? await txn.get(keys) : new Map<string, string>()
        for (const key of keys) found.set(key, listOf(values.get(key)))
      }
      for (const { key, element } of plan)
        if (element !== undefined) txn.put(key, fillUp(random, [...found.get(key)!, element].join()))
      return isWriting ? await txn.commit() : undefined
    })
    end(...outcomeOf(done, microsOf(found)))
  }

  async readAll(source: TxnSource): Promise<boolean> {
    const keys = this.#appended.flatMap((count, list) =>
      Array.from({ length: Math.floor(count / elementsMax) + 1 }, (_, generation) => this.keyOf(list, generation)),
    )
    const end = this.history.invoke(
      'txn',
      keys.map(key => ['r', key, null]),
    )
    const done = await run(source, readOnly, txn => txn.get(keys))
    if (done === undefined) end('fail')
    else
      end(
        'ok',
        keys.map(key => ['r', key, listOf(done.value.get(key))]),
        timesOf(done.txn),
      )
    return done !== undefined
  }
}

export const listOf = (value: string | undefined): readonly number[] =>
  value === undefined ? [] : plain(value).split(',').map(Number)

/** Transfers between accounts, which must preserve the total balance. */
export class BankWorkload implements Workload {
  constructor(
    readonly random: Random,
    readonly history: TxnHistory,
    readonly accounts: readonly string[],
    readonly balance: number,
  ) {}

  /** Creates the accounts, before any transfer. @returns true on success */
  async open(source: TxnSource): Promise<boolean> {
    const done = await run(source, { isPessimistic: false, mode: '2pc' }, async txn => {
      const known = await txn.get(this.accounts)
      if (known.size === this.accounts.length) return true
      for (const account of this.accounts) txn.put(account, String(this.balance))
      return (await txn.commit()).kind === 'committed'
    })
    return done?.value === true
  }

  act(source: TxnSource): Promise<void> {
    // Reading all accounts is expensive, so it is rarer when there are many.
    const readEach = Math.max(3, this.accounts.length >> 3)
    return this.random.below(readEach) === 0 ? this.readAll(source).then(() => undefined) : this.#transfer(source)
  }

  async #transfer(source: TxnSource): Promise<void> {
    const { random, accounts } = this
    const from = some(random, accounts)
    const to = some(
      random,
      accounts.filter(account => account !== from),
    )
    const amount = 1 + random.below(5)
    const options = drawOptions(random)
    const end = this.history.invoke('transfer', { from, to, amount })
    const done = await run(source, options, async txn => {
      const balances = new Map<string, string | undefined>()
      if (options.isPessimistic) for (const key of [from, to]) balances.set(key, await txn.getForUpdate(key))
      else for (const [key, value] of await txn.get([from, to])) balances.set(key, value)
      const [left, right] = [from, to].map(key => Number(plain(balances.get(key))))
      if (left! < amount) throw new TxnFailed('not enough money')
      txn.put(from, fillUp(random, String(left! - amount)))
      txn.put(to, fillUp(random, String(right! + amount)))
      return await txn.commit()
    })
    if (done === undefined) end('fail')
    else end(typeOf[done.value.kind], { from, to, amount }, timesOf(done.txn, done.value))
  }

  async readAll(source: TxnSource): Promise<boolean> {
    const end = this.history.invoke('read', null)
    const sorted = this.accounts.toSorted()
    const isReverse = this.random.below(2) === 0
    const read =
      this.random.below(2) === 0
        ? (txn: CheckedTxn) => txn.get(this.accounts)
        : (txn: CheckedTxn) => txn.scan(sorted[0]!, `${sorted.at(-1)!}!`, isReverse)
    const done = await run(source, readOnly, read)
    if (done === undefined) end('fail')
    else
      end(
        'ok',
        Object.fromEntries([...done.value].map(([key, value]) => [key, Number(plain(value))])),
        timesOf(done.txn),
      )
    return done !== undefined
  }
}
