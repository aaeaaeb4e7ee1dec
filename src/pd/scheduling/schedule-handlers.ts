import type { ServerError } from '../../common/errors.js'
import { storeId } from '../../common/ids.js'
import { holderOf, isLimited } from '../../common/flow/quota.js'
import { err, ok } from '../../common/result.js'
import { handlersOf } from '../../transport/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { Requests, RpcName, RpcResult } from '../../wire/messages.js'
import type { Rejection } from '../../wire/schedule-messages.js'
import { schedulingOff } from './coordinator.js'
import type { PdVoter } from '../core/member-hosts.js'
import { scatterQueueMax } from '../core/schedule/scatterer.js'
import { changeOf } from '../core/schedule/scheduler-requests.js'
import type { Leadership } from '../leadership.js'
import { isNodeAction, nodeCommands } from './node-requests.js'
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
        const commands = nodeCommands(leadership, action, request, voters)
        return coordinator.nodeKeeper.propose(checked => leadership.inSlices(commands, checked), done)
      }
      const change = changeOf(request, coordinator.cluster.settings())
      if (change.ok) coordinator.change(change.value, done)
      else respond(err({ kind: 'InvalidArgument', reason: change.error }))
    }),
  })

function scatter({ coordinator, tree }: Leadership, request: Requests['ScatterRegions']): RpcResult<'ScatterRegions'> {
  const [{ regionIds, group, holder }, { scatterer }] = [request, coordinator]
  const refusal =
    beyond('regionIdsMax', regionIds.length, scatterQueueMax) ?? beyond('groupLengthMax', group.length, groupLengthMax)
  if (refusal !== undefined || !coordinator.isPossible) return err(refusal ?? schedulingOff)
  const sizeMax = holder === undefined ? Infinity : scatterer.size + scatterer.quotaLeft(holder)
  const refused = regionIds.flatMap((regionId): Rejection[] => {
    const reason =
      tree.byId(regionId) === undefined
        ? 'PD knows no such region'
        : scatterer.size >= sizeMax
          ? `this client has used up its share of ${scatterQueueMax} regions to scatter: retry later`
          : scatterer.add(regionId, group, coordinator.nowMs, holder)
    return reason === undefined ? [] : [{ regionId, storeId: 0, reason }]
  })
  return ok({ refused })
}
