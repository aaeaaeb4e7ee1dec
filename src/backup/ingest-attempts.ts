/** Sends the ingests of one file, and decides whether its rows may be written again. See docs/design/ingest.md#repeated-ingests. */
import { KarstError } from '../client/errors.js'
import { physicalOf } from '../common/ids.js'
import { attemptMs } from './cluster-link.js'
import type { ClusterLink } from './cluster-link.js'
import { BackupError } from './errors.js'
import type { FileKind } from './format.js'

export interface RepetitionRules {
  /** Fails if this command may no longer write. */
  readonly confirm?: () => Promise<unknown>
  /** No client can write or delete the keys. */
  readonly isClosed?: boolean | undefined
}

export class IngestAttempts {
  readonly #link: ClusterLink
  readonly #kind: FileKind
  readonly #rules: RepetitionRules
  /** When the first ingest was sent that was or may have been applied. */
  #appliedMs: number | undefined
  /** Whether the rows that are still to be sent may have been applied before. */
  #isRepeating = false

  constructor(link: ClusterLink, kind: FileKind, rules: RepetitionRules = {}) {
    this.#link = link
    this.#kind = kind
    this.#rules = rules
  }

  /** Has the leader of an engine key ingest a staged file. @throws KarstError, and as `checkRepetition` */
  async ingest(key: Uint8Array, fileId: Uint8Array): Promise<void> {
    await this.checkRepetition()
    const link = this.#link
    const sentMs = link.router.nowMs
    // The leader goes on with an ingest that the client has given up, and then refuses a repeated request because the file is used up.
    const patience = { attemptMs, waitMs: link.timeoutMs }
    try {
      await link.call('IngestFiles', 'idempotentWrite', key, context => ({ context, fileIds: [fileId] }), patience)
      this.#appliedMs ??= sentMs
    } catch (error) {
      if (error instanceof KarstError && error.isUndetermined) {
        this.#appliedMs ??= sentMs
        this.#isRepeating = true
      }
      throw error
    }
  }

  /** Call it before the file is sent again from its first row. */
  startOver(): void {
    this.#isRepeating = this.#appliedMs !== undefined
  }

  /**
   * Fails if writing the rows again could undo what has happened since they were first sent. A repeated version has its old commit
   * timestamp, so later versions hide it. But a Delete does that only until GC collects it.
   * @throws BackupError, PdUnavailableError, PdRefusedError
   */
  async checkRepetition(): Promise<void> {
    if (!this.#isRepeating) return
    await this.#rules.confirm?.()
    if (this.#kind !== 'put' || this.#rules.isClosed === true) return
    const { pd, router } = this.#link
    const { safePoint, now } = await pd.getGcStatus()
    if (physicalOf(safePoint) < physicalOf(now) - (router.nowMs - this.#appliedMs!)) return
    throw new BackupError(
      'TargetMismatch',
      `the rows of a file may have been ingested, and the GC safe point ${safePoint} has passed that attempt. They were not sent ` +
        'again, because that could bring back rows that were deleted since. Raise gc.life-time if this happens again',
    )
  }
}
