import { compareBytes, equalBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { Region } from '../../common/cluster/region.js'
import type { KarstClient } from '../../client/client.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { storeRef, type NodeRef, type RpcChannel } from '../../transport/api.js'
import type { RegionRoute } from '../../wire/messages.js'
import type * as pdpb from '../../kvproto/generated/pdpb.js'

interface SplitPlace {
  readonly env: Env
  readonly client: Pick<KarstClient, 'pd'>
  readonly channel: (address: string, node: NodeRef) => RpcChannel
}

type Split = Pick<pdpb.SplitRegionsResponse, 'finishedPercentage' | 'regionsId'> & {
  readonly refusal: string | undefined
}

/** How long splits are retried: less than the three seconds that clients wait. */
const waitMsMax = 2_500
const pauseMs = 50

/** The most keys that a store accepts in one SplitRegion request. */
const splitKeysMax = 1_024

/**
 * Sends splits to the leaders, and retries while those move. Keys are engine keys, in any order.
 * @returns the regions that start at the keys, as far as it got in time or until a store refused a key
 */
export async function splitRegions(place: SplitPlace, splitKeys: readonly Uint8Array[]): Promise<Split> {
  const {
    env,
    client: { pd },
  } = place
  const untilMs = env.clock.monotonicMs() + waitMsMax
  const keys = [...splitKeys].sort(compareBytes).filter((key, at, all) => at === 0 || !equalBytes(key, all[at - 1]!))
  /** The regions that start at the keys handled so far, in key order. */
  const regionsId: bigint[] = []
  const take = (regions: readonly Region[]): void => {
    for (const { startKey, regionId } of [...regions].sort((left, right) =>
      compareBytes(left.startKey, right.startKey),
    )) {
      const key = keys[regionsId.length]
      if (key !== undefined && equalBytes(startKey, key)) regionsId.push(BigInt(regionId))
    }
  }
  let refusal: string | undefined
  while (refusal === undefined && regionsId.length < keys.length && env.clock.monotonicMs() < untilMs) {
    const done = regionsId.length
    const route = await pd.getRegion(keys[done]!)
    if (route !== undefined) {
      const inside = keys.slice(done, done + splitKeysMax).filter(key => isInside(route.region, key))
      const isSplit = equalBytes(route.region.startKey, keys[done]!)
      const parts = isSplit ? [route.region] : await splitAt(place, route, inside, untilMs - env.clock.monotonicMs())
      if (typeof parts === 'string') refusal = parts
      else take(parts)
    }
    if (regionsId.length === done)
      await new Promise<void>(resolve => {
        env.setTimer(pauseMs, resolve)
      })
  }
  return {
    finishedPercentage: BigInt(keys.length === 0 ? 100 : Math.floor((100 * regionsId.length) / keys.length)),
    regionsId,
    refusal,
  }
}

const isInside = ({ startKey, endKey }: Region, key: Uint8Array): boolean =>
  compareBytes(key, startKey) > 0 && isBeforeEnd(key, endKey)

/** @returns the resulting regions, an empty list if a retry may succeed, or the reason for a permanent failure */
async function splitAt(
  { client: { pd }, channel }: SplitPlace,
  { region, leader }: RegionRoute,
  keys: readonly Uint8Array[],
  timeoutMs: number,
): Promise<readonly Region[] | string> {
  const store = leader && (await pd.getStores()).find(one => one.storeId === leader.storeId)
  if (leader === undefined || store === undefined || timeoutMs <= 0) return []
  const { regionId, epoch } = region
  const context = { regionId, epoch, peerId: leader.peerId, timeoutMs: Math.ceil(timeoutMs) }
  const outcome = await channel(store.address, storeRef(store.storeId)).call(
    'SplitRegion',
    { context, keys },
    { timeoutMs: Math.ceil(timeoutMs), countsLookUp: true },
  )
  if (!outcome.answered) return []
  const { result } = outcome
  return result.ok ? result.value.regions : result.error.kind === 'InvalidArgument' ? result.error.reason : []
}
