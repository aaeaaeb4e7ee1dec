import { createHash } from 'node:crypto'
import { hash128x64 } from 'murmur-hash'
import t from 'tap'
import { AnalyzeType } from '../../../src/coprocessor/statistics/analyze.js'
import { hashOf } from '../../../src/coprocessor/statistics/murmur3.js'
import { MessageWriter } from '../../../src/coprocessor/tipb/message-writer.js'
import { RequestType } from '../../../src/coprocessor/tipb/request.js'
import { types } from '../evaluate.js'
import { ArraySource, Fields, run, writeColumns, type Row } from './kit.js'

const schema = [types.int, { ...types.text, collation: -45 }]

function analyzeColumns(type: number, rows: readonly Row[], sampleSize: number, rate = 0): Fields {
  const rateField = Buffer.of((11 << 3) | 1, ...new Uint8Array(Float64Array.of(rate).buffer))
  const columns = new MessageWriter().int(1, 4).int(2, sampleSize).int(3, 1_000).int(5, 2).int(6, 16)
  writeColumns(columns, 4, schema)
  columns.message(10, group => group.ints(1, [0, 1])).message(10, group => group.ints(1, [1]))
  const request = new MessageWriter()
    .int(1, type)
    .bytes(6, Buffer.concat([columns.finish(), rateField]))
    .finish()
  return new Fields(run(RequestType.analyze, request, new ArraySource(rows)).data)
}

const sample = (rows: readonly Row[], size: number, rate = 0): Fields =>
  analyzeColumns(AnalyzeType.fullSampling, rows, size, rate).message(3)
const distinctOf = (sketch: Fields): number => (sketch.int(1)! + 1) * sketch.ints(2).length

t.test('the hash is MurmurHash3 x64 128', t => {
  const hex = (text: string, length?: number): string => {
    const { first, second } = hashOf(text, length)
    return ((first.value << 64n) | second.value).toString(16).padStart(32, '0')
  }
  t.equal(hex('The quick brown fox jumps over the lazy dog'), 'e34bbc7bbc071b6c7a433ca9c49a9347')
  const inputs = [
    0,
    0x80,
    0xff,
    ...Array.from({ length: 30 }, (_, seed) => createHash('sha512').update(String(seed)).digest()),
  ]
  for (const bytes of inputs.map(fill => Buffer.alloc(64, fill))) {
    t.same(
      [...bytes.keys()].filter(
        length => hex(bytes.toString('latin1'), length) !== hash128x64(bytes.subarray(0, length)),
      ),
      [],
    )
  }
  t.end()
})

t.test('a sample of wide rows takes little more memory than its encoding', t => {
  const columns = new MessageWriter().int(2, 5_000).int(3, 1_000)
  writeColumns(columns, 4, new Array(40).fill(types.int))
  const request = new MessageWriter().int(1, AnalyzeType.fullSampling).bytes(6, columns.finish()).finish()
  const { data } = run(RequestType.analyze, request, new ArraySource(new Array(5_000).fill(new Array(40).fill(7))), {
    memoryBytesMax: 4 << 20,
  })
  const samples = new Fields(data).message(3).messages(1)
  t.equal(samples.length, 5_000)
  t.same(
    samples[4_999]!.bytes(1).map(datum => datum.toString('hex')),
    new Array(40).fill('038000000000000007'),
  )
  t.end()
})

t.test('version 2 counts NULL apart from values, and compares strings by collation', t => {
  const rows = [
    [1, 'a'],
    [2, 'A '],
    [3, ''],
    [null, null],
  ]
  const collector = sample(rows, 0, 1)
  t.same([collector.int(3), collector.ints(2), collector.ints(5)], [4, [1, 1, 0, 1], [24, 6, 30, 6]])
  t.same(collector.messages(4).map(distinctOf), [3, 2, 4, 2])
  t.same(
    collector
      .message(1)
      .bytes(1)
      .map(datum => datum.toString('hex')),
    ['038000000000000001', '020261'],
  )
  t.same(
    [
      [0, 0],
      [0, 1],
      [2, 0],
      [100, 0],
    ].map(([size, rate]) => sample(rows, size!, rate).messages(1).length),
    [0, 4, 2, 4],
  )
  t.end()
})

