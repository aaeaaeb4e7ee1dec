import t from 'tap'
import { KeyOrder } from '../../../src/client/table/keys.js'
import type { Column, Schema } from '../../../src/client/table/schema.js'
import { StoredRow } from '../../../src/client/table/stored-row.js'
import { jsonOf, parseJson, textOf, valueOfJson, valueOfText } from '../../../src/client/table/text-forms.js'
import {
  bytesOf,
  columnTypes,
  latin1Of,
  toCell,
  type Cell,
  type ColumnType,
  type Value,
} from '../../../src/client/table/values.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { fc } from '../../fast-check.js'

const values: Readonly<Record<ColumnType, fc.Arbitrary<unknown>>> = {
  integer: fc.maxSafeInteger(),
  bigint: fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
  double: fc.double({ noNaN: true, noDefaultInfinity: true }),
  text: fc.string({ unit: 'binary' }),
  bytes: fc.uint8Array(),
  boolean: fc.boolean(),
  timestamp: fc.date({ noInvalidDate: true }),
  json: fc.jsonValue().filter(value => value !== null),
}

void t.test('every value comes back from its text and from its JSON', async t => {
  t.same(Object.keys(values), columnTypes)
  for (const [type, arbitrary] of Object.entries(values) as [ColumnType, fc.Arbitrary<NonNullable<Value>>][]) {
    const comesBack = (value: NonNullable<Value>): boolean =>
      [valueOfText(type, textOf(type, value)), valueOfJson(type, parseJson(JSON.stringify(jsonOf(type, value))))].every(
        back => toCell(type, back, type) === toCell(type, value, type),
      )
    await t.resolves(fc.assert(fc.property(arbitrary, comesBack), { numRuns: 500 }), type)
  }
})

void t.test("PostgreSQL's spellings, and those of other programs", async t => {
  const cases: readonly [ColumnType, string, string][] = [
    ['integer', ' +007 ', '7'],
    ['integer', '12.00', '12'],
    ['double', '1e+300', '1e+300'],
    ['double', '9.999999999999999e+22', '1e+23'],
    ['double', '0.10000000000000001', '0.1'],
    ['double', '1.500000000000000000000', '1.5'],
    ['boolean', 't', 'true'],
    ['boolean', 'FALSE', 'false'],
    ['bytes', '\\x', '\\x'],
    ['bytes', '\\x00FF', '\\x00ff'],
    ['timestamp', '2024-01-02 04:04:05.678+01', '2024-01-02T03:04:05.678Z'],
    ['timestamp', '2024-01-01 23:34:05.6-03:30', '2024-01-02T03:04:05.600Z'],
    ['timestamp', '1900-01-01 00:19:32+00:19:32', '1900-01-01T00:00:00.000Z'],
    ['timestamp', '0044-03-15 00:19:32+00:19:32 BC', '0044-03-15T00:00:00.000Z BC'],
    ['timestamp', '-000043-03-15T00:00:00.000000Z', '0044-03-15T00:00:00.000Z BC'],
    ['timestamp', '12345-01-01 01:00:00+01', '12345-01-01T00:00:00.000Z'],
    [
      'json',
      String.raw`{"a":{"a":"\"a\":{","b":[{"a":1}]},"b":"b"}`,
      String.raw`{"a":{"a":"\"a\":{","b":[{"a":1}]},"b":"b"}`,
    ],
    ['json', '{"b": 1.50, "__proto__": [1000000000000000000000000000000]}', '{"b":1.5,"__proto__":[1e+30]}'],
  ]
  for (const [type, text, form] of cases) t.equal(textOf(type, valueOfText(type, text)!), form, text)
  t.equal(valueOfJson('bigint', parseJson('9223372036854775807')), 2n ** 63n - 1n, 'a JSON number keeps its digits')
})

