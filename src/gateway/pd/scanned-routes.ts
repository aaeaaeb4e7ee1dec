import { compareBytes } from '../../common/encoding/bytes.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import type { RegionRoute } from '../../wire/messages.js'
import { CallError, Status } from '../grpc/call.js'

/** So many routes are held back, because a merge before the next page may replace them. */
const heldMax = 64

/** Joins the pages of a scan, between which regions may split and merge, into a list without overlaps. */
export class ScannedRoutes {
  readonly #unsent: RegionRoute[] = []
  #lastSent: RegionRoute | undefined
  #left: number

  /** @param limit  0 for none */
  constructor(limit: number) {
    this.#left = limit > 0 ? limit : Infinity
  }

  /** How many more regions the limit allows. */
  get left(): number {
    return this.#left
  }
  get unsentCount(): number {
    return this.#unsent.length
  }

  /**
   * Appends a route, which replaces the older ones that it overlaps.
   * @throws CallError, which clients retry, if that would leave a hole or an overlap
   */
  add(route: RegionRoute): void {
    const { startKey } = route.region
    for (;;) {
      const last = this.#unsent.at(-1) ?? this.#lastSent
      if (last === undefined || !isBeforeEnd(startKey, last.region.endKey)) break
      if (last === this.#lastSent || compareBytes(startKey, last.region.startKey) > 0)
        throw new CallError(Status.UNAVAILABLE, `region ${last.region.regionId} changed during the scan: scan again`)
      this.#unsent.pop()
      this.#left++
    }
    this.#unsent.push(route)
    this.#left--
  }

  /** Removes the routes that can be sent while the scan goes on. */
  takeSettled(): readonly RegionRoute[] {
    const taken = this.#unsent.splice(0, this.#unsent.length - heldMax)
    this.#lastSent = taken.at(-1) ?? this.#lastSent
    return taken
  }

  takeRest(): readonly RegionRoute[] {
    return this.#unsent.splice(0)
  }
}
