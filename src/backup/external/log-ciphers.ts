/** Encrypts and decrypts the files of log backups. The parts of `br log` and their sealed data keys have TiKV's format. */
import { createHash, randomBytes, subtle } from 'node:crypto'
import { FileSealer } from '../storage/encrypted.js'
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import { keyBytesOf, methodOf } from '../../kvproto/backup/cipher.js'
import type { EncryptPart, LogCiphers, NamedKey, ReadingKeys, WritingKeys } from '../../kvproto/backup/log-keys.js'
import type { EncryptedContent, FileEncryptionInfo } from '../../kvproto/generated/encryptionpb.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import type { MasterKeySource } from '../../config/encryption-fields.js'
import {
  describeSource,
  MasterKeyError,
  masterKeyFor,
  newMasterKey,
  seal,
  unsealWith,
  type MasterKey,
  type Sealed,
} from '../../security/encryption/master-key.js'
import { applyCtr } from './aes-ctr.js'

const ivBytes = 16
const sealMethod = 'aes256-gcm'
/** A restore sends thousands of parts whose data keys have the same key from KMS. */
const kmsCache = { keysMax: 1_024, keyMs: 60_000, failureMs: 2_000 }

function partEncrypter(dataKey: Uint8Array, mode: Sent<FileEncryptionInfo>): EncryptPart {
  return async compressed => {
    const fileIv = randomBytes(ivBytes)
    const bytes = await applyCtr(dataKey, fileIv, compressed)
    const checksum = new Uint8Array(await subtle.digest('SHA-256', bytes as NodeJS.BufferSource))
    return { bytes, info: { ...mode, encryptionMethod: methodOf(dataKey), fileIv, checksum } }
  }
}

function contentOf({ iv, tag, ciphertext, kmsCiphertext }: Sealed): EncryptedContent {
  const kms = kmsCiphertext && { kms_vendor: Buffer.from('AWS'), kms_ciphertext_key: kmsCiphertext }
  const metadata = { method: Buffer.from(sealMethod), iv, aes_gcm_tag: tag, ...kms }
  return { content: ciphertext, metadata: Object.entries(metadata).map(([key, value]) => ({ key, value })) }
}

function sealedOf({ content, metadata }: EncryptedContent): Sealed {
  const fields = new Map(metadata.map(({ key, value }) => [key, Buffer.from(value)]))
  const [iv, tag, kmsCiphertext] = ['iv', 'aes_gcm_tag', 'kms_ciphertext_key'].map(name => fields.get(name))
  if (String(fields.get('method')) !== sealMethod || iv === undefined || tag === undefined)
    throw new ExternalStorageError('invalid', `the data key of the log is not sealed with ${sealMethod}`)
  return { iv, tag, ciphertext: Buffer.from(content), ...(kmsCiphertext && { kmsCiphertext }) }
}

const failureOf = (problems: readonly (readonly [NamedKey, MasterKeyError])[]): ExternalStorageError =>
  new ExternalStorageError(
    problems.some(([, error]) => error.isTransient) ? 'unavailable' : 'denied',
    problems
      .map(([key, error]) => `${describeSource(key)} cannot be the log's master key: ${error.message}`)
      .join('; '),
  )

export class StoreLogCiphers implements LogCiphers {
  readonly #check: (key: NamedKey) => void
  readonly #fromKms = new Map<string, { readonly key: Promise<MasterKey>; untilMs: number }>()

  /** @param check  throws ExternalStorageError if a request may not use the key */
  constructor(check: (key: NamedKey) => void) {
    this.#check = check
  }

  async encrypter(keys: WritingKeys): Promise<() => EncryptPart> {
    if ('dataKey' in keys) return () => partEncrypter(keys.dataKey, { plainTextDataKey: {} })
    const masterKey = await newMasterKey(this.#sourceOf(keys.masterKey)).catch((error: unknown) => {
      throw error instanceof MasterKeyError ? failureOf([[keys.masterKey, error]]) : error
    })
    return () => {
      const dataKey = randomBytes(keys.keyBytes)
      return partEncrypter(dataKey, {
        masterKeyBased: { dataKeyEncryptedContent: [contentOf(seal(masterKey, dataKey))] },
      })
    }
  }

  async decrypt(stored: Uint8Array, info: FileEncryptionInfo, keys: ReadingKeys): Promise<Uint8Array> {
    const { fileIv, encryptionMethod } = info
    const keyBytes = keyBytesOf(encryptionMethod)
    if (fileIv.length !== ivBytes)
      throw new ExternalStorageError('invalid', `the IV of the part has ${fileIv.length} bytes instead of ${ivBytes}`)
    const dataKey = await this.#dataKeyOf(info, keys)
    if (dataKey.length === keyBytes) return await applyCtr(dataKey, fileIv, stored)
    throw new ExternalStorageError('denied', `the log needs a key for aes${8 * keyBytes}-ctr, and this is another one`)
  }

  sealFile(logKey: Uint8Array, path: string, bytes: Uint8Array): Promise<Uint8Array> {
    return new FileSealer(logKey).seal(path, bytes)
  }

  openFile(logKey: Uint8Array, path: string, stored: Uint8Array): Promise<Uint8Array | undefined> {
    return new FileSealer(logKey).open(path, Buffer.from(stored))
  }

  async #dataKeyOf(info: FileEncryptionInfo, { dataKey, masterKeys }: ReadingKeys): Promise<Uint8Array> {
    if (info.plainTextDataKey !== undefined) {
      if (dataKey !== undefined) return dataKey
      throw new ExternalStorageError('denied', 'the log is encrypted: give its --log.crypter.method and key')
    }
    const [content] = info.masterKeyBased?.dataKeyEncryptedContent ?? []
    if (content === undefined) throw new ExternalStorageError('invalid', 'the part is encrypted, but has no data key')
    if (masterKeys.length === 0) throw new ExternalStorageError('denied', 'the log is encrypted: give its --master-key')
    const sealed = sealedOf(content)
    const problems: [NamedKey, MasterKeyError][] = []
    for (const key of masterKeys) {
      try {
        return unsealWith(await this.#masterKeyFor(this.#sourceOf(key), sealed), sealed)
      } catch (error) {
        if (!(error instanceof MasterKeyError)) throw error
        problems.push([key, error])
      }
    }
    throw failureOf(problems)
  }

  #sourceOf(key: NamedKey): MasterKeySource {
    this.#check(key)
    return key.type === 'kms' ? { ...key, isFromRequest: true } : key
  }

  #masterKeyFor(source: MasterKeySource, sealed: Sealed): Promise<MasterKey> {
    if (source.type === 'file') return masterKeyFor(source, sealed)
    // The id covers the credentials, so a request never gets a key that KMS gave to another identity.
    const id = createHash('sha256')
      .update(JSON.stringify([source, sealed.kmsCiphertext?.toString('hex')]))
      .digest('hex')
    const nowMs = performance.now()
    const cached = this.#fromKms.get(id)
    if (cached !== undefined && cached.untilMs > nowMs) return cached.key
    for (const [other, { untilMs }] of this.#fromKms)
      if (untilMs <= nowMs || this.#fromKms.size >= kmsCache.keysMax) this.#fromKms.delete(other)
    const entry = { key: masterKeyFor(source, sealed), untilMs: nowMs + kmsCache.keyMs }
    entry.key.catch(() => {
      entry.untilMs = performance.now() + kmsCache.failureMs
    })
    this.#fromKms.set(id, entry)
    return entry.key
  }
}
