/**
 * Encrypts every file of a location with AES-256-GCM. The file's path is the associated data, so a file that was changed, or that
 * has taken another's place, fails to decrypt.
 *
 * A file is the magic, 8 bytes that identify the key, a random IV of 12 bytes, the ciphertext, and a tag of 16 bytes.
 */
import { hkdfSync, randomBytes, subtle } from 'node:crypto'
import type { webcrypto } from 'node:crypto'
import { BackupError } from '../errors.js'
import type { BackupStorage } from './api.js'

const magic = Buffer.from('KARSTBK1')
const [keyIdBytes, ivBytes, tagBytes] = [8, 12, 16]
const ivAt = magic.length + keyIdBytes
const headerBytes = ivAt + ivBytes

export const isEncryptedFile = (bytes: Buffer): boolean => bytes.subarray(0, magic.length).equals(magic)

/** Derives keys for one purpose each, so that the same key file may also be a node's master key. */
const derive = (key: Uint8Array, purpose: string, bytes: number): Buffer =>
  Buffer.from(hkdfSync('sha256', key, '', `karst backup ${purpose}`, bytes))

/** It has no `location`, because the stores do not get the key. */
export class EncryptedStorage implements BackupStorage {
  readonly #inner: BackupStorage
  readonly #key: Promise<webcrypto.CryptoKey>
  readonly #keyId: Buffer
  readonly endpoint: string

  constructor(inner: BackupStorage, key: Uint8Array) {
    this.#inner = inner
    this.#key = subtle.importKey('raw', derive(key, 'files', 32), 'AES-GCM', false, ['encrypt', 'decrypt'])
    this.#keyId = derive(key, 'key id', keyIdBytes)
    this.endpoint = inner.endpoint
  }

  describe(path: string): string {
    return this.#inner.describe(path)
  }

  async write(path: string, bytes: Uint8Array): Promise<void> {
    const iv = randomBytes(ivBytes)
    const sealed = await subtle.encrypt(
      { name: 'AES-GCM', iv, additionalData: Buffer.from(path) },
      await this.#key,
      bytes,
    )
    await this.#inner.write(path, Buffer.concat([magic, this.#keyId, iv, new Uint8Array(sealed)]))
  }

  async read(path: string): Promise<Buffer | undefined> {
    const stored = await this.#inner.read(path)
    if (stored === undefined) return undefined
    const shown = this.describe(path)
    if (!isEncryptedFile(stored))
      throw new BackupError(
        'WrongKey',
        `${shown} is not encrypted. If it was never meant to be, leave out --key-file; otherwise it was replaced`,
      )
    if (stored.length >= ivAt && !stored.subarray(magic.length, ivAt).equals(this.#keyId))
      throw new BackupError(
        'WrongKey',
        `${shown} is encrypted with another key: give the --key-file that it was created with`,
      )
    const algorithm = { name: 'AES-GCM', iv: stored.subarray(ivAt, headerBytes), additionalData: Buffer.from(path) }
    const plain = await subtle
      .decrypt(algorithm, await this.#key, stored.subarray(headerBytes))
      .catch((cause: unknown) => {
        throw new BackupError(
          'ChecksumMismatch',
          `${shown} was changed, damaged or exchanged for another file. Replace it with a good copy, or use another backup`,
          { cause },
        )
      })
    return Buffer.from(plain)
  }

  folders(): Promise<string[]> {
    return this.#inner.folders()
  }

  async sizes(folder: string): Promise<Map<string, number>> {
    const sizes = await this.#inner.sizes(folder)
    return new Map([...sizes].map(([name, bytes]) => [name, Math.max(0, bytes - headerBytes - tagBytes)]))
  }

  files(folder: string): AsyncIterable<string> {
    return this.#inner.files(folder)
  }

  delete(paths: readonly string[]): Promise<void> {
    return this.#inner.delete(paths)
  }
}
