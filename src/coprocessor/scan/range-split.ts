/** Divides a key range into parts of similar size, so that several workers can scan it. It reads no rows. */
import { compareBytes, fromHex, toHex } from '../../common/encoding/bytes.js'
import { decodeBytes, encodeBytes } from '../../common/encoding/memcomparable.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { usualScanLimits } from './scan-knobs.js'

/** Keys are told apart by this many bytes after the common prefix of the range's bounds. */
const digitBytes = 24
/** The tolerated error, as a fraction of a part's size. */
const tolerance = 1 / 16

/**
 * Bisects the unencoded keys, because only a whole engine key never falls between the versions of a row.
 * @param bytesOf  an estimate of the stored size
 * @returns ascending engine keys strictly inside the range; none if it is too small to divide
 */
export function splitKeysOf(
  range: KeyRange,
  partsMax: number,
  bytesOf: (range: KeyRange) => number,
  partBytesMin = usualScanLimits.partBytesMin,
): Uint8Array[] {
  const total = bytesOf(range)
  const parts = Math.min(partsMax, Math.floor(total / partBytesMin))
  const first = decodeBytes(range.start)?.plain
  const last = decodeBytes(range.end)?.plain
  if (parts < 2 || first === undefined || last === undefined) return []
  let common = 0
  while (common < first.length && first[common] === last[common]) common++
  const prefix = toHex(first.subarray(0, common))
  const numberOf = (key: Uint8Array): bigint =>
    BigInt(`0x${toHex(key.subarray(common, common + digitBytes)).padEnd(2 * digitBytes, '0')}`)
  const keyOf = (digits: bigint): Uint8Array =>
    encodeBytes(fromHex(prefix + digits.toString(16).padStart(2 * digitBytes, '0'))!)
  const keys: Uint8Array[] = []
  let low = numberOf(first)
  for (let part = 1; part < parts; part++) {
    for (let high = numberOf(last); high - low > 1n;) {
      const middle = (low + high) / 2n
      const key = keyOf(middle)
      const excess = (bytesOf({ start: range.start, end: key }) * parts) / total - part
      if (excess > tolerance) {
        high = middle
        continue
      }
      low = middle
      if (excess < -tolerance) continue
      keys.push(key)
      break
    }
  }
  return keys.filter(key => compareBytes(range.start, key) < 0 && compareBytes(key, range.end) < 0)
}
