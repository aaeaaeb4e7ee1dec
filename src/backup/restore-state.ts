/**
 * The record that marks a cluster while its restore is unfinished. The copy in the last raw keyspace decides which command works on the
 * restore, and survives the loss of PD. The copy in PD's etcd store is the one that PD reports, and survives the deletion of all keys.
 * PD and the stores accept only the writes of the command that PD's copy names (docs/design/ingest.md#late-requests).
 */
import { KarstError } from '../client/errors.js'
import { emptyBytes, equalBytes, fromHex, fromUtf8, toHex, utf8 } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { closingMarkOf } from '../meta/closure.js'
import { gcPauseOwners } from '../meta/files/gc-pause.js'
import { parseRestoreRecord, restoreRecordKey, runNumberOf, type RestoreRecord } from '../meta/files/restore-record.js'
import { displacedText } from '../meta/restore-machine.js'
import { shellWord } from '../common/shell.js'
import { isFenceRefusal, type ClusterLink } from './cluster-link.js'
import { drainRestores } from './drain.js'
import { BackupError } from './errors.js'
import { deleteCheckpoints, recordOfCheckpoints } from './migrations/restore-checkpoints.js'
import { fetchRegistry } from './registry.js'
import { prefixRange, restorePrefix } from './spaces.js'
import type { BackupStorage } from './storage/api.js'

const rawKey = `${restorePrefix}record`
const etcdKey = utf8(restoreRecordKey)

export const locationArguments = (storage: BackupStorage): string =>
  [storage.describe(''), ...(storage.endpoint === '' ? [] : ['--s3-endpoint', storage.endpoint])]
    .map(shellWord)
    .join(' ')

export class DisplacedError extends BackupError {
  constructor() {
    super('TargetMismatch', displacedText)
  }
}

export class RestoreState {
  readonly #link: ClusterLink
  /** The raw copy, as this command last read or wrote it. */
  #stored: Uint8Array | undefined
  /** The record that `read` has found, until this command has taken it over. */
  #earlier: RestoreRecord | undefined
  /** Whether only PD had that record. */
  #isOnlyInPd = false
  /** This command's record. */
  #own: RestoreRecord | undefined
  /** The revision of PD's copy, as PD last reported it. */
  #revision = 0n

  constructor(link: ClusterLink) {
    this.#link = link
  }

  /** A link for the command's writes. */
  get fenced(): ClusterLink {
    return this.#link.forRestore(() => this.#own && runNumberOf(this.#own))
  }

