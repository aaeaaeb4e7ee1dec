// Hashes, UUID and UNCOMPRESSED_LENGTH.
import { strict } from '../../expr/signature.js'
import type { Family } from '../../expr/signature.js'
import { hexDigest } from '../../libraries.js'
import type { Host } from '../../types/context.js'
import { arrayOf } from '../../types/values.js'
import type { Bytes } from '../../types/values.js'

/** A UUID counts units of 100 ns from 1582-10-15. */
const ticksBefore1970 = 0x01b21dd213814000n

/** Version 1, with a random clock sequence and node for each use in a plan. */
function uuids(host: Host): () => Bytes {
  const random = Buffer.from(host.randomBytes(8))
  random[0] = random[0]! & 0x3f | 0x80
  // The multicast bit marks a node that is not a hardware address.
  random[2] = random[2]! | 1
  const suffix = `${random.toString('hex', 0, 2)}-${random.toString('hex', 2)}`
  let ticks = BigInt(Math.floor(host.wallMs())) * 10_000n + ticksBefore1970
  return () => {
    const digits = (ticks++).toString(16).padStart(15, '0')
    return `${digits.slice(7)}-${digits.slice(3, 7)}-1${digits.slice(0, 3)}-${suffix}`
  }
}

export const digests: Family = {
  MD5: strict(['string'], 'string', () => text => hexDigest('md5', arrayOf(text))),
  SHA1: strict(['string'], 'string', () => text => hexDigest('sha1', arrayOf(text))),
  UncompressedLength: strict(['string'], 'int', ({ context }) => bytes => {
    if (bytes.length > 4) return arrayOf(bytes.slice(0, 4)).readUInt32LE()
    if (bytes !== '') context.warn(1259, 'ZLIB: Input data corrupted')
    return 0
  }),
  UUID: { ...strict([], 'string', ({ context }) => uuids(context.host)), isVolatile: true },
}
