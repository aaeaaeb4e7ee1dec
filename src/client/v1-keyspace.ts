/**
 * Guards keyspace 16777214, whose prefix also holds the keys of API V1 clients, TiDB's among them (docs/design/key-views.md).
 *
 * Release 0.1.0 did not reserve it, so its users may have data there, and the id alone is no reason to refuse a client. Nothing records
 * which kind of client wrote a key, so the guard reads a sample and goes by the keys' form.
 */
import { textKey } from '../common/encoding/bytes.js'
import { decodeBytes } from '../common/encoding/memcomparable.js'
import { PdUnavailableError } from '../pd/api.js'
import { keyspaceMax } from '../rawkv/codec.js'
import { InvalidArgumentError, PdUnreachableError } from './errors.js'
import { RawClient } from './raw-client.js'
import type { Snapshot } from './txn/snapshot.js'
import type { Warnings } from './warnings.js'

export const v1Keyspace = keyspaceMax - 1

export const v1KeyspaceWarning =
  `keyspace ${v1Keyspace} is reserved for TiDB and other clients of TiKV's API V1, and is refused once it holds their keys: ` +
  'move your data to another keyspace'

/** The keys that are sampled at each position. */
const sampleKeys = 256

export interface V1Probe {
  /** The keyspace's raw and transactional keys, without the guard. */
  readonly raw: RawClient
  readonly snapshot: Snapshot
  /** Whether the cluster serves API V1 with TTL, whose keys are the raw keys of the keyspace. */
  readonly hasV1Ttl: () => Promise<boolean>
}

/** @throws InvalidArgumentError if the keyspace holds keys of API V1, and the errors of reads */
export async function checkV1Keyspace(probe: V1Probe, warnings: Warnings): Promise<void> {
  if (!(await holdsV1Keys(probe))) return warnings.warn('KARST_V1_KEYSPACE', v1KeyspaceWarning)
  throw new InvalidArgumentError(
    `keyspace ${v1Keyspace} holds the keys of TiDB or another client of TiKV's API V1: choose another keyspace. To open these ` +
      'keys on purpose, pass allowV1Keys: true, or use --mode v1-txn or v1-raw on the command line',
  )
}

async function holdsV1Keys({ raw, snapshot, hasV1Ttl }: V1Probe): Promise<boolean> {
  const isTtl = await hasV1Ttl().catch((error: unknown) => {
    throw error instanceof PdUnavailableError ? new PdUnreachableError(error.message, { cause: error }) : error
  })
  const rawKeys = await (isTtl ? raw : RawClient.overSharedSpace(raw)).scan({}, { limit: 1, keysOnly: true }).toArray()
  if (rawKeys.length > 0) return true
  // A transactional key of API V1 is memcomparable. Those of TiDB begin with `m` and `t\x80`, and may lie amid a user's own.
  const options = { limit: sampleKeys, keysOnly: true }
  for (const scan of [
    snapshot.scan({}, options),
    snapshot.reverseScan({}, options),
    snapshot.scan({ prefix: 'm' }, options),
    snapshot.scan({ prefix: Uint8Array.of(0x74, 0x80) }, options),
  ]) {
    if (hasV1Key((await scan.toArray()).map(({ key }) => key))) return true
  }
  return false
}

/**
 * A user's key can be memcomparable by chance: `user:` with the 32-bit id 252 is. Such a key has neighbours that differ from it only in
 * the last byte, and are not memcomparable.
 */
function hasV1Key(keys: readonly Uint8Array[]): boolean {
  const isEncoded = (key: Uint8Array): boolean => decodeBytes(key)?.taken === key.length
  const stemOf = (key: Uint8Array): string => textKey(key.subarray(0, -1))
  const ownStems = new Set(keys.filter(key => !isEncoded(key)).map(stemOf))
  return keys.some(key => isEncoded(key) && !ownStems.has(stemOf(key)))
}
