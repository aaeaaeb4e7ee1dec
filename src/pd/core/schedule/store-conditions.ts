import { Backoffs } from '../../../common/flow/backoffs.js'
import type { StoreId } from '../../../common/ids.js'
import type { ConditionKind } from '../../../meta/conditions.js'
import { keepsVote } from '../../../common/cluster/region.js'
import type { StoreMeta } from '../../../wire/messages.js'
import type { StoreLoad } from '../../../wire/schedule-messages.js'
import type { Nodes } from '../stores/nodes.js'
import type { RegionRecord } from '../regions/region-record.js'
import type { RegionTree } from '../regions/region-tree.js'
import type { StoreLiveness } from '../stores/store-liveness.js'
import { isLowSpace, noSpaceKnown, type SpaceConfig } from '../stores/store-space.js'
import { leaderBarAmong, verdictsOf, type StoreFacts, type StoreVerdict } from '../stores/store-verdict.js'
import { evictionOf } from './scheduler-names.js'
import type { SchedulingState } from './scheduling-state.js'
import { SlowStores } from './slow-stores.js'
import { TransferRefusals } from './transfer-refusals.js'

export interface ConditionsPort {
  readonly config: SpaceConfig & { readonly slowRecoveryMs: number }
  readonly tree: RegionTree
  readonly liveness: StoreLiveness
  readonly nowMs: () => number
  readonly state: () => {
    /** Counts the changes of the other fields. */
    readonly changes: number
    readonly stores: ReadonlyMap<StoreId, StoreMeta>
    readonly nodes: Nodes
    readonly scheduling: SchedulingState
  }
}

const targetWaitMs = { min: 10_000, max: 600_000 }
/** What depends only on time or on region counts may be this old in a verdict. */
const verdictAgeMsMax = 100

const unknownStore: StoreVerdict = {
  conditions: [],
  absence: 'PD does not know the store',
  leaderBar: undefined,
  replicaBar: undefined,
  trouble: undefined,
  handicap: Infinity,
  isOutranked: true,
  slowScore: 0,
}

/** Gathers the facts for the stores' verdicts (../stores/store-verdict.ts), and keeps the verdicts until a fact changes. */
export class StoreConditions {
  readonly slow: SlowStores
  readonly refusals = new TransferRefusals()
  /**
   * The stores that schedulers send no replicas to for now, because a region's leader could not reach them.
   * Failures do not expire, because a retry may take longer to fail than the longest wait.
   */
  readonly failedTargets = new Backoffs<StoreId>(targetWaitMs.min, targetWaitMs.max)
  readonly #port: ConditionsPort
  readonly #doubts = new Map<StoreId, string>()
  /** What mattered in each store's last heartbeat. */
  readonly #signatures = new Map<StoreId, string>()
  #cached: { verdicts: ReadonlyMap<StoreId, StoreVerdict>; atMs: number; changes: number } | undefined
  readonly #barred = new WeakMap<ReadonlyMap<StoreId, StoreVerdict>, readonly StoreId[]>()

  constructor(port: ConditionsPort) {
    this.#port = port
    this.slow = new SlowStores(port.config.slowRecoveryMs, () => port.state().nodes)
  }

