import { assert } from '../../common/assert.js'
import type { LogIndex } from '../../common/ids.js'

/** Steady replication stores the commit index once it has advanced by this much. A restart replays entries only up to the stored one. */
const unsavedCommitsMax = 16

/**
 * How far a replica's stored Raft state lags behind its Raft node: the appends that are not synced yet, and the commit index,
 * which is written lazily. An index is *proven* once a durable HardState says that it is committed.
 */
export class LogProgress {
  #syncsPending = 0
  #isCommitUnsaved = false
  /** The commit index that steady replication last wrote. */
  #steadyCommit = 0
  #provenIndex: LogIndex
  #isProving = false

  constructor(storedCommit: LogIndex) {
    this.#provenIndex = storedCommit
  }

  /** Whether an append is not synced yet. Raft's later responses must then wait for it. */
  get isSyncing(): boolean {
    return this.#syncsPending > 0
  }

  beginSync(): void {
    this.#syncsPending++
  }

  endSync(): void {
    // A count that is too low would let a vote or an acknowledgement leave before its write is durable.
    assert(this.#syncsPending > 0, 'a log sync ends only after it has begun')
    this.#syncsPending--
  }

  /** Whether the commit index has advanced since it was last written. */
  get isCommitUnsaved(): boolean {
    return this.#isCommitUnsaved
  }

  onCommitAdvanced(): void {
    this.#isCommitUnsaved = true
  }

  onCommitSaved(): void {
    this.#isCommitUnsaved = false
  }

  /** @returns whether a steady append must include the HardState. If so, the commit index counts as written. */
  takeSteadySave(committed: LogIndex): boolean {
    if (committed - this.#steadyCommit < unsavedCommitsMax) return false
    this.#steadyCommit = committed
    this.#isCommitUnsaved = false
    return true
  }

  isProven(index: LogIndex): boolean {
    return this.#provenIndex >= index
  }
  /** Whether a synced write of the commit index is in progress. */
  get isProving(): boolean {
    return this.#isProving
  }

  /** @param isPartial  the write has a lower commit index than the Raft node */
  beginProof(isPartial: boolean): void {
    this.#isCommitUnsaved = isPartial
    this.#isProving = true
  }

  endProof(commit: LogIndex): void {
    if (commit > this.#provenIndex) this.#provenIndex = commit
    this.#isProving = false
  }

  /** A merge has durably stored the commit index of the source that it claimed. */
  onProvenByMerge(commit: LogIndex): void {
    this.#provenIndex = commit
  }
}
