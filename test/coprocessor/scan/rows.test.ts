// Row formats, handles, index entries, defaults and corrupt input.
import t from 'tap'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import type { Scan, ScanColumn, TableScan } from '../../../src/coprocessor/plan/scan.js'
import { selectSession } from '../../../src/coprocessor/types/context.js'
import { encodeDecimal } from '../../../src/coprocessor/types/decimal-codec.js'
import { decimalOf } from '../../../src/coprocessor/types/decimal-text.js'
import { DecodeError } from '../../../src/coprocessor/types/errors.js'
import { FieldFlag, fieldType, MysqlType as Type, type FieldType } from '../../../src/coprocessor/types/field-type.js'
import { formatJson } from '../../../src/coprocessor/types/json-text.js'
import { Json } from '../../../src/coprocessor/types/json.js'
import { bytesOf } from '../../../src/coprocessor/types/values.js'
import { rounds } from '../../long.js'
import { seededRandom } from '../../raft/random.js'
import { seed } from '../../seed.js'
import {
  bigEndian,
  bytes,
  indexKey,
  keyDatum,
  orderedInt,
  rowKey,
  rowV1,
  rowV2,
  tableRange,
  valueDatum,
  type Cell,
} from '../tidb-rows.js'
import { clientKey, ScanBed, type Scanned, type ScanOptions } from './kit.js'

const bed = new ScanBed()
t.teardown(() => bed.close())

const column = (id: number, type: number, rest: Partial<FieldType> = {}, defaultValue = ''): ScanColumn => ({
  id,
  type: fieldType(type, rest),
  isHandle: false,
  defaultValue,
})
const tableScan = (columns: readonly ScanColumn[], rest: Partial<TableScan> = {}): Scan => ({
  kind: 'table',
  columns,
  descending: false,
  primaryColumnIds: [],
  primaryPrefixColumnIds: [],
  ...rest,
})
const indexScan = (columns: readonly ScanColumn[], primaryColumnIds: readonly number[] = []): Scan => ({
  kind: 'index',
  columns,
  descending: false,
  unique: false,
  primaryColumnIds,
})
const handle = column(-1, Type.longLong)

type Pair = readonly [Uint8Array, Uint8Array]
let table = 0

/** Writes the pairs into a new table, whose id is `table` while `pairs` runs, and scans it. */
function scanned(scan: Scan, pairs: () => readonly Pair[], options: Partial<ScanOptions> = {}): Promise<Scanned> {
  const { start, end } = tableRange(++table)
  const { codec = KeyCodec.unprefixed } = options
  bed.put(pairs(), codec)
  return bed.scan(scan, { ...options, ranges: [codec.engineRange(clientKey(codec, start), clientKey(codec, end))] })
}

async function shown(...args: Parameters<typeof scanned>): Promise<string[]> {
  const { rows, thrown } = await scanned(...args)
  const lines = rows.map(row => row.map(value => (value instanceof Json ? formatJson(value) : String(value))).join('|'))
  return thrown === undefined
    ? lines
    : [...lines, thrown instanceof DecodeError ? thrown.message.replace(/.*: /, 'error: ') : (thrown as Error).stack!]
}

