/** The data keys of one folder, as the engine and the Raft log use them. native/LAYOUT.md defines the encrypted files. */
import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto'
import { StorageError } from '../common/errors.js'
import { addon as wholeAddon, storageError } from './native.js'

/** The functions of native/encryption/encryption_binding.cc. */
const addon = wholeAddon as unknown as {
  keyRingOpen(): object
  keyRingAdd(ring: object, id: number, key: Uint8Array): void
  keyRingUse(ring: object, id: number): void
  keyRingRemove(ring: object, id: number): void
  keyRingList(ring: object, folder: string): Promise<[name: string, bytes: number, keyId: number][]>
  keyRingRewrite(ring: object, path: string, bytesMax: number): Promise<[bytes: number, isFinished: number]>
}

/** The key id of plaintext. */
export const plaintextKey = 0
/** The key id of a file whose header is damaged. */
export const unknownKey = -1

export const keyIdText = (id: number): string => id.toString(16).padStart(12, '0')

export interface ListedFile {
  /** Relative to the engine's folder. */
  readonly name: string
  readonly bytes: number
  readonly keyId: number
}

/** Encrypts one new file from its start. Its key stays in use until `close`. */
export interface FileCipher {
  /** @returns the bytes to append to the file. The first result includes the header. */
  encrypt(chunk: Uint8Array): Uint8Array
  close(): void
}

const magic = Buffer.from('KARSTENC')
const keyIdAt = 8
const ivAt = 16
const formatAt = 32
const crcAt = 36
const headerBytes = 40
const format = 1
const cipherOf = (key: Uint8Array): string => `aes-${key.length * 8}-ctr`

export class KeyRing {
  /** For the addon's functions that open an engine or a log. */
  readonly handle = addon.keyRingOpen()
  readonly #keys = new Map<number, Uint8Array>()
  /** The files that are being written through `newFile`. */
  readonly #writing = new Set<ListedFile>()
  #currentId = plaintextKey

  get currentId(): number {
    return this.#currentId
  }
  has(id: number): boolean {
    return this.#keys.has(id)
  }

  /** @param id  from 1 to 2^48 @param key  16, 24 or 32 bytes */
  add(id: number, key: Uint8Array): void {
    addon.keyRingAdd(this.handle, id, key)
    this.#keys.set(id, key)
  }

  /** Encrypts all new files and records with this key. It must be durable. */
  use(id: number): void {
    addon.keyRingUse(this.handle, id)
    this.#currentId = id
  }

  remove(id: number): void {
    addon.keyRingRemove(this.handle, id)
    if (id !== this.#currentId) this.#keys.delete(id)
  }

  /**
   * Lists an engine's files that can hold a client's data. A key that is not current and not listed is never needed for them again.
   * @throws StorageError
   */
  async list(folder: string): Promise<ListedFile[]> {
    const writing = [...this.#writing]
    const found = await addon.keyRingList(this.handle, folder).catch(rethrow)
    return [...writing, ...found.map(([name, bytes, keyId]) => ({ name, bytes, keyId }))]
  }

  /**
   * Copies up to `bytesMax` more of a table or a MANIFEST under the current key, and at its end replaces the file. The engine may be
   * open. One call at a time.
   * @throws StorageError, and the file stays as it was
   */
  async rewrite(path: string, bytesMax: number): Promise<{ readonly bytes: number; readonly isFinished: boolean }> {
    const [bytes, isFinished] = await addon.keyRingRewrite(this.handle, path, bytesMax).catch(rethrow)
    return { bytes, isFinished: isFinished === 1 }
  }

  /** Deletes the copy of an unfinished rewrite. */
  async abandonRewrite(): Promise<void> {
    await addon.keyRingRewrite(this.handle, '', 0)
  }

  /** For a file that TypeScript writes. Each attempt to write it needs its own cipher. */
  newFile(): FileCipher {
    const keyId = this.#currentId
    const key = this.#keys.get(keyId)
    if (key === undefined) return { encrypt: chunk => chunk, close: () => {} }
    const iv = randomBytes(formatAt - ivAt)
    const cipher = createCipheriv(cipherOf(key), key, iv)
    let header: Buffer | undefined = headerOf(keyId, iv)
    const file = { name: 'ingest/', bytes: 0, keyId }
    this.#writing.add(file)
    return {
      encrypt: chunk => {
        const bytes = header === undefined ? cipher.update(chunk) : Buffer.concat([header, cipher.update(chunk)])
        header = undefined
        return bytes
      },
      close: () => {
        this.#writing.delete(file)
      },
    }
  }

  /**
   * @returns the contents of a whole file. They are unchanged if it has no intact header.
   * @throws StorageError if its key is missing
   */
  decryptFile(bytes: Buffer, path: string): Buffer {
    if (bytes.length < headerBytes) return bytes
    const keyId = bytes.readUIntLE(keyIdAt, 6)
    const iv = bytes.subarray(ivAt, formatAt)
    if (!headerOf(keyId, iv).equals(bytes.subarray(0, headerBytes))) return bytes
    const key = this.#keys.get(keyId)
    if (key === undefined) throw missingKeyError(keyId, path)
    return createDecipheriv(cipherOf(key), key, iv).update(bytes.subarray(headerBytes))
  }
}

/** It has the text of the addon's error. */
export const missingKeyError = (keyId: number, path: string): StorageError =>
  new StorageError('io', `data key ${keyIdText(keyId)} is missing for ${path}`)

function headerOf(keyId: number, iv: Uint8Array): Buffer {
  const header = Buffer.alloc(headerBytes)
  header.set(magic)
  header.writeUIntLE(keyId, keyIdAt, 6)
  header.set(iv, ivAt)
  header.writeUInt32LE(format, formatAt)
  header.writeUInt32LE(wholeAddon.crc32c(header.subarray(0, crcAt)), crcAt)
  return header
}

function rethrow(error: unknown): never {
  throw storageError(error)
}
