/** What watchers are told of versions: each once, in the order of commits, out of memory or out of the engine. */
import t from 'tap'
import { emptyBytes, fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { readU64 } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import {
  afterAll,
  changeHeaderBytes,
  ChangeLog,
  changeOf,
  commitsIn,
  packChanges,
  type Change,
  type Cursor,
} from '../../src/mvcc/changes.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { packedNewer } from '../../src/mvcc/packed-changes.js'
import { PastChanges } from '../../src/mvcc/past-changes.js'
import { encodeWrite, newRollback, newWrite, WriteType, type Write } from '../../src/mvcc/write.js'
import { tsAt } from '../txn/action-store.js'

const engineKey = (name: string): Uint8Array => encodeBytes(utf8(name))
const entry = (name: string, commitTs: Ts, write: Write): Uint8Array =>
  new BatchWriter().put(Cf.Write, versionKey(engineKey(name), commitTs), encodeWrite(write)).finish()
const put = (name: string, commitTs: Ts, value: string): Uint8Array =>
  entry(name, commitTs, newWrite(WriteType.Put, tsAt(0), utf8(value), unknownChange, 0n))
const del = (name: string, commitTs: Ts): Uint8Array =>
  entry(name, commitTs, newWrite(WriteType.Delete, tsAt(0), undefined, unknownChange, 0n))
const textsOf = (changes: readonly Change[]): string[] =>
  packChanges(changes)
    .unpack()
    .map(
      ({ key, value }) =>
        `${readU64(value, 1) >> 18n} ${fromUtf8(key)}${value[0] === 2 ? ' gone' : `=${fromUtf8(value.subarray(changeHeaderBytes))}`}`,
    )
const all = emptyBytes

t.test('changes are delivered in commit order, once no earlier commit can appear', t => {
  const log = new ChangeLog(1 << 20)
  log.begin(tsAt(10))
  const rollback = entry('d', tsAt(12), newRollback(tsAt(12), true))
  for (const records of [put('b', tsAt(13), '2'), put('a', tsAt(12), '1'), del('c', tsAt(13)), rollback])
    log.add(commitsIn(records))
  t.same(log.after(afterAll(tsAt(10)), all, all, 1e6), { changes: [], next: afterAll(tsAt(10)) })
  log.resolve(tsAt(12))
  const first = log.after(afterAll(tsAt(10)), all, all, 1e6)
  t.same([textsOf(first.changes), first.next], [['12 a=1'], afterAll(tsAt(12))])
  log.add(commitsIn(put('a', tsAt(12), '1')))
  log.add(commitsIn(put('b', tsAt(13), '2')))
  log.resolve(tsAt(20))
  t.same(
    textsOf(log.after(first.next, all, all, 1e6).changes),
    ['13 b=2', '13 c gone'],
    'a record that is written again is no change',
  )
  t.same(textsOf(log.after(first.next, engineKey('c'), all, 1e6).changes), ['13 c gone'])
  t.end()
})

t.test('a response may end within a transaction, with a cursor', t => {
  const log = new ChangeLog(1 << 20)
  log.begin(tsAt(1))
  for (const name of ['a', 'b', 'c']) log.add(commitsIn(put(name, tsAt(2), name)))
  log.resolve(tsAt(3))
  const reported: string[] = []
  for (let cursor: Cursor = afterAll(tsAt(1)), rounds = 0; rounds < 4; rounds++) {
    const { changes, next } = log.after(cursor, all, all, 1)
    reported.push(...textsOf(changes))
    cursor = next
  }
  t.same(reported, ['2 a=a', '2 b=b', '2 c=c'])
  t.end()
})

t.test('the change log is bounded, and reports requests for older changes', t => {
  const log = new ChangeLog(1_000)
  t.equal(log.reaches(afterAll(tsAt(99))), false)
  log.begin(tsAt(1))
  for (let at = 2; at < 100; at++) {
    log.add(commitsIn(put('key', tsAt(at), `${at}`)))
    log.resolve(tsAt(at))
  }
  t.ok(log.bytes <= 1_000)
  t.equal(log.reaches(afterAll(tsAt(2))), false)
  t.equal(log.reaches(afterAll(tsAt(98))), true)
  t.same(textsOf(log.after(afterAll(tsAt(98)), all, all, 1e6).changes), ['99 key=99'])
  for (let at = 100; !log.isOverfull; at++) log.add(commitsIn(put('key', tsAt(at), 'waits')))
  t.ok(log.bytes < 2_000)
  t.end()
})

t.test('old changes are found among versions, in the same order and with the same cursors', t => {
  const engine = new MemEngine({ defer: () => {} })
  const expected: string[] = []
  for (let at = 2; at < 60; at++) {
    const names = at % 7 === 0 ? ['a', 'b', 'c', 'd', 'e'] : [['c', 'a', 'e', 'b'][at % 4]!]
    for (const name of names) {
      engine.write(put(name, tsAt(at), `${at}`))
      if (name !== 'e') expected.push(`${at} ${name}=${at}`)
    }
  }
  for (const bytesMax of [1, 300, 1e6]) {
    const reported: string[] = []
    for (let cursor: Cursor = afterAll(tsAt(1)); cursor.ts < tsAt(59) || cursor.key.length > 0;) {
      const past = new PastChanges(cursor, tsAt(59), engineKey('a'), engineKey('e'), bytesMax)
      while (!past.isDone) past.take(packedNewer(past.nextScan(4_096)).reference(engine))
      for (const backlog = past.result; backlog.covers(cursor);) {
        const { changes, next } = backlog.after(cursor, 200)
        const keyOf = (change: Change): Uint8Array => versionKey(change.engineKey, change.commitTs)
        reported.push(...textsOf(changes.map(change => changeOf(keyOf(change), engine.get(Cf.Write, keyOf(change))!)!)))
        cursor = next
        if (bytesMax === 1e6 && reported.length > 20) backlog.halve()
      }
    }
    t.same(reported, expected, `${bytesMax} bytes at a time`)
  }
  t.end()
})