const decimal = (text: string): Cell => ({ flag: 6, payload: encodeDecimal(decimalOf(text)) })
const instant = { unsigned: 0x19b24431050a5bf4n }
const samples: readonly (readonly [type: number, rest: Partial<FieldType>, stored: Cell, expected: string])[] = [
  [Type.long, {}, -300, '-300'],
  [Type.longLong, {}, -(2n ** 63n), '-9223372036854775808'],
  [Type.longLong, {}, 2n ** 53n + 1n, '9007199254740993'],
  [Type.longLong, { flags: FieldFlag.unsigned }, { unsigned: 2n ** 64n - 1n }, '18446744073709551615'],
  [Type.enum, {}, { unsigned: 200n }, '200'],
  [Type.double, {}, { real: -1.5 }, '-1.5'],
  [Type.varchar, {}, '', ''],
  [Type.varchar, {}, 'a\xff\0 string of some length', 'a\xff\0 string of some length'],
  [Type.long, {}, null, 'null'],
  [Type.decimal, {}, decimal('-123.45'), '-123.45'],
  [Type.decimal, {}, decimal('1234567890.1234'), '1234567890.1234'],
  [Type.decimal, {}, decimal('-9007199254740993.000000000001'), '-9007199254740993.000000000001'],
  [Type.datetime, { decimals: 4 }, instant, '2024-01-02 03:04:05.6789'],
  [Type.timestamp, { decimals: 4 }, instant, '2024-01-02 11:04:05.6789'],
  [Type.duration, { decimals: 0 }, -3_723e9, '-01:02:03'],
  [Type.json, {}, { flag: 10, payload: bytes(12, 2, 'hi') }, '"hi"'],
  [Type.vector, {}, { flag: 20, payload: bytes(1, 0, 0, 0, 0, 0, 0xc0, 0x3f) }, '1.5'],
]
const sampleColumns = samples.map(([type, rest], at) => column(at + 1, type, rest))
const sampleCells = Object.fromEntries(samples.map(([, , stored], at) => [at + 1, stored]))

void t.test('every type, in both row formats, all key layouts and both readers', async t => {
  const line = samples.map(([, , , expected]) => expected).join('|')
  const session = { ...selectSession, timeZoneOffset: 8 * 3_600 }
  const values = [rowV1(sampleCells), rowV2(sampleCells), rowV2({ ...sampleCells, 300: 'x'.repeat(70_000) })]
  for (const codec of [KeyCodec.unprefixed, KeyCodec.keyspace(7), KeyCodec.v1]) {
    for (const reader of ['snapshot', 'pages'] as const) {
      const pairs = (): Pair[] => values.map((value, at) => [rowKey(table, at - 1), value])
      const lines = await shown(tableScan([handle, column(-3, Type.longLong), ...sampleColumns]), pairs, {
        codec,
        reader,
        session,
      })
      t.same(
        lines,
        [-1, 0, 1].map(id => `${id}|${table}|${line}`),
        `${codec.layout.kind}, ${reader}`,
      )
      const { rows } = await scanned({ kind: 'pairs' }, () => [[rowKey(table, 1), bytes('v')]], { codec, reader })
      t.same(rows, [[bytesOf(rowKey(table, 1)), 'v']], 'pairs have logical keys')
    }
  }
})

void t.test('an absent column, a NULL and a default differ', async t => {
  const withDefault = column(1, Type.long, {}, bytesOf(valueDatum(7)))
  for (const format of [rowV1, rowV2]) {
    const pairs = (): Pair[] =>
      [{}, { 1: null }, { 1: 3, 9: 'dropped' }].map((cells, at) => [rowKey(table, at), format(cells)])
    t.same(await shown(tableScan([withDefault, column(2, Type.long)]), pairs), ['7|null', 'null|null', '3|null'])
    t.same(await shown(tableScan([column(1, Type.long, { flags: FieldFlag.notNull })]), pairs), [
      'error: column 1 is NOT NULL, has no default, and is missing',
    ])
  }
})

void t.test('handles', async t => {
  const unsigned = { ...column(1, Type.longLong, { flags: FieldFlag.unsigned }), isHandle: true }
  t.same(await shown(tableScan([unsigned]), () => [-1, 5].map(id => [rowKey(table, id), rowV2({})])), [
    '18446744073709551615',
    '5',
  ])
  const clustered = tableScan([column(2, Type.long), column(1, Type.varchar)], { primaryColumnIds: [1, 2] })
  t.same(
    await shown(clustered, () => [
      [rowKey(table, ['\0A\0B', 4]), rowV2({ 1: 'Ab' })],
      [rowKey(table, ['k', 5]), rowV1({})],
    ]),
    ['4|Ab', '5|k'],
    "the row's copy of a key column takes precedence",
  )
})

