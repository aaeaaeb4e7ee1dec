import type { PdCommand } from './commands.js'
import type { Tuning } from './schedule/tuning.js'

/** The values of `leadership.confirm-by`: how the leader proves that it still leads before it serves a request. */
export const confirmByChoices = ['auto', 'quorum', 'lease'] as const
export type ConfirmBy = (typeof confirmByChoices)[number]

/**
 * Marks a new or rebuilt cluster, in which `auto` means `quorum`. Like the setting itself, the mark is kept among the run-time
 * settings, which earlier releases replicate and ignore. Both therefore survive a rollback, and do not prevent one.
 */
export const markQuorumDefault: PdCommand = {
  kind: 'changeScheduling',
  change: { kind: 'configure', settings: { createdWithQuorumRounds: true } },
}

interface State {
  readonly features: bigint
  readonly generation: number
  readonly scheduling: { readonly tuning: Pick<Tuning, 'settings'> }
}

/** Whether the cluster has yet to enable its first features. It is marked as new just before that. */
export const isNewCluster = ({ features, generation }: State): boolean => features === 0n && generation === 0

export function resolveConfirmBy(choice: ConfirmBy, state: State): 'quorum' | 'lease' {
  if (choice !== 'auto') return choice
  return state.scheduling.tuning.settings['createdWithQuorumRounds'] === true || isNewCluster(state)
    ? 'quorum'
    : 'lease'
}
