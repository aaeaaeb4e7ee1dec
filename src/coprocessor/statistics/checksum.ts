import { crc64 } from '../../common/encoding/crc64.js'
import { MessageReader } from '../tipb/message-reader.js'
import { enumOf, skipField } from '../tipb/unread-fields.js'
import { PlanError } from '../types/errors.js'
import { arrayOf, type Bytes } from '../types/values.js'
import type { Collector } from './collector.js'

function decodeRule(rule: MessageReader): [oldPrefix: Bytes, newPrefix: Bytes] {
  const prefixes: [Bytes, Bytes] = ['', '']
  while (rule.next()) {
    if (rule.field === 1 || rule.field === 2) prefixes[rule.field - 1] = rule.bytes()
    else skipField(rule, 'ChecksumRewriteRule')
  }
  return prefixes
}

/** The XOR of the CRC-64 of each pair, for a `tipb.ChecksumRequest`. Its rule replaces a key prefix, as BR does when it restores. */
export function checksumCollector(data: Uint8Array): Collector {
  let oldPrefix = ''
  let newPrefix = ''
  for (const request = MessageReader.of(data); request.next();) {
    if (request.field === 4) [oldPrefix, newPrefix] = decodeRule(request.message())
    else if (request.field === 2) enumOf(request, 'ChecksumScanOn', 1)
    else if (request.field !== 3) skipField(request, 'ChecksumRequest')
    else if (request.int32() !== 0) throw new PlanError(`the checksum algorithm ${request.int32()} is not supported`)
  }
  let sum = 0n
  let pairCount = 0
  let byteCount = 0
  return {
    scan: { kind: 'pairs' },
    add({ batch, selection }) {
      const keys = batch.column(0, selection).values
      const values = batch.column(1, selection).values
      for (let row = 0; row < selection.count; row++) {
        const key = keys[row] as Bytes
        if (!key.startsWith(newPrefix))
          throw new PlanError('a key in the ranges does not start with the prefix of the rewrite rule')
        const pair = arrayOf(oldPrefix + key.slice(newPrefix.length) + (values[row] as Bytes))
        sum ^= crc64(pair)
        pairCount++
        byteCount += pair.length
      }
    },
    write: out => out.int(1, sum).int(2, pairCount).int(3, byteCount),
  }
}
