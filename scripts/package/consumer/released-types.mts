// Code that compiled against the previous release, and that a new overload can break. It is only compiled.
import { integer, rawKeys, txnKeys } from 'karst'
import type { KarstClient, KeyRangeInput, LargeTransaction, RawClient, Snapshot, Transaction, TxnKeyInput, TxnScanOptions } from 'karst'

type Bytes = string | Uint8Array
type Value = Uint8Array | undefined
type Row = { readonly key: Uint8Array; readonly value: Uint8Array }
declare const client: KarstClient, raw: RawClient, txn: Transaction, large: LargeTransaction, snapshot: Snapshot
declare const untyped: any
declare function is<T>(value: T): void
const [rawKey, txnKey] = [rawKeys('k', integer).key(1), txnKeys('k', integer).key(1)]

// A call on a union needs a signature that all its members have.
declare const rawOrTxn: RawClient | Transaction, rawOrLarge: RawClient | LargeTransaction, rawOrSnapshot: RawClient | Snapshot
declare const anyTxn: Transaction | LargeTransaction, reader: Transaction | LargeTransaction | Snapshot, txnOrSnapshot: Transaction | Snapshot
await rawOrTxn.put('k', 'v')
await rawOrLarge.put(new Uint8Array(1), 'v')
await anyTxn.put(txnKey, 'v')
await rawOrTxn.delete('k')
is<Value>(await rawOrLarge.get('k'))
is<Value>(await reader.get(txnKey))
is<Value>((await txnOrSnapshot.get(txnKey, { explain: true })).value)
is<Value[]>(await rawOrTxn.batchGet(['k']))
is<Value[]>(await reader.batchGet([txnKey]))
is<Row[]>(await rawOrTxn.scan({ prefix: 'k' }, { limit: 1 }).toArray())
is<Row[]>(await rawOrSnapshot.reverseScan().toArray())
is<Row[]>(await reader.scan({ start: txnKey }).toArray())

// An argument of the type `any` selects the first overload.
is<number | undefined>((await raw.get(untyped))?.byteLength)
is<Value>((await raw.get(untyped, { explain: true })).value)
is<number | undefined>((await txn.get(untyped))?.byteLength)
is<Value>((await txn.get(untyped, { explain: true })).value)
is<number | undefined>((await snapshot.get(untyped))?.byteLength)
is<number | undefined>((await large.get(untyped))?.byteLength)
is<number | undefined>((await txn.getForUpdate(untyped))?.byteLength)
is<Value[]>(await txn.batchGet(untyped))
is<Value>((await raw.compareAndSwap(untyped, 'a', 'b')).previous)
is<Value>((await raw.putIfAbsent(untyped, 'a')).previous)
is<Value>((await raw.compareAndDelete(untyped, 'a')).previous)
is<Row[]>(await txn.scan(untyped).toArray())
is<Row[]>(await raw.scan({ start: rawKey, end: untyped }).toArray())
is<Row[]>(await snapshot.scan({ start: untyped, end: txnKey }).toArray())
is<number>(await client.transact(() => 1, untyped))
for await (const change of client.watch({ prefix: untyped })) is<Value>(change.value)
for await (const change of client.watch(untyped)) is<Value>(change.value)

// The result of a batchGet is an array, not a tuple.
let values = await txn.batchGet([txnKey, txnKey])
values = await snapshot.batchGet([txnKey])
values = await large.batchGet([txnKey])
let rawValues = await raw.batchGet([rawKey])
rawValues = values
is<Value[]>(rawValues)

// `Parameters`, `ReturnType` and `bind` see the last overload.
is<Parameters<Transaction['put']>>([txnKey, 'v'])
is<Parameters<RawClient['put']>>([rawKey, 'v', { ttlSeconds: 1 }])
is<Parameters<RawClient['get']>>([rawKey])
is<Parameters<Snapshot['batchGet']>>([[txnKey]])
is<Parameters<Transaction['scan']>>([{ start: txnKey }])
is<Parameters<KarstClient['transact']>[1]>({ pessimistic: true })
is<Promise<Value>>(untyped as ReturnType<Transaction['get']>)
is<Promise<Value>>(untyped as ReturnType<Transaction['getForUpdate']>)
is<Value>((untyped as Awaited<ReturnType<RawClient['putIfAbsent']>>).previous)
is<Value>(await txn.get.bind(txn)(txnKey))
is<Value>(await raw.get.call(raw, rawKey))

// The client fits the program's own interfaces.
interface Store {
  get(key: string): Promise<Value>
  put(key: string, value: Bytes): unknown
  batchGet(keys: string[]): Promise<Value[]>
  scan(range: { prefix: string }): AsyncIterable<Row>
}
is<Store[]>([raw, txn, large])

// Mocks and wrappers fit the client's.
declare const mock: {
  get(key: Bytes): Promise<Value>
  getForUpdate(key: Bytes): Promise<Value>
  put(key: Bytes, value: Bytes): Promise<void>
  insert(key: Bytes, value: Bytes): void
  batchGet(keys: readonly Bytes[]): Promise<Value[]>
  batchPut(pairs: Parameters<RawClient['batchPut']>[0]): Promise<void>
  putIfAbsent(key: Bytes, value: Bytes): Promise<{ swapped: boolean; previous: Value }>
  scan(range?: KeyRangeInput<TxnKeyInput>, options?: TxnScanOptions): ReturnType<Transaction['scan']>
  transact<T>(body: (txn: Transaction) => Promise<T> | T): Promise<T>
  watch(...given: Parameters<KarstClient['watch']>): ReturnType<KarstClient['watch']>
}
is<Pick<Transaction, 'put' | 'insert' | 'getForUpdate'>>(mock)
is<Pick<Transaction, 'batchGet'>>(mock)
is<Pick<Transaction, 'scan'>>(mock)
is<Pick<LargeTransaction, 'get' | 'put'>>(mock)
is<Pick<RawClient, 'batchPut' | 'putIfAbsent'>>(mock)
is<Pick<KarstClient, 'transact'>>(mock)
is<Pick<KarstClient, 'watch'>>(mock)
is<Pick<Snapshot, 'get'>>(txn)
is<Pick<KarstClient, 'transact'>>({ transact: (body, options) => client.transact(body, options) })

// A function that is generic in its keys.
export async function read<K extends TxnKeyInput>(key: K): Promise<Value[]> {
  txn.put(key, 'v')
  const [one, many] = [await txn.get(key), await txn.batchGet([key])]
  return [one, ...many]
}
