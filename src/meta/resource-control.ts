/**
 * What a store needs to know about TiDB's resource groups. PD sends it in each heartbeat response. A group's priority is not part of it,
 * because TiDB sends that with every request.
 */
import { backgroundClaim, type Claim, type Urgency } from '../common/flow/claim.js'
import type { ReadHints, WaitingRequest } from '../common/flow/waiting-request.js'

export interface BackgroundJobs {
  readonly group: string
  /** TiDB's task types, such as `ddl` or `stats`. */
  readonly jobTypes: readonly string[]
}

export interface ResourceControl {
  readonly isEnforced: boolean
  /** The groups that have `BACKGROUND` settings. */
  readonly background: readonly BackgroundJobs[]
}

export const noResourceControl: ResourceControl = { isEnforced: false, background: [] }

export const defaultGroupName = 'default'
/** TiDB's `PRIORITY` is 1 for LOW, 8 for MEDIUM and 16 for HIGH. */
export const groupPriority = { medium: 8, max: 16 } as const

/**
 * TiDB's rule for background requests, which it does not throttle: the task type ends the request's source, as in `internal_ddl`, and a
 * group without background settings uses those of the default group.
 */
export function isBackground({ isEnforced, background }: ResourceControl, group: string, source: string): boolean {
  if (!isEnforced || background.length === 0) return false
  const jobs = background.find(one => one.group === group) ?? background.find(one => one.group === defaultGroupName)
  const at = source.lastIndexOf('_')
  return at >= 0 && jobs?.jobTypes.includes(source.substring(at + 1)) === true
}

/** A group's weight, from 1 to 16. @param priority  the request's `override_priority`; 0 if it has none */
export const weightOf = ({ isEnforced }: ResourceControl, priority: number): number =>
  isEnforced && priority > 0 ? Math.min(priority, groupPriority.max) : groupPriority.medium

/** TiDB has an admin certificate. Any other client could multiply its share by inventing groups, or claim the highest weight. */
export const trustedHints = (
  { isEnforced }: ResourceControl,
  { hints, identity }: Partial<Pick<WaitingRequest, 'hints' | 'identity'>>,
): ReadHints | undefined => hints?.read(isEnforced && (identity?.role ?? 'admin') === 'admin')

/** @param stated  the request's own urgency. TiKV's clients send theirs in the hints. */
export function claimOf(
  control: ResourceControl,
  keyspace: number,
  hints: ReadHints | undefined,
  stated: Urgency | undefined,
): Claim {
  const group = hints?.group ?? ''
  if (hints !== undefined && control.background.length > 0 && isBackground(control, group, hints.source))
    return backgroundClaim
  return {
    share: group === '' ? keyspace : `${keyspace} ${group}`,
    weight: weightOf(control, hints?.priority ?? 0),
    urgency: hints?.urgency ?? stated ?? 'normal',
  }
}
