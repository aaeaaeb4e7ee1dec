// The transaction checkers: each anomaly is injected and found under its name, and what snapshot isolation allows passes.
import t from 'tap'
import type { Ts } from '../../src/common/ids.js'
import { checkBank } from '../../src/verify/isolation/bank.js'
import { checkExactReads } from '../../src/verify/isolation/exact-reads.js'
import type { TxnLine } from '../../src/verify/isolation/history.js'
import { checkListAppend } from '../../src/verify/isolation/list-append.js'
import { checkTimestamps } from '../../src/verify/isolation/timestamps.js'
import { countWriteSkews } from '../../src/verify/isolation/write-skew.js'
import { checkStoredVersions } from '../../src/verify/isolation/stored-versions.js'
import type { TxnRecord } from '../../src/verify/transactions/recorded-txn.js'
import { seededRandom } from '../raft/random.js'
import { appendHistory, storeBugs } from './si-store.js'

type Type = 'ok' | 'fail' | 'info'

/** `x:1,2` reads a list, `x!1,2` reads it with a lock, `x+3` appends. */
function micros(text: string): unknown[] {
  return text.split(' ').map(word => {
    const [, key, sign, rest = ''] = /^(\w)([:!+])(.*)$/.exec(word)!
    if (sign === '+') return ['append', key, Number(rest)]
    return [sign === ':' ? 'r' : 'rl', key, rest === '' ? [] : rest.split(',').map(Number)]
  })
}

/** Each transaction: begin, end, what it did, how it ended. */
function story(...txns: (readonly [number, number, string, (Type | 'pessimistic')?])[]): TxnLine[] {
  const lines = txns.flatMap(([begin, end, text, how = 'ok'], process) => {
    const type = how === 'pessimistic' ? 'ok' : how
    const line = { process, f: 'txn', value: micros(text), pessimistic: how === 'pessimistic' }
    return [
      { ...line, type: 'invoke' as const, time_ns: begin },
      { ...line, type, time_ns: end },
    ]
  })
  return lines.sort((left, right) => left.time_ns - right.time_ns)
}
const kinds = (...txns: Parameters<typeof story>): string =>
  [...new Set(checkListAppend(story(...txns)).findings.map(({ kind }) => kind))].join()

t.test('list-append: what strict snapshot isolation allows', async t => {
  t.equal(kinds([1, 2, 'x: x+1'], [3, 4, 'x:1 x+2'], [5, 6, 'x:1,2']), '')
  t.equal(kinds([1, 9, 'x: y: x+1'], [1, 9, 'x: y: y+2'], [10, 11, 'x:1 y:2']), '', 'write skew')
  t.equal(
    kinds([1, 2, 'x: x+1', 'info'], [3, 4, 'x:'], [5, 6, 'x:1'], [7, 8, 'x:1']),
    '',
    'an unknown outcome comes late',
  )
  t.equal(kinds([1, 2, 'x: x+1', 'info'], [3, 4, 'x:'], [5, 6, 'x:']), '', 'or never')
  t.equal(kinds([1, 2, 'x: x+1', 'fail'], [3, 4, 'x:']), '')
  t.equal(kinds([1, 5, 'x: x+1'], [5, 6, 'x:']), '', 'equal stamps are concurrent')
  t.equal(
    kinds([1, 9, 'y: x!1 x+2', 'pessimistic'], [2, 3, 'x: x+1'], [10, 11, 'x:1,2']),
    '',
    'who locks reads what is newest',
  )
  t.equal(kinds([1, 2, 'x: x+1 x:1 x+2 x:1,2'], [3, 4, 'x:1,2']), '', 'own appends')
})

t.test('list-append: serializability also forbids write skew', async t => {
  const found = (...txns: Parameters<typeof story>): string =>
    checkListAppend(story(...txns), 'byTime', 'serializable')
      .findings.map(({ kind }) => kind)
      .join()
  t.equal(found([1, 9, 'x: y: x+1'], [1, 9, 'x: y: y+2'], [10, 11, 'x:1 y:2']), 'write-skew')
  t.equal(found([1, 9, 'y: x!1 x+2', 'pessimistic'], [2, 3, 'x: x+1 y+3'], [10, 11, 'x:1,2 y:3']), 'G-single')
  t.equal(found([1, 9, 'x: y: x+1'], [1, 9, 'x:1 y: y+2'], [10, 11, 'x:1 y:2']), '')
})

