/**
 * Earlier releases served Range and Put of single keys from raw keys in the stores. That continues during a rolling upgrade, until the
 * keys are imported. A stored value starts with its revision, which is a timestamp.
 */
import { copyBytes } from '../../common/encoding/bytes.js'
import { readU64, writeU64 } from '../../common/keys/ts-codec.js'
import { etcdLimits, sizeOf } from '../../pd/api.js'
import type {
  EtcdMember,
  ImportedKey,
  PdClient,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
} from '../../pd/api.js'
import { etcdKeyBytesMax, metadataKeyspace } from '../pd/metadata-store.js'
import type { MetadataStore } from '../pd/metadata-store.js'

interface Legacy {
  readonly pd: PdClient
  readonly kept: MetadataStore
}

export const revisionBytes = 8
const valueBytesMax = 64 << 10
const chunkBytes = 512 << 10

export const isLegacyRange = (request: RangeRequest): boolean =>
  request.key.length > 0 &&
  request.rangeEnd.length === 0 &&
  request.revision <= 0n &&
  [request.minModRevision, request.maxModRevision, request.minCreateRevision, request.maxCreateRevision].every(
    bound => bound === 0n,
  )

export const isLegacyPut = ({ key, value, lease, prevKv, ignoreValue, ignoreLease }: PutRequest): boolean =>
  key.length > 0 &&
  key.length <= etcdKeyBytesMax &&
  value.length <= valueBytesMax &&
  lease === 0n &&
  !prevKv &&
  !ignoreValue &&
  !ignoreLease

export async function legacyRange(
  { pd, kept }: Legacy,
  { key, keysOnly, countOnly }: RangeRequest,
): Promise<RangeResponse> {
  const stored = await kept.getEtcd(key)
  const header = { revision: await pd.tso(1) }
  if (stored === undefined) return { header, kvs: [], more: false, count: 0n }
  const [written, value] = [readU64(stored, 0), stored.subarray(keysOnly ? stored.length : revisionBytes)]
  const kv = { key, value, createRevision: written, modRevision: written, version: 1n, lease: 0n }
  return { header, kvs: countOnly ? [] : [kv], more: false, count: 1n }
}

export function storedValue(revision: bigint, value: Uint8Array): Uint8Array {
  const stored = new Uint8Array(revisionBytes + value.length)
  writeU64(stored, 0, revision)
  stored.set(value, revisionBytes)
  return stored
}

export async function legacyPut({ pd, kept }: Legacy, { key, value }: PutRequest): Promise<PutResponse> {
  const revision = await pd.tso(1)
  await kept.putEtcd(copyBytes(key), storedValue(revision, value))
  return { header: { revision }, prevKv: undefined }
}

/**
 * Imports all keys or none. Several members may run this at once: the first to finish counts.
 * @returns why nothing was imported
 */
export async function importLegacyKeys({
  pd,
  kept,
  etcd,
}: Legacy & { readonly etcd: EtcdMember }): Promise<string | undefined> {
  await etcd.sync()
  if (etcd.state.isImported) return undefined
  const chunks: ImportedKey[][] = [[]]
  let [bytes, count] = [0, 0]
  for await (const { key, value: stored } of kept.scanEtcd()) {
    if (stored.length < revisionBytes) continue
    const imported = { key, value: copyBytes(stored.subarray(revisionBytes)), revision: readU64(stored, 0) }
    bytes += sizeOf(imported)
    if (bytes > etcdLimits.liveBytesMax || ++count > etcdLimits.liveKeysMax) {
      return (
        `the etcd keys of an earlier release exceed the etcd store's ${etcdLimits.liveBytesMax} bytes or ${etcdLimits.liveKeysMax} ` +
        'keys, so only Range and Put of single keys are served. ' +
        `Delete those not needed: they are the raw keys under "etcd/" in keyspace ${metadataKeyspace}`
      )
    }
    if (bytes > chunks.length * chunkBytes) chunks.push([])
    chunks.at(-1)!.push(imported)
  }
  // Revisions continue above the timestamps that clients have seen.
  const revision = bytes === 0 ? 0n : await pd.tso(1)
  for (const keys of chunks) await etcd.propose({ kind: 'import', keys, revision, isLast: keys === chunks.at(-1) })
  return undefined
}
