/**
 * The registry's table `histories`: where a restore has begun a new history (docs/design/recovery.md#the-identity-of-a-history). A key is
 * a keyspace's number, or `all`. The registry reaches every connected store before the restore ends, and survives a rebuild of PD.
 */
import type { Ts } from '../common/ids.js'
import { tsZero } from '../common/keys/ts-codec.js'
import { keyspaceIdMax } from './keyspaces.js'
import type { Registry, RegistryChange } from './registry.js'

export interface HistoryStart {
  readonly beganTs: Ts
  /** The rows at `beganTs` are those that the source had at this timestamp; 0 if they equal no such point. */
  readonly pointTs: Ts
}

export const firstHistory: HistoryStart = { beganTs: tsZero, pointTs: tsZero }

/** The point of a history whose rows have replaced others, and equal no point of theirs. */
export const unknownPointTs = 1n as Ts

export const historyChange = (keyspace: number | 'all', { beganTs, pointTs }: HistoryStart): RegistryChange => ({
  table: 'histories',
  key: String(keyspace),
  value: `${beganTs} ${pointTs}`,
})

function parsed(value = ''): HistoryStart {
  const [, began, point] = /^(\d{1,19}) (\d{1,19})$/.exec(value) ?? []
  return began === undefined ? firstHistory : { beganTs: BigInt(began) as Ts, pointTs: BigInt(point!) as Ts }
}

/** For each keyspace whose rows a restore or an exchange has brought, when it did. An earlier snapshot would not have them. */
export const firstReadTimes = (registry: Registry): Map<number, Ts> =>
  new Map(
    [...registry.table('histories')].flatMap(([key, value]) => {
      const { beganTs, pointTs } = parsed(value)
      return pointTs !== tsZero && Number(key) <= keyspaceIdMax ? [[Number(key), beganTs] as const] : []
    }),
  )

/** @param keyspace  undefined for keys outside the keyspaces */
export function historyStartOf(registry: Registry, keyspace: number | undefined): HistoryStart {
  const table = registry.table('histories')
  if (table.size === 0) return firstHistory
  const all = parsed(table.get('all'))
  const own = keyspace === undefined ? firstHistory : parsed(table.get(String(keyspace)))
  return own.beganTs > all.beganTs ? own : all
}