t.test('counts and sketches cover all rows, not only the sample', t => {
  const rows = Array.from({ length: 20_000 }, (_, id) => [id, 'constant'])
  const collector = sample(rows, 100)
  const [unique, constant] = collector.messages(4) as [Fields, Fields]
  t.same([collector.int(3), collector.messages(1).length, distinctOf(constant)], [20_000, 100, 1])
  t.ok(Math.abs(distinctOf(unique) - 20_000) < 2_000, `${distinctOf(unique)} distinct values`)
  const halves = [rows.slice(0, 9_000), rows.slice(9_000)].map(part => new Set(sample(part, 1).message(4).ints(2)))
  t.ok(
    unique.ints(2).every(hash => halves.some(half => half.has(hash))),
    'the sketches of two regions merge into that of one',
  )
  t.end()
})

t.test('version 1 samples each column without its NULLs', t => {
  const collector = analyzeColumns(
    AnalyzeType.column,
    [
      [1, 'a'],
      [1, 'A'],
      [null, 'b'],
    ],
    10,
  ).message(1)
  t.same(
    [collector.bytes(1).map(datum => datum.toString('hex')), collector.int(2), collector.int(3)],
    [['0802', '0802'], 1, 2],
  )
  t.same(
    collector
      .message(5)
      .messages(1)
      .map(row => row.ints(1).filter(count => count > 0)),
    [[2], [2]],
  )
  t.end()
})

t.test('an index gives a histogram, sketches and its most frequent values', t => {
  const datum = (value: number): string => `\x03\x80\0\0\0\0\0\0${String.fromCharCode(value)}`
  const rows = [1, 2, 2, 2, 3, 4, 5, 6].map((value, handle) => [
    `t${'\0'.repeat(8)}_i${'\0'.repeat(8)}${datum(value)}${datum(handle)}`,
    '0',
  ])
  const analyze = (columnCount: number, width = 64): Fields =>
    new Fields(
      run(
        RequestType.analyze,
        new MessageWriter()
          .message(5, index =>
            index.int(1, 2).int(2, columnCount).int(3, 1).int(4, width).int(6, 100).int(7, 1).int(8, 2),
          )
          .finish(),
        new ArraySource(rows),
      ).data,
    )
  const response = analyze(1)
  t.equal(response.message(1).int(1), 6)
  t.same(
    response
      .message(1)
      .messages(2)
      .map(it => [it.int(1), it.bytes(2)[0]!.at(-1), it.bytes(3)[0]!.at(-1), it.int(4), it.int(5)]),
    [
      [6, 1, 4, 1, 4],
      [8, 5, 6, 1, 2],
    ],
  )
  t.same(
    response
      .message(2)
      .messages(2)
      .map(it => [it.bytes(1)[0]!.at(-1), it.int(2)]),
    [[2, 3]],
  )
  t.equal(
    response
      .message(2)
      .message(1)
      .ints(1)
      .reduce((sum, count) => sum + count),
    5,
  )
  t.throws(() => analyze(3), { name: 'DecodeError' })
  t.throws(() => analyze(1, 2 ** 31 - 1), { name: 'MemoryLimitError' })
  t.end()
})

t.test("the checksum is the XOR of each pair's CRC-64", t => {
  const checksum = (rows: readonly Row[], request = new MessageWriter()): Uint8Array =>
    run(RequestType.checksum, request.finish(), new ArraySource(rows)).data
  const expected = (crc: bigint, pairs: number): Uint8Array =>
    new MessageWriter()
      .int(1, crc)
      .int(2, pairs)
      .int(3, 9 * pairs)
      .finish()
  const rewriting = (): MessageWriter => new MessageWriter().message(4, rule => rule.bytes(1, '12').bytes(2, 'new'))
  const checkValue = 0x995dc9bbdf1939fan
  t.same(checksum([['1234', '56789']]), expected(checkValue, 1))
  t.same(
    checksum([
      ['1234', '56789'],
      ['12', '3456789'],
    ]),
    expected(0n, 2),
  )
  t.same(checksum([['new34', '56789']], rewriting()), expected(checkValue, 1))
  t.throws(() => checksum([['other', '']], rewriting()), { name: 'PlanError' })
  t.end()
})
