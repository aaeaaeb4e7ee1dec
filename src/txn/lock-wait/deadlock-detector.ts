import type { Clock } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import type { Region } from '../../common/region.js'
import { err, ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import type { RegionObserver } from '../../store/api.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { WaitGraph } from './deadlock.js'

/** A store that waits tells so several times a second (wait-reports.ts). What one that is silent has told is over. */
const silentMsMax = 2_000
/** Of the whole cluster. More are not looked at: they wait until their time is over. */
const waitsMax = 1 << 20

/**
 * Finds deadlocks of the whole cluster, on the store that leads the first region: there is one at a time. It remembers nothing
 * that stores do not tell again: another leader begins with an empty graph, and refuses who has not told it everything.
 */
export class DeadlockDetector implements RegionObserver {
  readonly #clock: Clock
  #graph = new WaitGraph()
  #firstRegion: RegionId | undefined
  /** Whom we have heard everything of, and when last. */
  readonly #heardAtMs = new Map<StoreId, number>()

  constructor(clock: Clock) { this.#clock = clock }

  /** The region that makes this store the detector; undefined: another one is. */
  get firstRegion(): RegionId | undefined { return this.#firstRegion }

  onLeading({ regionId, startKey }: Region): void { if (startKey.length === 0) this.#begin(regionId) }
  onFollowing(regionId: RegionId): void { if (regionId === this.#firstRegion) this.#begin(undefined) }
  /** The old id stays on the right. */
  onSplit(regions: readonly Region[]): void { if (regions.at(-1)?.regionId === this.#firstRegion) this.#begin(undefined) }

  #begin(firstRegion: RegionId | undefined): void {
    this.#firstRegion = firstRegion
    this.#graph = new WaitGraph()
    this.#heardAtMs.clear()
  }

  report({ regionId, isAll, began, ended }: Requests['ReportWaits'], storeId: StoreId): Result<Responses['ReportWaits'], ServerError> {
    if (this.#firstRegion === undefined || regionId !== this.#firstRegion) return err({ kind: 'NotLeader', regionId, leader: undefined })
    this.#forgetSilent()
    if (isAll) this.#graph.forget(storeId)
    else if (!this.#heardAtMs.has(storeId)) return err({ kind: 'StaleCommand' })
    this.#heardAtMs.set(storeId, this.#clock.monotonicMs())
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
    for (const [storeId, heardAtMs] of this.#heardAtMs) {
      if (heardAtMs >= sinceMs) continue
      this.#heardAtMs.delete(storeId)
      this.#graph.forget(storeId)
    }
  }
}
