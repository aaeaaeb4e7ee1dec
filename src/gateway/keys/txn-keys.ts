import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { limits } from '../../common/flow/limits.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { APIVersion } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import { refuse } from '../kv/region-errors.js'

const txnMode = 0x78
const prefixBytes = 4
/** TiDB's meta data and tables: the only keys that clients without keyspaces may have beside those of others. */
const tidbMeta = 0x6d
const tidbTable = 0x74

export const wrongApiVersion =
  'this port serves API V2: connect with API version V2 (keyspace DEFAULT), or use the PD client port, ' +
  'which serves API V1 unless the cluster was created with storage.api-version = 2'

/** The size limit of a batch of keys. A rollback writes each key up to three times, and has to fit into one Raft entry. */
const batchBytesMax = limits.entryBytesMax / 8

/** Transactional keys are `x`, a keyspace of 3 bytes, and the client's key. @throws Refused */
export function checkTxnKey(apiVersion: number | undefined, key: Uint8Array): void {
  if (apiVersion !== APIVersion.V2) {
    if (key[0] !== tidbMeta && key[0] !== tidbTable)
      refuse(`${wrongApiVersion}. Here, keys without a keyspace must start with \`m\` or \`t\``)
  } else if (key.length < prefixBytes || key[0] !== txnMode)
    refuse('a transactional key must start with `x` and a keyspace of 3 bytes')
}

/** @throws Refused */
export function checkTxnKeys(context: kvrpcpb.Context | undefined, keys: readonly Uint8Array[]): void {
  for (const key of keys) checkTxnKey(context?.apiVersion, key)
}

/**
 * The end of a range that is deleted. It stays among the keys of the client's kind, so that it cannot reach raw keys or those of
 * another API version. An empty end means the end of the keyspace.
 * @param start  has passed checkTxnKeys
 * @throws Refused
 */
export function deleteEndOf(start: Uint8Array, end: Uint8Array): Uint8Array {
  const modeEnd = Uint8Array.of(start[0]! + 1)
  if (compareBytes(end, modeEnd) > 0) {
    refuse(
      `a range that starts with \`${String.fromCharCode(start[0]!)}\` must end at or before \`${String.fromCharCode(modeEnd[0]!)}\``,
    )
  }
  if (end.length > 0) return end
  if (start[0] !== txnMode) return modeEnd
  const next = Buffer.from(start.subarray(0, prefixBytes))
  next.writeUInt32BE(next.readUInt32BE() + 1)
  return next
}

/**
 * Releases locks in batches that the store accepts: client-rust sends all keys of a region in one request. Each key is released on
 * its own, so the request need not be atomic. Without keys `run` is called once.
 * @returns the errors of the first batch that has any
 */
export const inBatches = (keys: readonly Uint8Array[], run: RunBatch<Uint8Array>): Promise<readonly KeyError[]> =>
  inSizedBatches(keys, key => key.length, run)

/** Whether `inBatches` would run these keys as one batch. */
export const fitsOneBatch = (keys: readonly Uint8Array[]): boolean =>
  keys.length <= limits.batchKeysMax && keys.reduce((bytes, key) => bytes + key.length, 0) <= batchBytesMax

type RunBatch<Item> = (items: readonly Item[]) => Promise<{ readonly errors: readonly KeyError[] }>

/** Runs items in batches that are limited by count and by size. An item above the size limit gets a batch of its own. */
export async function inSizedBatches<Item>(
  items: readonly Item[],
  bytesOf: (item: Item) => number,
  run: RunBatch<Item>,
): Promise<readonly KeyError[]> {
  for (let from = 0; ;) {
    let to = from
    let bytes = 0
    for (; to < items.length && to - from < limits.batchKeysMax; to++) {
      bytes += bytesOf(items[to]!)
      if (bytes > batchBytesMax && to > from) break
    }
    const { errors } = await run(items.slice(from, to))
    if (errors.length > 0 || to === items.length) return errors
    from = to
  }
}

export const laterOf = (left: Uint8Array, right: Uint8Array): Uint8Array =>
  compareBytes(left, right) < 0 ? right : left

/** Encodes a range bound. An open bound stays open. */
export const boundOf = (key: Uint8Array): Uint8Array => (key.length === 0 ? emptyBytes : encodeBytes(key))

/** Before ADD INDEX, TiDB checks whether the table is empty with a read at the largest signed timestamp. It means the latest version. */
export const readTsOf = (version: bigint): Ts => (version === tsMax >> 1n ? tsMax : (version as Ts))
