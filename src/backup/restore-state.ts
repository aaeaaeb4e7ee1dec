/**
 * The record that marks a cluster while its restore is unfinished. The copy in the last raw keyspace decides which command works on the
 * restore, and survives the loss of PD. The copy in PD's etcd store is the one that PD reports, and survives the deletion of all keys.
 */
import { KarstError } from '../client/errors.js'
import { emptyBytes, equalBytes, fromUtf8, toHex, utf8 } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { gcPauseOwners } from '../meta/files/gc-pause.js'
import { parseRestoreRecord, restoreRecordKey } from '../meta/files/restore-record.js'
import type { RestoreRecord } from '../meta/files/restore-record.js'
import { shellWord } from '../common/shell.js'
import { PackedRows } from '../common/encoding/rows.js'
import { nameOf } from './catalog.js'
import type { ClusterLink } from './cluster-link.js'
import { BackupError } from './errors.js'
import { restorePrefix } from './spaces.js'
import type { BackupStorage } from './storage/api.js'

const rawKey = `${restorePrefix}record`
const etcdKey = utf8(restoreRecordKey)
/** Release 0.3.0 keeps the first commit timestamp under `CLUSTER/TS/ts`, beside a key for each finished file. */
const checkpointKey = new RegExp(`^${restorePrefix}(\\d+)/(\\d+)/ts$`)

export const locationArguments = (storage: BackupStorage): string =>
  [storage.describe(''), ...(storage.endpoint === '' ? [] : ['--s3-endpoint', storage.endpoint])]
    .map(shellWord)
    .join(' ')

const displaced = (): BackupError =>
  new BackupError(
    'TargetMismatch',
    'another `karst backup` command has taken over or ended this restore. Run only one at a time',
  )

export class RestoreState {
  readonly #link: ClusterLink
  /** The raw copy, as this command last read or wrote it. */
  #stored: Uint8Array | undefined

  constructor(link: ClusterLink) {
    this.#link = link
  }

  /** The record of the unfinished restore, if there is one. */
  async read(): Promise<RestoreRecord | undefined> {
    this.#stored = await this.#link.metadata.get(rawKey)
    return parseRestoreRecord(this.#stored) ?? (await this.#readCheckpoint()) ?? (await this.#readFromPd())
  }

  async #readCheckpoint(): Promise<RestoreRecord | undefined> {
    for await (const { key, value } of this.#link.metadata.scan({ prefix: restorePrefix })) {
      const [, clusterId, ts] = checkpointKey.exec(fromUtf8(key)) ?? []
      if (clusterId === undefined || ts === undefined) continue
      return { clusterId, ts, name: nameOf(BigInt(ts) as Ts), location: 'LOCATION', firstTs: fromUtf8(value), run: '' }
    }
    return undefined
  }

  async #readFromPd(): Promise<RestoreRecord | undefined> {
    const { rows } = await this.#link.callPd('PdExport', { after: etcdKey.subarray(0, -1) })
    return parseRestoreRecord(rows.unpack().find(({ key }) => equalBytes(key, etcdKey))?.value)
  }

  /** Marks the cluster, and makes this command the one that works on it. Fails if another has done so since `read`. */
  async claim(fields: Omit<RestoreRecord, 'run'>): Promise<RestoreRecord> {
    const record = { ...fields, run: toHex(this.#link.env.random.bytes(16)) }
    const value = utf8(JSON.stringify(record))
    if (!(await this.#swap(this.#stored, value))) throw displaced()
    this.#stored = value
    await this.#sendToPd(value)
    return record
  }

  /**
   * Fails if another command has claimed the restore. If that command has already removed the restore record, the record is put back,
   * because this command may have written rows since.
   */
  async confirm(): Promise<void> {
    const found = await this.#link.metadata.get(rawKey)
    if (isSame(found, this.#stored)) return
    if (found === undefined && (await this.#swap(undefined, this.#stored))) await this.#sendToPd(this.#stored!)
    throw displaced()
  }

  /** Removes this command's restore record and the checkpoints, and then ends the GC pause of a restore to a point. */
  async clear(): Promise<void> {
    await this.confirm()
    const isPaused = (await this.pauseTs()) !== undefined
    // Delete the checkpoint keys, which start with a digit.
    await this.#link.metadata.deleteRange({ start: `${restorePrefix}0`, end: `${restorePrefix}:` })
    if (!(await this.#swap(this.#stored, undefined))) throw displaced()
    await this.#sendToPd(emptyBytes)
    if (isPaused) await this.#link.pd.dropGcBarrier(gcPauseOwners.karst)
  }

  /** The timestamp of the GC pause that a restore to a point has set; undefined if there is none. */
  async pauseTs(): Promise<Ts | undefined> {
    return (await this.#link.pd.getGcStatus()).barriers.find(({ owner }) => owner === gcPauseOwners.karst)?.ts
  }

  async #sendToPd(value: Uint8Array): Promise<void> {
    await this.#link.callPd('PdIngest', { afterTs: 0n as Ts, rows: PackedRows.of([{ key: etcdKey, value }]) })
  }

  /**
   * Compares and swaps the restore record. A leader change can leave the outcome unknown, but no other command writes the same value, so
   * a second attempt reveals it.
   */
  async #swap(expected: Uint8Array | undefined, value: Uint8Array | undefined, attemptsLeft = 3): Promise<boolean> {
    const { metadata } = this.#link
    try {
      const swap =
        value === undefined
          ? await metadata.compareAndDelete(rawKey, expected!)
          : await metadata.compareAndSwap(rawKey, expected, value)
      return swap.swapped || isSame(swap.previous, value)
    } catch (error) {
      if (!(error instanceof KarstError && error.isUndetermined) || attemptsLeft === 1) throw error
      return await this.#swap(expected, value, attemptsLeft - 1)
    }
  }
}

const isSame = (left: Uint8Array | undefined, right: Uint8Array | undefined): boolean =>
  left === undefined || right === undefined ? left === right : equalBytes(left, right)
