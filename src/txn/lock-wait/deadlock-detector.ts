import type { Clock } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { err, ok, type Result } from '../../common/result.js'
import type { RegionObserver } from '../../store/api.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { WaitGraph } from './deadlock.js'

/** A store with waiters reports several times a second (wait-reports.ts). The waits of a store that is silent for longer are dropped. */
const silentMsMax = 2_000
/** The limit for the whole cluster. Further waits are not checked for deadlocks, and end by their timeout. */
const waitsMax = 1 << 20

/**
 * Detects deadlocks across the cluster. It runs on the one store that leads the first region. All of its state can be rebuilt:
 * a new detector starts with an empty graph, and rejects a store's incremental reports until that store has sent a full one.
 */
export class DeadlockDetector implements RegionObserver {
  readonly #clock: Clock
  readonly #isGranted: (key: Uint8Array) => boolean
  #graph: WaitGraph
  #firstRegion: RegionId | undefined
  /** The stores that have sent a full report, with the time of their last report. */
  readonly #reportedAtMs = new Map<StoreId, number>()

  constructor(clock: Clock, isGranted: (key: Uint8Array) => boolean = () => false) {
    this.#clock = clock
    this.#isGranted = isGranted
    this.#graph = new WaitGraph(isGranted)
  }

  /** The first region, if this store leads it and so is the detector. */
  get firstRegion(): RegionId | undefined {
    return this.#firstRegion
  }

  onLeading({ regionId, startKey }: Region): void {
    if (startKey.length === 0) this.#begin(regionId)
  }
  onFollowing(regionId: RegionId): void {
    if (regionId === this.#firstRegion) this.#begin(undefined)
  }
  /** After a split, the parent's id belongs to the rightmost part, which is no longer the first region. */
  onSplit(regions: readonly Region[]): void {
    if (regions.at(-1)?.regionId === this.#firstRegion) this.#begin(undefined)
  }

  #begin(firstRegion: RegionId | undefined): void {
    this.#firstRegion = firstRegion
    this.#graph = new WaitGraph(this.#isGranted)
    this.#reportedAtMs.clear()
  }

  report(
    { regionId, isAll, began, ended }: Requests['ReportWaits'],
    storeId: StoreId,
  ): Result<Responses['ReportWaits'], ServerError> {
    if (this.#firstRegion === undefined || regionId !== this.#firstRegion)
      return err({ kind: 'NotLeader', regionId, leader: undefined })
    this.#forgetSilent()
    if (isAll) this.#graph.forget(storeId)
    else if (!this.#reportedAtMs.has(storeId)) return err({ kind: 'StaleCommand' })
    this.#reportedAtMs.set(storeId, this.#clock.monotonicMs())
    for (const wait of ended) this.#graph.remove(wait, storeId)
    const deadlocks: Responses['ReportWaits']['deadlocks'][number][] = []
    for (let at = 0; at < began.length && this.#graph.size < waitsMax; at++) {
      const chain = this.#graph.add(began[at]!, storeId)
      if (chain !== undefined) deadlocks.push({ at, chain })
    }
    return ok({ deadlocks })
  }

  #forgetSilent(): void {
    const sinceMs = this.#clock.monotonicMs() - silentMsMax
    for (const [storeId, reportedAtMs] of this.#reportedAtMs) {
      if (reportedAtMs >= sinceMs) continue
      this.#reportedAtMs.delete(storeId)
      this.#graph.forget(storeId)
    }
  }
}
