import type { Value } from '../config/fields.js'

type Table = Record<string, unknown>

/** The flat keys, and beside them the same values in sections, as TiKV and PD nest them. */
export function withSections(flat: Readonly<Record<string, Value>>): Table {
  const page: Table = { ...flat }
  for (const [key, value] of Object.entries(flat)) {
    const names = key.split('.')
    const last = names.pop()!
    names.reduce((table, name) => (table[name] ??= {}) as Table, page)[last] = value
  }
  return page
}
