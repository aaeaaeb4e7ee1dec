/**
 * The registry's table `guards`: the keyspaces whose transactions write guarded locks (docs/design/tenants.md#commit-timestamps).
 *
 * A tenant that decides a transaction can make its unguarded locks commit late, and stores learn of a grant at different moments. So
 * guarding does not follow the grants. A keyspace gets an empty entry first. Once every store has that, the entry gets a timestamp, and
 * tenants may write only transactions that began after it. The entry outlasts the grants, because a transaction may too.
 */
import { ts, type Ts } from '../common/ids.js'
import type { Registry, RegistryChange } from './registry.js'

/** @param sinceTs  undefined while not every store is known to guard the keyspace */
export const guardChange = (keyspace: number, sinceTs: Ts | undefined): RegistryChange => ({
  table: 'guards',
  key: String(keyspace),
  value: sinceTs === undefined ? '' : String(sinceTs),
})

export const isGuarded = (registry: Registry, keyspace: number): boolean => {
  const guards = registry.table('guards')
  return guards.size > 0 && guards.has(String(keyspace))
}

/** Every lock of a transaction that began after this timestamp is guarded, if its primary key is in the keyspace. */
export function guardedSince(registry: Registry, keyspace: number): Ts | undefined {
  const value = registry.table('guards').get(String(keyspace))
  return value === undefined || value === '' ? undefined : ts(BigInt(value))
}
