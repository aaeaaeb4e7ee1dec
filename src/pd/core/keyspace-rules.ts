/** Which changes of a keyspace are allowed. The states and their transitions are those of TiKV's PD, but archiving can be undone. */
import {
  defaultKeyspace,
  keyspaceIdMax,
  noKeyspaceText,
  type Keyspace,
  type Keyspaces,
  type KeyspaceState,
} from '../../meta/keyspaces.js'
import { err, ok, type Result } from '../../common/result.js'
import type { Requests } from '../../wire/messages.js'

type Change = Requests['ChangeKeyspace']

const nameLengthMax = 64
const configLengthMax = 2_048

/** For each action: the state that it leads to, and the other states in which it is allowed. */
const transitions = new Map<string, { readonly to: KeyspaceState; readonly from: readonly KeyspaceState[] }>([
  ['enabled', { to: 'enabled', from: ['disabled'] }],
  ['disabled', { to: 'disabled', from: ['enabled', 'archived'] }],
  ['archived', { to: 'archived', from: ['disabled'] }],
  ['tombstone', { to: 'tombstone', from: ['archived'] }],
  ['beginRemoval', { to: 'tombstone', from: ['disabled', 'archived'] }],
  ['finishRemoval', { to: 'removed', from: ['tombstone'] }],
])

export function configured(
  before: Keyspace['config'],
  change: Pick<Change, 'config' | 'deletedSettings'>,
): Result<Keyspace['config'], string> {
  const entries = Object.entries({ ...before, ...change.config })
  const config = Object.fromEntries(entries.filter(([name]) => !change.deletedSettings.includes(name)))
  const { length } = JSON.stringify(config)
  if (length > configLengthMax)
    return err(`a keyspace's config has ${length} characters; the limit is ${configLengthMax}`)
  return config['gc_management_type'] === 'keyspace_level_gc'
    ? err('keyspace_level_gc is not supported: all keyspaces share one GC safe point')
    : ok(config)
}

export function nameProblem(name: string): string | undefined {
  if (!/^[-\w]+$/.test(name) || name.length > nameLengthMax)
    return `the name ${JSON.stringify(name.substring(0, 80))} is not valid: use 1 to ${nameLengthMax} letters, digits, "-" and "_"`
  return /^-?\d+$/.test(name) ? `the name "${name}" could be mistaken for a keyspace's number: add a letter` : undefined
}

function numberProblem(keyspaces: Keyspaces, id: number): string | undefined {
  if (id < 1 || id > keyspaceIdMax) return `a named keyspace's number is from 1 to ${keyspaceIdMax}, not ${id}`
  const owner = keyspaces.byId(id)
  if (owner === undefined) return undefined
  return owner.state === 'removed'
    ? `the number ${id} was that of the removed keyspace "${owner.name}", and is not used again: choose another`
    : `the number ${id} belongs to keyspace "${owner.name}"`
}

/** @returns a new keyspace without its number, or why it is refused */
export function createdKeyspace(
  keyspaces: Keyspaces,
  change: Change,
  now: number,
): Result<Omit<Keyspace, 'id'>, string> {
  const { name, id } = change
  const problem =
    nameProblem(name) ??
    (keyspaces.byName(name) && `keyspace already exists: "${name}"`) ??
    (id === undefined ? undefined : numberProblem(keyspaces, id))
  if (problem !== undefined) return err(problem)
  const config = configured({}, change)
  return config.ok ? ok({ name, state: 'enabled', createdAt: now, stateChangedAt: now, config: config.value }) : config
}

/** @returns the keyspace after any action but `create`, or why it is refused. It is the same object if nothing changes. */
export function changedKeyspace(keyspaces: Keyspaces, change: Change, now: number): Result<Keyspace, string> {
  const { action, name, id } = change
  // By number too, so that the last step of a removal can be repeated.
  const keyspace = id === undefined ? keyspaces.byName(name) : keyspaces.byId(id)
  if (action === 'finishRemoval' && keyspace?.state === 'removed') return ok(keyspace)
  if (keyspace?.name !== name) return err(noKeyspaceText(name))
  if (keyspace === defaultKeyspace) return err(`keyspace ${name} cannot be changed`)
  const { state } = keyspace
  if (action === 'configure') {
    if (state !== 'enabled' && state !== 'disabled')
      return err(`keyspace "${name}" is ${state}, so its config is final`)
    const config = configured(keyspace.config, change)
    return config.ok ? ok({ ...keyspace, config: config.value }) : config
  }
  const transition = transitions.get(action)
  if (transition === undefined) return err(`the action ${JSON.stringify(action.substring(0, 80))} is unknown`)
  const { to, from } = transition
  if (state === to) return ok(keyspace)
  if (from.includes(state))
    return ok({ ...keyspace, state: to, stateChangedAt: now, ...(to === 'removed' && { config: {} }) })
  return err(
    state === 'enabled'
      ? `keyspace "${name}" is enabled: disable it first`
      : `cannot change the state of keyspace "${name}" from ${state} to ${to}`,
  )
}
