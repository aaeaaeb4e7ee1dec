/** Typed keys: elements in, bytes whose order is that of the elements, and elements back. */
import assert from 'node:assert/strict'
import t from 'tap'
import {
  bigInteger,
  boolean,
  bytes,
  double,
  integer,
  text,
  type KeyElement,
} from '../../src/client/typed/key-elements.js'
import { rawKeys, txnKeys } from '../../src/client/typed/typed-keys.js'
import { compareBytes, toHex, utf8 } from '../../src/common/encoding/bytes.js'
import { fc } from '../fast-check.js'

const encoded = <T>(element: KeyElement<T>, value: T): string => {
  const into: number[] = []
  element.encode(value, into)
  return toHex(Uint8Array.from(into))
}

t.test('the bytes are those that FoundationDB documents for its tuples', async t => {
  t.equal(encoded(text, 'F\u00d4O\u0000bar'), '0246c3944f00ff62617200')
  t.equal(encoded(bytes, Uint8Array.of(0x66, 0x6f, 0x6f, 0x00, 0x62, 0x61, 0x72)), '01666f6f00ff62617200')
  t.equal(encoded(integer, -5551212), '11ab4b93')
  t.equal(encoded(integer, 0), '14')
  t.equal(encoded(integer, 5551212), '1754b46c')
  t.equal(encoded(double, -42), '213fbaffffffffffff')
  t.same([encoded(boolean, false), encoded(boolean, true)], ['26', '27'])
})

const sign = (difference: number | bigint): number => Number(difference > 0) - Number(difference < 0)
const byPoints = (left: string, right: string): number => compareBytes(utf8(left), utf8(right))

t.test('keys are in the order of their elements, and give them back', async t => {
  const keys = rawKeys('mixed', text, integer, double, bigInteger, boolean, bytes)
  const few = fc.constantFrom('', 'a', 'a\0', 'a\0b', 'ab', '\u{10ffff}', '\uffff')
  const wide = fc.bigInt({ min: -(2n ** 64n) + 1n, max: 2n ** 64n - 1n })
  const number = fc.double({ noNaN: true }).map(value => (value === 0 ? 0 : value))
  const whole = fc.oneof(fc.integer({ min: -2, max: 300 }), fc.maxSafeInteger())
  const values = fc.tuple(
    fc.oneof(few, fc.string({ unit: 'binary' })),
    whole,
    number,
    wide,
    fc.boolean(),
    fc.uint8Array({ maxLength: 4 }),
  )
  await fc.assert(
    fc.property(values, values, (left, right) => {
      assert.deepEqual(keys.parse(keys.key(...left)), left)
      // Equal beginnings, so that later elements decide often enough.
      for (let same = 0; same < left.length; same++) {
        const mixed = [...left.slice(0, same), ...right.slice(same)] as unknown as typeof left
        const expected =
          byPoints(left[0], mixed[0]) ||
          sign(left[1] - mixed[1]) ||
          sign(left[2] < mixed[2] ? -1 : left[2] > mixed[2] ? 1 : 0) ||
          sign(left[3] - mixed[3]) ||
          Number(left[4]) - Number(mixed[4]) ||
          compareBytes(left[5], mixed[5])
        assert.equal(sign(compareBytes(keys.key(...left), keys.key(...mixed))), sign(expected))
      }
    }),
    { numRuns: 2_000 },
  )
  t.pass('2,000 pairs')
})

t.test('a range has the keys that begin so, and no others', async t => {
  const seats = txnKeys('seat', text, integer)
  const within = (key: Uint8Array, { start, end }: { start: Uint8Array; end: Uint8Array }): boolean =>
    compareBytes(start, key) <= 0 && compareBytes(key, end) < 0
  for (const row of ['A', 'A\0', 'AB', '', 'B']) {
    for (const at of [-1, 0, 1, 2 ** 53 - 1]) {
      const key = seats.key(row, at)
      t.equal(within(key, seats.range('A')), row === 'A', JSON.stringify([row, at]))
      t.ok(within(key, seats.range()))
      t.equal(within(key, seats.range('A', 1)), row === 'A' && at === 1)
      t.notOk(within(key, txnKeys('seats', text, integer).range()))
      t.notOk(within(key, txnKeys('sea', text, integer).range()))
    }
  }
})

t.test('an invalid key or element is rejected with a message', async t => {
  const seats = txnKeys('seat', text, integer)
  const refused = (run: () => unknown, message: RegExp): void => {
    t.throws(run, { code: 'InvalidArgument', message })
  }
  refused(() => seats.key('A', 1.5), /a whole number of less than 2\^53, not 1.5/)
  refused(() => seats.key('A', 2 ** 53), /whole number/)
  refused(() => seats.key('\ud800', 1), /surrogate/)
  refused(() => seats.key(7 as never, 1), /a string, not 7/)
  refused(() => (seats.key as (...values: unknown[]) => unknown).call(seats, 'A'), /2 elements, not 1/)
  refused(() => rawKeys('x', double).key(NaN), /a number, not NaN/)
  refused(() => rawKeys('x', bigInteger).key(2n ** 64n), /less than 2\^64/)
  refused(() => seats.parse(utf8('seat')), /not a key of seat/)
  refused(() => seats.parse(txnKeys('seat', integer, integer).key(1, 1)), /element 1 .* is not a string/)
  refused(() => seats.parse(txnKeys('seat', text, integer, integer).key('A', 1, 1)), /more than 2/)
  const whole = seats.key('A', 1_000)
  for (let length = 0; length < whole.length; length++)
    t.throws(() => seats.parse(whole.subarray(0, length)), { code: 'InvalidArgument' })
  t.equal(toHex(rawKeys('x', double).key(-0)), toHex(rawKeys('x', double).key(0)), 'zero is one key')
})
