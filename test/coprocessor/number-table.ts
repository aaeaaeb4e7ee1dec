/** TiDB tables in keyspace 0 whose first column holds the handle. */
import { inspect } from 'node:util'
import type { Step } from '../../src/coprocessor/plan/plan.js'
import type { KeyRange } from '../../src/kvproto/generated/coprocessor.js'
import type { KarstClient } from '../../src/index.js'
import { types } from './evaluate.js'
import { dagRequest, Fields } from './plans/kit.js'
import { bytes, rowKey, rowV2 } from './tidb-rows.js'

export const keyOf = (table: number, handle: number): Buffer => bytes('x\0\0\0', rowKey(table, handle))
export const spanOf = (table: number, from: number, to: number): KeyRange => ({
  start: keyOf(table, from),
  end: keyOf(table, to),
})

export async function writeRows(
  client: KarstClient,
  table: number,
  handles: readonly number[],
  text = '',
): Promise<void> {
  await client.transact(txn => {
    for (const handle of handles) txn.put(rowKey(table, handle), rowV2({ 1: handle, 2: text }))
  })
}

export const numbersPlan = (...steps: Step[]): Uint8Array => dagRequest([types.int], steps, [0]).finish()

/** The integer datums of a response. */
export function numbersOf(response: { readonly data: Uint8Array; readonly otherError: string }): number[] {
  if (response.data.length === 0) throw new Error(`there is no result: ${inspect(response, { depth: 4 })}`)
  const datums = Buffer.concat(new Fields(response.data).messages(3).flatMap(chunk => chunk.bytes(3)))
  const numbers: number[] = []
  for (let at = 0; at < datums.length;) {
    if (datums[at++] === 3) {
      numbers.push(Number(datums.readBigUInt64BE(at) - 2n ** 63n))
      at += 8
      continue
    }
    let zigzag = 0
    for (let scale = 1, byte = 128; byte >= 128; scale *= 128) zigzag += ((byte = datums[at++]!) & 127) * scale
    numbers.push(zigzag / 2)
  }
  return numbers
}