void t.test('a text that no value represents exactly is refused', async t => {
  const cases: readonly [ColumnType, string, RegExp][] = [
    ['integer', '9007199254740993', /use a bigint column/],
    ['integer', '1.5', /not an integer/],
    ['integer', '1.000', /not an integer/],
    ['integer', '', /not an integer/],
    ['bigint', '1.23457E+15', /not an integer/],
    ['bigint', '9223372036854775808', /64-bit/],
    ['double', '9007199254740993', /rounded to 9007199254740992/],
    ['double', '0.1000000000000000000001', /rounded to 0.1/],
    ['double', '1e-400', /rounded to 0/],
    ['double', '1e400', /beyond the range/],
    ['double', 'NaN', /must be finite/],
    ['double', '-Infinity', /must be finite/],
    ['double', '0x10', /not a number/],
    ['text', '\ud800', /surrogate/],
    ['bytes', '\\x0', /not bytes/],
    ['bytes', 'AAE=', /not bytes/],
    ['timestamp', '2024-01-02 03:04:05', /no time zone/],
    ['timestamp', '2024-01-02T03:04:05.0001Z', /finer than a millisecond/],
    ['timestamp', '2023-02-29T00:00:00Z', /not a valid date/],
    ['timestamp', '2023-02-01T00:00:60Z', /not a valid date/],
    ['timestamp', '294276-01-01 00:00:00+00', /100 million days/],
    ['timestamp', 'infinity', /not a timestamp/],
    ['json', '{"id": 1152921504606846976}', /rounded to 1152921504606847000/],
    ['json', String.raw`[{"a": {"b": "\\"}, "\u0061" : 2}]`, /has the name "a" twice/],
    ['json', '['.repeat(100_000) + ']'.repeat(100_000), /nested too deeply/],
  ]
  for (const [type, text, message] of cases) t.throws(() => valueOfText(type, text), { message }, text.slice(0, 40))
  t.throws(() => valueOfJson('integer', parseJson('1.0000000000000000001')), { message: /not an integer/ })
  t.throws(() => valueOfJson('text', 7), { message: /cannot hold a number/ })
  const rounding = { allowsRounding: true }
  t.equal(valueOfText('double', '9007199254740993', rounding), 2 ** 53)
  t.strictSame(valueOfText('timestamp', '1970-01-01T00:00:00.0019Z', rounding), new Date(1))
})

void t.test('the time to refuse a long text is linear', async t => {
  const texts = ['1'.repeat(1e6), `${'1'.repeat(1e6)}x`, `0.${'0'.repeat(1e6)}1`, `0.1${'0'.repeat(1e6)}1`]
  for (const type of ['integer', 'bigint', 'double', 'timestamp', 'json'] as const)
    for (const text of texts) t.throws(() => valueOfText(type, text), { code: 'InvalidArgument' })
})

void t.test("keys and rows have the bytes that Buffer's own conversions give", async t => {
  const column = (type: ColumnType): Column => ({ name: 'c', id: 1, type, isNullable: false })
  const word = Buffer.alloc(8)
  const reference = (type: ColumnType, cell: NonNullable<Cell>): readonly [key: string, stored: string] => {
    if (typeof cell === 'string') return [`\x01${latin1Of(encodeBytes(bytesOf(cell)))}`, cell]
    if (type === 'double') {
      word.writeDoubleBE(cell as number)
      const ordered = latin1Of(word.map((byte, at) => (cell < 0 ? ~byte : at === 0 ? byte | 0x80 : byte)))
      return [`\x05${ordered}`, ordered]
    }
    const value = BigInt(cell)
    word.writeBigInt64LE(value)
    const stored = word.toString(
      'latin1',
      0,
      [1, 2, 4, 8].find(bytes => BigInt.asIntN(8 * bytes, value) === value),
    )
    word.writeBigUInt64BE(value + 2n ** 63n)
    return [`\x03${latin1Of(word)}`, stored]
  }
  const edges = [7, 15, 31, 32, 53].flatMap(bits =>
    [-1n, 0n, 1n].flatMap(by => [2n ** BigInt(bits) + by, by - 2n ** BigInt(bits)]),
  )
  const all = [...Object.entries(values), ['bigint', fc.constantFrom(...edges)]] as [
    ColumnType,
    fc.Arbitrary<unknown>,
  ][]
  for (const [type, arbitrary] of all) {
    const order = new KeyOrder({ id: 1, primaryKey: [column(type), column(type)] } as unknown as Schema)
    const agrees = (value: unknown): boolean => {
      const cell = toCell(type, value, type)
      const row = new StoredRow()
      const [key, stored] = reference(type, cell)
      row.set(column(type), cell)
      const isRead = StoredRow.decode(row.encode()).get(column(type)) === cell
      return isRead && order.part(column(type), cell) === key && latin1Of(row.encode()).slice(9) === stored
    }
    await t.resolves(fc.assert(fc.property(arbitrary, agrees), { numRuns: 300 }), type)
  }
})
