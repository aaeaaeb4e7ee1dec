import { isLong } from '../long.js'

const footerBytes = 53
const trailerBytes = 5

function varintAt(file: Buffer, start: number): { readonly value: number; readonly end: number } {
  let value = 0
  for (let at = start, weight = 1; ; at++, weight *= 128) {
    value += (file[at]! & 0x7f) * weight
    if (file[at]! < 0x80) return { value, end: at + 1 }
  }
}

/**
 * Damaged copies of an SST file. In all but the last, one byte of the properties is flipped: in the checksum, the restart count, or an
 * entry. In the last, the footer places the index far beyond the end of the file.
 */
export function withDamagedTail(file: Buffer): Buffer[] {
  // The footer has the offset and size of the metaindex, which follows the properties, and then those of the index.
  const metaindex = varintAt(file, file.length - footerBytes + 1)
  const propertiesEnd = metaindex.value - trailerBytes
  const distances = isLong ? Array.from({ length: 30 }, (_, at) => (at < 15 ? at - 4 : 12 * at)) : [-1, 1, 200]
  const flipped = distances.map(distance =>
    Buffer.from(file.map((byte, at) => (at === propertiesEnd - distance ? byte ^ 0xff : byte))),
  )
  const indexAt = varintAt(file, metaindex.end).end
  const farIndex = Buffer.from(file)
  farIndex.set([...Buffer.alloc(8, 0xff), 0x7f, 0x10], indexAt)
  return [...flipped, farIndex]
}
