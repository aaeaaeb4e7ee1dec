/**
 * TiDB's `ADD INDEX` takes a timestamp, then reads the table, and ingests the index entries at that timestamp. So a backup that reads the
 * index after such an ingest can get entries of rows that were written after its own snapshot. A restored TiDB finishes the index, and
 * keeps them.
 */
import { endWithin } from '../common/cluster/region.js'
import { compareBytes, concatBytes, emptyBytes, equalBytes, prefixEnd, toHex } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { KeyCodec } from '../common/keys/key-codec.js'
import { intersection, type KeyRange } from '../common/keys/key-range.js'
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

/** TiDB's schema keys begin with `m`, and may share a file with the first tables. */
const mayPrecedeIndex = (wireKey: Uint8Array): boolean => /^(6d|7480.{14})/.test(tidbKeyOf(wireKey))

/** The engine keys of a key's index, or else of its table. @returns undefined for any other key */
function ownerOf(wireKey: Uint8Array): (KeyRange & { readonly isIndex: boolean }) | undefined {
  const [owner, index] = /^7480.{14}(5f69.{16})?/.exec(tidbKeyOf(wireKey)) ?? []
  if (owner === undefined) return undefined
  const codec = codecOf(wireKey)
  const prefix = concatBytes(codec.layout.isEncoded ? emptyBytes : codec.layout.prefix, Buffer.from(owner, 'hex'))
  return { ...codec.engineRange(prefix, prefixEnd(prefix)), isIndex: index !== undefined }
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
  if (!files.some(({ kind, firstKey }) => kind === 'put' && mayPrecedeIndex(Buffer.from(firstKey, 'hex')))) return false
  let passedTs: Ts | undefined
  for (let from = start; compareBytes(from, end) < 0;) {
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
    const write = error?.kind === 'WriteConflict' && error.conflictTs === tsZero ? error : undefined
    const owner = write && ownerOf(write.key)
    const checked = { start: from, end: endWithin(end, route.region) }
    const part = owner && intersection(owner, checked)
    // An index that was begun after the snapshot has no rows in it, and a dropped one loses them region by region.
    if (part !== undefined && owner?.isIndex === true && (await hasRows(link, part, ts))) return true
    // A response names only the first such write, so the search goes on behind it. One that reaches further may span any number of ids.
    const isSameWrite = write?.conflictCommitTs === passedTs && equalBytes(owner?.start ?? emptyBytes, from)
    passedTs = write?.conflictCommitTs
    from = part === undefined || isSameWrite ? checked.end : part.end
  }
  return false
}

async function hasRows(link: ClusterLink, range: KeyRange, ts: Ts): Promise<boolean> {
  for await (const { rows } of link.txnPages(range, ts, { keysOnly: true })) if (rows.length > 0) return true
  return false
}
