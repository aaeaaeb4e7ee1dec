import { KeyCodec } from '../../common/keys/key-codec.js'
import type { V1Keys } from './v1-keys.js'
import { APIVersion } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import { refuse } from '../kv/region-errors.js'
import { wrongApiVersion } from './txn-keys.js'
import { txnCodecOf } from './request-codec.js'

/** Import calls name no keyspace in their context, so in the V2 view the layout follows from a key. @throws Refused */
export function importCodecOf(v1Keys: V1Keys | undefined, key: Uint8Array): KeyCodec {
  if (v1Keys !== undefined) return txnCodecOf(v1Keys, undefined)
  if (KeyCodec.unprefixed.contains(key)) return KeyCodec.unprefixed
  if (key[0] !== 0x78 || key.length < 4)
    refuse(`${wrongApiVersion}. Here, keys start with \`m\`, \`t\`, or \`x\` and a keyspace`)
  return txnCodecOf(undefined, {
    apiVersion: APIVersion.V2,
    keyspaceId: (key[1]! << 16) | (key[2]! << 8) | key[3]!,
  } as kvrpcpb.Context)
}
