/** Runs `karst backup`, and checks what it has written. */
import { chainOf, verifyChain } from '../../src/backup/catalog.js'
import { addKey, emptyDigest, sameDigest } from '../../src/backup/key-digest.js'
import { piecesOf, totalOf } from '../../src/backup/pieces.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { toTxnKey } from '../../src/client/txn/keys.js'
import { BenchError } from '../harness/figures.js'
import type { KarstCluster } from '../systems/karst-cluster.js'
import type { Rows } from './rows.js'

/** @throws BenchError, also if the command warns that it took its slow path */
export async function backupCommand(cluster: KarstCluster, args: readonly string[]): Promise<void> {
  const output = await cluster.command(['backup', ...args, '--json'])
  const [warning] = (JSON.parse(output) as { readonly warnings?: readonly string[] }).warnings ?? []
  if (warning !== undefined) throw new BenchError(`karst backup ${args[0]}: ${warning}`)
}

/** Reads every file of a location's newest backup, and compares its digest of keys with that of the rows. @throws BenchError */
export async function checkBackup(location: string, rows: Rows, keyspace: number, signal: AbortSignal): Promise<void> {
  const chain = await chainOf(new DirectoryStorage(location), undefined)
  const [problem] = await verifyChain(chain, { concurrency: 2, bytesPerSecond: 0, signal })
  if (problem !== undefined) throw new BenchError(problem.message)
  const digest = emptyDigest()
  for (let at = 0; at < rows.count; at++) addKey(digest, toTxnKey(keyspace, rows.key(at)))
  const { manifest } = chain[0]!
  if (!sameDigest(manifest.digest, digest) || totalOf(piecesOf(chain[0]!), 'rows') !== rows.count) {
    throw new BenchError(`the backup in ${location} does not have the ${rows.count} keys that were written`)
  }
}
