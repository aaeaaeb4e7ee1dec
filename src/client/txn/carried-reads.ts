/** Puts the reads of a serializable transaction into its prewrite, so that it can commit in one phase (docs/design/serializable.md). */
import type { KeyRange } from '../../common/keys/key-range.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import { carriedRegionsMax } from '../../wire/messages.js'
import type { CarriedReads, ReadRegion } from '../../wire/txn-messages.js'
import { RangeQueue } from '../routing/range-queue.js'
import type { Route } from '../routing/route.js'
import type { Router } from '../routing/router.js'
import { engineRangeOf, partRangesMax, type ReadsToCheck } from './read-check.js'

/** What a prewrite may carry. The leader holds the latches of the written keys while it checks. */
const carriedMax = { keys: 1_024, ranges: partRangesMax, bytes: 64 << 10 }

interface Counts {
  keys: number
  ranges: number
}

/** Undefined unless the reads are few, the leaders of their regions are known, and the written keys lie in one region. */
export function carriedReads(
  router: Router,
  { readTs, keys, ranges }: ReadsToCheck,
  written: readonly { readonly key: Uint8Array }[],
): CarriedReads | undefined {
  if (keys.length > carriedMax.keys || ranges.length > carriedMax.ranges) return undefined
  const own = routeOf(router, engineKeyOf(written[0]!.key))
  if (own === undefined || !written.every(({ key }) => own.holds(key))) return undefined
  const counts = new Map<Route, Counts>()
  let route: Route | undefined = own
  for (const key of keys) {
    if (!route.holds(key)) route = routeOf(router, engineKeyOf(key))
    if (route === undefined) return undefined
    countsOf(counts, route).keys++
  }
  const readBounds = boundsOf(router, ranges, counts)
  if (readBounds === undefined || counts.size > carriedRegionsMax) return undefined
  if ([...keys, ...readBounds].reduce((sum, key) => sum + key.length, 0) > carriedMax.bytes) return undefined
  if (counts.size === 1 && counts.has(own)) return { readTs, readKeys: keys, readBounds }
  const readRegions: ReadRegion[] = []
  const sorted = [...counts].sort(([left], [right]) => (left.start < right.start ? -1 : 1))
  for (const [{ regionId, region, leader }, count] of sorted) {
    if (leader === undefined) return undefined
    readRegions.push({ regionId, epoch: region.epoch, peerId: leader.peerId, storeId: leader.storeId, ...count })
  }
  return { readTs, readKeys: keys, readBounds, readRegions }
}

const routeOf = (router: Router, key: Uint8Array): Route | undefined => router.find({ key, isBefore: false })

function countsOf(counts: Map<Route, Counts>, route: Route): Counts {
  if (!counts.has(route)) counts.set(route, { keys: 0, ranges: 0 })
  return counts.get(route)!
}

/** Cuts ranges of wire keys at the boundaries of regions, and counts the parts. @returns their bounds as engine keys */
function boundsOf(router: Router, ranges: readonly KeyRange[], counts: Map<Route, Counts>): Uint8Array[] | undefined {
  const bounds: Uint8Array[] = []
  for (const queue = new RangeQueue(ranges.map(engineRangeOf), false); !queue.isEmpty;) {
    const route = router.find(queue.place)
    if (route === undefined || counts.size > carriedRegionsMax) return undefined
    const part = queue.within(route.region)
    countsOf(counts, route).ranges += part.length
    for (const { start, end } of part) bounds.push(start, end)
    queue.drop(part)
  }
  return bounds
}
