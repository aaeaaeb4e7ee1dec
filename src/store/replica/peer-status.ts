/**
 * The three state machines of a replica. Each state is a private string, so a replica pays for no extra objects, and only
 * the transitions below can change it. A transition asserts the state that it comes from, unless every state is allowed.
 * invariants.ts has the rules that hold between them.
 */
import { assert } from '../../common/assert.js'
import type { RegionId } from '../../common/ids.js'
import type { LeaderPromises } from './promises/leader-promises.js'

/**
 * What controls the replica's log and rows.
 *
 *   installing ◄──► running ──► claimed        running or claimed ──► removed
 *
 * - `running`: its Raft node does. The replica may still be uninitialized, which means that it has no region yet.
 * - `installing`: a Raft snapshot is replacing the rows (SnapshotInstaller). They are incomplete, so nothing may read them.
 *   Raft still runs, but its log writes wait, because the installation ends by resetting the log.
 * - `claimed`: a CommitMerge of the target region has claimed this source (Merges). The remaining entries are known and are
 *   written to the log directly, so the Raft node is out of date and must never run again.
 * - `removed`: the store no longer has this peer (Lifecycle). The state exists for the callbacks that still refer to it.
 */
export type LifecycleStatus = 'running' | 'installing' | 'claimed' | 'removed'

/**
 * What a merge source knows beyond its log. That a PrepareMerge was applied is replicated state: see `Peer.isMerging`.
 *
 * - `none`: nothing.
 * - `freezing`: as the leader, it holds back proposals so that all replicas get the whole log. This lasts until its
 *   PrepareMerge has an outcome, even if it loses the leadership.
 * - `merged`: another store reported that the region was merged (StalePeers). The replica stays while the local target may
 *   need its rows, but a Raft snapshot may replace it. This is never undone.
 * - `mergedWhileFreezing`: both. The report can reach a deposed leader before its proposal times out.
 */
export type MergeStatus = 'none' | 'freezing' | 'merged' | 'mergedWhileFreezing'

/**
 * Whether the replica's rows can be read (Quarantine). The Raft log is intact in every state, so the replica keeps voting.
 *
 *   intact ──► damaged ──► stuck        intact ──► stuck        a Raft snapshot makes any of them intact
 *
 * - `intact`: no damage is known.
 * - `damaged`: some rows are unreadable. The replica serves the others, and reports the damage so that PD replaces it.
 * - `stuck`: a committed entry needs unreadable rows. The replica applies nothing more, and accepts no request that needs that.
 */
export type HealthStatus = 'intact' | 'damaged' | 'stuck'

/** The base class of Peer, which holds its states and answers the questions about them. */
export abstract class PeerStatus {
  abstract readonly regionId: RegionId
  #lifecycle: LifecycleStatus = 'running'
  #merge: MergeStatus = 'none'
  #health: HealthStatus = 'intact'
  #promises: LeaderPromises | undefined

  /** All three states, for error messages. */
  get statusText(): string {
    return `${this.#lifecycle}, merge ${this.#merge}, ${this.#health}`
  }

  #assertMay(transition: string, isAllowed: boolean): void {
    assert(isAllowed, () => `region ${this.regionId}: a peer cannot ${transition} when it is ${this.statusText}`)
  }

  // --- lifecycle ----------------------------------------------------------------------------------------------------

  get isRunning(): boolean {
    return this.#lifecycle === 'running'
  }
  get isInstalling(): boolean {
    return this.#lifecycle === 'installing'
  }
  get isClaimed(): boolean {
    return this.#lifecycle === 'claimed'
  }
  get isRemoved(): boolean {
    return this.#lifecycle === 'removed'
  }
  /** Whether the Raft node gets messages, ticks and turns. */
  get runsRaft(): boolean {
    return this.#lifecycle === 'running' || this.#lifecycle === 'installing'
  }
  /** Whether the replica's rows, if it has any, are neither being replaced nor deleted. */
  get hasRowsInPlace(): boolean {
    return this.#lifecycle === 'running' || this.#lifecycle === 'claimed'
  }

  beginInstall(): void {
    this.#assertMay('begin to install a snapshot', this.isRunning)
    this.#lifecycle = 'installing'
  }

  endInstall(): void {
    this.#assertMay('finish installing a snapshot', this.isInstalling)
    this.#lifecycle = 'running'
  }

  claimForMerge(): void {
    this.#assertMay('be claimed by a merge', this.isRunning)
    this.#lifecycle = 'claimed'
    this.releasePromises()
  }

  /** An installation cannot be cancelled, so `Lifecycle.destroy` waits for it. */
  markRemoved(): void {
    this.#assertMay('be removed', this.hasRowsInPlace)
    this.#lifecycle = 'removed'
    this.releasePromises()
  }

  // --- merge --------------------------------------------------------------------------------------------------------

  get isFreezing(): boolean {
    return this.#merge === 'freezing' || this.#merge === 'mergedWhileFreezing'
  }
  get isReportedMerged(): boolean {
    return this.#merge === 'merged' || this.#merge === 'mergedWhileFreezing'
  }
  /** Whether the replica is removed, or will be because its region was merged. */
  get isObsolete(): boolean {
    return !this.runsRaft || this.isReportedMerged
  }

  /** Allowed in every state: PD may repeat its operator while an earlier attempt is freezing the region. */
  beginFreeze(): void {
    this.#merge = this.isReportedMerged ? 'mergedWhileFreezing' : 'freezing'
  }

  /** Allowed in every state: each replica calls it when it applies a PrepareMerge or RollbackMerge. */
  endFreeze(): void {
    this.#merge = this.isReportedMerged ? 'merged' : 'none'
  }

  /** Allowed in every state: the report is a message from another store. */
  markReportedMerged(): void {
    this.#merge = this.isFreezing ? 'mergedWhileFreezing' : 'merged'
  }

  // --- health -------------------------------------------------------------------------------------------------------

  /** Whether some rows are unreadable. This includes a replica that is stuck. */
  get isDamaged(): boolean {
    return this.#health !== 'intact'
  }
  get isStuck(): boolean {
    return this.#health === 'stuck'
  }

  markDamaged(): void {
    this.#assertMay('become damaged', !this.isDamaged)
    this.#health = 'damaged'
  }

  markStuck(): void {
    this.#assertMay('become stuck', !this.isStuck)
    this.#health = 'stuck'
  }

  /** Allowed in every state: a Raft snapshot has replaced all rows. */
  markIntact(): void {
    this.#health = 'intact'
  }

  // --- promises -----------------------------------------------------------------------------------------------------

  /** Set on a leader that uses leases between stores. */
  get promises(): LeaderPromises | undefined {
    return this.#promises
  }

  usePromises(promises: LeaderPromises): void {
    this.releasePromises()
    this.#promises = promises
  }

  /** Allowed in every state. It must follow every end of a leadership, because the followers elect no other leader before. */
  releasePromises(): void {
    this.#promises?.release()
    this.#promises = undefined
  }
}
