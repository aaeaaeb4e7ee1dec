/**
 * The state machine of restores and removals: their phases, the steps between them, and who may write in each. It is pure. PD plans each
 * step here and commits the changes, the stores ask PD and their registry, and `karst backup` reads from it where to go on.
 *
 * The restore of the cluster has a mark (files/restore-record.ts). While that exists, no keyspace is created, removed or restored,
 * and only its command can use the keys that it has closed (closure.ts).
 *
 *   none ──► base ──► none        to a point:  none ──► clearing ──► base ──► log ──► none        a lost GC pause: back to clearing
 *
 * The phase of a keyspace's number follows from its record and that of its restore (keyspace-restores.ts).
 *
 *   idle, restored or removed ──► preparing ──► writing ◄──► written ──► restored        idle or restored ──► removing ──► removed
 *                                 preparing, writing or written ──► abandoning ──► removed
 */
import { assert } from '../common/assert.js'
import type { ServerError } from '../common/errors.js'
import { physicalOf, type Ts } from '../common/ids.js'
import { err, ok, type Result } from '../common/result.js'
import { closureChanges } from './closure.js'
import {
  parseRestoreRecord,
  restoreLost,
  runNumberOf,
  type PointRecord,
  type RestoreRecord,
} from './files/restore-record.js'
import { grantChange, grantedNames, grantsOf } from './grants.js'
import { guardChange } from './guards.js'
import { historyChange, unknownPointTs } from './histories.js'
import {
  finishedOf,
  incarnationOf,
  movedGrants,
  originOf,
  pointOf,
  restoreChange,
  sideName,
  unfinishedOf,
  unfinishedRestores,
  type UnfinishedRestore,
} from './keyspace-restores.js'
import { keyspaceChange, keyspacesOf, type Keyspace } from './keyspaces.js'
import type { Registry, RegistryChange } from './registry.js'

export type Planned = Result<readonly RegistryChange[], ServerError>

export const displacedText =
  'another `karst backup` command has taken over or ended this restore. Run only one at a time'
const displaced = err({ kind: 'InvalidArgument', reason: displacedText } as const)

// --- the cluster ------------------------------------------------------------------------------------------------------

/** `clearing` destroys the target's transactional keys, `base` writes the backups, and `log` replays the log. */
export const clusterPhaseOf = (point: PointRecord | undefined): 'clearing' | 'base' | 'log' =>
  point?.nextTs !== undefined ? 'log' : point === undefined || point.pauseTs !== undefined ? 'base' : 'clearing'

/** The progress of a restore to a point, once it has paused GC, or has written the base and the log below `nextTs`. */
export function pointAfter(point: PointRecord, step: { readonly pauseTs: Ts } | { readonly nextTs: Ts }): PointRecord {
  const phase = clusterPhaseOf(point)
  assert((phase === 'clearing') === 'pauseTs' in step, () => `a restore in phase ${phase} cannot take this step`)
  return 'pauseTs' in step ? { pauseTs: String(step.pauseTs) } : { ...point, nextTs: String(step.nextTs) }
}

type Identity = Pick<RestoreRecord, 'clusterId' | 'name' | 'ts' | 'keyspace' | 'point'>

/** Whether a command resumes the marked restore. It can displace another only while the cluster has no rows. */
export const resumes = (wanted: Identity, mark: RestoreRecord | undefined): boolean =>
  (['clusterId', 'name', 'ts', 'keyspace'] as const).every(field => mark?.[field] === wanted[field]) &&
  (mark?.point === undefined) === (wanted.point === undefined)

/**
 * The changes that make the registry's closure follow the mark. Only the end of a restore opens keyspaces.
 * @param stored  the mark's etcd value. It is empty after a restore, and absent after a rebuild of PD
 */
export function followMark(registry: Registry, stored: Uint8Array | undefined): RegistryChange[] {
  if (stored?.length === 0) return closureChanges(registry, undefined)
  const mark = parseRestoreRecord(stored)
  return mark?.closes === undefined ? [] : closureChanges(registry, mark)
}

// --- one keyspace -----------------------------------------------------------------------------------------------------

type Phase = UnfinishedRestore['phase'] | 'idle' | 'restored' | 'removing' | 'removed'

/** For each step, the phases that allow it, and where it leads. A step that stays in its phase is a repeated request. */
const steps = {
  begin: { idle: 'preparing', restored: 'preparing', removed: 'preparing' },
  /** PD takes this step once the connected stores refuse the number. */
  confirm: { preparing: 'writing' },
  resume: { preparing: 'preparing', writing: 'writing', written: 'writing' },
  advance: { writing: 'writing' },
  /** Disables the keyspace that has the name early, so that its raw rows can be copied. */
  close: { writing: 'writing' },
  seal: { writing: 'written', written: 'written' },
  finish: { written: 'restored', restored: 'restored' },
  beginRemoval: {
    ...{ idle: 'removing', restored: 'removing', removing: 'removing' },
    ...{ preparing: 'abandoning', writing: 'abandoning', written: 'abandoning', abandoning: 'abandoning' },
  },
  finishRemoval: { removing: 'removed', abandoning: 'removed', removed: 'removed' },
} as const satisfies Record<string, Partial<Record<Phase, Phase>>>

