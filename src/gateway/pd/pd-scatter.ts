import { utf8 } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { regionId, type RegionId } from '../../common/ids.js'
import { holderOf, isLimited } from '../../common/flow/quota.js'
import type { PdClient } from '../../pd/api.js'
import type { V1Keys } from '../keys/v1-keys.js'
import { OperatorStatus, type PDService } from '../../kvproto/generated/pdpb.js'
import { CallError, Status } from '../grpc/call.js'
import type { Caller, UnaryCalls } from '../grpc/grpc-server.js'
import { regionOut } from '../regions.js'
import { pdCall, refusedHeader } from './pd-calls.js'
import { lookUpAll } from './query-region.js'

/** Retry, because clients scatter right after a split, which reaches PD a moment later. */
const attemptsMax = 5
const pauseMs = 100

const statuses: Readonly<Record<string, number>> = {
  waiting: OperatorStatus.RUNNING,
  running: OperatorStatus.RUNNING,
  done: OperatorStatus.SUCCESS,
  late: OperatorStatus.TIMEOUT,
  replaced: OperatorStatus.REPLACE,
}

const isId = (id: bigint): boolean => id <= BigInt(Number.MAX_SAFE_INTEGER)

/** The most region ids that PD accepts in one request. */
const regionIdsMax = 4_096

/** The ids of known regions that lie outside the port's key view. */
async function hiddenIds(pd: PdClient, keys: V1Keys | undefined, ids: readonly bigint[]): Promise<ReadonlySet<bigint>> {
  if (keys === undefined) return new Set()
  const routes = await lookUpAll(ids.filter(isId), id => pd.getRegionById(regionId(Number(id))))
  return new Set(
    routes.flatMap(route =>
      route === undefined || keys.region(regionOut(route.region)) !== undefined ? [] : BigInt(route.region.regionId),
    ),
  )
}

interface Scattered {
  /** As in TiKV, the percentage of regions that PD has accepted. GetOperator reports when they have moved. */
  readonly finishedPercentage: bigint
  readonly failedRegionsId: readonly bigint[]
}

/** @param hidden  these count as failed */
export async function scatterRegions(
  env: Env,
  pd: PdClient,
  ids: readonly bigint[],
  group: string,
  { call }: Caller,
  hidden: ReadonlySet<bigint> = new Set(),
): Promise<Scattered> {
  const holder = call !== undefined && isLimited(call) ? holderOf(call) : undefined
  const isValid = (id: bigint): boolean => isId(id) && !hidden.has(id)
  let left: readonly RegionId[] = ids.filter(isValid).map(id => regionId(Number(id)))
  for (let attempt = 0; attempt < attemptsMax && left.length > 0; attempt++) {
    if (attempt > 0)
      await new Promise<void>(resolve => {
        env.setTimer(pauseMs, resolve)
      })
    left = (await pd.scatterRegions(left, group, holder)).map(one => regionId(one.regionId))
  }
  const failedRegionsId = [...left.map(BigInt), ...ids.filter(id => !isValid(id))]
  return {
    finishedPercentage: BigInt(100 - Math.ceil((100 * failedRegionsId.length) / Math.max(1, ids.length))),
    failedRegionsId,
  }
}

export const scatterCalls = (
  env: Env,
  pd: PdClient,
  keysOf: () => Promise<V1Keys | undefined>,
): Pick<UnaryCalls<PDService>, 'ScatterRegion' | 'GetOperator'> => ({
  ScatterRegion: pdCall(pd, async ({ regionId: id, regionsId, group }, header, caller) => {
    const ids = regionsId.length > 0 ? regionsId : [id]
    if (ids.length > regionIdsMax) {
      throw new CallError(
        Status.FAILED_PRECONDITION,
        `regionIdsMax exceeded: ${ids.length}, at most ${regionIdsMax}: send fewer`,
      )
    }
    const scattered = await scatterRegions(env, pd, ids, group, caller, await hiddenIds(pd, await keysOf(), ids))
    // A client that names a single region in the old field reads only the header.
    const isRefused = regionsId.length === 0 && scattered.failedRegionsId.length > 0
    return {
      header: isRefused ? refusedHeader(pd.clusterId, 'REGION_NOT_FOUND', `region ${id} was not accepted`) : header,
      ...scattered,
    }
  }),
  GetOperator: pdCall(pd, async ({ regionId: id }, header) => {
    const isShown = isId(id) && (await hiddenIds(pd, await keysOf(), [id])).size === 0
    const all = isShown ? await pd.getOperators([regionId(Number(id))]) : []
    const latest = all.find(one => one.status === 'waiting') ?? all[0]
    if (latest === undefined)
      return { header: refusedHeader(pd.clusterId, 'REGION_NOT_FOUND', `region ${id} has no recent operator`) }
    return { header, regionId: id, desc: utf8(latest.by), status: statuses[latest.status] ?? OperatorStatus.CANCEL }
  }),
})
