/** The encryption of a running node's folder: rotates keys, follows reloaded settings, and serves `karst ctl encryption`. */
import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { ignore } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import { keyIdText, plaintextKey, unknownKey, type KeyRing } from '../../engine/key-ring.js'
import type { NativeRaftLog } from '../../engine/native-raft-log.js'
import type { EncryptionSettings, MasterKeySource } from '../../config/encryption-fields.js'
import { diskSpace } from '../../runtime/files/files.js'
import type { DataKeys } from './data-keys.js'
import { KeyMonitor } from './key-monitor.js'
import { describeKey, describeSource, fingerprintOf, MasterKeyError } from './master-key.js'
import type { EncryptionCommand, EncryptionReport } from './report.js'
import { Rewrite } from './rewrite.js'

const checkMs = { min: 1_000, max: 600_000 }

function bytesBelow(folder: string): number {
  if (!existsSync(folder)) return 0
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .map(name => statSync(join(folder, name), { throwIfNoEntry: false }))
    .reduce((sum, stats) => sum + (stats?.isFile() === true ? stats.size : 0), 0)
}

export interface EncryptionFindings {
  /** Whether new files are encrypted. */
  readonly isOn: boolean
  /** Why the next start could not open the data keys. */
  readonly keyLoss: string | undefined
  readonly rotationFailure: string | undefined
  /** The data from before encryption was turned on. */
  readonly plaintextBytes: number
}

export class NodeEncryption {
  readonly #folder: string
  readonly #keys: DataKeys
  readonly #raftLog: NativeRaftLog
  /** For the engine and for downloads; undefined if the folder neither has encrypted data nor gets any. */
  readonly ring: KeyRing | undefined
  #settings: EncryptionSettings
  #log: Env['log'] = () => {}
  #turn: Promise<unknown> = Promise.resolve()
  #timer: NodeJS.Timeout | undefined
  #rewrite: Rewrite | undefined
  /** A reload has named a master key that does not seal the data keys yet. */
  #isMasterKeyDue = false
  #rotationFailure: string | undefined
  /** At the last count. With a cipher it never grows. */
  #plaintextBytes: number | undefined
  readonly #monitor: KeyMonitor
  #isClosed = false

