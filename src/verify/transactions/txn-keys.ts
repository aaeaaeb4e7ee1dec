import { fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'

/** The wire prefix of transactional keys: mode `x`, keyspace 0. */
const prefix = 'x\0\0\0'

export const wireKeyOf = (key: string): Uint8Array => utf8(prefix + key)
export const engineKeyOf = (key: string): Uint8Array => encodeBytes(wireKeyOf(key))
export const textOfKey = (wireKey: Uint8Array): string => fromUtf8(wireKey.subarray(prefix.length))
