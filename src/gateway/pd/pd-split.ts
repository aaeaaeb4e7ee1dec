import { compareBytes, equalBytes } from '../../common/bytes.js'
import type { Env } from '../../common/env.js'
import type { Region } from '../../common/region.js'
import type { KarstClient } from '../../client/client.js'
import type { RpcChannel } from '../../transport/api.js'
import type { RegionRoute } from '../../wire/messages.js'
import type * as pdpb from '../generated/pdpb.js'
import type { Sent } from '../grpc/proto-codec.js'

interface SplitPlace {
  readonly env: Env
  readonly client: Pick<KarstClient, 'pd'>
  readonly channel: (address: string) => RpcChannel
}

/** Clients wait for three seconds. */
const waitMsMax = 2_500
const pauseMs = 50

/** As many as a store accepts in one SplitRegion request. */
const splitKeysMax = 1_024

/**
 * Sends splits to the leaders, and retries while those move. Keys are engine keys, in any order.
 * @returns the regions that start at the keys, as far as it got in time
 */
export async function splitRegions(place: SplitPlace, asked: readonly Uint8Array[]): Promise<Sent<pdpb.SplitRegionsResponse>> {
  const { env, client: { pd } } = place
  const untilMs = env.clock.monotonicMs() + waitMsMax
  const keys = [...asked].sort(compareBytes).filter((key, at, all) => at === 0 || !equalBytes(key, all[at - 1]!))
  /** Of the first keys, in their order. */
  const regionsId: bigint[] = []
  const take = (regions: readonly Region[]): void => {
    for (const { startKey, regionId } of [...regions].sort((left, right) => compareBytes(left.startKey, right.startKey))) {
      const key = keys[regionsId.length]
      if (key !== undefined && equalBytes(startKey, key)) regionsId.push(BigInt(regionId))
    }
  }
  while (regionsId.length < keys.length && env.clock.monotonicMs() < untilMs) {
    const done = regionsId.length
    const route = await pd.getRegion(keys[done]!)
    if (route !== undefined) {
      const inside = keys.slice(done, done + splitKeysMax).filter(key => isInside(route.region, key))
      const isSplit = equalBytes(route.region.startKey, keys[done]!)
      take(isSplit ? [route.region] : await splitAt(place, route, inside, untilMs - env.clock.monotonicMs()))
    }
    if (regionsId.length === done) await new Promise<void>(resolve => { env.setTimer(pauseMs, resolve) })
  }
  return { finishedPercentage: BigInt(keys.length === 0 ? 100 : Math.floor(100 * regionsId.length / keys.length)), regionsId }
}

const isInside = ({ startKey, endKey }: Region, key: Uint8Array): boolean =>
  compareBytes(key, startKey) > 0 && (endKey.length === 0 || compareBytes(key, endKey) < 0)

async function splitAt(
  { client: { pd }, channel }: SplitPlace, { region, leader }: RegionRoute, keys: readonly Uint8Array[], timeoutMs: number,
): Promise<readonly Region[]> {
  const store = leader && (await pd.getStores()).find(one => one.storeId === leader.storeId)
  if (leader === undefined || store === undefined || timeoutMs <= 0) return []
  const { regionId, epoch } = region
  const context = { regionId, epoch, peerId: leader.peerId, timeoutMs: Math.ceil(timeoutMs) }
  const answer = await channel(store.address).call('SplitRegion', { context, keys }, { timeoutMs: Math.ceil(timeoutMs) })
  return answer.answered && answer.result.ok ? answer.result.value.regions : []
}
