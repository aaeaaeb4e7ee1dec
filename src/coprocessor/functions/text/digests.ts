// Hashes, UUIDs and UNCOMPRESSED_LENGTH.
import { strict, type Family } from '../../expr/signature.js'
import { hexDigest } from '../../libraries.js'
import type { Host } from '../../types/context.js'
import { Decimal } from '../../types/decimal.js'
import { SqlError } from '../../types/errors.js'
import { arrayOf, decodeUtf8, type Bytes, type Int } from '../../types/values.js'

/** A UUID counts units of 100 ns from 1582-10-15. */
const ticksBefore1970 = 0x01b21dd213814000n

/** Generates version 1 UUIDs, with a random clock sequence and node for each use in a plan. */
function uuids(host: Host): () => Bytes {
  const random = Buffer.from(host.randomBytes(8))
  random[0] = (random[0]! & 0x3f) | 0x80
  // The multicast bit marks a node that is not a hardware address.
  random[2] = random[2]! | 1
  const suffix = `${random.toString('hex', 0, 2)}-${random.toString('hex', 2)}`
  let ticks = BigInt(Math.floor(host.wallMs())) * 10_000n + ticksBefore1970
  return () => {
    const digits = (ticks++).toString(16).padStart(15, '0')
    return `${digits.slice(7)}-${digits.slice(3, 7)}-1${digits.slice(0, 3)}-${suffix}`
  }
}

/** Like TiDB, this accepts any two characters in place of the braces. @returns the 32 hexadecimal digits @throws SqlError */
function uuidDigits(text: Bytes, functionName: string): string {
  const bare = text.length === 38 ? text.slice(1, -1) : text.length === 45 ? text.replace(/^urn:uuid:/i, '') : text
  const digits = /^.{8}(-.{4}){3}-.{12}$/.test(bare) ? bare.replaceAll('-', '') : text
  if (/^[\da-f]{32}$/i.test(digits)) return digits
  throw new SqlError(1411, `Incorrect string value: '${decodeUtf8(text.slice(0, 128))}' for function ${functionName}`)
}

/** @returns microseconds since the Unix epoch, or undefined for a version that holds no time */
function uuidMicros(digits: string): bigint | undefined {
  const first = digits.slice(0, 8)
  const second = digits.slice(8, 12)
  const third = digits.slice(13, 16)
  switch (digits[12]) {
    case '1':
      return (BigInt(`0x${third}${second}${first}`) - ticksBefore1970) / 10n
    case '6':
      return (BigInt(`0x${first}${second}${third}`) - ticksBefore1970) / 10n
    case '7':
      return BigInt(`0x${first}${second}`) * 1_000n
    default:
      return undefined
  }
}

const sha2Algorithms = new Map<Int, string>([
  [0, 'sha256'],
  [224, 'sha224'],
  [256, 'sha256'],
  [384, 'sha384'],
  [512, 'sha512'],
])

export const digests: Family = {
  MD5: strict(['string'], 'string', () => text => hexDigest('md5', arrayOf(text))),
  SHA1: strict(['string'], 'string', () => text => hexDigest('sha1', arrayOf(text))),
  SHA2: strict(['string', 'int'], 'string', () => (text, bits) => {
    const algorithm = sha2Algorithms.get(bits)
    return algorithm === undefined ? null : hexDigest(algorithm, arrayOf(text))
  }),
  UncompressedLength: strict(['string'], 'int', ({ context }) => bytes => {
    if (bytes.length > 4) return arrayOf(bytes.slice(0, 4)).readUInt32LE()
    if (bytes !== '') context.warn(1259, 'ZLIB: Input data corrupted')
    return 0
  }),
  UUID: { ...strict([], 'string', ({ context }) => uuids(context.host)), isVolatile: true },
  UUIDVersion: strict(['string'], 'int', () => text => parseInt(uuidDigits(text, 'uuid_version')[12]!, 16)),
  UUIDTimestamp: strict(['string'], 'decimal', () => text => {
    const micros = uuidMicros(uuidDigits(text, 'uuid_timestamp'))
    return micros === undefined ? null : new Decimal(micros, 6)
  }),
}
