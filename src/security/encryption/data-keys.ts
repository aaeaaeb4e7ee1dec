/** Keeps a folder's key ring and its KEYS.json in step: a key is durable before it is used, and is dropped from the file first. */
import { randomBytes, randomInt } from 'node:crypto'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { KeyRing, missingKeyError, plaintextKey } from '../../engine/key-ring.js'
import type { EncryptionMethod, EncryptionSettings, MasterKeySource } from '../../config/encryption-fields.js'
import { keysFileName } from '../../runtime/files/data-folder.js'
import { logEncryptionOf } from '../../runtime/files/data-version.js'
import { syncFolder } from '../../runtime/files/files.js'
import { StartupError } from '../../runtime/process/startup-error.js'
import type { SavedKeys } from './key-monitor.js'
import { decodeKeys, readKeysFile, writeKeysFile, type DataKey, type KeysFile } from './keys-file.js'
import {
  describeSource,
  MasterKeyError,
  masterKeyFor,
  newMasterKey,
  syncKeyFile,
  unsealWith,
  type MasterKey,
} from './master-key.js'

/** Data keys are not rotated while this many are in use. */
const dataKeysMax = 4_096
const keyBytesOf = (method: EncryptionMethod): number => Number(method.substring(3, 6)) / 8

const refuse =
  (source: MasterKeySource) =>
  (error: unknown): never => {
    if (!(error instanceof MasterKeyError)) throw error
    const message = `${describeSource(source)} cannot be the master key: ${error.message}`
    throw new StartupError('encryptionKey', message, { cause: error })
  }

/** Calls that change keys must not overlap. */
export class DataKeys {
  readonly ring = new KeyRing()
  readonly #folder: string
  /** It cannot change while the folder is open. */
  readonly method: EncryptionMethod
  /** Oldest first. With a cipher, the last one is current. */
  #keys: readonly DataKey[] = []
  #masterKey: MasterKey | undefined
  #saved: SavedKeys | undefined

  private constructor(folder: string, method: EncryptionMethod) {
    this.#folder = folder
    this.method = method
  }

  /**
   * Reads the keys of a locked folder, checks that the engine's files need no others, and only then brings the keys in line with the
   * settings.
   * @throws StartupError or StorageError, and no data has been changed
   */
  static async open(folder: string, settings: EncryptionSettings): Promise<DataKeys> {
    const keys = new DataKeys(folder, settings.method)
    if (await keys.#read(settings)) await keys.#checkFiles()
    const { masterKey } = settings
    if (masterKey !== undefined && keys.isNeeded) await keys.changeMasterKey(masterKey).catch(refuse(masterKey))
    if (settings.method === 'plaintext') return keys
    const newest = keys.#keys.at(-1)
    if (newest?.key.length === keyBytesOf(settings.method)) keys.ring.use(newest.id)
    else keys.#save(keys.#masterKey!, keys.#withNewKey())
    return keys
  }

  /** Checks that `open` would find its master keys. It changes nothing, so the folders may be in use. @throws StartupError */
  static async check(folders: readonly string[], settings: EncryptionSettings): Promise<void> {
    let isNeeded = settings.method !== 'plaintext'
    for (const folder of folders) {
      const keys = new DataKeys(folder, settings.method)
      await keys.#read(settings)
      isNeeded ||= keys.isNeeded
    }
    const { masterKey } = settings
    if (masterKey !== undefined && isNeeded) await newMasterKey(masterKey).catch(refuse(masterKey))
  }

  /** @returns whether the folder has ever been encrypted */
  async #read(settings: EncryptionSettings): Promise<boolean> {
    const folder = this.#folder
    const file = readKeysFile(folder)
    const log = logEncryptionOf(folder)
    if (file !== undefined) await this.#load(file, settings)
    else if (log === 'on') {
      throw new StartupError(
        'encryptionKey',
        `${folder} is encrypted, but its file ${keysFileName} with the data keys is missing. Put it back. No data was changed`,
      )
    }
    return file !== undefined || log !== 'unused'
  }

  /** Whether the folder has encrypted data, or will get some. */
  get isNeeded(): boolean {
    return this.method !== 'plaintext' || this.#keys.length > 0
  }
  get keys(): readonly Omit<DataKey, 'key'>[] {
    return this.#keys
  }
  /** The master key that seals the file; undefined if there is no file. */
  get sealedBy(): Pick<MasterKey, 'source' | 'arn'> | undefined {
    return this.saved?.masterKey
  }
  /** What KEYS.json should be; undefined if there is no file. */
  get saved(): SavedKeys | undefined {
    return this.#keys.length === 0 ? undefined : this.#saved
  }
  methodOf(id: number): string {
    return `aes${(this.#keys.find(one => one.id === id)?.key.length ?? 0) * 8}-ctr`
  }

