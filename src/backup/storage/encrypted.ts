/**
 * Encrypts every file of a location with AES-256-GCM. The file's path is the associated data, so a file that was changed, or that
 * has taken another's place, fails to decrypt.
 *
 * A file is the magic, 8 bytes that identify the key, a random IV of 12 bytes, the ciphertext, and a tag of 16 bytes. The stores
 * write the log of a continuous backup, so each log has a derived key of its own, which opens nothing else.
 */
import { createHash, createHmac, hkdfSync, randomBytes, subtle, type webcrypto } from 'node:crypto'
import { ignore } from '../../common/assert.js'
import { identityPath, isLogFolder } from '../../logbackup/format/continuous.js'
import { BackupError, undefinedIfDamaged } from '../errors.js'
import type { BackupStorage, OnArchived } from './api.js'

const magic = Buffer.from('KARSTBK1')
const keyBytes = 32
const keyIdBytes = 8
const ivBytes = 12
const tagBytes = 16
const ivAt = magic.length + keyIdBytes
const headerBytes = ivAt + ivBytes

const documentStart = '{"version":3,"content":{"encrypted":"'

export const isEncryptedFile = (bytes: Buffer): boolean =>
  [magic.toString(), documentStart].some(start => bytes.toString('latin1', 0, start.length) === start)

/**
 * `location.json` is stored inside a document of a later version, so that release 0.4.0 asks for a newer karst. It would
 * take the bare ciphertext for damage, and advise deleting the file.
 */
function asDocument(sealed: Buffer): Buffer {
  const checked = { version: 3, content: { encrypted: sealed.toString('base64') } }
  const sha256 = createHash('sha256').update(JSON.stringify(checked)).digest('hex')
  return Buffer.from(JSON.stringify({ ...checked, sha256 }))
}

const fromDocument = (stored: Buffer): Buffer =>
  Buffer.from(stored.toString('latin1', documentStart.length).split('"', 1)[0]!, 'base64')

/** Derives keys for one purpose each, so that the same key file may also be a node's master key. */
const derive = (key: Uint8Array, purpose: string, bytes: number): Buffer =>
  Buffer.from(hkdfSync('sha256', key, '', `karst backup ${purpose}`, bytes))

/** Encrypts and decrypts files under one key. */
export class FileSealer {
  readonly #key: Promise<webcrypto.CryptoKey>
  readonly #prefix: Buffer