t.test('list-append: what it forbids has a name', async t => {
  const is = (name: string, ...txns: Parameters<typeof story>): void => {
    t.equal(kinds(...txns), name)
  }
  is('G0', [1, 9, 'x+1 y+1'], [1, 9, 'x+2 y+2'], [10, 11, 'x:1,2 y:2,1'])
  is('G1a', [1, 2, 'x: x+1', 'fail'], [3, 4, 'x:1'])
  is('G1b', [1, 9, 'x: x+1 x+2'], [2, 3, 'x:1'], [10, 11, 'x:1,2'])
  is('G1c', [1, 9, 'x+1 y:2'], [1, 9, 'y+2 x:1'], [10, 11, 'x:1 y:2'])
  is('lost-update', [1, 9, 'x: x+1'], [1, 9, 'x: x+2'], [10, 11, 'x:1,2'])
  is('G-single', [1, 9, 'x+1 y+1'], [1, 9, 'x:1 y:'], [10, 11, 'x:1 y:1'])
  is('G-nonadjacent', [1, 9, 'x+1'], [1, 9, 'y+2'], [1, 9, 'x:1 y:'], [1, 9, 'x: y:2'], [10, 11, 'x:1 y:2'])
  is('G-single-realtime', [1, 2, 'x+1'], [3, 4, 'x:'], [5, 6, 'x:1'])
  is('G-single-realtime', [1, 2, 'x+1'], [3, 4, 'x:'])
  is('G1c-realtime', [1, 2, 'x:1'], [3, 4, 'x+1'])
  is('G0-realtime', [1, 2, 'x+1'], [3, 4, 'x+2'], [5, 6, 'x:2,1'])
  is('duplicate-element', [1, 2, 'x+1'], [3, 4, 'x:1,1'])
  is('incompatible-order', [1, 9, 'x+1'], [1, 9, 'x+2'], [3, 4, 'x:1,2'], [3, 4, 'x:2,1'])
  is('garbage-read', [3, 4, 'x:7'])
  is('internal', [1, 2, 'x: x+1 x:'])
  is('internal', [1, 2, 'x+1'], [1, 9, 'x: x:1'])
  is('lost-update', [1, 9, 'x! x+1', 'pessimistic'], [1, 9, 'x! x+2', 'pessimistic'], [10, 11, 'x:1,2'])
})

t.test('list-append: histories of a store that has snapshots pass; those of one with a bug do not', async t => {
  for (let seed = 1; seed <= 60; seed++) {
    const { findings } = checkListAppend(appendHistory(seededRandom(seed), undefined), 'byIndex')
    if (findings.length > 0)
      t.same(
        findings.map(({ text }) => text),
        [],
        `seed ${seed}`,
      )
  }
  for (const bug of storeBugs) {
    let found = 0
    for (let seed = 1; seed <= 30; seed++) {
      if (checkListAppend(appendHistory(seededRandom(seed), bug), 'byIndex').findings.length > 0) found++
    }
    t.ok(found >= 20, `${bug}: found in ${found} of 30 histories`)
  }
})

t.test('write skew is counted where each key is written once', async t => {
  const skews = (...txns: Parameters<typeof story>): number => countWriteSkews(story(...txns))
  t.equal(skews([1, 9, 'x: y: x+1'], [1, 9, 'x: y: y+2'], [10, 11, 'x:1 y:2']), 1)
  t.equal(skews([1, 2, 'x: y: x+1'], [3, 9, 'x:1 y: y+2']), 0, 'one has seen the other')
  t.equal(skews([1, 9, 'x: y: x+1'], [1, 9, 'x: y: y+2', 'fail']), 0)
  t.equal(skews([1, 9, 'x+1'], [1, 9, 'x: y: y+2']), 0, 'who looks at nothing misses nothing')
})

t.test('timestamps', async t => {
  const found = (...given: (readonly [begin: number, end: number, ts: number])[]): string => {
    const lines = given.flatMap(([begin, end, ts], process): TxnLine[] => [
      { process, type: 'invoke', f: 'tso', time_ns: begin },
      { process, type: 'ok', f: 'tso', time_ns: end, value: String(ts) },
    ])
    return checkTimestamps(lines.toSorted((left, right) => Number(left.time_ns) - Number(right.time_ns)))
      .map(({ kind }) => kind)
      .join()
  }
  t.equal(found([1, 2, 10], [3, 4, 11], [3, 5, 13], [4, 6, 12]), '')
  t.equal(found([1, 9, 12], [2, 3, 11], [4, 5, 13]), '', 'an answer may come late')
  t.equal(found([1, 2, 10], [3, 4, 9]), 'ts-back')
  t.equal(found([1, 9, 12], [2, 3, 13], [4, 5, 12]), 'ts-twice,ts-back')
})

