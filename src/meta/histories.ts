/**
 * The registry's table `histories`: where a restore has begun a new history (docs/design/recovery.md#the-identity-of-a-history). A key is
 * a keyspace's number, or `all`. The registry reaches every connected store before the restore ends, and survives a rebuild of PD.
 */
import type { Ts } from '../common/ids.js'
import { tsZero } from '../common/keys/ts-codec.js'
import type { Registry, RegistryChange } from './registry.js'

export interface HistoryStart {
  readonly beganTs: Ts
  /** The rows at `beganTs` are those that the source had at this timestamp; 0 if they equal no such point. */
  readonly pointTs: Ts
}

export const firstHistory: HistoryStart = { beganTs: tsZero, pointTs: tsZero }

export const historyChange = (keyspace: number | 'all', { beganTs, pointTs }: HistoryStart): RegistryChange => ({
  table: 'histories',
  key: String(keyspace),
  value: `${beganTs} ${pointTs}`,
})

function parsed(value = ''): HistoryStart {
  const [, began, point] = /^(\d{1,19}) (\d{1,19})$/.exec(value) ?? []
  return began === undefined ? firstHistory : { beganTs: BigInt(began) as Ts, pointTs: BigInt(point!) as Ts }
}

/** @param keyspace  undefined for keys outside the keyspaces */
export function historyStartOf(registry: Registry, keyspace: number | undefined): HistoryStart {
  const table = registry.table('histories')
  if (table.size === 0) return firstHistory
  const all = parsed(table.get('all'))
  const own = keyspace === undefined ? firstHistory : parsed(table.get(String(keyspace)))
  return own.beganTs > all.beganTs ? own : all
}
