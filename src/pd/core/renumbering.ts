/**
 * Makes the target's keyspaces give way to those of a backup. Rows belong to a number and cannot move, but a name without data can. That
 * is the usual case after the loss of a site: `karst cluster deploy` has created the same names, in another order.
 */
import { grantChange, grantsOf } from '../../meta/grants.js'
import { keyspaceChange, keyspacesOf, type Keyspace } from '../../meta/keyspaces.js'
import type { Registry, RegistryChange } from '../../meta/registry.js'

export interface Move {
  readonly from: Keyspace
  readonly toId: number
}

/** The names of a backup, and the numbers in which it has rows without a name. */
export interface Incoming {
  readonly backup: Registry
  readonly unnamed: ReadonlySet<number>
}

/** The target's keyspaces that the backup has under another number, or whose number has other rows in the backup. */
export function keyspacesInTheWay(target: Registry, { backup, unnamed }: Incoming): Keyspace[] {
  const wanted = keyspacesOf(backup)
  return keyspacesOf(target).all.filter(({ id, name, state }) => {
    if (id === 0 || state === 'tombstone') return false
    const sameName = wanted.byName(name)
    return sameName === undefined ? unnamed.has(id) || wanted.byId(id) !== undefined : sameName.id !== id
  })
}

/** The backup's record, unless that would open a keyspace that the target has closed. */
export const mergedKeyspace = (own: Keyspace, restored: Keyspace): Keyspace =>
  restored.state === 'enabled' ? { ...restored, state: own.state } : restored

/** The changes that carry out the moves. They must be committed together, or a grant could be for another name meanwhile. */
export function moveChanges(target: Registry, { backup, unnamed }: Incoming, moves: readonly Move[]): RegistryChange[] {
  const changes = new Map<string, RegistryChange>()
  const set = (change: RegistryChange): void => void changes.set(`${change.table} ${change.key}`, change)
  const newIds = new Map(moves.map(({ from, toId }) => [from.id, toId]))
  const grants = grantsOf(target).all.filter(({ keyspace }) => newIds.has(keyspace))
  for (const { name, keyspace } of grants) set(grantChange(name, keyspace, undefined))
  for (const { name, keyspace, access } of grants) set(grantChange(name, newIds.get(keyspace)!, access))
  // A number that is left empty is retired, so that the stores refuse a client that still has it.
  for (const { from } of moves) {
    // It has the name of the backup's keyspace with that number, if there is one, because no other name could take the number.
    const { name } = keyspacesOf(backup).byId(from.id) ?? from
    const retired = keyspaceChange({ ...from, name, state: 'removed', config: {} })
    set(unnamed.has(from.id) ? { ...retired, value: undefined } : retired)
  }
  for (const { from, toId } of moves) {
    const restored = keyspacesOf(backup).byName(from.name)
    set(keyspaceChange(restored === undefined ? { ...from, id: toId } : mergedKeyspace(from, restored)))
  }
  return [...changes.values()]
}
