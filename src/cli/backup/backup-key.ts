import type { ClusterLink } from '../../backup/cluster-link.js'
import type { BackupStorage } from '../../backup/storage/api.js'
import { EncryptedStorage } from '../../backup/storage/encrypted.js'
import { usageError } from '../../runtime/process/command-error.js'
import { MasterKeyError, readKeyFile } from '../../security/encryption/master-key.js'

/** Applies `--key-file`, if it is given. */
export async function withKey(storage: BackupStorage, keyFile: string | undefined): Promise<BackupStorage> {
  if (keyFile === undefined) return storage
  try {
    return new EncryptedStorage(storage, await readKeyFile(keyFile))
  } catch (error) {
    throw error instanceof MasterKeyError ? usageError(`--key-file: ${error.message}`) : error
  }
}

/** For a backup without a key. A PD that cannot report on the stores does not hold it up. */
export async function plaintextWarnings({ pd }: ClusterLink): Promise<string[]> {
  const { stores = [] } = (await pd.getHealth().catch(() => undefined)) ?? {}
  return stores.some(({ stats }) => stats.conditions?.some(({ kind }) => kind === 'encrypted'))
    ? ['the cluster is encrypted, but this backup is plaintext: use a new location with --key-file']
    : []
}
