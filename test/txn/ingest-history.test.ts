import assert from 'node:assert/strict'
import t from 'tap'
import { ByteReader } from '../../src/common/encoding/byte-codec.js'
import { compareBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import {
  decodeIngestHistory,
  decodeIngestNote,
  encodeIngestHistory,
  encodeIngestNote,
  historyWithin,
  ingestedKeyBytesMax,
  destructionsAfter,
  ingestedRanges,
  mayAddDestruction,
  ingestsIn,
  isDestruction,
  isMissed,
  isIngestedAfter,
  joinedHistory,
  noIngests,
  withNote,
  type IngestHistory,
} from '../../src/meta/files/ingest-history.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import { fc } from '../fast-check.js'

const spanOf = (name: string): { readonly start: Uint8Array; readonly end: Uint8Array } => ({
  start: utf8(name),
  end: utf8(`${name}\0`),
})
const ingested = (history: IngestHistory, name: string, oldestTs: number, at: number): IngestHistory =>
  withNote(withNote(history, { kind: 'open', ...spanOf(name), oldestTs: ts(BigInt(oldestTs)) }), {
    kind: 'close',
    ingestedTs: ts(BigInt(at)),
    safePoint: tsZero,
  })
const stops = (history: IngestHistory, name: string, position: number): boolean =>
  ingestsIn(history, spanOf(name)).some(one => isMissed(one, ts(BigInt(position)), tsZero))

t.test('coalescing, splits and merges keep the limits and forget no ingest', async t => {
  const ingest = fc.record({ key: fc.nat(999), oldestTs: fc.integer({ min: 1, max: 99 }), isLong: fc.nat(9) })
  const property = fc.property(fc.array(ingest, { minLength: 70, maxLength: 150 }), fc.nat(999), (drawn, cut) => {
    const all = drawn.map(one => ({ ...one, name: `${one.key}`.padEnd(one.isLong === 0 ? 4_000 : 0, '-') }))
    const whole = all.reduce(
      (history, { name, oldestTs }, at) => ingested(history, name, oldestTs, 100 + at),
      noIngests,
    )
    const left = historyWithin(whole, { startKey: utf8(''), endKey: utf8(`${cut}`) })
    const right = historyWithin(whole, { startKey: utf8(`${cut}`), endKey: utf8('') })
    return [whole, decodeIngestHistory(encodeIngestHistory(joinedHistory(right, left)))].every(
      history =>
        history.ranges.length <= ingestedRanges.usual &&
        history.ranges.reduce((sum, { start, end }) => sum + start.length + end.length, 0) <= ingestedKeyBytesMax &&
        all.every(({ name, oldestTs }, at) => stops(history, name, oldestTs) && stops(history, name, 99 + at)),
    )
  })
  await t.resolves(fc.assert(property, { numRuns: 20 }))
})

t.test('the destructions that a log backup admits stay exact, whatever is ingested later', t => {
  for (const keyBytes of [0, 1_000, 9_000]) {
    const nameOf = (at: number): string => `${at}`.padStart(3, '0').padEnd(keyBytes, '-')
    const destroyed = (history: IngestHistory, at: number): IngestHistory =>
      withNote(withNote(history, { kind: 'open', ...spanOf(nameOf(at)), oldestTs: tsMax }), {
        kind: 'close',
        ingestedTs: ts(BigInt(at)),
        safePoint: tsZero,
      })
    const loggedTs = ts(70n)
    let history = noIngests
    let at = 0
    while (at < 70 || mayAddDestruction(history, loggedTs)) history = destroyed(history, ++at)
    const unlogged = destructionsAfter(history, loggedTs)
    t.same(
      unlogged.map(({ start, end }) => ({ start, end })),
      Array.from({ length: at - 70 }, (_, n) => spanOf(nameOf(71 + n))),
    )
    for (let n = 0; n < 70; n++) history = ingested(history, nameOf(n), 2, 1_000 + n)
    t.same(destructionsAfter(history, loggedTs), unlogged, `${unlogged.length} with keys of ${keyBytes} bytes`)
    t.ok(history.ranges.filter(one => !isDestruction(one)).length <= ingestedRanges.usual)
    t.ok(history.ranges.length <= 256)
    t.ok(history.ranges.reduce((sum, { start, end }) => sum + start.length + end.length, 0) <= ingestedKeyBytesMax)
  }
  t.end()
})

t.test('the oldest ranges are coalesced first, so a recent watch between them continues', t => {
  let history = noIngests
  for (let at = 0; at < 200; at++) history = ingested(history, `${1_000 + 2 * at}`, 1, 100 + at)
  const between = Array.from({ length: 200 }, (_, at) => `${1_001 + 2 * at}`)
  t.same(
    between.filter(name => stops(history, name, 250)),
    [],
  )
  t.ok(stops(history, '1001', 150), 'an older one fails')
  t.end()
})

t.test(
  'a record keeps which ranges are stamped, and a release that sorts or drops ranges never adds the flag',
  async t => {
    const ingest = fc.record({ key: fc.nat(9), isStamped: fc.boolean(), isKept: fc.boolean() })
    const property = fc.property(
      fc.array(ingest, { maxLength: 12 }),
      fc.integer({ min: 1, max: 12 }),
      (all, rangesMax) => {
        const history = all.reduce((before, { key, isStamped }, at) => {
          const note = {
            kind: 'open',
            ...spanOf(`${key}`),
            oldestTs: ts(BigInt((isStamped ? 200 : 100) + at)),
            isStamped,
          } as const
          const opened = withNote(before, decodeIngestNote(encodeIngestNote(note)), rangesMax)
          return withNote(opened, { kind: 'close', ingestedTs: ts(BigInt(300 + at)), safePoint: tsZero })
        }, noIngests)
        const bytes = encodeIngestHistory(history)
        assert.deepEqual(encodeIngestHistory(decodeIngestHistory(bytes)), bytes)
        const flagsOf = ({ ranges }: IngestHistory): unknown[] =>
          ranges.map(one => [one.oldestTs, one.isStamped === true])
        assert.deepEqual(
          flagsOf(decodeIngestHistory(bytes)),
          history.ranges.map(one => [one.oldestTs, one.oldestTs >= 200]),
        )
        // The ranges as release 0.5.0 read them, and may have stored them again.
        const reader = new ByteReader(bytes.subarray(17), 'ranges', 'wide')
        const plain = Array.from({ length: reader.uint() }, () => ({
          start: reader.bytes(),
          end: reader.bytes(),
          oldestTs: ts(reader.u64()),
          ingestedTs: ts(reader.u64()),
        }))
        const rewritten = (ranges: typeof plain): IngestHistory =>
          decodeIngestHistory(encodeIngestHistory({ ranges, floorTs: tsZero }))
        assert.ok(
          rewritten(plain.filter((_, at) => all[at]?.isKept)).ranges.every(
            one => !one.isStamped || one.oldestTs >= 200,
          ),
        )
        assert.ok(
          rewritten(plain.toSorted((left, right) => compareBytes(left.start, right.start))).ranges.every(
            one => !one.isStamped,
          ),
        )
      },
    )
    await t.resolves(fc.assert(property, { numRuns: 200 }))
  },
)

t.test('raised floors follow splits and merges, never fall, and leave no trace once they are dropped', async t => {
  const floorsOf = (pairs: [number, number][]) =>
    new Map(pairs.map(([start, floor]) => [ts(BigInt(start)), ts(BigInt(floor))]))
  const raise = (history: typeof noIngests, ...pairs: [number, number][]) =>
    withNote(history, decodeIngestNote(encodeIngestNote({ kind: 'floors', floors: floorsOf(pairs) })))
  const paused = withNote(noIngests, { kind: 'pause', pauseTs: ts(7n), oldestTs: ts(1n) })
  const left = raise(raise(paused, [1, 50], [2, 60]), [1, 40])
  t.strictSame(decodeIngestHistory(encodeIngestHistory(left)), {
    ...paused,
    floors: floorsOf([
      [1, 50],
      [2, 60],
    ]),
  })
  const part = historyWithin(left, { startKey: utf8('a'), endKey: utf8('b') })
  t.strictSame(
    joinedHistory(part, raise(noIngests, [2, 55], [1, 70], [3, 9])).floors,
    floorsOf([
      [1, 70],
      [2, 60],
      [3, 9],
    ]),
  )
  t.strictSame(encodeIngestHistory(raise(left, [1, 0], [2, 0])), encodeIngestHistory(paused))
})

t.test(
  'the bounds of ingests are stored, and tell a version of a later ingest only if no other can have it',
  async t => {
    const start = Uint8Array.of(1)
    const key = Uint8Array.of(2)
    const end = Uint8Array.of(3)
    const opened = (history: IngestHistory, oldest: bigint, began?: bigint, rangesMax?: number): IngestHistory => {
      const bounds = began === undefined ? undefined : { beganTs: ts(began), newestTs: ts(oldest) }
      const note = { kind: 'open', start, end, oldestTs: ts(oldest), isStamped: true, bounds } as const
      return withNote(history, decodeIngestNote(encodeIngestNote(note)), rangesMax)
    }
    const isLater = (history: IngestHistory): boolean => isIngestedAfter(history, key, ts(5n), ts(20n))
    const later = opened(opened(noIngests, 4n, 10n), 5n, 30n)
    t.ok(isLater(later))
    t.notOk(isLater(opened(later, 5n, 15n)), 'an earlier ingest at the same timestamp')
    t.notOk(isLater(opened(later, 3n)), 'an ingest without bounds')
    t.notOk(isLater({ ...later, floorTs: ts(5n) }), 'a dropped range')
    const joined = decodeIngestHistory(encodeIngestHistory(opened(later, 6n, 40n, 1)))
    t.same(joined.ranges[0]!.bounds, { beganTs: 10n, lastBeganTs: 40n, newestTs: 6n })
    const mixed = opened(later, 3n)
    t.strictSame(decodeIngestHistory(encodeIngestHistory(mixed)), mixed)
    t.equal(encodeIngestHistory(opened(noIngests, 3n))[0], 2, 'release 0.8.0 reads a history without bounds')
  },
)