  /** Computes the verdicts anew. */
  refresh(): ReadonlyMap<StoreId, StoreVerdict> {
    const [{ changes, stores }, atMs] = [this.#port.state(), this.#port.nowMs()]
    const slowNode = this.#slowNode
    const verdicts = verdictsOf([...stores.values()].map(meta => this.#factsOf(meta, slowNode, atMs)))
    this.#cached = { verdicts, atMs, changes }
    return verdicts
  }

  get #verdicts(): ReadonlyMap<StoreId, StoreVerdict> {
    const cached = this.#cached
    const isCurrent =
      cached?.changes === this.#port.state().changes && this.#port.nowMs() - cached.atMs < verdictAgeMsMax
    return isCurrent ? cached.verdicts : this.refresh()
  }

  get #slowNode(): readonly StoreId[] {
    const { scheduling, nodes } = this.#port.state()
    return scheduling.slowStore === undefined ? [] : nodes.storesWith(scheduling.slowStore)
  }

  #factsOf(meta: StoreMeta, slowNode: readonly StoreId[], nowMs: number): StoreFacts {
    const { liveness, tree, config, state } = this.#port
    const [{ nodes, scheduling }, id] = [state(), meta.storeId]
    const stats = liveness.statsOf(id)
    return {
      meta,
      stats,
      liveness: liveness.of(id, nowMs),
      silentMs: liveness.silentMs(id, nowMs),
      isLowSpace: isLowSpace(nodes.spaceOf(id, stats ?? noSpaceKnown), tree.countsOf(id).regions, config),
      clockAheadMs: liveness.clockAheadMs(id),
      score: this.slow.scoreOf(id),
      isSlower: this.slow.isConfirmed(id),
      evictsSlow: scheduling.isOn('evict-slow-store'),
      slowStore: slowNode.includes(id) ? scheduling.slowStore : undefined,
      isEvicted: scheduling.isOn(evictionOf(id)),
    }
  }

  of(store: StoreId): StoreVerdict {
    return this.#verdicts.get(store) ?? unknownStore
  }
  has(store: StoreId, kind: ConditionKind): boolean {
    return this.of(store).conditions.some(one => one.kind === kind)
  }

  /** Why the store should not lead this region. A slow store may, if none of the other voters is better. */
  leaderBarIn(region: RegionRecord, store: StoreId): string | undefined {
    const verdict = this.of(store)
    if (verdict.leaderBar === undefined) return undefined
    const voters = region.peers().filter(keepsVote)
    return leaderBarAmong(
      verdict,
      voters.map(peer => this.of(peer.storeId)),
    )
  }

  /** The stores that should receive no leaders, except tombstones. Every store heartbeat asks for them. */
  get barredFromLeading(): readonly StoreId[] {
    const [verdicts, { stores }] = [this.#verdicts, this.#port.state()]
    const barred =
      this.#barred.get(verdicts) ??
      [...verdicts].flatMap(([id, { leaderBar }]) =>
        leaderBar === undefined || stores.get(id)?.state === 'tombstone' ? [] : id,
      )
    this.#barred.set(verdicts, barred)
    return barred
  }

  get stopping(): readonly StoreId[] {
    return [...this.#verdicts.keys()].filter(store => this.#signatures.has(store) && this.has(store, 'stopping'))
  }
  /** The stores that evict-slow-store moves leaders off. */
  get evictedAsSlow(): readonly StoreId[] {
    return this.#slowNode.filter(store => this.of(store).leaderBar !== undefined)
  }

  /** Call it after `liveness` has recorded the heartbeat. */
  onHeartbeat(store: StoreId, load: StoreLoad | undefined, nowMs: number): void {
    this.#doubts.delete(store)
    if (load !== undefined) this.slow.onHeartbeat(store, load, nowMs)
    const { isDiskFull, conditions = [] } = this.#port.liveness.statsOf(store)!
    const signature = [isDiskFull, load?.isStopping, this.slow.isSlow(store), ...conditions.map(one => one.kind)].join()
    const wasAbsent = this.#cached?.verdicts.get(store)?.absence !== undefined
    if (wasAbsent || signature !== this.#signatures.get(store)) this.#cached = undefined
    this.#signatures.set(store, signature)
  }

  /** Marks a store as suspect until its next heartbeat. A dead store looks alive for a while, and emptier than all the others. */
  doubt(store: StoreId, sign: string): void {
    this.#doubts.set(store, `store ${store} ${sign} and has sent no heartbeat since`)
  }
  suspicionOf(store: StoreId): string | undefined {
    return this.#doubts.get(store)
  }

  isGranted(store: StoreId): boolean {
    return this.#port.state().scheduling.isOn(`grant-leader-${store}`)
  }

  forget(store: StoreId): void {
    this.#signatures.delete(store)
    this.#doubts.delete(store)
    this.slow.forget(store)
    this.refusals.forget(store)
    this.failedTargets.succeeded(store)
  }
}
