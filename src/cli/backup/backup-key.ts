import { newestBackup } from '../../backup/catalog.js'
import type { ClusterLink } from '../../backup/cluster-link.js'
import { BackupError } from '../../backup/errors.js'
import { checkOwner } from '../../backup/location.js'
import type { BackupStorage } from '../../backup/storage/api.js'
import { EncryptedStorage } from '../../backup/storage/encrypted.js'
import { usageError } from '../../runtime/process/command-error.js'
import { MasterKeyError, readKeyFile } from '../../security/encryption/master-key.js'

const pollMs = 200

/** Applies `--key-file`, if it is given. */
export async function withKey(storage: BackupStorage, keyFile: string | undefined): Promise<BackupStorage> {
  if (keyFile === undefined) return storage
  try {
    return new EncryptedStorage(storage, await readKeyFile(keyFile))
  } catch (error) {
    throw error instanceof MasterKeyError ? usageError(`--key-file: ${error.message}`) : error
  }
}

/** Whether a store encrypts its data. @returns undefined while no store has reported that to PD's leader */
export async function isClusterEncrypted({ pd }: Pick<ClusterLink, 'pd'>): Promise<boolean | undefined> {
  const stats = (await pd.getHealth()).stores.map(store => store.stats)
  const kinds = new Set(stats.flatMap(({ conditions = [] }) => conditions.map(({ kind }) => kind)))
  if (kinds.has('encrypted')) return true
  // A store's first heartbeats have neither condition, and those of a store without a disk never do.
  const isInMemory = stats.some(({ wallMs, capacityBytes }) => wallMs > 0 && capacityBytes === 0)
  return kinds.has('plaintext') || isInMemory ? false : undefined
}

/**
 * For a backup without a key. It refuses to begin a plaintext location for an encrypted cluster. An existing one goes on, because a
 * refusal would end the backups.
 * @returns warnings
 * @throws BackupError
 */
export async function checkPlaintext(link: ClusterLink, storage: BackupStorage): Promise<string[]> {
  const { pd, router, timeoutMs } = link
  if (((await checkOwner(storage, String(pd.clusterId))) ?? (await newestBackup(storage))) !== undefined)
    return (await isClusterEncrypted(link).catch(() => undefined))
      ? ['the cluster is encrypted, but this backup is plaintext: use a new location with --key-file']
      : []
  for (const untilMs = router.nowMs + timeoutMs; ; await router.sleep(pollMs, undefined)) {
    const isEncrypted = await isClusterEncrypted(link)
    if (isEncrypted === false) return []
    if (isEncrypted === undefined && router.nowMs < untilMs) continue
    throw new BackupError(
      'WrongKey',
      `${isEncrypted ? 'the cluster is encrypted' : 'no store has reported whether the cluster is encrypted'}, and its backups in ` +
        `${storage.describe('')} would be plaintext. Nothing was written. Give a key with --key-file, or pass --plaintext`,
    )
  }
}
