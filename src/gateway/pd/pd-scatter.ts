import { utf8 } from '../../common/bytes.js'
import type { Env } from '../../common/env.js'
import { regionId } from '../../common/ids.js'
import type { RegionId } from '../../common/ids.js'
import type { PdClient } from '../../pd/api.js'
import { OperatorStatus } from '../generated/pdpb.js'
import type { PDService } from '../generated/pdpb.js'
import type { UnaryCalls } from '../grpc/grpc-server.js'
import { pdCall, refusedHeader } from './pd-calls.js'

/** Clients scatter right after a split, of which PD hears a moment later. */
const attemptsMax = 5
const pauseMs = 100

const statuses: Readonly<Record<string, number>> = {
  waiting: OperatorStatus.RUNNING, running: OperatorStatus.RUNNING, done: OperatorStatus.SUCCESS, late: OperatorStatus.TIMEOUT,
  replaced: OperatorStatus.REPLACE,
}

const isId = (id: bigint): boolean => id <= BigInt(Number.MAX_SAFE_INTEGER)

interface Scattered {
  /** As in TiKV: of the regions that PD has accepted. GetOperator tells when they have arrived. */
  readonly finishedPercentage: bigint
  readonly failedRegionsId: readonly bigint[]
}

export async function scatterRegions(env: Env, pd: PdClient, ids: readonly bigint[], group: string): Promise<Scattered> {
  let left: readonly RegionId[] = ids.filter(isId).map(id => regionId(Number(id)))
  for (let attempt = 0; attempt < attemptsMax && left.length > 0; attempt++) {
    if (attempt > 0) await new Promise<void>(resolve => { env.setTimer(pauseMs, resolve) })
    left = (await pd.scatterRegions(left, group)).map(one => regionId(one.regionId))
  }
  const failedRegionsId = [...left.map(BigInt), ...ids.filter(id => !isId(id))]
  return { finishedPercentage: BigInt(100 - Math.ceil(100 * failedRegionsId.length / Math.max(1, ids.length))), failedRegionsId }
}

export const scatterCalls = (env: Env, pd: PdClient): Pick<UnaryCalls<PDService>, 'ScatterRegion' | 'GetOperator'> => ({
  ScatterRegion: pdCall(pd, async ({ regionId: id, regionsId, group }, header) => {
    const scattered = await scatterRegions(env, pd, regionsId.length > 0 ? regionsId : [id], group)
    // Who names a single region in the old field reads only the header.
    const isRefused = regionsId.length === 0 && scattered.failedRegionsId.length > 0
    return { header: isRefused ? refusedHeader(pd.clusterId, 'REGION_NOT_FOUND', `region ${id} was not accepted`) : header, ...scattered }
  }),
  GetOperator: pdCall(pd, async ({ regionId: id }, header) => {
    const all = isId(id) ? await pd.getOperators([regionId(Number(id))]) : []
    const latest = all.find(one => one.status === 'waiting') ?? all[0]
    if (latest === undefined) return { header: refusedHeader(pd.clusterId, 'REGION_NOT_FOUND', `region ${id} has no recent operator`) }
    return { header, regionId: id, desc: utf8(latest.by), status: statuses[latest.status] ?? OperatorStatus.CANCEL }
  }),
})
