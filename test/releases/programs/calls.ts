/** The calls that programs are made of. They use only the public API. */
import type { KarstClient, Transaction } from '../../../src/index.js'
import { valueOf, type Ledger, type Space, type Write } from './ledger.js'

/** What one call works with. */
export interface CallScope {
  readonly client: KarstClient
  readonly ledger: Ledger
  readonly options: { readonly timeoutMs?: number }
  readonly valueBytes: number
  readonly batchKeys: number
  /** Keys that were loaded before the program, in ascending order, with no other key between them. */
  storedKeys(count: number): string[]
  /** Keys that no other call uses. */
  newKeys(count: number): string[]
  readonly counterKey: string
  /** Declares what the call writes if it succeeds. */
  writes(write: Write): void
  /** The transaction that all calls of the activity share. */
  shared(): Transaction
  /** Runs `client.transact` under the activity's time limit. */
  transact(body: (txn: Transaction) => Promise<void> | void, options?: { readonly pessimistic: true }): Promise<void>
  /** Ends one operation of a transaction, and waits for the activity's `thinkMs`. */
  think(): Promise<void>
}

export interface Call {
  /** About how many requests it sends to stores. The draw sizes programs by this. */
  readonly requests: number
  readonly isBatch?: true
  /** Where it needs stored keys. */
  readonly reads?: Space
  run(scope: CallScope): Promise<unknown>
}

type Value = Uint8Array | undefined

async function readOne(scope: CallScope, get: (key: string) => Promise<Value>): Promise<void> {
  const key = scope.storedKeys(1)[0]!
  scope.ledger.checkValue(key, scope.valueBytes, await get(key))
}

async function readBatch(scope: CallScope, get: (keys: string[]) => Promise<Value[]>): Promise<void> {
  const keys = scope.storedKeys(scope.batchKeys)
  const values = await get(keys)
  if (values.length !== keys.length) scope.ledger.report(`${values.length} results for ${keys.length} keys`)
  for (const [at, key] of keys.entries()) scope.ledger.checkValue(key, scope.valueBytes, values[at])
}

function scan(
  scope: CallScope,
  open: (range: { start: string; end: string }) => { toArray(): Promise<{ value: Uint8Array }[]> },
): Promise<void> {
  return readBatch(scope, async keys => {
    const rows = await open({ start: keys[0]!, end: `${keys.at(-1)}\0` }).toArray()
    return rows.map(({ value }) => value)
  })
}

function newPairs(scope: CallScope, space: Space, count: number): [string, Uint8Array][] {
  const keys = scope.newKeys(count)
  scope.writes({ space, keys, bytes: scope.valueBytes })
  return keys.map(key => [key, valueOf(key, scope.valueBytes)])
}

function putInTransaction(scope: CallScope, count: number): Promise<void> {
  const pairs = newPairs(scope, 'txn', count)
  return scope.transact(txn => {
    for (const [key, value] of pairs) txn.put(key, value)
  })
}

function getAndPut(scope: CallScope, options?: { readonly pessimistic: true }): Promise<void> {
  const [key, value] = newPairs(scope, 'txn', 1)[0]!
  return scope.transact(async txn => {
    const found = await (options ? txn.getForUpdate(key) : txn.get(key))
    if (found !== undefined) scope.ledger.report(`${key} exists before its commit`)
    await scope.think()
    txn.put(key, value)
  }, options)
}

const table = {
  rawGet: { requests: 1, reads: 'raw', run: scope => readOne(scope, key => scope.client.raw.get(key, scope.options)) },
  rawBatchGet: {
    requests: 1,
    reads: 'raw',
    isBatch: true,
    run: scope => readBatch(scope, keys => scope.client.raw.batchGet(keys, scope.options)),
  },
  rawScan: {
    requests: 1,
    reads: 'raw',
    isBatch: true,
    run: scope => scan(scope, range => scope.client.raw.scan(range, scope.options)),
  },
  rawPut: { requests: 1, run: scope => scope.client.raw.put(...newPairs(scope, 'raw', 1)[0]!, scope.options) },
  rawPutIfAbsent: {
    requests: 1,
    run: async scope => {
      const [key, value] = newPairs(scope, 'raw', 1)[0]!
      const { swapped } = await scope.client.raw.putIfAbsent(key, value, scope.options)
      if (!swapped) scope.ledger.report(`${key} exists before its put`)
    },
  },
  rawBatchPut: {
    requests: 2,
    isBatch: true,
    run: scope => scope.client.raw.batchPut(newPairs(scope, 'raw', scope.batchKeys), scope.options),
  },
  snapshotGet: {
    requests: 1,
    reads: 'txn',
    run: scope => readOne(scope, key => scope.client.snapshot().get(key, scope.options)),
  },
  snapshotScan: {
    requests: 1,
    reads: 'txn',
    isBatch: true,
    run: scope => scan(scope, range => scope.client.snapshot().scan(range, scope.options)),
  },
  sharedTxnGet: {
    requests: 1,
    // It reads a new key each time, which no cache in the client can serve.
    run: async scope => {
      const key = scope.newKeys(1)[0]!
      if ((await scope.shared().get(key, scope.options)) !== undefined) scope.ledger.report(`${key} was never written`)
    },
  },
  txnPut: { requests: 1, run: scope => putInTransaction(scope, 1) },
  txnBatchPut: { requests: 4, isBatch: true, run: scope => putInTransaction(scope, scope.batchKeys) },
  txnGetPut: { requests: 2, run: scope => getAndPut(scope) },
  txnLockPut: { requests: 2, run: scope => getAndPut(scope, { pessimistic: true }) },
  add: {
    requests: 4,
    run: scope => {
      scope.writes({ counter: scope.counterKey })
      return scope.client.add(scope.counterKey, 1, scope.options)
    },
  },
} satisfies Record<string, Call>

export type CallName = keyof typeof table
export const calls: Readonly<Record<CallName, Call>> = table
