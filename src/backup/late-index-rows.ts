/**
 * TiDB's `ADD INDEX` takes a timestamp, then reads the table, and ingests the index entries at that timestamp. So a backup that reads the
 * index after such an ingest can get entries of rows that were written after its own snapshot. A restored TiDB finishes the index, and
 * keeps them.
 */
import { endWithin } from '../common/cluster/region.js'
import { compareBytes, concatBytes, emptyBytes, prefixEnd, toHex } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { KeyCodec } from '../common/keys/key-codec.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { tsZero } from '../common/keys/ts-codec.js'
import { keyspaceIdOf } from '../meta/keyspaces.js'
import type { ClusterLink } from './cluster-link.js'
import type { DataFile } from './format.js'

function codecOf(wireKey: Uint8Array): KeyCodec {
  const id = keyspaceIdOf(wireKey)
  return id === undefined ? KeyCodec.unprefixed : KeyCodec.v1.contains(wireKey) ? KeyCodec.v1 : KeyCodec.keyspace(id)
}

/** The key as TiDB sees it, in hexadecimal. A table's keys begin with `t` and its id, and an index adds `_i` and its own. */
const tidbKeyOf = (wireKey: Uint8Array): string => toHex(codecOf(wireKey).toLogical(wireKey))

const isOfTable = (wireKey: Uint8Array): boolean => /^7480.{14}/.test(tidbKeyOf(wireKey))

/** The engine keys of a key's index. @returns undefined for any other key */
function indexOf(wireKey: Uint8Array): KeyRange | undefined {
  const [index] = /^7480.{14}5f69.{16}/.exec(tidbKeyOf(wireKey)) ?? []
  if (index === undefined) return undefined
  const codec = codecOf(wireKey)
  const prefix = concatBytes(codec.layout.isEncoded ? emptyBytes : codec.layout.prefix, Buffer.from(index, 'hex'))
  return codec.engineRange(prefix, prefixEnd(prefix))
}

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
  if (!files.some(({ kind, firstKey }) => kind === 'put' && isOfTable(Buffer.from(firstKey, 'hex')))) return false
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
    const index = error?.kind === 'WriteConflict' && error.conflictTs === tsZero && indexOf(error.key)
    // An index that was begun after the snapshot has no rows in it.
    if (index && (await hasRows(link, index, ts))) return true
    from = endWithin(end, route.region)
  }
  return false
}

async function hasRows(link: ClusterLink, range: KeyRange, ts: Ts): Promise<boolean> {
  for await (const { rows } of link.txnPages(range, ts, { keysOnly: true })) if (rows.length > 0) return true
  return false
}
