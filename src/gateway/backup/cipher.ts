/** BR's `--crypter.method`: each file is encrypted as a whole with AES-CTR, under BR's key and an IV of its own. */
import { copyBytes } from '../../common/encoding/bytes.js'
import { ExternalStorageError } from '../../common/files/external-storage.js'
import type { CipherInfo } from '../generated/backup.js'
import type { FileCipher } from './storage.js'

/** By encryptionpb.EncryptionMethod, in which 0 is unknown and 1 is plaintext. */
const keyBytesByMethod: Partial<Record<number, number>> = { 2: 16, 3: 24, 4: 32 }
const ivBytes = 16

/** @returns undefined for plaintext @throws ExternalStorageError */
export function cipherKeyOf(cipher: CipherInfo | undefined): Uint8Array | undefined {
  if (cipher === undefined || cipher.cipherType === 0 || cipher.cipherType === 1) return undefined
  const { cipherType, cipherKey } = cipher
  const keyBytes = keyBytesByMethod[cipherType]
  if (keyBytes === undefined)
    throw new ExternalStorageError(
      'invalid',
      `cipher type ${cipherType} is not supported: use aes128-ctr, aes192-ctr or aes256-ctr`,
    )
  if (cipherKey.length !== keyBytes)
    throw new ExternalStorageError(
      'invalid',
      `aes${8 * keyBytes}-ctr needs a key of ${keyBytes} bytes, and this one has ${cipherKey.length}`,
    )
  return copyBytes(cipherKey)
}

/** @returns undefined for plaintext @throws ExternalStorageError */
export function fileCipherOf(cipher: CipherInfo | undefined, iv: Uint8Array): FileCipher | undefined {
  const key = cipherKeyOf(cipher)
  if (key === undefined) return undefined
  if (iv.length === ivBytes) return { key, iv: copyBytes(iv) }
  throw new ExternalStorageError(
    'invalid',
    `the file's IV has ${iv.length} bytes instead of ${ivBytes}: if the backup is not encrypted, leave out --crypter.method`,
  )
}
