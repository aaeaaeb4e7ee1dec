import t from 'tap'
import { compareBytes, concatBytes, utf8 } from '../../../src/common/encoding/bytes.js'
import { decodeBytes, encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import type { KeyRange } from '../../../src/common/keys/key-range.js'
import { splitKeysOf } from '../../../src/coprocessor/scan/range-split.js'
import { usualScanLimits } from '../../../src/coprocessor/scan/scan-knobs.js'
import { fc } from '../../fast-check.js'
import { rounds } from '../../long.js'

const { partBytesMin } = usualScanLimits

const table = { start: encodeBytes(utf8('t_r')), end: encodeBytes(utf8('t_s')) }
const keyOf = (suffix: Uint8Array): Uint8Array => encodeBytes(concatBytes(utf8('t_r'), suffix))
const sizeOf =
  (keys: readonly Uint8Array[], rowBytes: number) =>
  ({ start, end }: KeyRange): number =>
    rowBytes * keys.filter(key => compareBytes(start, key) <= 0 && compareBytes(key, end) < 0).length

void t.test('consecutive integer keys are divided evenly, and only into parts that are large enough', t => {
  const keys = Array.from({ length: 200 }, (_, id) => keyOf(Uint8Array.of(0x80, 0, 0, 0, 0, 0, 0, id)))
  const rowsOfParts = (partsMax: number, bytes: number): number[] => {
    const splitKeys = splitKeysOf(table, partsMax, sizeOf(keys, bytes / keys.length))
    return [table.start, ...splitKeys].map((start, at) => sizeOf(keys, 1)({ start, end: splitKeys[at] ?? table.end }))
  }
  const parts = rowsOfParts(4, 100 * partBytesMin)
  t.equal(parts.length, 4)
  t.ok(
    parts.every(rows => rows >= 43 && rows <= 57),
    parts.join(),
  )
  t.equal(rowsOfParts(8, 3.5 * partBytesMin).length, 3)
  t.same(
    [rowsOfParts(8, 1.9 * partBytesMin), rowsOfParts(1, 100 * partBytesMin), rowsOfParts(8, 0)],
    [[200], [200], [200]],
  )
  t.same(
    splitKeysOf({ ...table, end: utf8('u') }, 4, () => 100 * partBytesMin),
    [],
    'a bound that is not an engine key',
  )
  t.end()
})

void t.test('split keys are whole engine keys, ascending and inside the range, whatever the estimates say', async t => {
  const suffix = fc.uint8Array({ maxLength: 30 })
  const estimates = fc.array(fc.nat(20), { minLength: 1 })
  await fc.assert(
    fc.property(suffix, suffix, estimates, fc.integer({ min: 2, max: 8 }), (one, other, sizes, partsMax) => {
      const [start, end] = [keyOf(one), keyOf(other)].sort(compareBytes) as [Uint8Array, Uint8Array]
      let calls = 0
      const keys = splitKeysOf({ start, end }, partsMax, () => sizes[calls++ % sizes.length]! * partBytesMin)
      return (
        keys.length < partsMax &&
        keys.every(
          (key, at) =>
            decodeBytes(key)?.taken === key.length &&
            compareBytes(keys[at - 1] ?? start, key) < 0 &&
            compareBytes(key, end) < 0,
        )
      )
    }),
    { numRuns: rounds(50, 5_000) },
  )
  t.pass()
})