  constructor(folder: string, keys: DataKeys, raftLog: NativeRaftLog, settings: EncryptionSettings) {
    this.#folder = folder
    this.#keys = keys
    this.#raftLog = raftLog
    this.#settings = settings
    this.ring = keys.isNeeded ? keys.ring : undefined
    this.#monitor = new KeyMonitor({
      saved: () => keys.saved,
      settings: () => this.#settings,
      onChange: reason => {
        if (reason === undefined) this.#log('info', 'encryption.master-key-available', {})
        else
          this.#log('error', 'encryption.master-key-lost', {
            reason,
            hint: 'do not stop this process; see `karst ctl status`',
          })
      },
    })
  }

  /** The results of the latest checks. */
  get findings(): EncryptionFindings {
    const isOn = this.#keys.method !== 'plaintext'
    const plaintextBytes = isOn ? (this.#plaintextBytes ?? 0) : 0
    return { isOn, keyLoss: this.#monitor.loss, rotationFailure: this.#rotationFailure, plaintextBytes }
  }

  /** Starts the periodic check. Call it once the engine is open. */
  start(log: Env['log']): void {
    this.#log = log
    if (this.ring === undefined) return
    const { method, sealedBy, keys } = this.#keys
    log('info', 'encryption.ready', {
      method,
      masterKey: sealedBy && describeKey(sealedBy),
      fingerprint: this.#fingerprint,
      dataKeys: keys.length,
    })
    void this.#check()
    void this.#monitor.check()
  }

  get #fingerprint(): string | undefined {
    const key = this.#keys.saved?.masterKey
    return key?.source.type === 'file' ? fingerprintOf(key.key) : undefined
  }

  /** Applies reloaded settings. It resolves when they are in effect, or their failure has been logged. */
  async follow(settings: EncryptionSettings): Promise<void> {
    this.#settings = settings
    this.#isMasterKeyDue = true
    if (this.ring === undefined) return
    await this.#check()
    await this.#monitor.check()
  }

  /** @throws an Error whose message is for the operator */
  async run(command: EncryptionCommand): Promise<EncryptionReport> {
    if (command.action === 'rotate') await this.#inTurn(() => this.#rotate())
    if (command.action === 'reseal') await this.#inTurn(() => this.#reseal())
    // Both commands also retry a rotation that has failed.
    if (['rotate', 'reseal'].includes(command.action) && this.#rotationFailure !== undefined) await this.#check()
    if (command.action === 'stop') await this.#rewrite?.stop()
    if (command.action === 'rewrite') this.#startRewrite(command.bytesPerSecond)
    if (this.ring !== undefined) await this.#monitor.check(command.action === 'reseal')
    return await this.#inTurn(() => this.#report())
  }

  /** Call it before the engine and the log close. */
  async close(): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#timer)
    this.#monitor.close()
    await this.#rewrite?.stop()
    await this.#turn
  }

  #inTurn<T>(run: () => Promise<T>): Promise<T> {
    const result = this.#turn.then(run)
    this.#turn = result.catch((error: unknown) => {
      ignore(error, 'the caller gets it')
    })
    return result
  }

  #check(): Promise<void> {
    return this.#inTurn(async () => {
      if (this.#isClosed) return
      const { masterKey, rotationMs } = this.#settings
      const problems: string[] = []
      const attempt = (what: string, run: () => Promise<void>): Promise<void> =>
        run().catch((error: unknown) => {
          problems.push(`${what}: ${(error as Error).message}`)
        })
      if (this.#isMasterKeyDue && masterKey !== undefined && this.#keys.isNeeded) {
        await attempt(`${describeSource(masterKey)} is not the master key yet`, async () => {
          await this.#changeMasterKey(masterKey)
          this.#isMasterKeyDue = this.#settings.masterKey !== masterKey
        })
      }
      const { method, keys } = this.#keys
      // A key from the future means that the clock was wrong, and its age is unknown.
      if (method !== 'plaintext' && Math.abs(Date.now() - keys.at(-1)!.createdAtMs) >= rotationMs)
        await attempt('the data key was not rotated', () => this.#rotate())
      this.#rotationFailure = problems.join('; ') || undefined
      if (problems.length > 0) this.#log('error', 'encryption.not-rotated', { reason: this.#rotationFailure })
      await this.#countPlaintext()
      this.#checkAgainIn(Math.min(Math.max(rotationMs, checkMs.min), checkMs.max))
    })
  }

  async #countPlaintext(): Promise<void> {
    if (this.#isClosed || this.#keys.method === 'plaintext' || this.#plaintextBytes === 0) return
    await this.#bytesByKey().catch((error: unknown) => {
      ignore(error, 'the next check counts again')
    })
  }

  async #changeMasterKey(source: MasterKeySource): Promise<void> {
    if (!(await this.#keys.changeMasterKey(source, true))) return
    this.#log('info', 'encryption.master-key-changed', {
      masterKey: describeSource(source),
      fingerprint: this.#fingerprint,
    })
  }

  /** Saves the data keys from memory, under the key that the settings lead to now. */
  async #reseal(): Promise<void> {
    const { masterKey } = this.#settings
    this.#keys.restoreFile()
    if (masterKey === undefined || this.#keys.saved === undefined) return
    await this.#changeMasterKey(masterKey).catch((error: unknown) => {
      if (!(error instanceof MasterKeyError)) throw error
      // The file may still hold the only copy of a key that stopped stores need, so the advised command does not overwrite it.
      const remedy =
        masterKey.type === 'file'
          ? "Repair the file, or put the key back. If the key is lost, rename any such file, and create a new key as karst's user with " +
            `\`(set -C; umask 077; openssl rand -hex 32 > ${masterKey.path})\``
          : 'Repair it, or set another master-key and send SIGHUP'
      throw new Error(`${error.message}. Do not stop this process. ${remedy}, and repeat the command`, { cause: error })
    })
  }

  #checkAgainIn(ms: number): void {
    clearTimeout(this.#timer)
    if (!this.#isClosed) this.#timer = setTimeout(() => void this.#check(), ms).unref()
  }

  async #rotate(): Promise<void> {
    await this.#dropUnusedKeys().catch((error: unknown) => {
      this.#log('warn', 'encryption.data-keys-kept', { reason: (error as Error).message })
    })
    this.#keys.rotate()
    this.#log('info', 'encryption.data-key-rotated', { dataKey: keyIdText(this.#keys.ring.currentId) })
  }

  #startRewrite(bytesPerSecond: number): void {
    if (this.#isClosed) throw new Error('the node is stopping')
    if (this.#rewrite?.report.state === 'running') {
      this.#rewrite.bytesPerSecond = bytesPerSecond
      return
    }
    const rewrite = (this.#rewrite = new Rewrite(
      {
        ring: this.#keys.ring,
        log: this.#raftLog,
        db: this.#db,
        raft: join(this.#folder, 'raft'),
        freeBytesIn: folder => diskSpace(folder).availableBytes,
        inTurn: run => this.#inTurn(run),
        dropUnusedKeys: () => this.#inTurn(() => this.#dropUnusedKeys()),
      },
      bytesPerSecond,
    ))
    void rewrite.ended.then(() => {
      const { state, bytes, detail } = rewrite.report
      this.#log(state === 'failed' ? 'error' : 'info', 'encryption.rewrite-ended', {
        state,
        bytes,
        reason: detail || undefined,
      })
      void this.#inTurn(() => this.#countPlaintext())
    })
  }

  /** PD has no engine, and so no such folder. */
  get #db(): string {
    const path = join(this.#folder, 'db')
    return existsSync(path) ? realpathSync(path) : path
  }

  /** A key that is in use has an entry, even if it has no bytes yet. */
  async #bytesByKey(): Promise<Map<number, number>> {
    const files = await this.#keys.ring.list(this.#db)
    const bytes = this.#raftLog.bytesByKey()
    for (const file of files) bytes.set(file.keyId, (bytes.get(file.keyId) ?? 0) + file.bytes)
    this.#plaintextBytes = bytes.get(plaintextKey) ?? 0
    return bytes
  }

  async #dropUnusedKeys(): Promise<void> {
    if (this.#keys.keys.every(({ id }) => id === this.#keys.ring.currentId)) return
    const used = await this.#bytesByKey()
    // A file with a damaged header may need any key.
    const count = this.#keys.dropUnused(id => used.has(id) || used.has(unknownKey))
    if (count > 0) this.#log('info', 'encryption.data-keys-dropped', { count })
  }

  async #report(): Promise<EncryptionReport> {
    // Take the state first, so that the sizes beside a finished rewrite are from after its end.
    const rewrite = this.#rewrite?.report ?? { state: 'none', bytes: 0, detail: '' }
    const bytes = await this.#bytesByKey()
    const { method, sealedBy, keys, ring } = this.#keys
    const snapshots = join(this.#folder, 'snapshots')
    const leftBytes = bytesBelow(snapshots)
    const left =
      leftBytes > 0 && method !== 'plaintext' && `${snapshots} has plaintext of an earlier release: delete its files`
    return {
      method,
      masterKey: sealedBy === undefined ? null : describeKey(sealedBy),
      masterKeyFingerprint: this.#fingerprint ?? null,
      keys: keys.map(({ id, createdAtMs }) => ({
        id: keyIdText(id),
        method: this.#keys.methodOf(id),
        createdAt: new Date(createdAtMs).toISOString(),
        isCurrent: id === ring.currentId,
        bytes: bytes.get(id) ?? 0,
      })),
      plaintextBytes: (bytes.get(plaintextKey) ?? 0) + leftBytes,
      damagedBytes: bytes.get(unknownKey) ?? 0,
      rewrite,
      problem: [this.#rotationFailure, this.#monitor.loss, left].filter(Boolean).join('; ') || null,
    }
  }
}
