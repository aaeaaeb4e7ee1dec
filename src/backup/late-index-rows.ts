/**
 * TiDB's `ADD INDEX` takes a timestamp, then reads the table, and ingests the index entries at that timestamp. So a backup that reads the
 * index after such an ingest can get entries of rows that were written after its own snapshot. A restored TiDB finishes the index, and
 * keeps them.
 */
import { endWithin } from '../common/cluster/region.js'
import { compareBytes, toHex } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { tsZero } from '../common/keys/ts-codec.js'
import type { ClusterLink } from './cluster-link.js'
import type { DataFile } from './format.js'
import { prefixRange } from './spaces.js'

/** In hexadecimal: an optional keyspace, `t` and a table's id. An index adds `_i` and its own id. */
const tableKey = /^(78.{6})?7480.{14}/
const indexPrefix = new RegExp(`${tableKey.source}5f69.{16}`)

/**
 * Whether the files of a range, which were just read at `ts`, may have index entries that were ingested after `ts`.
 * @throws KarstError
 */
export async function hasLateIndexRows(
  link: ClusterLink,
  { start, end }: KeyRange,
  files: readonly DataFile[],
  ts: Ts,
): Promise<boolean> {
  if (!files.some(({ kind, firstKey }) => kind === 'put' && tableKey.test(firstKey))) return false
  for (let from = start; compareBytes(from, end) < 0; ) {
    // No commit lies between two equal timestamps, so only an ingest or a range destruction can conflict.
    const { value, route } = await link.call('KvCheckReads', 'read', from, (context, { region }) => ({
      context,
      keys: [],
      bounds: [from, endWithin(end, region)],
      readTs: ts,
      commitTs: ts,
      passedLocks: [],
    }))
    const [error] = value.errors
    const index = error?.kind === 'WriteConflict' && error.conflictTs === tsZero && indexPrefix.exec(toHex(error.key))
    // An index that was begun after the snapshot has no rows in it.
    if (index && (await hasRows(link, prefixRange(Buffer.from(index[0], 'hex')), ts))) return true
    from = endWithin(end, route.region)
  }
  return false
}

async function hasRows(link: ClusterLink, range: KeyRange, ts: Ts): Promise<boolean> {
  for await (const { rows } of link.txnPages(range, ts, { keysOnly: true })) if (rows.length > 0) return true
  return false
}
