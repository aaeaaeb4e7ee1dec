import { keepsVote } from '../../common/cluster/region.js'
import type { TextRange } from '../../pd/core/key-text.js'
import { regionViolations } from '../../pd/core/placement.js'
import type { RegionRecord } from '../../pd/core/regions/region-record.js'
import type { Leadership } from '../../pd/leadership.js'
import type { Call, Handler } from './call.js'
import { ApiError, invalid, notFound } from '../../common/http/api-error.js'
import { regionsPage } from './first-release.js'
import { mebibyte, mibOf } from './go-json.js'
import { listRegions, regionJson, walk } from './region-walk.js'

const defaultLimit = 16
/** The limit for responses that are built in memory: rankings, histograms and holes. */
const entriesMax = 1_024

const regionsJson = (call: Call, regions: readonly RegionRecord[]): object => ({
  count: regions.length,
  regions: regions.map(region => regionJson(call, region)),
})

export const all: Handler = call =>
  call.query('key').isGiven || call.query('limit').isGiven ? regionsPage(call) : listRegions(call, {})
export const count: Handler = call => ({ count: call.regionCount })

/** On the standard port an unknown id gets an empty result, as from PD. A 404 would fail TiDB's query of TIKV_REGION_PEERS. */
const orEmpty =
  (empty: object, handler: Handler): Handler =>
  call => {
    try {
      return call.port === 'standard' && call.param('id').value === '0' ? empty : handler(call)
    } catch (error) {
      if (call.port === 'standard' && error instanceof ApiError && error.code === 'NotFound') return empty
      throw error
    }
  }

export const byId = orEmpty({}, call => regionJson(call, call.region()))

export const byKey: Handler = call => {
  const region = call.tree.byKey(call.keys.engineKey(call.key('key')))
  if (region === undefined) throw notFound('PD knows no region for this key; regions/range-holes lists such keys')
  return regionJson(call, region)
}

export const scan: Handler = call => {
  const limit = call.query('limit').or(defaultLimit).integer(-1)
  return listRegions(call, {
    range: call.keys.range(call.key('key'), call.key('end_key')),
    limit: limit > 0 ? limit : Infinity,
  })
}

export const ofStore = orEmpty({ count: 0, regions: [] }, call => {
  const { storeId } = call.store()
  const isWanted = call
    .query('type')
    .or('all')
    .pick<(region: RegionRecord) => boolean>({
      all: region => region.peerOn(storeId) !== undefined,
      leader: region => region.leaderStore === storeId,
      follower: region => region.leaderStore !== storeId && (region.peerOn(storeId)?.role ?? 'learner') !== 'learner',
      learner: region => region.peerOn(storeId)?.role === 'learner',
      pending: region => region.pending.some(id => id === region.peerOn(storeId)?.peerId),
    })
  return listRegions(call, { isWanted })
})

export const siblings: Handler = call =>
  regionsJson(
    call,
    call.tree.neighboursOf(call.region()).filter(one => call.shows(one)),
  )

type Of<T> = (region: RegionRecord, leader: Leadership) => T

export const top =
  (measure: Of<number | undefined>): Handler =>
  async call => {
    const { leader } = call
    const limit = call.query('limit').or(defaultLimit).integer(1, entriesMax)
    let best: { readonly region: RegionRecord; readonly value: number }[] = []
    let bar = -1
    const trim = (): void => {
      best = best.sort((left, right) => right.value - left.value).slice(0, limit)
      bar = best.at(-1)?.value ?? bar
    }
    await walk(call, call.shown, region => {
      const value = measure(region, leader) ?? 0
      if (value > bar && best.push({ region, value }) === 2 * limit) trim()
    })
    trim()
    return regionsJson(
      call,
      best.map(({ region }) => region),
    )
  }

const isEmpty = (region: RegionRecord): boolean => region.approximateBytes <= mebibyte

