/**
 * Release 0.1.0 kept etcd's keys as raw keys in the stores. PD imports them once, before it serves its first etcd call. They stay in the
 * stores as copies (store-copies.ts), so a rebuilt PD gets its keys back in the same way.
 */
import { copyBytes } from '../../../common/encoding/bytes.js'
import { readU64 } from '../../../common/keys/ts-codec.js'
import { etcdLimits, sizeOf, type ImportedKey, type PdClient } from '../../../pd/api.js'
import { metadataKeyspace } from '../../pd/metadata-store.js'
import { revisionBytes, type CopyPorts } from '../store-copies.js'

const chunkBytes = 512 << 10
/**
 * The import ignores the etcd store's quota, because 0.1.0 had none. But PD's whole state must fit into a Raft snapshot of 256 MiB, or
 * a member that falls behind could never catch up.
 */
export const importBytesMax = 192 << 20

/**
 * Imports all keys, or none. Several members may run this at once: the first to finish counts.
 * @returns why nothing was imported
 */
export async function importKeys({ env, kept, etcd }: CopyPorts, pd: PdClient): Promise<string | undefined> {
  await etcd.sync()
  if (etcd.state.isImported) return undefined
  const chunks: ImportedKey[][] = [[]]
  let bytes = 0
  for await (const { key, value: stored } of kept.scanEtcd()) {
    if (stored.length < revisionBytes) continue
    const imported = { key, value: copyBytes(stored.subarray(revisionBytes)), revision: readU64(stored, 0) }
    bytes += sizeOf(imported)
    if (bytes > importBytesMax) {
      return (
        `the etcd keys in the stores exceed ${importBytesMax} bytes, which is the most that PD can import. ` +
        `Delete those not needed: they are the raw keys under "etcd/" in keyspace ${metadataKeyspace}`
      )
    }
    if (bytes > chunks.length * chunkBytes) chunks.push([])
    chunks.at(-1)!.push(imported)
  }
  // The revisions of 0.1.0 were timestamps. New ones continue above those that clients have seen.
  const revision = bytes === 0 ? 0n : await pd.tso(1)
  for (const keys of chunks) await etcd.propose({ kind: 'import', keys, revision, isLast: keys === chunks.at(-1) })
  const { liveBytes, liveKeys } = etcd.state.history
  if (liveBytes > etcdLimits.liveBytesMax || liveKeys > etcdLimits.liveKeysMax) {
    env.log('warn', 'etcd.import-above-quota', {
      bytes: liveBytes,
      keys: liveKeys,
      advice:
        `writes that add data fail until the etcd store is below ${etcdLimits.liveBytesMax} bytes and ` +
        `${etcdLimits.liveKeysMax} keys: delete the keys that are not needed`,
    })
  }
  return undefined
}
