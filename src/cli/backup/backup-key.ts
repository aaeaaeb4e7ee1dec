import type { BackupStorage } from '../../backup/storage/api.js'
import { EncryptedStorage } from '../../backup/storage/encrypted.js'
import { MasterKeyError, readKeyFile } from '../../server/encryption/master-key.js'
import { usageError } from '../output.js'

/** Applies `--key-file`, if it is given. */
export async function withKey(storage: BackupStorage, keyFile: string | undefined): Promise<BackupStorage> {
  if (keyFile === undefined) return storage
  try {
    return new EncryptedStorage(storage, await readKeyFile(keyFile))
  } catch (error) {
    throw error instanceof MasterKeyError ? usageError(`--key-file: ${error.message}`) : error
  }
}
