/** Reads a key that was copied from the page or from `karst top`, where it has its kind in front: `txn:7 user/42`. */
import type { KeyKind } from './api.js'

/** The fields of the search form. */
export interface Search {
  readonly kind: string
  readonly key: string
  readonly keyspace?: string
}

const labelPattern = /^\s*(raw|txn|raw-v1|txn-v1|TiDB|TiDB-v2)(?::(\d+))? (.*?)(?: … .*)?$/s

/** If the key is a label, its kind and keyspace replace those of the form. The label of a range stands for its start. */
export function searchOf(form: Search): Search {
  const [, space, keyspace, text = ''] = labelPattern.exec(form.key) ?? []
  if (space === undefined) return form
  const kind = (space === 'TiDB' && keyspace !== undefined ? 'tidb-v2' : space.toLowerCase()) as KeyKind
  // A key may itself look like a label. Escape it, so that searching again finds the same key.
  const key = labelPattern.test(text) ? text.replaceAll(' ', '\\x20') : text
  return { kind, key, ...(keyspace !== undefined && { keyspace }) }
}
