/**
 * Translates between the keys of karst's client in keyspace 0 and those of kvproto. It shares no code with the gateway's
 * translation, and does not know where the gateway stores a key, so a mistake there cannot cancel out.
 */
import { concatBytes, emptyBytes, startsWith, toHex, utf8 } from '../../common/encoding/bytes.js'
import { ceilDecoded, decodeBytes, encodeBytes } from '../../common/encoding/memcomparable.js'
import { APIVersion } from '../../kvproto/generated/kvrpcpb.js'
import { OracleFailure } from '../failure.js'

const file = 'sim/gateway/client-keys.ts'

type Translate = (key: Uint8Array) => Uint8Array

export interface ClientKeys {
  readonly apiVersion: number
  /** A wire key, or a bound of a range of them, as kvproto has it. */
  readonly toProto: Translate
  readonly fromProto: Translate
  /** An engine key as a region boundary of kvproto. An empty key stays empty in both directions. */
  readonly boundaryToProto: Translate
  readonly boundaryFromProto: Translate
}

const same: Translate = key => key

export const v2Keys: ClientKeys = {
  apiVersion: APIVersion.V2,
  toProto: same,
  fromProto: same,
  boundaryToProto: same,
  boundaryFromProto: same,
}

/** @param encode  turns a key into a region boundary @param decode  the reverse */
function v1Keys(prefix: Uint8Array, encode: Translate, decode: Translate): ClientKeys {
  // A bound outside the keyspace is an open one.
  const toProto: Translate = key => (startsWith(key, prefix) ? key.subarray(prefix.length) : emptyBytes)
  const fromProto: Translate = key => concatBytes(prefix, key)
  return {
    apiVersion: APIVersion.V1,
    toProto,
    fromProto,
    boundaryToProto: key => (key.length === 0 ? key : encode(toProto(ceilDecoded(key)))),
    boundaryFromProto: key => (key.length === 0 ? key : encodeBytes(fromProto(decode(key)))),
  }
}

export const v1RawKeys = v1Keys(utf8('r\0\0\0'), same, same)

export const v1TxnKeys = v1Keys(utf8('x\0\0\0'), encodeBytes, boundary => {
  const decoded = decodeBytes(boundary)
  if (decoded?.taken === boundary.length) return decoded.plain
  throw new OracleFailure('a transactional client can decode every region boundary', file, toHex(boundary))
})
