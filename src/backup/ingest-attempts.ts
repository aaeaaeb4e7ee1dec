/** Sends the ingests of one file, and decides whether its rows may be written again. See docs/design/ingest.md#repeated-ingests. */
import { KarstError } from '../client/errors.js'
import { ignore } from '../common/assert.js'
import { toHex } from '../common/encoding/bytes.js'
import { heldIngestMsMax } from '../common/errors.js'
import type { Ts } from '../common/ids.js'
import { PdRefusedError } from '../pd/api.js'
import { attemptMs, type ClusterLink } from './cluster-link.js'
import { BackupError } from './errors.js'
import type { FileKind } from './format.js'

export interface RepetitionRules {
  /** Fails if this command may no longer write. */
  readonly confirm?: () => Promise<unknown>
  /** No client can write or delete the keys, and the stores refuse a command that has lost the restore. */
  readonly isClosed?: boolean | undefined
}

/** How long a GC barrier outlasts the request that it was set for. A command that fails leaves it, because that request may still run. */
const barrierSlackMs = 600_000

export class IngestAttempts {
  readonly #link: ClusterLink
  readonly #rules: RepetitionRules
  /** A repeated version has its old commit timestamp, so later versions hide it. But a Delete does that only until GC collects it. */
  readonly #canUndoDeletes: boolean
  /** Whether an ingest was or may have been applied. */
  #isApplied = false
  /** A timestamp from before the first such ingest, if `#canUndoDeletes`. */
  #sentTs: Ts | undefined
  /** Whether the rows that are still to be sent may have been applied before. */
  #isRepeating = false
  /** The owner of this file's GC barrier, once it has one. */
  #owner: string | undefined

  constructor(link: ClusterLink, kind: FileKind, rules: RepetitionRules = {}) {
    this.#link = link
    this.#rules = rules
    this.#canUndoDeletes = kind === 'put' && rules.isClosed !== true
  }

  /** Has the leader of an engine key ingest a staged file. @throws KarstError, BackupError, PdUnavailableError, PdRefusedError */
  async ingest(key: Uint8Array, fileId: Uint8Array): Promise<void> {
    await this.#prepare(this.#isRepeating)
    const link = this.#link
    // The leader goes on with an ingest that the client has given up, and then refuses a repeated request because the file is used up.
    const patience = { attemptMs, waitMs: link.timeoutMs }
    try {
      await link.call('IngestFiles', 'idempotentWrite', key, context => ({ context, fileIds: [fileId] }), patience)
      this.#isApplied = true
    } catch (error) {
      if (error instanceof KarstError && error.isUndetermined) this.#isApplied = this.#isRepeating = true
      throw error
    }
  }

  /** Call it before each write through the Raft log, which the router repeats on its own. @throws as `ingest` */
  async beforeLogWrite(): Promise<void> {
    await this.#prepare(true)
    this.#isApplied = true
  }

  /** Call it before the file is sent again from its first row. */
  startOver(): void {
    this.#isRepeating = this.#isApplied
  }

  /** Call it after the file's last row. It fails if the GC barrier was lost, as in a long pause of the command. @throws as `ingest` */
  async finish(): Promise<void> {
    if (this.#owner === undefined) return
    await this.#holdGc(
      'Its GC barrier had expired or was dropped, so rows that a client deleted during the restore may have returned',
    )
    await this.#link.pd.dropGcBarrier(this.#owner).catch((error: unknown) => {
      ignore(error, 'it expires')
    })
  }

  async #prepare(mayRepeat: boolean): Promise<void> {
    if (this.#canUndoDeletes && !this.#isApplied) this.#sentTs = await this.#link.pd.tso(1)
    // Even a first attempt repeats the rows of another command, if that one has taken over while this one staged the file.
    if (this.#isRepeating || this.#rules.isClosed !== true) await this.#rules.confirm?.()
    if (this.#canUndoDeletes && mayRepeat)
      await this.#holdGc(
        'They were not sent again, because that could bring back rows that were deleted since. Raise gc.life-time if this happens again',
      )
  }

  /** Sets or renews the barrier. PD refuses it if GC may have collected a Delete from after the first attempt. */
  async #holdGc(consequence: string): Promise<void> {
    const { env, pd, timeoutMs } = this.#link
    const owner = (this.#owner ??= `restore-${toHex(env.random.bytes(6))}`)
    const reason = 'a restore may write the rows of a file again'
    try {
      await pd.setGcBarrier({ owner, ts: this.#sentTs!, ttlMs: timeoutMs + heldIngestMsMax + barrierSlackMs, reason })
    } catch (cause) {
      if (!(cause instanceof PdRefusedError && cause.error.kind === 'BelowSafePoint')) throw cause
      throw new BackupError(
        'TargetMismatch',
        `the rows of a file may have been ingested, and the GC safe point ${cause.error.safeTs} has passed that attempt. ${consequence}`,
        { cause },
      )
    }
  }
}
