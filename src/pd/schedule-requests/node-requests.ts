/** The actions of ChangeScheduling that PD checks and performs in one step: maintenance, and the removal of a node or store. */
import type { ServerError } from '../../common/errors.js'
import { err, ok, type Result } from '../../common/result.js'
import type { NodeAction, SchedulingRequest } from '../../wire/schedule-messages.js'
import type { PdCommand } from '../core/commands.js'
import type { PdVoter } from '../core/member-hosts.js'
import type { Steps } from '../core/steps.js'
import { noNodeText } from '../core/stores/nodes.js'
import type { Leadership } from '../leadership.js'
import { explain } from './schedule-views.js'

const invalid = (reason: string): ServerError => ({ kind: 'InvalidArgument', reason })

/** Each action's change, and the subject of `explain` that must report no obstacle. */
const actions = {
  'begin-maintenance': ['beginMaintenance', 'node-stop'],
  'force-maintenance': ['beginMaintenance'],
  'end-maintenance': ['endMaintenance'],
  'remove-node': ['remove', 'node'],
  'force-remove-node': ['remove'],
  'remove-store': ['remove', 'store'],
} as const satisfies Record<NodeAction, unknown>

export const isNodeAction = (action: string): action is NodeAction => Object.hasOwn(actions, action)

/** @returns the command to propose, or an InvalidArgument error that lists the obstacles */
export function* nodeCommand(
  leadership: Leadership,
  action: NodeAction,
  { scheduler: name, storeId }: SchedulingRequest,
  voters: () => readonly PdVoter[],
): Steps<Result<PdCommand, ServerError>> {
  const [kind, subject] = actions[action]
  if (subject !== undefined) {
    const explained = yield* explain(leadership, subject, subject === 'store' ? String(storeId) : name, voters)
    if (!explained.ok) return explained
    if (explained.value.obstacles.length > 0) return err(invalid(explained.value.obstacles.join('; ')))
  }
  if (subject === 'store' && storeId !== 0) return ok({ kind: 'setStoreState', storeId, state: 'offline' })
  const { nodes } = leadership
  const node = nodes.named(name)
  if (node === undefined) return err(invalid(noNodeText(name, nodes)))
  return ok({ kind: 'changeNodes', change: { kind, storeId: node.stores[0]!.storeId } })
}
