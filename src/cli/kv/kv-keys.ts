/** The operations of `karst kv` on the keys of each `--mode`. */
import type { KeyRangeInput } from '../../client/arguments.js'
import type { KarstClient } from '../../client/client.js'
import { internalKeys, type InternalKeys } from '../../client/delete-bounds.js'
import { RawClient } from '../../client/raw-client.js'
import { v1Keyspace } from '../../client/v1-keyspace.js'
import { equalBytes, prefixEnd, utf8 } from '../../common/encoding/bytes.js'
import { decodeBytes, encodeBytes } from '../../common/encoding/memcomparable.js'
import type { Waterfall } from '../../common/metrics/request-trace.js'
import type { Row } from '../../engine/api.js'
import { usageError } from '../../runtime/process/command-error.js'
import { keyArgument } from '../bytes-text.js'
import { withClient } from '../connection.js'
import { hasV1Ttl, type KeyOptions } from '../key-modes.js'
import { parseTypedKey, typedRange, typedRangeOfPrefix } from './typed-spelling.js'

export interface KvOptions extends KeyOptions {
  readonly pd: readonly string[]
  readonly timeout: number
  /** The timeout limits the whole command. */
  readonly isTotal: boolean
  readonly json?: true
  readonly ttl?: number
  /** Keys are written as typed keys. */
  readonly typed?: true
}

export type Range = KeyRangeInput<Uint8Array>
export interface RangeOptions extends KvOptions {
  readonly start?: string
  readonly end?: string
  readonly prefix?: string
}
interface ScanOptions {
  readonly limit: number
  readonly keysOnly: boolean
  readonly isReverse: boolean
}
type Value = Uint8Array | undefined

export interface Keys {
  get(
    key: Uint8Array,
    isExplained: boolean,
  ): Promise<{ readonly value: Value; readonly waterfall?: Waterfall | undefined }>
  batchGet(keys: readonly Uint8Array[]): Promise<readonly Value[]>
  getTtl(key: Uint8Array): Promise<number | undefined>
  put(pairs: readonly (readonly [Uint8Array, Uint8Array])[], isBatch: boolean): Promise<void>
  delete(keys: readonly Uint8Array[], isBatch: boolean): Promise<void>
  /** @param value  undefined deletes the key */
  swap(key: Uint8Array, expected: Value, value: Value): Promise<{ readonly swapped: boolean; readonly previous: Value }>
  scan(range: Range, options: ScanOptions): AsyncIterable<Row>
  /** A missing bound leaves its side open. */
  deleteRange(range: Range, includesInternal: boolean): Promise<void>
}

export const isHex = (options: KeyOptions): boolean => options.hex === true

/** A key from the command line. @throws CommandError */
export function keyOf(text: string, options: KvOptions): Uint8Array {
  if (!options.typed) return keyArgument(text, isHex(options))
  const key = parseTypedKey(text)
  if (key === undefined) throw usageError(`${text} is not a typed key, such as 'session("ada", 7)' or 'session()'`)
  return key
}

export function rangeOf(options: RangeOptions): Range {
  const { start, end, prefix } = options
  const key = (text: string): Uint8Array => keyOf(text, options)
  if (prefix === undefined)
    return { ...(start !== undefined && { start: key(start) }), ...(end !== undefined && { end: key(end) }) }
  if (start !== undefined || end !== undefined) throw usageError('--prefix cannot be combined with --start or --end')
  return options.typed ? typedRange(key(prefix)) : { prefix: key(prefix) }
}

/** The typed keys that a scan finds by a prefix of text. They begin with a control character, so they precede the plain keys. */
export function typedRangesOf(options: RangeOptions): Range[] {
  const { prefix = '' } = options
  const isText = !isHex(options) && !options.typed && /^\P{Cc}/u.test(prefix) && !/^x'/i.test(prefix)
  return isText ? [typedRangeOfPrefix(prefix)] : []
}

export async function onCluster<T>(options: KvOptions, run: (client: KarstClient) => Promise<T>): Promise<T> {
  const { pd, timeout: timeoutMs, isTotal, mode } = options
  const isV1 = mode.startsWith('v1-')
  return await withClient(
    { pd, timeoutMs, isTotal, keyspace: isV1 ? v1Keyspace : options.keyspace, allowV1Keys: isV1 },
    run,
  )
}

export async function withKeys<T>(options: KvOptions, run: (keys: Keys) => Promise<T>): Promise<T> {
  const { mode, ttl } = options
  if (ttl !== undefined && mode.endsWith('txn'))
    throw usageError('transactional keys do not expire: remove --ttl, or use --mode raw')
  return await onCluster(options, async client => {
    if (mode.endsWith('txn'))
      return await run(txnKeys(client, txnTranslation(options), mode === 'txn' ? internalKeys : tidbKeys))
    if (mode === 'raw' || (await hasV1Ttl(client.pd))) return await run(rawKeys(client.raw, ttl))
    if (ttl !== undefined)
      throw usageError('API V1 keys expire only in a cluster that was created with storage.enable-ttl: remove --ttl')
    return await run(rawKeys(RawClient.overSharedSpace(client.raw), undefined))
  })
}