  constructor(key: Uint8Array) {
    this.#key = subtle.importKey('raw', derive(key, 'files', keyBytes) as NodeJS.BufferSource, 'AES-GCM', false, [
      'encrypt',
      'decrypt',
    ])
    this.#prefix = Buffer.concat([magic, derive(key, 'key id', keyIdBytes)])
  }

  async seal(path: string, bytes: Uint8Array): Promise<Buffer> {
    const iv = randomBytes(ivBytes)
    const algorithm = { name: 'AES-GCM', iv, additionalData: Buffer.from(path) }
    return Buffer.concat([
      this.#prefix,
      iv,
      new Uint8Array(await subtle.encrypt(algorithm, await this.#key, bytes as NodeJS.BufferSource)),
    ])
  }

  /** Whether the file's header names this key. */
  isKeyOf(stored: Buffer): boolean {
    return stored.subarray(0, ivAt).equals(this.#prefix)
  }

  /** @returns undefined unless the file was sealed with this key and this path, and is unchanged */
  async open(path: string, stored: Buffer): Promise<Buffer | undefined> {
    if (!this.isKeyOf(stored)) return undefined
    const algorithm = { name: 'AES-GCM', iv: stored.subarray(ivAt, headerBytes), additionalData: Buffer.from(path) }
    try {
      return Buffer.from(
        await subtle.decrypt(algorithm, await this.#key, stored.subarray(headerBytes) as NodeJS.BufferSource),
      )
    } catch (error) {
      ignore(error, 'the tag does not match')
      return undefined
    }
  }
}

/** It has no `location`, because the stores do not get the location's key. */
export class EncryptedStorage implements BackupStorage {
  readonly #inner: BackupStorage
  readonly #sealer: FileSealer
  #lastLog: { readonly folder: string; readonly sealer: FileSealer } | undefined
  readonly endpoint: string
  readonly mayArchive: boolean
  readonly encryption: NonNullable<BackupStorage['encryption']>

  constructor(inner: BackupStorage, key: Uint8Array) {
    this.#inner = inner
    this.#sealer = new FileSealer(key)
    this.endpoint = inner.endpoint
    this.mayArchive = inner.mayArchive === true
    const nameKey = derive(key, 'names', keyBytes)
    this.encryption = {
      inner,
      logKeyOf: folder => derive(key, `log ${folder}`, keyBytes),
      nameOf: sha256 => createHmac('sha256', nameKey).update(sha256).digest('hex'),
    }
  }

  #sealerOf(path: string): FileSealer {
    const folder = path.split('/', 1)[0]!
    if (!isLogFolder(folder)) return this.#sealer
    if (this.#lastLog?.folder !== folder)
      this.#lastLog = { folder, sealer: new FileSealer(this.encryption.logKeyOf(folder)) }
    return this.#lastLog.sealer
  }

  describe(path: string): string {
    return this.#inner.describe(path)
  }

  async write(path: string, bytes: Uint8Array): Promise<void> {
    const sealed = await this.#sealerOf(path).seal(path, bytes)
    await this.#inner.write(path, path === identityPath ? asDocument(sealed) : sealed).catch(async (error: unknown) => {
      // An interrupted command may have written the same contents, with another ciphertext.
      const isRefused = error instanceof BackupError && error.code === 'StorageRefused'
      if (!isRefused || (await this.read(path).catch(() => undefined))?.equals(bytes) !== true) throw error
    })
  }

  async read(path: string): Promise<Buffer | undefined> {
    const stored = await this.#inner.read(path)
    if (stored === undefined) return undefined
    const sealer = this.#sealerOf(path)
    const plain = await sealer.open(path, path === identityPath ? fromDocument(stored) : stored)
    if (plain !== undefined) return plain
    const shown = this.describe(path)
    if (sealer.isKeyOf(stored) || (await this.#isKeyOfLocation()))
      throw new BackupError(
        'ChecksumMismatch',
        `${shown} was changed, damaged or exchanged for another file. Replace it with a good copy, or use another backup`,
      )
    throw new BackupError(
      'WrongKey',
      isEncryptedFile(stored)
        ? `${shown} is encrypted with another key: give the --key-file that it was created with`
        : `${shown} is not encrypted. If it was never meant to be, leave out --key-file; otherwise it was replaced`,
    )
  }

  /** If it is, a file with another header is damaged, and the location's other backups stay usable. */
  async #isKeyOfLocation(): Promise<boolean> {
    const identity = await this.#inner.read(identityPath).catch(undefinedIfDamaged)
    return identity !== undefined && this.#sealer.isKeyOf(fromDocument(identity))
  }

  folders(): Promise<string[]> {
    return this.#inner.folders()
  }

  async sizes(folder: string, onArchived?: OnArchived): Promise<Map<string, number>> {
    const sizes = await this.#inner.sizes(folder, onArchived)
    return new Map([...sizes].map(([name, bytes]) => [name, Math.max(0, bytes - headerBytes - tagBytes)]))
  }

  files(folder: string, isShallow?: boolean, onArchived?: OnArchived): AsyncIterable<string> {
    return this.#inner.files(folder, isShallow, onArchived)
  }

  delete(paths: readonly string[], onRefused?: (error: BackupError) => void): Promise<void> {
    return this.#inner.delete(paths, onRefused)
  }

  async removeFolder(folder: string): Promise<void> {
    await this.#inner.removeFolder?.(folder)
  }
}