t.test('bank', async t => {
  const rules = { accounts: ['a', 'b'], balance: 10 }
  type Line = readonly [string, unknown, Type?]
  const lines = (...calls: Line[]): TxnLine[] =>
    calls.flatMap(([f, value, type = 'ok'], process): TxnLine[] => [
      { process, f, type: 'invoke', value: f === 'read' ? null : value },
      { process, f, type, value },
    ])
  const found = (...calls: Line[]): string =>
    checkBank(lines(...calls), rules, 'byIndex')
      .map(({ text }) => text)
      .join()
  const move = (amount: number, type: Type = 'ok'): [string, unknown, Type] => [
    'transfer',
    { from: 'a', to: 'b', amount },
    type,
  ]
  t.equal(found(move(3), ['read', { a: 7, b: 13 }]), '')
  t.equal(found(move(3, 'info'), ['read', { a: 10, b: 10 }]), '', 'nobody knows')
  t.equal(found(move(3, 'info'), move(2, 'info'), move(1), ['read', { a: 7, b: 13 }]), '', 'one of them has happened')
  t.match(found(['read', { a: 10, b: 13 }]), /23 instead of 20/)
  t.match(found(['read', { a: 10 }]), /b is missing/)
  t.match(found(['read', { a: -1, b: 21 }]), /a is below 0/)
  t.match(found(['read', { a: 5, b: 5, c: 10 }]), /c is not an account/)
  t.match(found(move(3), ['read', { a: 10, b: 10 }]), /bank-end/, 'an acknowledged transfer is gone')
  t.match(found(move(3, 'fail'), ['read', { a: 7, b: 13 }]), /bank-end/, 'one that failed is there')
})

t.test('stored versions are compared with the outcomes that clients received', async t => {
  const ts = (value: number): Ts => BigInt(value) as Ts
  const record = (more: Partial<TxnRecord>): TxnRecord => ({
    startTs: ts(5),
    mode: '2pc',
    floorTs: ts(0),
    reads: [],
    writes: new Map([
      ['x', 'new'],
      ['y', 'new'],
    ]),
    fate: { kind: 'committed', commitTs: ts(8) },
    ...more,
  })
  const stored = [
    { key: 'x', startTs: ts(1), commitTs: ts(2), value: 'old' },
    { key: 'x', startTs: ts(5), commitTs: ts(8), value: 'new' },
    { key: 'y', startTs: ts(5), commitTs: ts(8), value: 'new' },
  ]
  const found = (more: Partial<TxnRecord>, versions = stored): string =>
    checkStoredVersions(versions, [record(more)])
      .map(({ kind }) => kind)
      .join()
  const read = (value: string | undefined): TxnRecord['reads'] => [{ key: 'x', value, isLocked: false }]
  t.equal(found({ reads: read('old') }), '')
  t.equal(found({ fate: { kind: 'unknown', reason: '' } }), '')
  t.equal(found({ reads: read(undefined) }), 'wrong-version,lost-update')
  t.equal(
    found({ reads: read('old') }, [...stored, { key: 'x', startTs: ts(6), commitTs: ts(7), value: 'between' }]),
    'lost-update',
  )
  t.equal(found({}, stored.slice(0, 2)), 'partial')
  t.equal(found({}, [...stored.slice(0, 2), { ...stored[2]!, commitTs: ts(9) }]), 'partial')
  t.equal(found({}, stored.slice(0, 1)), 'lost-write')
  t.equal(found({ fate: { kind: 'failed', reason: '' } }), 'G1a')
  t.equal(found({ floorTs: ts(6) }), 'timestamps')
})

t.test('exact reads: what is committed at or below the start timestamp, and nothing else', async t => {
  const checked = (startTs: number, read: string): string =>
    checkExactReads([
      { process: 0, type: 'ok', f: 'txn', value: micros('x: x+1 x:1'), start_ts: '5', commit_ts: '10' },
      { process: 1, type: 'ok', f: 'txn', value: micros(read), start_ts: String(startTs) },
    ])
      .map(({ text }) => text)
      .join()
  t.same([checked(9, 'x:'), checked(10, 'x:1'), checked(9, 'x!1'), checked(11, 'x:1,2')], ['', '', '', ''])
  t.equal(checked(10, 'x:'), 'a read of x at 10 lacks 1, which was committed at 10')
  t.equal(checked(9, 'x:1'), 'a read of x at 9 shows 1, which was committed at 10')
})

t.test('exact reads: a later snapshot is checked at its own timestamp, within its transaction', async t => {
  const checked = (readTs: number, read: string): string =>
    checkExactReads([
      { process: 0, type: 'ok', f: 'txn', value: micros('x: x+1 x:1'), start_ts: '5', commit_ts: '10' },
      { process: 1, type: 'ok', f: 'txn', value: micros(read), start_ts: '7', read_ts: `${readTs}`, commit_ts: '20' },
    ])
      .map(({ text }) => text)
      .join()
  t.same([checked(9, 'x:'), checked(10, 'x:1')], ['', ''])
  t.equal(checked(10, 'x:'), 'a read of x at 10 lacks 1, which was committed at 10')
  t.match([checked(6, 'x:'), checked(21, 'x:1')], [/before its start or after/, /before its start or after/])
})