export function phaseOf(registry: Registry, id: number): Phase {
  const state = keyspacesOf(registry).byId(id)?.state
  const settled = state === 'removed' ? state : finishedOf(registry, id) ? 'restored' : 'idle'
  return unfinishedOf(registry, id)?.phase ?? (state === 'tombstone' ? 'removing' : settled)
}

const allows = (registry: Registry, id: number, step: keyof typeof steps): boolean =>
  phaseOf(registry, id) in steps[step]

/** Every command that removes a keyspace has this `restoreRun`. The runs of restores are lower. */
export const removalRunOf = (id: number): number => 2 ** 49 + id

/** Whether PD and the stores accept a write with this `restoreRun`. */
export const mayWrite = (mark: RestoreRecord | undefined, registry: Registry, run: number): boolean =>
  (mark !== undefined && runNumberOf(mark) === run) ||
  unfinishedRestores(registry).some(one => one.run === run && one.phase === 'writing') ||
  ['removing', 'abandoning'].includes(phaseOf(registry, run - removalRunOf(0)))

/** A keyspace's record has Unix times. */
export const secondsOf = (ts: Ts): number => Math.floor(physicalOf(ts) / 1_000)

/** @param config  the source's. A keyspace that is filled in place keeps its own. */
export function begin(registry: Registry, sent: UnfinishedRestore, config: Keyspace['config'], ts: Ts): Planned {
  const { id, job } = sent
  if (!allows(registry, id, 'begin')) return displaced
  const own = keyspacesOf(registry).byId(id)
  const kept = own?.state === 'disabled' ? own : { createdAt: secondsOf(ts), config }
  const name = sideName(registry, sent.name, 'restoring', id)
  return ok([
    keyspaceChange({ ...kept, id, name, state: 'tombstone', stateChangedAt: secondsOf(ts) }),
    restoreChange({ ...sent, phase: 'preparing', job: { ...job, beganTs: String(ts) } }),
  ])
}

export function confirm(registry: Registry, { id, run }: UnfinishedRestore): RegistryChange[] {
  const stored = unfinishedOf(registry, id)
  return stored?.run === run && allows(registry, id, 'confirm') ? [restoreChange({ ...stored, phase: 'writing' })] : []
}

/** Stores the record, and enables the keyspace that PD has disabled for the last step. */
function reopened(registry: Registry, { closedId, ...restore }: UnfinishedRestore): RegistryChange[] {
  const closed = closedId === undefined ? undefined : keyspacesOf(registry).byId(closedId)
  const opened = closed?.state === 'disabled' ? [keyspaceChange({ ...closed, state: 'enabled' })] : []
  return [...opened, restoreChange(restore)]
}

/** Gives the restore to the sender. Its last step closes the present keyspace again, and may be minutes away. */
export function resume(registry: Registry, { id, run, job }: UnfinishedRestore): Planned {
  const stored = unfinishedOf(registry, id)
  if (stored?.job.beganTs !== job.beganTs || !allows(registry, id, 'resume')) return displaced
  const { location, flags } = job
  const phase = stored.run !== run && stored.phase === 'written' ? 'writing' : stored.phase
  return ok(reopened(registry, { ...stored, phase, run, job: { ...stored.job, location, flags } }))
}

/** Undoes the sender's `close`, or the first half of its `finish`. */
export function release(registry: Registry, { id, run }: UnfinishedRestore): Planned {
  const stored = unfinishedOf(registry, id)
  return ok(stored?.run === run && stored.closedId !== undefined ? reopened(registry, stored) : [])
}

/** Records the sender's progress, or that it has written all rows. */
export function advance(registry: Registry, sent: UnfinishedRestore): Planned {
  const stored = unfinishedOf(registry, sent.id)
  // A lower number of steps is that of a delayed request.
  if (stored?.run !== sent.run || stored.job.steps > sent.job.steps) return displaced
  if (!allows(registry, sent.id, sent.phase === 'written' ? 'seal' : 'advance')) return displaced
  const change = restoreChange({ ...sent, closedId: stored.closedId })
  return ok(change.value === restoreChange(stored).value ? [] : [change])
}

/** It changes if clients may have written to the keyspace. */
export const rawSourceOf = ({ id, state, stateChangedAt }: Keyspace): string => `${id}/${state}/${stateChangedAt}`

