/** Guards keyspace 16777214, whose prefix also holds the keys of API V1 clients, TiDB's among them (docs/design/key-views.md). */
import { keyspaceMax } from '../rawkv/codec.js'
import { InvalidArgumentError } from './errors.js'

export const v1Keyspace = keyspaceMax - 1

/**
 * Refuses the keyspace even while it is empty: a client of API V1 may start later, and then each would read and delete the other's keys.
 * @throws InvalidArgumentError
 */
export function checkV1Keyspace(options: { readonly keyspace?: unknown; readonly allowV1Keys?: boolean }): void {
  if (options.keyspace !== v1Keyspace || options.allowV1Keys === true) return
  throw new InvalidArgumentError(
    `keyspace ${v1Keyspace} is reserved for TiDB and other clients of TiKV's API V1: choose another keyspace. To open it on ` +
      'purpose, pass allowV1Keys: true. This client then still does not see the transactional keys of those clients: share data ' +
      'with them through karst api, or inspect their keys with karst kv --mode v1-txn or v1-raw',
  )
}
