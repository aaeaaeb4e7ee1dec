/** The reflected CRC-64 of ECMA-182, as in TiKV's checksums. It uses 32-bit halves, because a bigint per byte would be slow. */
const polynomial = { high: 0xc96c5795, low: 0xd7870f42 }
const highs = new Uint32Array(256)
const lows = new Uint32Array(256)
for (let byte = 0; byte < 256; byte++) {
  let high = 0
  let low = byte
  for (let bit = 0; bit < 8; bit++) {
    const isOdd = (low & 1) === 1
    low = (low >>> 1) | (high << 31)
    high >>>= 1
    if (isOdd) [high, low] = [high ^ polynomial.high, low ^ polynomial.low]
  }
  highs[byte] = high
  lows[byte] = low
}

/** The checksum of the concatenated parts. */
export function crc64(...parts: readonly Uint8Array[]): bigint {
  let high = -1
  let low = -1
  for (const part of parts) {
    for (let i = 0; i < part.length; i++) {
      const at = (low ^ part[i]!) & 0xff
      low = ((low >>> 8) | (high << 24)) ^ lows[at]!
      high = (high >>> 8) ^ highs[at]!
    }
  }
  return (BigInt(~high >>> 0) << 32n) | BigInt(~low >>> 0)
}
