/** The registry changes with which a restore closes a number, and with which a name moves to another number. */
import type { Ts } from '../../common/ids.js'
import { grantChange, grantsOf } from '../../meta/grants.js'
import { historyChange, unknownPointTs } from '../../meta/histories.js'
import { movedGrants, originOf, pointOf, restoreChange, sideName } from '../../meta/keyspace-restores.js'
import type { KeyspaceRestore, UnfinishedRestore } from '../../meta/keyspace-restores.js'
import { keyspaceChange, keyspacesOf } from '../../meta/keyspaces.js'
import type { Keyspace } from '../../meta/keyspaces.js'
import type { Registry, RegistryChange } from '../../meta/registry.js'

export interface Moment {
  readonly ts: Ts
  /** Unix time in seconds. */
  readonly now: number
}

/** @param config  the source's. A keyspace that is filled in place keeps its own. */
export function beginChanges(
  registry: Registry,
  id: number,
  restore: KeyspaceRestore,
  config: Keyspace['config'],
  { ts, now }: Moment,
): RegistryChange[] {
  const own = keyspacesOf(registry).byId(id)
  const kept = own?.state === 'disabled' ? own : { createdAt: now, config }
  const name = sideName(registry, restore.name, 'restoring', id)
  return [
    keyspaceChange({ ...kept, id, name, state: 'tombstone', stateChangedAt: now }),
    restoreChange(id, { ...restore, job: { ...restore.job!, beganTs: String(ts) } }),
  ]
}

/** @param holder  the keyspace that has the name. It hands over its grants and its config, and is retired if it has no data */
export function finishChanges(
  registry: Registry,
  { id, name, run, hasRaw, job }: UnfinishedRestore,
  holder: (Keyspace & { readonly isUnused: boolean }) | undefined,
  { ts, now }: Moment,
): RegistryChange[] {
  const own = keyspacesOf(registry).byId(id)!
  const state = job.isDisabled ? 'disabled' : 'enabled'
  const retired = { state: 'removed', stateChangedAt: now, config: {} } as const
  const leaving = holder && [
    keyspaceChange({
      ...holder,
      ...(holder.isUnused ? retired : { name: sideName(registry, name, 'replaced', holder.id) }),
    }),
    ...movedGrants(registry, holder.id, id),
  ]
  return [
    ...(leaving ?? []),
    keyspaceChange({ ...own, name, state, stateChangedAt: now, config: (holder ?? own).config }),
    historyChange(id, { beganTs: ts, pointTs: BigInt(job.pointTs) as Ts }),
    restoreChange(id, {
      name,
      run,
      hasRaw,
      finishedTs: String(ts),
      point: pointOf(job),
      replacedId: holder?.id,
      originId: holder && originOf(registry, holder.id),
    }),
  ]
}

/** Enables the keyspace that PD has disabled for the last step of this restore, and stores the record without that. */
export function reopenChanges(
  registry: Registry,
  id: number,
  { closedId, ...restore }: KeyspaceRestore,
): RegistryChange[] {
  const closed = closedId === undefined ? undefined : keyspacesOf(registry).byId(closedId)
  const opened = closed?.state === 'disabled' ? [keyspaceChange({ ...closed, state: 'enabled' })] : []
  return [...opened, restoreChange(id, restore)]
}

/** Two disabled keyspaces exchange their names and grants, and the one that gets the name of `holder` is enabled. */
export function exchangeChanges(
  registry: Registry,
  holder: Keyspace,
  other: Keyspace,
  { ts, now }: Moment,
): RegistryChange[] {
  const grants = grantsOf(registry).all.filter(({ keyspace }) => keyspace === holder.id || keyspace === other.id)
  const moved = [
    ...grants.map(({ name, keyspace }) => grantChange(name, keyspace, undefined)),
    ...grants.map(({ name, keyspace, access }) => grantChange(name, holder.id + other.id - keyspace, access)),
  ]
  return [
    keyspaceChange({ ...holder, name: other.name }),
    keyspaceChange({ ...other, name: holder.name, state: 'enabled', stateChangedAt: now }),
    // The journal needs each key once.
    ...new Map(moved.map(change => [change.key, change])).values(),
    historyChange(other.id, { beganTs: ts, pointTs: unknownPointTs }),
  ]
}
