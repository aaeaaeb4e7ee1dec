/**
 * Checks that the next start can open a folder's data keys. A running process has them in memory, so it does not notice that the master
 * key or KEYS.json is gone, and the data can be saved only until it stops. The monitor only reports. It does not seal the keys with
 * whatever the file holds now, because that may be a mistake that the operator is about to undo.
 */
import { readFile } from 'node:fs/promises'
import { isDeepStrictEqual } from 'node:util'
import type { EncryptionSettings, MasterKeySource } from '../../config/encryption-fields.js'
import { isCode } from '../../runtime/files/files.js'
import { keyExposureAt } from '../../runtime/files/secret-mode.js'
import { describeKey, fingerprintOf, MasterKeyError, readKeyFile, type MasterKey } from './master-key.js'

/** What a folder's KEYS.json should be. The object is replaced whenever that changes. */
export interface SavedKeys {
  readonly path: string
  readonly text: string
  readonly masterKey: MasterKey
}

export interface KeyMonitorPorts {
  /** undefined: the folder has no data keys. */
  readonly saved: () => SavedKeys | undefined
  readonly settings: () => EncryptionSettings
  readonly onChange: (loss: string | undefined) => void
}

const checkMs = 5_000
/** KMS charges for each call, and keeps a key for at least a week after its deletion is requested. */
const kmsCheckMs = { usable: 3_600_000, refused: 60_000 }

export class KeyMonitor {
  readonly #ports: KeyMonitorPorts
  #timer: NodeJS.Timeout | undefined
  /** Checks run one after another, so that a key file on a hung mount holds only one thread. */
  #checking = Promise.resolve()
  #isClosed = false
  #kms: { readonly key: MasterKey; readonly dueMs: number; readonly refusal: string | undefined } | undefined
  /** Why the next start could not open the data keys; undefined if it could. */
  loss: string | undefined

  constructor(ports: KeyMonitorPorts) {
    this.#ports = ports
  }

  /** Checks now, and from then on regularly. Never rejects. @param callsKms  even if that is not due */
  check(callsKms = false): Promise<void> {
    return (this.#checking = this.#checking.then(() => this.#check(callsKms)))
  }

  async #check(callsKms: boolean): Promise<void> {
    clearTimeout(this.#timer)
    const saved = this.#ports.saved()
    const settings = this.#ports.settings()
    const loss = saved && ((await this.#masterKeyLoss(saved.masterKey, settings, callsKms)) ?? (await fileLoss(saved)))
    if (this.#isClosed) return
    // The result is void if the keys or the settings have changed meanwhile.
    if (saved === this.#ports.saved() && settings === this.#ports.settings() && loss !== this.loss) {
      this.loss = loss
      this.#ports.onChange(loss)
    }
    this.#timer = setTimeout(() => void this.check(), checkMs).unref()
  }

  close(): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
  }

  async #masterKeyLoss(used: MasterKey, settings: EncryptionSettings, callsKms: boolean): Promise<string | undefined> {
    const sources = [settings.masterKey, settings.previousMasterKey].filter(source => source !== undefined)
    const isUsed = (source: MasterKeySource): boolean => isDeepStrictEqual(source, used.source)
    let loss = `the next start needs ${describeKey(used)}: set it as master-key or previous-master-key`
    if (used.source.type === 'kms') return sources.some(isUsed) ? await this.#kmsLoss(used, callsKms) : loss
    for (const source of sources) {
      if (source.type !== 'file') continue
      const found = await readKeyFile(source.path).catch((error: unknown) => (error as Error).message)
      if (typeof found !== 'string' && found.equals(used.key)) return undefined
      if (!isUsed(source)) continue
      if (found === `${source.path} ${keyExposureAt(source.path)}`) {
        loss = `the next start will refuse the master key: ${found}`
        continue
      }
      const now = typeof found === 'string' ? found : `it now holds the key ${fingerprintOf(found)}`
      loss = `the master key in use, ${fingerprintOf(used.key)}, is no longer in ${source.path}: ${now}`
    }
    return loss
  }

  async #kmsLoss(key: MasterKey, isForced: boolean): Promise<string | undefined> {
    // KMS has just decrypted a key that is new here.
    if (this.#kms?.key !== key) this.#kms = { key, dueMs: performance.now() + kmsCheckMs.usable, refusal: undefined }
    else if (key.source.type === 'kms' && (isForced || performance.now() >= this.#kms.dueMs)) {
      let { refusal } = this.#kms
      try {
        await (await import('./kms.js')).decryptKey(key.source, key.kmsCiphertext!)
        refusal = undefined
      } catch (error) {
        // An outage of KMS says nothing about the key.
        if (error instanceof MasterKeyError && !error.isTransient)
          refusal = `${describeKey(key)} no longer opens the data keys: ${error.message}`
      }
      this.#kms = { key, refusal, dueMs: performance.now() + kmsCheckMs[refusal ? 'refused' : 'usable'] }
    }
    return this.#kms.refusal
  }
}

/** Other errors than a missing file are failures of the disk, which have detectors of their own. */
const fileLoss = ({ path, text }: SavedKeys): Promise<string | undefined> =>
  readFile(path, 'utf8').then(
    found => (found === text ? undefined : `${path}, which holds the data keys, was overwritten`),
    (error: unknown) => (isCode(error, 'ENOENT') ? `${path}, which holds the data keys, was deleted` : undefined),
  )
