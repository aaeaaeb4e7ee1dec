/** Splitting and scattering. Splits are sent directly to the region's leader, whose response shows whether they happened. */
import { validateBoundary } from '../../common/keys/boundary.js'
import { errorText } from '../../common/error-text.js'
import { regionId, type RegionId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { keyBytes, keyText } from '../../pd/core/key-text.js'
import type { RegionRecord } from '../../pd/core/regions/region-record.js'
import { placeOf } from '../../pd/core/schedule/moves.js'
import { scatterQueueMax } from '../../pd/core/schedule/scatterer.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { protocolVersion } from '../../wire/messages.js'
import type { Call, Handler } from './call.js'
import { ApiError, invalid } from '../../common/http/api-error.js'
import type { Input } from '../../common/http/input.js'
import { storeRef } from '../../transport/api.js'

const timeoutMs = 10_000
const pauseMs = 100

/** @returns engine keys as text, ascending */
export function splitKeys(call: Call, input: Input): readonly string[] {
  const keys = input.list(call.leader.config.splitCountMax).map(one => {
    const key = call.keys.engineKey(one.hex())
    const mistake = validateBoundary(key) ?? call.leader.validateKey(key)
    if (mistake !== undefined) throw invalid(`cannot split at ${one.name}: ${mistake}`)
    return keyText(key)
  })
  if (keys.length === 0) throw input.wrong('a list of at least one key')
  return [...new Set(keys)].sort()
}

/**
 * @param keys  if empty, the region is split roughly in half
 * @returns the parts, or an error if a retry may succeed
 * @throws ApiError if it cannot
 */
export async function splitRegion(
  call: Call,
  region: RegionRecord,
  keys: readonly string[],
): Promise<readonly Region[] | ApiError> {
  const {
    node: { env, state, clusterId },
  } = call
  const later = (reason: string): ApiError =>
    new ApiError('Unavailable', `region ${region.regionId} cannot be split yet: ${reason}`)
  const store = region.leader && state.stores.get(region.leader.storeId)
  if (store === undefined) return later('it has no leader')
  const channel = openChannel({
    env,
    address: store.address,
    hello: () => ({ protocolVersion, clusterId, role: 'client', nodeId: 0 }),
  })
  channel.expects = storeRef(store.storeId)
  const context = { ...placeOf(region), peerId: region.leaderId, timeoutMs }
  const response = await channel.call(
    'SplitRegion',
    { context, keys: keys.map(keyBytes) },
    { timeoutMs, countsLookUp: true },
  )
  channel.close()
  if (!response.answered) return later(response.failure.reason)
  if (response.result.ok) return response.result.value.regions
  const { error } = response.result
  if (error.kind === 'InvalidArgument' || error.kind === 'KeyNotInRegion') throw invalid(errorText(error))
  return later(errorText(error))
}

export const split: Handler = async call => {
  const keys = splitKeys(call, call.body.field('split_keys'))
  const { clock } = call.host.env
  const untilMs = clock.monotonicMs() + timeoutMs
  for (; ; await call.sleep(pauseMs)) {
    const regions = keys.map(key => call.tree.byKey(keyBytes(key)))
    const ids = regions.flatMap((region, at) =>
      region !== undefined && region.start === keys[at] ? region.regionId : [],
    )
    if (ids.length === keys.length || clock.monotonicMs() >= untilMs) {
      return { 'processed-percentage': Math.floor((100 * ids.length) / keys.length), 'regions-id': ids }
    }
    for (const region of new Set(regions.filter(one => one !== undefined))) {
      const inside = keys.filter(key => key !== region.start && region.contains(key))
      if (inside.length > 0 && clock.monotonicMs() < untilMs) await splitRegion(call, region, inside)
    }
  }
}

function regionsToScatter({ body, keys, tree }: Call): readonly RegionId[] {
  if (!body.field('start_key').isGiven)
    return body
      .field('regions_id')
      .list(scatterQueueMax)
      .map(id => regionId(id.id()))
  const { start, end } = keys.range(body.field('start_key').hex(), body.field('end_key').hex())
  return tree.scan(keyBytes(start), keyBytes(end), scatterQueueMax + 1).map(region => region.regionId)
}

export const scatter: Handler = async call => {
  const regionIds = regionsToScatter(call)
  const shown = regionIds.filter(id => call.showsRegion(id))
  // A request that a follower has forwarded carries only its sender's role, so all read-write certificates share one quota.
  const holder = call.request.trust === 'read-write' ? 'HTTP' : undefined
  const { refused } = await call.rpc('ScatterRegions', {
    regionIds: shown,
    group: call.body.field('group').or('').text(),
    holder,
  })
  const failed = refused.length + regionIds.length - shown.length
  return { 'processed-percentage': Math.floor(100 - (100 * failed) / Math.max(1, regionIds.length)) }
}