  /** The record of the unfinished restore, if there is one. */
  async read(): Promise<RestoreRecord | undefined> {
    this.#stored = await this.#link.metadata.get(rawKey)
    const inStores = parseRestoreRecord(this.#stored) ?? (await recordOfCheckpoints(this.#link))
    this.#isOnlyInPd = inStores === undefined
    return (this.#earlier = inStores ?? (await this.#readFromPd()))
  }

  async #readFromPd(): Promise<RestoreRecord | undefined> {
    const { rows } = await this.#link.callPd('PdExport', { after: etcdKey.subarray(0, -1) })
    return parseRestoreRecord(rows.unpack().find(({ key }) => equalBytes(key, etcdKey))?.value)
  }

  /**
   * A rebuilt PD has no copy, but the stores have given it the mark that closed keyspaces. Call it before `read`, so that they can be
   * opened even if the raw copy is gone too. The revision 0 leaves any other PD unchanged.
   */
  async reviveInPd(): Promise<void> {
    const mark = closingMarkOf(await fetchRegistry(this.#link))
    if (mark !== undefined) await this.#link.callPd('MarkRestore', { record: JSON.stringify(mark), revision: 0n })
  }

  /**
   * Marks the cluster, and makes this command the one that works on it. Fails if another has done so since `read`. Once it has resolved,
   * no write of an earlier command takes effect. Further calls change the record. Closed keyspaces stay closed.
   */
  async claim(fields: Omit<RestoreRecord, 'run'>): Promise<RestoreRecord> {
    // The earlier record stays until its keys are drained, in case this command is interrupted too.
    if (this.#earlier !== undefined) await this.seal()
    // A store may still hold a destruction from the removal of a keyspace whose number this restore fills.
    if (this.#own === undefined || String(this.#own.prefixes) !== String(fields.prefixes)) await this.drain(fields)
    const record = { closes: this.#own?.closes, ...fields, run: this.#own?.run ?? this.#newRun() }
    await this.#store(record)
    return record
  }

  /** Voids all requests so far, including this command's attempts that have timed out. No write may be in progress. */
  async seal(): Promise<void> {
    await this.renew()
    await this.drain()
  }

  /** Gives the present record a new run, which is this command's. PD then refuses the old one. */
  async renew(): Promise<void> {
    await this.#store({ ...(this.#earlier ?? this.#own!), run: this.#newRun() })
  }

  /** Ends the writes that the stores have admitted before `renew`, in the keys of a record. */
  async drain({ prefixes }: Pick<RestoreRecord, 'prefixes'> = this.#own!): Promise<void> {
    const ranges = prefixes?.map(prefix => prefixRange(fromHex(prefix)!))
    await drainRestores(this.#link, ranges)
  }

  #newRun(): string {
    return toHex(this.#link.env.random.bytes(16))
  }

  async #store(record: RestoreRecord): Promise<void> {
    const value = utf8(JSON.stringify(record))
    if (!(await this.#swap(this.#stored, value))) throw new DisplacedError()
    this.#stored = value
    // The swap of an absent record also succeeds if another command has ended the restore that this one means to take over.
    if (this.#earlier !== undefined && this.#isOnlyInPd && (await this.#readFromPd())?.run !== this.#earlier.run) {
      await this.#swap(value, undefined)
      throw new DisplacedError()
    }
    await this.#copyToPd()
    this.#own = record
    this.#earlier = undefined
  }

  /** Fails if another command has claimed the restore. */
  async confirm(): Promise<void> {
    if (!isSame(await this.#link.metadata.get(rawKey), this.#stored)) throw new DisplacedError()
  }

  /** Runs the command's writes. If the cluster refuses one because of another command, it fails as `confirm` does. */
  async whileOwn<Value>(work: () => Promise<Value>): Promise<Value> {
    try {
      return await work()
    } catch (error) {
      if (isFenceRefusal(error)) await this.confirm()
      throw error
    }
  }

  /** Ends the restore, after the command's last write. */
  async clear(): Promise<void> {
    await this.seal()
    await this.unmark()
  }

  /** Removes this command's restore record, and ends the GC pause of a restore to a point. */
  async unmark(): Promise<void> {
    const isPaused = (await this.pauseTs()) !== undefined
    await deleteCheckpoints(this.#link)
    if (!(await this.#swap(this.#stored, undefined))) throw new DisplacedError()
    this.#stored = undefined
    if (isPaused) await this.fenced.pdWrites.dropGcBarrier(gcPauseOwners.karst)
    await this.#copyToPd()
  }

  /** The timestamp of the GC pause that a restore to a point has set; undefined if there is none. */
  async pauseTs(): Promise<Ts | undefined> {
    return (await this.#link.pd.getGcStatus()).barriers.find(({ owner }) => owner === gcPauseOwners.karst)?.ts
  }

  /**
   * Makes PD's copy equal to the raw one. Each attempt names a revision from before this command last found the raw copy to be its own.
   * So it cannot overwrite the copy of a later command, however late it arrives.
   */
  async #copyToPd(): Promise<void> {
    const record = fromUtf8(this.#stored ?? emptyBytes)
    for (;;) {
      const marked = await this.#link.callPd('MarkRestore', { record, revision: this.#revision })
      this.#revision = marked.revision
      if (marked.isStored) return
      await this.confirm()
    }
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