export const check: Handler = call => {
  const {
    placement: { rules },
    config,
    liveness,
    scheduler,
  } = call.informedLeader()
  const stores = scheduler.storeViews()
  const split = liveness.splitSizes()
  const surplus = (region: RegionRecord): number =>
    region.peerCount - rules.at(region.start).voters - rules.at(region.start).learners
  const isWanted = call.param('kind').pick<(region: RegionRecord) => boolean>({
    'miss-peer': region =>
      surplus(region) < 0 || region.peers().filter(keepsVote).length < rules.at(region.start).voters,
    'extra-peer': region => surplus(region) > 0,
    'pending-peer': region => region.pending.length > 0,
    'down-peer': region =>
      region.down.length > 0 || region.peers().some(peer => stores.get(peer.storeId)?.standing.isResponsive !== true),
    'learner-peer': region => region.hasLearner,
    'offline-peer': region => region.peers().some(peer => stores.get(peer.storeId)?.meta.state === 'offline'),
    'empty-region': isEmpty,
    // Stores report their split size, and by default split a region at 1.5 times that.
    'oversized-region': region =>
      region.approximateBytes > 1.5 * split.bytes || region.approximateKeys > 1.5 * split.keys,
    'undersized-region': ({ approximateBytes: bytes, approximateKeys: keys }) =>
      bytes <= config.maxMergeRegionBytes && keys <= config.maxMergeRegionKeys,
  })
  return listRegions(call, { isWanted })
}

export const histogram =
  (measure: (region: RegionRecord) => number, defaultBound: number): Handler =>
  async call => {
    const bound = call.query('bound').or(defaultBound).integer(1)
    const counts = new Map<number, number>()
    await walk(call, call.shown, region => {
      const start = Math.floor(measure(region) / bound) * bound
      if (counts.set(start, (counts.get(start) ?? 0) + 1).size > entriesMax)
        throw invalid(`more than ${entriesMax} buckets: raise bound`)
    })
    return [...counts]
      .sort(([left], [right]) => left - right)
      .map(([start, count]) => ({ start, end: start + bound - 1, count }))
  }

/** Walks a range. @returns the parts that no region covers, up to about `entriesMax` */
async function holesIn(
  call: Call,
  range: TextRange,
  visit?: (region: RegionRecord) => void,
): Promise<readonly TextRange[]> {
  const found: TextRange[] = []
  let start: string | undefined = range.start
  await walk(call, range, region => {
    if (start !== undefined && start < region.start && found.length < entriesMax)
      found.push({ start, end: region.start })
    start = region.end || undefined
    visit?.(region)
  })
  return start !== undefined && (range.end === '' || start < range.end) ? [...found, { start, end: range.end }] : found
}

export const holes: Handler = async call => (await holesIn(call, call.shown)).map(hole => call.keys.hex(hole))

export const replicated: Handler = async call => {
  const { coordinator, scheduler, config, placement, operators } = call.leader
  const range = call.keys.range(call.query('startKey').or('').hex(), call.query('endKey').or('').hex())
  // An error would fail TiDB's SHOW TABLE REGIONS and SHOW PLACEMENT, which do not retry.
  if (coordinator.unknown() !== undefined) return 'PENDING'
  const stores = scheduler.storeViews()
  let state = 'REPLICATED'
  const unknown = await holesIn(call, range, region => {
    if (state === 'INPROGRESS' || regionViolations(region, stores, config, placement.rules).length === 0) return
    state =
      operators.of(region.regionId) !== undefined || scheduler.learners.has(region.regionId) ? 'INPROGRESS' : 'PENDING'
  })
  return unknown.length > 0 ? 'PENDING' : state
}

class Tally {
  readonly count: Record<number, number> = {}
  readonly size: Record<number, number> = {}
  readonly keys: Record<number, number> = {}

  add(store: number, region: RegionRecord): void {
    this.count[store] = (this.count[store] ?? 0) + 1
    this.size[store] = (this.size[store] ?? 0) + mibOf(region.approximateBytes)
    this.keys[store] = (this.keys[store] ?? 0) + region.approximateKeys
  }
}

export const stats: Handler = async call => {
  const total = { count: 0, empty_count: 0, storage_size: 0, storage_keys: 0 }
  const leaders = new Tally()
  const peers = new Tally()
  await walk(call, call.keys.range(call.key('start_key'), call.key('end_key')), region => {
    total.count++
    total.empty_count += Number(isEmpty(region))
    total.storage_size += mibOf(region.approximateBytes)
    total.storage_keys += region.approximateKeys
    if (region.leaderStore !== undefined) leaders.add(region.leaderStore, region)
    for (let at = 0; at < region.peerCount; at++) peers.add(region.storeAt(at), region)
  })
  return {
    ...total,
    store_leader_count: leaders.count,
    store_leader_size: leaders.size,
    store_leader_keys: leaders.keys,
    store_peer_count: peers.count,
    store_peer_size: peers.size,
    store_peer_keys: peers.keys,
  }
}

export const forget: Handler = call => {
  call.informedLeader().tree.forget(call.region().regionId)
  return 'The region is removed from the cache until its store reports it again.'
}