function rawKeys(raw: RawClient, ttlSeconds: number | undefined): Keys {
  const ttl = ttlSeconds === undefined ? {} : { ttlSeconds }
  return {
    get: async (key, explain) => (explain ? await raw.get(key, { explain }) : { value: await raw.get(key) }),
    batchGet: keys => raw.batchGet(keys),
    getTtl: key => raw.getTtl(key),
    put: (pairs, isBatch) => (isBatch ? raw.batchPut(pairs, ttl) : raw.put(...pairs[0]!, ttl)),
    delete: (keys, isBatch) => (isBatch ? raw.batchDelete(keys) : raw.delete(keys[0]!)),
    swap: (key, expected, value) =>
      value === undefined ? raw.compareAndDelete(key, expected!) : raw.compareAndSwap(key, expected, value, ttl),
    scan: (range, { isReverse, ...options }) =>
      isReverse ? raw.reverseScan(range, options) : raw.scan(range, options),
    deleteRange: range =>
      raw.deleteRange(Object.keys(range).length === 0 ? { all: true } : { ...range, unbounded: true }),
  }
}

/** Converts between the transactional keys that the user types and those that karst's client takes. */
export interface TxnTranslation {
  key(key: Uint8Array): Uint8Array
  range(range: Range): Range
  back(key: Uint8Array): Uint8Array
}

const unchanged: TxnTranslation = { key: key => key, range: range => range, back: key => key }

/** In `v1Keyspace`, a transactional key of API V1 is memcomparable. */
const memcomparable: TxnTranslation = {
  key: key => encodeBytes(key),
  range: ({ prefix, start = prefix, end = prefix?.some(byte => byte !== 0xff) ? prefixEnd(prefix) : undefined }) => ({
    ...(start?.length && { start: encodeBytes(start) }),
    ...(end?.length && { end: encodeBytes(end) }),
  }),
  back: key => decodeBytes(key)?.plain ?? key,
}

export const txnTranslation = ({ mode }: KeyOptions): TxnTranslation => (mode === 'v1-txn' ? memcomparable : unchanged)

const tidbKeys: readonly InternalKeys[] = [
  { what: "TiDB's tables", prefix: Uint8Array.of(0x74, 0x80) },
  { what: "TiDB's catalog", prefix: utf8('mDB') },
]

function refuseInternal(key: Uint8Array, internal: readonly InternalKeys[]): void {
  const found = internal.find(({ prefix }) => equalBytes(key.subarray(0, prefix.length), prefix))
  if (found === undefined) return
  throw usageError(
    `the range holds the keys of ${found.what}, so nothing was deleted: narrow it, or add --include-internal`,
  )
}

/** Each write is one transaction, and all reads of a command share a snapshot. */
function txnKeys(
  client: KarstClient,
  { key: keyOf, range: rangeOf, back }: TxnTranslation,
  internal: readonly InternalKeys[],
): Keys {
  let opened: ReturnType<KarstClient['snapshot']> | undefined
  const snapshot = (): NonNullable<typeof opened> => (opened ??= client.snapshot())
  return {
    get: async (key, explain) =>
      explain ? await snapshot().get(keyOf(key), { explain }) : { value: await snapshot().get(keyOf(key)) },
    batchGet: keys => snapshot().batchGet(keys.map(keyOf)),
    getTtl: async key => ((await snapshot().get(keyOf(key))) === undefined ? undefined : 0),
    put: pairs =>
      client.transact(txn => {
        for (const [key, value] of pairs) txn.put(keyOf(key), value)
      }),
    delete: keys =>
      client.transact(txn => {
        for (const key of keys) txn.delete(keyOf(key))
      }),
    swap: (key, expected, value) =>
      client.transact(async txn => {
        const previous = await txn.get(keyOf(key))
        const swapped =
          previous === undefined || expected === undefined ? previous === expected : equalBytes(previous, expected)
        if (swapped && value === undefined) txn.delete(keyOf(key))
        else if (swapped && value !== undefined) txn.put(keyOf(key), value)
        return { swapped, previous }
      }),
    async *scan(range, { isReverse, ...options }) {
      const rows = snapshot()[isReverse ? 'reverseScan' : 'scan'](rangeOf(range), options)
      for await (const { key, value } of rows) yield { key: back(key), value }
    },
    deleteRange: (range, includesInternal) =>
      client.transact(
        async txn => {
          for await (const { key } of txn.scan(rangeOf(range), { keysOnly: true })) {
            if (!includesInternal) refuseInternal(back(key), internal)
            txn.delete(key)
          }
        },
        { isolation: 'snapshot' },
      ),
  }
}
