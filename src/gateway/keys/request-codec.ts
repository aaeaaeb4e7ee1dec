import { KeyCodec } from '../../common/keys/key-codec.js'
import { keyspaceMax } from '../../rawkv/codec.js'
import type { V1Keys } from './v1-keys.js'
import { APIVersion } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import { refuse } from '../kv/region-errors.js'

/**
 * The codec of a transactional request. It follows from the port's key view and, in the V2 view, from the request's context.
 * @param v1Keys  the port's V1 view; undefined on a port with the V2 view
 * @throws Refused
 */
export function txnCodecOf(v1Keys: V1Keys | undefined, context: kvrpcpb.Context | undefined): KeyCodec {
  if (v1Keys?.api === '1ttl') refuse('this cluster has TTL (storage.enable-ttl), so it supports raw keys only')
  if (v1Keys !== undefined) return KeyCodec.v1
  if (context?.apiVersion !== APIVersion.V2) return KeyCodec.unprefixed
  const codec = context.keyspaceId <= keyspaceMax ? KeyCodec.keyspace(context.keyspaceId) : undefined
  if (codec === undefined || KeyCodec.v1.contains(codec.layout.prefix)) {
    refuse(`keyspace_id ${context.keyspaceId} is reserved or out of range: use keyspace DEFAULT (0)`)
  }
  return codec
}
