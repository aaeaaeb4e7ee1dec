import { addressOn } from '../../gateway/keys/key-view.js'
import type { RegionRecord } from '../../pd/core/regions/region-record.js'
import type { Rates } from '../../pd/core/flows.js'
import type { StoreMeta } from '../../wire/messages.js'
import type { Call, Handler } from './call.js'
import { secondsOf } from './go-json.js'
import { byStore, liveStores, stateName, timesOf } from './stores.js'

const measures = {
  read: { bytes: 'readBytes', queries: 'reads' },
  write: { bytes: 'writtenBytes', queries: 'writes' },
} as const
type Kind = keyof typeof measures

interface Hot {
  readonly region: RegionRecord
  readonly bytes: number
  readonly queries: number
}

/** The most hot regions in one response, divided evenly among the stores. */
const hotRegionsMax = 512

/** A store's hottest regions, busiest first. */
function hotOn(call: Call, { storeId }: StoreMeta, kind: Kind): readonly Hot[] {
  const { leader, tree, node } = call
  const { bytes, queries } = measures[kind]
  const busiest = [...leader.flows.busiestOn(storeId)]
    .filter(([id, rates]) => rates[queries] > 0 && call.showsRegion(id))
    .sort(([, left], [, right]) => right[bytes] - left[bytes])
    .slice(0, Math.ceil(hotRegionsMax / node.state.stores.size))
  return busiest.flatMap(([id, rates]) => {
    const region = tree.byId(id)
    return region === undefined ? [] : { region, bytes: rates[bytes], queries: rates[queries] }
  })
}

const sumOf = (hot: readonly Hot[], of: 'bytes' | 'queries'): number => hot.reduce((sum, one) => sum + one[of], 0)

function peersJson(call: Call, { storeId }: StoreMeta, kind: Kind, hot: readonly Hot[]): object {
  const rates = call.leader.flows.ofStore(storeId)
  return {
    store_bytes: rates[measures[kind].bytes],
    store_query: rates[measures[kind].queries],
    total_flow_bytes: sumOf(hot, 'bytes'),
    total_flow_query: sumOf(hot, 'queries'),
    regions_count: hot.length,
    statistics: hot.map(({ region, bytes, queries }) => ({
      store_id: storeId,
      stores: region.peers().map(peer => peer.storeId),
      is_leader: region.leaderStore === storeId,
      is_learner: region.peerOn(storeId)?.role === 'learner',
      region_id: region.regionId,
      flow_bytes: bytes,
      flow_query: queries,
    })),
  }
}

export const regions =
  (kind: Kind): Handler =>
  call => {
    const named = [...new Set(call.queries('store_id').map(id => call.store(id)))]
    const served = byStore(liveStores(call), store => hotOn(call, store, kind))
    const led = byStore(liveStores(call), ({ storeId }) =>
      served[storeId]!.filter(({ region }) => region.leaderStore === storeId),
    )
    // A write reaches every replica, but a read only the one that serves it.
    const written = byStore(liveStores(call), (): Hot[] => [])
    for (const hot of Object.values(led).flat())
      for (const { storeId } of hot.region.peers()) written[storeId]?.push(hot)
    const jsonOf = (hot: typeof served): object =>
      byStore(named.length > 0 ? named : liveStores(call), store =>
        peersJson(call, store, kind, hot[store.storeId] ?? []),
      )
    return { as_peer: jsonOf(kind === 'write' ? written : served), as_leader: jsonOf(led) }
  }

export const stores: Handler = call => {
  const { flows } = call.leader
  const of = (measure: keyof Rates): object =>
    byStore(liveStores(call), ({ storeId }) => flows.ofStore(storeId)[measure])
  return {
    'bytes-write-rate': of('writtenBytes'),
    'bytes-read-rate': of('readBytes'),
    'query-write-rate': of('writes'),
    'query-read-rate': of('reads'),
  }
}

function trendOf(call: Call, store: StoreMeta): object {
  const stats = call.leader.liveness.statsOf(store.storeId)
  const counts = call.tree.countsOf(store.storeId)
  const written = hotOn(call, store, 'write')
  const read = hotOn(call, store, 'read')
  return {
    id: store.storeId,
    address: addressOn(call.port, store),
    state_name: stateName(call, store),
    capacity: stats?.capacityBytes ?? 0,
    available: stats?.availableBytes ?? 0,
    region_count: counts.regions,
    leader_count: counts.leaders,
    ...timesOf(call, store),
    hot_write_flow: sumOf(written, 'bytes'),
    hot_write_region_flows: written.map(hot => hot.bytes),
    hot_read_flow: sumOf(read, 'bytes'),
    hot_read_region_flows: read.map(hot => hot.bytes),
  }
}

export const trend: Handler = call => {
  const {
    leader: {
      coordinator: { moves, nowMs },
    },
    wallMs,
  } = call
  const start = call.query('from').or(0).integer(0)
  return {
    stores: liveStores(call).map(store => trendOf(call, store)),
    history: { start, end: secondsOf(wallMs), entries: moves.since(nowMs - (wallMs - 1_000 * start)) },
  }
}
