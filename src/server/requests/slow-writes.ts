import type { Clock } from '../../common/env.js'
import type { RegionId } from '../../common/ids.js'
import type { RpcHandler } from '../../transport/api.js'
import type { RequestContext, RpcName } from '../../wire/messages.js'

/** Longer than replication takes between distant zones. */
const writeMsMax = 500
/** Beyond this number, the regions whose last write was slow are forgotten. */
const slowRegionsMax = 1_024

/**
 * Finds the regions whose writes take long after they have been admitted. A write's handler is only the first part of its work. If a
 * store admitted writes faster than it replicates and applies them, they would queue there without a time limit, and all would be late.
 * A region's writes finish in order, so timing one at a time is enough. Lock requests are not timed: they may wait for other locks.
 */
export class SlowWrites {
  readonly #clock: Clock
  readonly #isWanted: () => boolean
  /** When each region's timed write was admitted. */
  readonly #sinceMs = new Map<RegionId, number>()
  /** When a region's last slow write finished. */
  readonly #slowAtMs = new Map<RegionId, number>()

  /** @param isWanted  writes are timed only while this holds */
  constructor(clock: Clock, isWanted: () => boolean) {
    this.#clock = clock
    this.#isWanted = isWanted
  }

  timed(handler: RpcHandler<RpcName>): RpcHandler<RpcName> {
    return (request, respond, rpc) => {
      if (!this.#isWanted()) return handler(request, respond, rpc)
      const { regionId } = (request as { readonly context: RequestContext }).context
      if (this.#sinceMs.has(regionId)) return handler(request, respond, rpc)
      this.#sinceMs.set(regionId, this.#clock.monotonicMs())
      const finish: typeof respond = result => {
        if (this.isSlow(regionId)) {
          if (this.#slowAtMs.size >= slowRegionsMax) this.#slowAtMs.clear()
          this.#slowAtMs.set(regionId, this.#clock.monotonicMs())
        }
        this.#sinceMs.delete(regionId)
        respond(result)
      }
      handler(request, finish, rpc)
    }
  }

  isSlow(regionId: RegionId): boolean {
    const sinceMs = this.#sinceMs.size === 0 ? undefined : this.#sinceMs.get(regionId)
    return sinceMs !== undefined && this.#clock.monotonicMs() - sinceMs > writeMsMax
  }

  /** Like `isSlow`, but it also holds after a slow write, until the next one could prove slow. */
  hasBeenSlow(regionId: RegionId): boolean {
    const atMs = this.#slowAtMs.size === 0 ? undefined : this.#slowAtMs.get(regionId)
    if (atMs === undefined) return this.isSlow(regionId)
    if (this.#clock.monotonicMs() - atMs <= writeMsMax) return true
    this.#slowAtMs.delete(regionId)
    return this.isSlow(regionId)
  }
}
