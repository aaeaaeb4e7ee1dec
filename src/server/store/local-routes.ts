import { wholeRegion } from '../../common/keys/request-range.js'
import { ok } from '../../common/result.js'
import type { Region } from '../../common/cluster/region.js'
import { peerId } from '../../common/ids.js'
import type { StoreApi } from '../../store/api.js'
import { handlersOf } from '../../transport/api.js'
import type { RouteAnswer } from '../../wire/messages.js'

/** PD's route lookups, served from the store's own replicas, for stale reads in a zone that cannot reach PD. */
export function localRoutes(store: StoreApi) {
  const routeOf = (region: Region | undefined): RouteAnswer => {
    const found =
      region &&
      store.leaderOf({ regionId: region.regionId, epoch: region.epoch, peerId: peerId(0), timeoutMs: 0 }, wholeRegion)
    const leader = found?.ok === true ? found.value : undefined
    return { route: region && { region, leader }, heardStoreId: 0, heardMsAgo: 0 }
  }
  return handlersOf({
    GetRegion: ({ key }, respond) => {
      respond(ok(routeOf(store.regionAt(key))))
    },
    GetPreviousRegion: ({ key }, respond) => {
      respond(ok(routeOf(store.regionBefore(key))))
    },
  })
}
