import { MessageReader } from '../tipb/message-reader.js'
import { PlanError } from '../types/errors.js'
import type { Bytes } from '../types/values.js'
import type { Collector } from './collector.js'

/** CRC-64/XZ, in 32-bit halves: the low word of each entry, then the high word. */
const table = Int32Array.from({ length: 512 }, (_, at) => {
  let bits = BigInt(at >> 1)
  for (let round = 0; round < 8; round++) bits = bits >> 1n ^ (bits & 1n) * 0xc96c5795d7870f42n
  return Number(BigInt.asIntN(32, at % 2 === 0 ? bits : bits >> 32n))
})

/** The XOR of the CRC-64 of each pair, for a `tipb.ChecksumRequest`. Its rule replaces a key prefix, as BR does when it restores. */
export function checksumCollector(data: Uint8Array): Collector {
  let [oldPrefix, newPrefix] = ['', '']
  for (const request = MessageReader.of(data); request.next();) {
    if (request.field === 3 && request.int32() !== 0) throw new PlanError(`the checksum algorithm ${request.int32()} is not supported`)
    if (request.field !== 4) continue
    for (const rule = request.message(); rule.next();) {
      if (rule.field === 1) oldPrefix = rule.bytes()
      else if (rule.field === 2) newPrefix = rule.bytes()
    }
  }
  let [sumLow, sumHigh, pairCount, byteCount] = [0, 0, 0, 0]
  const addPair = (bytes: Bytes): void => {
    let [low, high] = [-1, -1]
    for (let at = 0; at < bytes.length; at++) {
      const entry = 2 * ((low ^ bytes.charCodeAt(at)) & 0xff)
      low = (low >>> 8 | high << 24) ^ table[entry]!
      high = high >>> 8 ^ table[entry + 1]!
    }
    sumLow ^= ~low
    sumHigh ^= ~high
    pairCount++
    byteCount += bytes.length
  }
  return {
    scan: { kind: 'pairs' },
    add({ batch, selection }) {
      const [keys, values] = [batch.column(0, selection).values, batch.column(1, selection).values]
      for (let row = 0; row < selection.count; row++) {
        const key = keys[row] as Bytes
        if (!key.startsWith(newPrefix)) throw new PlanError('a key in the ranges does not start with the prefix of the rewrite rule')
        addPair(oldPrefix + key.slice(newPrefix.length) + (values[row] as Bytes))
      }
    },
    write: out => out.int(1, BigInt(sumHigh >>> 0) << 32n | BigInt(sumLow >>> 0)).int(2, pairCount).int(3, byteCount),
  }
}
