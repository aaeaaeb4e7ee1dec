import type { ServerError } from '../../common/errors.js'
import { storeId, type RegionId } from '../../common/ids.js'
import { holderOf, isLimited } from '../../common/flow/quota.js'
import { err, ok } from '../../common/result.js'
import { handlersOf, type RpcHandler } from '../../transport/api.js'
import type { Requests, RpcName, RpcResult } from '../../wire/messages.js'
import type { Rejection } from '../../wire/schedule-messages.js'
import type { PdVoter } from '../core/member-hosts.js'
import { scatterQueueMax } from '../core/schedule/scatterer.js'
import { changeOf } from '../core/schedule/scheduler-requests.js'
import type { Leadership } from '../leadership.js'
import { isNodeAction, nodeCommand } from './node-requests.js'
import { explain, hotRegions, operatorRecords, schedulingStatus } from './schedule-views.js'

type AsLeader = <N extends RpcName>(
  handle: (leadership: Leadership, ...request: Parameters<RpcHandler<N>>) => void,
) => RpcHandler<N>

const groupLengthMax = 256

const beyond = (limit: string, actual: number, max: number): ServerError | undefined =>
  actual > max ? { kind: 'LimitExceeded', limit, actual, max } : undefined

/** PD's handlers for the scheduling RPCs. */
export const scheduleHandlers = (asLeader: AsLeader, voters: () => readonly PdVoter[]) =>
  handlersOf({
    PollOperators: asLeader<'PollOperators'>(({ dispatch }, _request, respond, { nodeId }) => {
      respond(ok(dispatch.poll(storeId(nodeId))))
    }),
    GetScheduling: asLeader<'GetScheduling'>((leadership, _request, respond) => {
      respond(ok(schedulingStatus(leadership)))
    }),
    GetHotRegions: asLeader<'GetHotRegions'>((leadership, _request, respond) => {
      respond(ok({ regions: hotRegions(leadership) }))
    }),
    Explain: asLeader<'Explain'>((leadership, { subject, name }, respond) => {
      leadership.inSlices(explain(leadership, subject, name, voters), respond)
    }),
    ScatterRegions: asLeader<'ScatterRegions'>((leadership, request, respond, client) => {
      respond(scatter(leadership, { ...request, holder: isLimited(client) ? holderOf(client) : request.holder }))
    }),
    GetOperators: asLeader<'GetOperators'>((leadership, { regionIds }, respond) => {
      const refusal = beyond('regionIdsMax', regionIds.length, scatterQueueMax)
      respond(refusal === undefined ? ok({ operators: operatorRecords(leadership, regionIds) }) : err(refusal))
    }),
    ChangeScheduling: asLeader<'ChangeScheduling'>((leadership, request, respond) => {
      const [{ coordinator }, { action }] = [leadership, request]
      const done = (error: ServerError | undefined): void => {
        respond(error === undefined ? ok({}) : err(error))
      }
      if (isNodeAction(action)) {
        const command = nodeCommand(leadership, action, request, voters)
        return coordinator.nodeKeeper.propose(checked => leadership.inSlices(command, checked), done)
      }
      const change = changeOf(request, coordinator.cluster.settings())
      if (change.ok) coordinator.change(change.value, done)
      else respond(err({ kind: 'InvalidArgument', reason: change.error }))
    }),
  })

const unconfirmedText = (id: RegionId): string => `no store has confirmed region ${id} to this PD leader yet`

/**
 * Why the caller must repeat a request to scatter. A new leader can schedule only the regions that stores have confirmed to it, and
 * TiKV's clients take a response without an error for a success. Once the stores have reported, a region that is still unconfirmed does
 * not hold back the others of its request.
 */
function scatterDelay({ coordinator, tree, routes }: Leadership, regionIds: readonly RegionId[]): string | undefined {
  const isConfirmed = (id: RegionId): boolean => tree.byId(id) !== undefined
  const unconfirmed = regionIds.find(id => !isConfirmed(id) && routes.tree.byId(id) !== undefined)
  if (unconfirmed === undefined) return routes.tree.coversAllKeys() ? undefined : coordinator.unknown()
  return coordinator.unknown() ?? (regionIds.some(isConfirmed) ? undefined : unconfirmedText(unconfirmed))
}

function scatter(leadership: Leadership, request: Requests['ScatterRegions']): RpcResult<'ScatterRegions'> {
  const { coordinator, tree, routes } = leadership
  const [{ regionIds, group, holder }, { scatterer }] = [request, coordinator]
  const refusal =
    beyond('regionIdsMax', regionIds.length, scatterQueueMax) ?? beyond('groupLengthMax', group.length, groupLengthMax)
  if (refusal !== undefined) return err(refusal)
  const delay = scatterDelay(leadership, regionIds)
  if (delay !== undefined) return err({ kind: 'ServerIsBusy', reason: delay, backoffMs: 100 })
  const sizeMax = holder === undefined ? Infinity : scatterer.size + scatterer.quotaLeft(holder)
  const refused = regionIds.flatMap((regionId): Rejection[] => {
    const reason =
      tree.byId(regionId) === undefined
        ? routes.tree.byId(regionId) === undefined
          ? 'PD knows no such region'
          : unconfirmedText(regionId)
        : scatterer.size >= sizeMax
          ? `this client has used up its share of ${scatterQueueMax} regions to scatter: retry later`
          : scatterer.add(regionId, group, coordinator.nowMs, holder)
    return reason === undefined ? [] : [{ regionId, storeId: 0, reason }]
  })
  return ok({ refused })
}
