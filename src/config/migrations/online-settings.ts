/** Brings the online settings that an earlier release saved in a store's folder to today's form. */
import { isDeepStrictEqual } from 'node:util'
import { isOnline, type Value } from '../fields.js'
import type { ConfigValues } from '../load.js'
import type { OnlineEntries } from '../online-entries.js'

interface SavedEntry {
  readonly value: Value
  /** Absent up to 0.5.0. */
  readonly stated?: Value | null
  /** Up to 0.8.0: the value that the store had got from its file, its flags or its node; null: none. */
  readonly replaced?: Value | null
}

export interface MigratedSettings {
  readonly entries: OnlineEntries
  /** The saved keys that cannot be set online any more, such as `raftstore.hibernate-timeout` of 0.8.0. */
  readonly retiredKeys: readonly string[]
  /** Whether the file must be saved again. */
  readonly isChanged: boolean
}

/** @throws if `text` is not a JSON object of entries */
export function migrateOnlineSettings(text: string, base: ConfigValues): MigratedSettings {
  const saved = Object.entries(JSON.parse(text) as Readonly<Record<string, SavedEntry>>)
  const onlineKeys = new Set(base.schema.fields.filter(isOnline).map(({ key }) => key))
  const entries = saved
    .filter(([key]) => onlineKeys.has(key))
    .map(([key, entry]) => [key, { value: entry.value, stated: statedOf(key, entry, base) }] as const)
  return {
    entries: Object.fromEntries(entries),
    retiredKeys: saved.map(([key]) => key).filter(key => !onlineKeys.has(key)),
    isChanged: saved.some(([key, { stated }]) => !onlineKeys.has(key) || stated === undefined),
  }
}

/** If the store still gets the value that an entry of 0.5.0 replaced, the file and the flags have not changed since. */
function statedOf(key: string, { stated, replaced = null }: SavedEntry, base: ConfigValues): Value | null {
  if (stated !== undefined) return stated
  return isDeepStrictEqual(base.value(key), replaced) ? base.stated(key) : replaced
}