const text = (id: number, collation: number): ScanColumn => column(id, Type.varchar, { collation })
const clusteredIndex = indexScan([text(2, -46), text(1, -45)], [1])
const clusteredValue = bytes(0, 0x7d, 1, 0x7f, 0, 10, keyDatum('\0K'), rowV2({ 1: 'k', 2: { unsigned: 2n } }))

void t.test('index entries', async t => {
  const pairs = (): Pair[] => [
    [indexKey(table, 1, [null, 1]), bytes('0')],
    [indexKey(table, 1, ['\0A\0B', 2]), bytes(0, rowV2({ 2: 'Ab' }))],
    [indexKey(table, 1, ['\0C']), bytes(8, rowV2({ 2: 'c' }), bigEndian(-3n))],
    [indexKey(table, 1, ['d']), bigEndian(4n)],
    [indexKey(table, 1, ['e']), bytes(8, 0x7e, orderedInt(77), bigEndian(5n))],
  ]
  t.same(await shown(indexScan([text(2, -45), handle, column(-3, Type.longLong)]), pairs), [
    `null|1|${table}`,
    `Ab|2|${table}`,
    `c|-3|${table}`,
    `d|4|${table}`,
    'e|5|77',
  ])
  const clustered = (): Pair[] => [
    [indexKey(table, 1, ['a']), clusteredValue],
    [indexKey(table, 1, ['b', 'x']), bytes(0, 0x7d, 1)],
  ]
  t.same(await shown(clusteredIndex, clustered), ['a  |k', 'b|x'])
})

void t.test('a batch is bounded in bytes, and a larger row still fits', async t => {
  for (const reader of ['snapshot', 'pages'] as const) {
    const sizes = [600_000, 600_000, 3_000_000, 1]
    const pairs = (): Pair[] => sizes.map((size, at) => [rowKey(table, at), rowV2({ 1: 'x'.repeat(size) })])
    const scan = tableScan([column(1, Type.blob)])
    t.equal((await scanned(scan, pairs, { reader, batchesMax: 1 })).rows.length, 1)
    t.same(
      (await scanned(scan, pairs, { reader })).rows.map(([value]) => (value as string).length),
      sizes,
    )
  }
})

void t.test('a damaged key or value gives rows or a DecodeError', async t => {
  const random = seededRandom(seed)
  const damaged = (intact: Buffer, from: number): Buffer => {
    const copy = Buffer.from(
      intact.subarray(0, random.below(3) === 0 ? from + random.below(intact.length - from) : undefined),
    )
    for (let left = random.below(4); left > 0; left--)
      copy[from + random.below(intact.length - from)] = random.below(256)
    return copy
  }
  const cases: readonly (readonly [Scan, () => Buffer, Buffer])[] = [
    [tableScan([handle, ...sampleColumns]), () => rowKey(table, 1), rowV1(sampleCells)],
    [tableScan(sampleColumns, { primaryColumnIds: [1] }), () => rowKey(table, [1]), rowV2(sampleCells)],
    [clusteredIndex, () => indexKey(table, 1, ['a']), clusteredValue],
    [
      indexScan([...sampleColumns, handle]),
      () => indexKey(table, 1, [...Object.values(sampleCells), 1]),
      bytes(0, rowV2(sampleCells)),
    ],
  ]
  const outcomes = new Set<string>()
  for (let round = 0; round < rounds(2_000, 200_000); round++) {
    const [scan, key, value] = cases[round % cases.length]!
    const { rows, thrown } = await scanned(scan, () => [
      random.below(3) === 0 ? [damaged(key(), 9), value] : [key(), damaged(value, 0)],
    ])
    outcomes.add(
      thrown === undefined
        ? `${rows.length} row`
        : thrown instanceof DecodeError
          ? 'DecodeError'
          : (thrown as Error).stack!,
    )
  }
  t.same([...outcomes].sort(), ['1 row', 'DecodeError'])
})