  async #load(
    { sealed, sealedBy, fingerprint, text }: KeysFile,
    { masterKey, previousMasterKey }: EncryptionSettings,
  ): Promise<void> {
    const problems: string[] = []
    for (const source of [masterKey, previousMasterKey]) {
      if (source === undefined) continue
      try {
        const key = await masterKeyFor(source, sealed)
        this.#keys = decodeKeys(unsealWith(key, sealed))
        this.#adopt(key, text)
        for (const one of this.#keys) this.ring.add(one.id, one.key)
        // A process that was killed may have renamed the file without syncing the folder.
        return syncFolder(this.#folder)
      } catch (error) {
        if (!(error instanceof MasterKeyError)) throw error
        problems.push(`${describeSource(source)} does not open them: ${error.message}`)
      }
    }
    throw new StartupError(
      'encryptionKey',
      `the data keys in ${join(this.#folder, keysFileName)} need their master key, and ${problems.join('; ') || 'none is set'}. ` +
        `They were sealed by ${sealedBy}: set that key as security.encryption.master-key or previous-master-key. ` +
        `${fingerprint === undefined ? '' : `Its fingerprint is ${fingerprint}. `}No data was changed`,
    )
  }

  /** The Raft log checks its own keys when it opens. A download has foreign bytes, and is deleted anyway. */
  async #checkFiles(): Promise<void> {
    const db = join(this.#folder, 'db')
    const missing = (await this.ring.list(db)).find(
      ({ name, keyId }) => keyId > plaintextKey && !this.ring.has(keyId) && !name.endsWith('.download'),
    )
    if (missing !== undefined) throw missingKeyError(missing.keyId, join(db, missing.name))
  }

  /**
   * Seals the keys with another master key. It also starts a new data key, which the old master key cannot reveal.
   * @param followsAlias  checks whether a KMS alias names another key by now
   * @returns false if that key seals them already
   * @throws MasterKeyError, or the error of the write
   */
  async changeMasterKey(source: MasterKeySource, followsAlias = false): Promise<boolean> {
    const old = this.#masterKey
    const isSameSource = isDeepStrictEqual(source, old?.source)
    const isSameKms = isSameSource && source.type === 'kms'
    if (isSameKms && !(followsAlias && source.keyId.includes('alias/'))) return false
    const next = await newMasterKey(source)
    if (isSameKms && next.arn === old?.arn) return false
    if (old?.key.equals(next.key) === true) {
      this.#adopt(next, this.#saved?.text ?? '')
      return false
    }
    if (source.type === 'file') await syncKeyFile(source.path)
    const isRotated = this.method !== 'plaintext' && this.#keys.length < dataKeysMax
    this.#save(next, isRotated ? this.#withNewKey() : this.#keys)
    return true
  }

  /** Writes KEYS.json again, from memory. @throws if the write fails */
  restoreFile(): void {
    if (this.#keys.length > 0) this.#save(this.#masterKey!, this.#keys)
  }

  /** Starts a new data key for new files. @throws if there are too many keys, or the write fails */
  rotate(): void {
    if (this.method === 'plaintext') throw new Error('encryption is off, so there is no data key to rotate')
    if (this.#keys.length >= dataKeysMax)
      throw new Error(`${dataKeysMax} data keys are in use, which is the limit: run \`karst ctl encryption rewrite\``)
    this.#save(this.#masterKey!, this.#withNewKey())
  }

  /** Drops all keys but the current one and those in use. @returns how many */
  dropUnused(isUsed: (id: number) => boolean): number {
    const dropped = this.#keys.filter(({ id }) => id !== this.ring.currentId && !isUsed(id))
    if (dropped.length === 0) return 0
    this.#save(
      this.#masterKey!,
      this.#keys.filter(one => !dropped.includes(one)),
    )
    for (const { id } of dropped) this.ring.remove(id)
    return dropped.length
  }

  #withNewKey(): readonly DataKey[] {
    // Ids are random, so that the keys of another folder are never taken for this one's.
    const id = randomInt(1, 2 ** 48)
    if (this.ring.has(id)) return this.#withNewKey()
    return [...this.#keys, { id, key: randomBytes(keyBytesOf(this.method)), createdAtMs: Date.now() }]
  }

  #adopt(masterKey: MasterKey, text: string): void {
    this.#masterKey = masterKey
    this.#saved = { path: join(this.#folder, keysFileName), text, masterKey }
  }

  #save(masterKey: MasterKey, keys: readonly DataKey[]): void {
    this.#adopt(masterKey, writeKeysFile(this.#folder, masterKey, keys))
    this.#keys = keys
    if (this.method === 'plaintext') return
    const { id, key } = keys.at(-1)!
    this.ring.add(id, key)
    this.ring.use(id)
  }
}
