/** Reads the keys of any request, by the column `keys` of its row. Checks that are built on this also cover requests added later. */
import { emptyBytes } from '../common/encoding/bytes.js'
import { PackedKeys } from '../common/encoding/packed-keys.js'
import { PackedRows } from '../common/encoding/rows.js'
import type { Requests, RpcName } from './messages.js'
import type { KeyUse } from './request-row.js'
import { rowOf } from './requests.js'

type Item = Uint8Array | { readonly key: Uint8Array }
type KeyField = Uint8Array | readonly Item[] | PackedKeys | PackedRows | undefined
type Request = Requests[RpcName]

/** The names of a request's fields that have one of these uses, in the order of its row. */
export const keyFieldsOf = (name: RpcName, ...uses: readonly KeyUse[]): readonly string[] =>
  Object.entries<KeyUse>(rowOf(name).keys).flatMap(([field, use]) => (uses.includes(use) ? [field] : []))

/** @returns the first key in a field that passes the test */
export function findKey(request: Request, field: string, test: (key: Uint8Array) => boolean): Uint8Array | undefined {
  const value = (request as Readonly<Record<string, KeyField>>)[field]
  if (value === undefined) return undefined
  if (value instanceof Uint8Array) return test(value) ? value : undefined
  const items: readonly Item[] = value instanceof PackedKeys || value instanceof PackedRows ? value.unpack() : value
  for (const item of items) {
    const key = item instanceof Uint8Array ? item : item.key
    if (test(key)) return key
  }
  return undefined
}

/** The key in a field, or the first of its list. Empty if it has none. */
export const keyAt = (request: Request, field: string): Uint8Array => findKey(request, field, () => true) ?? emptyBytes

/** @returns a function that tells whether a request has such a key in a field with one of these uses; undefined if it has no such field */
export function keyTest(
  name: RpcName,
  uses: readonly KeyUse[],
  test: (key: Uint8Array) => boolean,
): ((request: Request) => boolean) | undefined {
  const fields = keyFieldsOf(name, ...uses)
  if (fields.length === 0) return undefined
  return request => {
    for (const field of fields) if (findKey(request, field, test) !== undefined) return true
    return false
  }
}
