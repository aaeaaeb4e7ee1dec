import { limits } from './limits.js'
import { decodeBytes } from './memcomparable.js'

/** Mode bytes of API v2: `r` raw keys, `x` keys of transactions; a keyspace of 3 bytes follows. */
const modes: ReadonlySet<number> = new Set([0x72, 0x78])
const prefixBytes = 4

/** TiDB's unprefixed keys start with `m` or `t`. `n` and `u` end these ranges. */
const isTidbBoundary = (key: Uint8Array): boolean =>
  key[0] === 0x6d || key[0] === 0x74 || (key.length === 1 && (key[0] === 0x6e || key[0] === 0x75))

/** @returns the engine key of a row, which may have a timestamp behind it; undefined: regions cannot meet there */
export function boundaryOf(row: Uint8Array, allowsTidb = false): Uint8Array | undefined {
  const key = row.subarray(0, decodeBytes(row)?.taken ?? 0)
  return boundaryMistake(key, allowsTidb) === undefined ? key : undefined
}

/**
 * May regions meet at this engine key? Clients decode boundaries and go on from there, so each must be the encoding of what a
 * key can be, or of a keyspace's beginning: a boundary that is none stays for ever.
 * @param allowsTidb  whether the cluster feature `tidbBoundaries` is on
 * @returns what is wrong with it
 */
export function boundaryMistake(engineKey: Uint8Array, allowsTidb = false): string | undefined {
  const decoded = decodeBytes(engineKey)
  if (decoded === undefined || decoded.taken !== engineKey.length) return 'it is not memcomparable, as region boundaries are'
  const { plain } = decoded
  if (!(allowsTidb && isTidbBoundary(plain)) && (!modes.has(plain[0] ?? 0) || plain.length < prefixBytes)) {
    const upgrade = isTidbBoundary(plain) ? ', and not all nodes support TiDB\'s boundaries yet' : ''
    return `it does not start with \`r\` or \`x\` and a keyspace of 3 bytes${upgrade}`
  }
  if (plain.length > prefixBytes + limits.keyBytesMax) return `it is longer than a key may be (${limits.keyBytesMax} bytes)`
  return undefined
}
