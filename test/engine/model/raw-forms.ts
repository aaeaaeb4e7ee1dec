/** Compares the three forms of the raw reads with each other, on the long values in CF default. The blocking form is the reference. */
import { deepStrictEqual } from 'node:assert'
import { PackedKeys } from '../../../src/common/encoding/packed-keys.js'
import type { Random } from '../../../src/common/env.js'
import type { KeyRange } from '../../../src/common/keys/key-range.js'
import {
  Cf,
  wholeValue,
  type EngineReader,
  type Hot,
  type ReadDone,
  type ScanPage,
  type ValuesPage,
} from '../../../src/engine/api.js'
import { awaited } from '../helpers.js'

const bytesMax = 1 << 30

export async function checkRawForms(reader: EngineReader, range: KeyRange, random: Random): Promise<void> {
  const cf = Cf.Default
  const scan = { cf, ...range, rowsMax: 1 + random.below(16), bytesMax, reverse: random.below(2) === 0 }
  const page = reader.scan(scan)
  const rowsOf = ({ rows, more }: ScanPage): unknown => [rows.map(({ key, value }) => [key, value]), more]
  await compareForms('a raw scan', page, reader.tryScan(scan), done => reader.scanLater(scan, done), rowsOf)
  if (page.rows.length === 0) return

  // The first key does not exist.
  const keys = [range.start, ...page.rows.map(row => row.key)]
  const values = [undefined, ...page.rows.map(row => row.value)]
  const packed = PackedKeys.of(keys)
  await compareForms<ValuesPage>(
    'a raw batch get',
    { values, more: false },
    reader.tryMultiGet(cf, packed, bytesMax),
    done => reader.multiGetLater(cf, packed, bytesMax, done),
    found => [found.values, found.more],
  )
  const at = random.below(keys.length)
  const getLater = (done: ReadDone<Uint8Array | undefined>): unknown => reader.getLater(cf, keys[at]!, wholeValue, done)
  await compareForms('a raw get', values[at], reader.tryGet(cf, keys[at]!), getLater, value => value)
}

async function compareForms<T>(
  what: string,
  expected: T,
  tried: Hot<T>,
  later: (done: ReadDone<T>) => unknown,
  contentOf: (result: T) => unknown,
): Promise<void> {
  if (tried !== 'cold') deepStrictEqual(contentOf(tried), contentOf(expected), `${what} on the loop differs`)
  deepStrictEqual(contentOf(await awaited<T>(later)), contentOf(expected), `${what} on a read thread differs`)
}