/** @returns the stored restore if the sender may take this step; undefined if it has finished */
export function toHandOver(
  registry: Registry,
  { id, name, run }: UnfinishedRestore,
  step: 'close' | 'finish',
): Result<UnfinishedRestore | undefined, ServerError> {
  const stored = unfinishedOf(registry, id)
  if ((stored ?? finishedOf(registry, id))?.run !== run || !allows(registry, id, step)) return displaced
  const holder = keyspacesOf(registry).byName(name)
  const isCopyCurrent = holder !== undefined && stored?.job.rawFrom === rawSourceOf(holder)
  return step === 'finish' && stored?.job.raw === 'present' && !isCopyCurrent
    ? err({
        kind: 'InvalidArgument',
        reason: `keyspace "${name}" has not stayed disabled since its raw rows were copied`,
      })
    : ok(stored)
}

/** @param holder  the keyspace that has the name. It hands over its grants and its config, and is retired if it has no data */
export function finish(
  registry: Registry,
  { id, name, run, hasRaw, job }: UnfinishedRestore,
  holder: (Keyspace & { readonly isUnused: boolean }) | undefined,
  ts: Ts,
): RegistryChange[] {
  const own = keyspacesOf(registry).byId(id)!
  const state = job.isDisabled ? 'disabled' : 'enabled'
  const retired = { state: 'removed', stateChangedAt: secondsOf(ts), config: {} } as const
  const left = holder?.isUnused === false ? { name: sideName(registry, name, 'replaced', holder.id) } : retired
  const line = { replacedId: holder?.id, originId: holder && originOf(registry, holder.id) }
  return [
    ...(holder ? [keyspaceChange({ ...holder, ...left }), ...movedGrants(registry, holder.id, id)] : []),
    keyspaceChange({ ...own, name, state, stateChangedAt: secondsOf(ts), config: (holder ?? own).config }),
    historyChange(id, { beganTs: ts, pointTs: BigInt(job.pointTs) as Ts }),
    restoreChange({ phase: 'restored', id, name, run, hasRaw, finishedTs: ts, point: pointOf(job), ...line }),
  ]
}

/** Two disabled keyspaces exchange their names and grants, and the one that gets the name of `holder` is enabled. */
export function exchange(registry: Registry, holder: Keyspace, other: Keyspace, ts: Ts): RegistryChange[] {
  const grants = grantsOf(registry).all.filter(({ keyspace }) => keyspace === holder.id || keyspace === other.id)
  const moved = [
    ...grants.map(({ name, keyspace }) => grantChange(name, keyspace, undefined)),
    ...grants.map(({ name, keyspace, access }) => grantChange(name, holder.id + other.id - keyspace, access)),
  ]
  return [
    keyspaceChange({ ...holder, name: other.name }),
    keyspaceChange({ ...other, name: holder.name, state: 'enabled', stateChangedAt: secondsOf(ts) }),
    // The journal needs each key once.
    ...new Map(moved.map(change => [change.key, change])).values(),
    historyChange(other.id, { beganTs: ts, pointTs: unknownPointTs }),
  ]
}

/** Refuses a step of a removal that comes too late. It notices a restore in between only if the request names an incarnation. */
export function lateRemoval(
  registry: Registry,
  sent: { action: string; name: string; id?: number | undefined; incarnation?: string | undefined },
): Result<never, ServerError> | undefined {
  const { action, name, incarnation, id = keyspacesOf(registry).byName(name)?.id } = sent
  if ((action !== 'beginRemoval' && action !== 'finishRemoval') || id === undefined) return undefined
  const isRemoved = phaseOf(registry, id) === 'removed'
  const isSame = isRemoved || (incarnation ?? incarnationOf(registry, id)) === incarnationOf(registry, id)
  const reason = isSame
    ? `another command has finished the removal of keyspace "${name}"${isRemoved ? '' : ', or it has not begun'}`
    : `a restore has changed keyspace "${name}" since this command began, so it was not removed. Another removal would delete the ` +
      'rows that it has now'
  return isSame && allows(registry, id, action) ? undefined : err({ ...restoreLost, reason })
}

/** The changes of an operator's action, which `lateRemoval` has allowed. @param keyspace  as it is afterwards */
export function operate(registry: Registry, action: string, keyspace: Keyspace): RegistryChange[] {
  const { id } = keyspace
  const restore = unfinishedOf(registry, id)
  if (restore && action === 'beginRemoval') return reopened(registry, { ...restore, phase: 'abandoning' })
  // Once the operator has chosen a state, no restore may change it back.
  const released = unfinishedRestores(registry).flatMap(({ closedId, ...rest }) =>
    closedId === id && action !== 'configure' ? restoreChange(rest) : [],
  )
  if (keyspace === keyspacesOf(registry).byId(id)) return released
  if (keyspace.state !== 'removed') return [keyspaceChange(keyspace), ...released]
  return [
    // The number of an abandoned restore stays that of the name which it was to get, so that the next restore can keep it.
    keyspaceChange({ ...keyspace, name: (restore ?? keyspace).name }),
    ...grantedNames(registry, id).map(name => grantChange(name, id, undefined)),
    { ...guardChange(id, undefined), value: undefined },
    { table: 'restores', key: String(id), value: undefined },
  ]
}
