/** BR's `--crypter.method`: each file is encrypted as a whole with AES-CTR, under BR's key and an IV of its own. */
import { copyBytes } from '../../common/encoding/bytes.js'
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import type { CipherInfo } from '../generated/backup.js'

/** AES-CTR over a whole file, with a key of 16, 24 or 32 bytes. */
export interface FileCipher {
  readonly key: Uint8Array
  readonly iv: Uint8Array
}

/** By encryptionpb.EncryptionMethod, in which 0 is unknown and 1 is plaintext. */
const keyBytesByMethod: Partial<Record<number, number>> = { 2: 16, 3: 24, 4: 32 }
const ivBytes = 16

export const methodOf = (key: Uint8Array): number => key.length / 8

/** @throws ExternalStorageError unless the method is AES */
export function keyBytesOf(method: number): number {
  const keyBytes = keyBytesByMethod[method]
  if (keyBytes !== undefined) return keyBytes
  throw new ExternalStorageError(
    'invalid',
    `cipher type ${method} is not supported: use aes128-ctr, aes192-ctr or aes256-ctr`,
  )
}

/** @returns undefined for plaintext @throws ExternalStorageError */
export function cipherKeyOf(cipher: CipherInfo | undefined): Uint8Array | undefined {
  if (cipher === undefined || cipher.cipherType === 0 || cipher.cipherType === 1) return undefined
  const { cipherType, cipherKey } = cipher
  const keyBytes = keyBytesOf(cipherType)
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
