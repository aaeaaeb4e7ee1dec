import t from 'tap'
import { ts, type Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import type { MemEngine } from '../../src/engine/mem-engine.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { LockType } from '../../src/mvcc/lock.js'
import { describeResult, describeRead, parseRead } from '../../src/mvcc/read-text.js'
import type { ReadAt, ScanRead } from '../../src/mvcc/read.js'
import { readKeys, scanKeys } from '../../src/mvcc/reader.js'
import { bytesText } from '../../src/mvcc/text.js'
import { newWrite, WriteType } from '../../src/mvcc/write.js'
import { rounds } from '../long.js'
import { seededRandom } from '../raft/random.js'
import { randomGet, randomHistories, randomReadAt, randomScan, recordsOf, type KeyHistory } from './random-mvcc.js'
import { engineWith } from './stored.js'

const seeds = rounds(300, 1_000)

/** A second opinion that shares nothing with the reader: what a key shows, by looking at all of its history. */
function modelOf(history: KeyHistory, at: ReadAt): string | undefined {
  const { key, lock, writes, longValues } = history
  const has = (list: readonly Ts[], value: Ts): boolean => list.some(each => each === value)
  const long = (startTs: Ts): Uint8Array => longValues.find(each => each.startTs === startTs)!.value
  const carriesData = lock?.type === LockType.Put || lock?.type === LockType.Delete
  const isLatestOfPrimary =
    at.ts === tsMax && !at.isReplicaRead && lock?.useAsyncCommit === false && bytesText(lock.primary) === bytesText(key)
  const concerns =
    at.isolation === 'RcCheckTs' ||
    (at.isolation === 'SI' &&
      lock !== undefined &&
      lock.startTs <= at.ts &&
      lock.minCommitTs <= at.ts &&
      !isLatestOfPrimary)
  const isOwn = !at.needCommitTs && at.isolation !== 'RC' && lock?.startTs === at.ts && has(at.committedLocks, at.ts)
  if (carriesData && isOwn)
    return lock.type === LockType.Delete ? undefined : bytesText(lock.shortValue ?? long(lock.startTs))
  if (lock !== undefined && carriesData && concerns && !has(at.resolvedLocks, lock.startTs)) {
    if (at.needCommitTs || !has(at.committedLocks, lock.startTs)) return at.isolation === 'SI' ? 'locked' : 'conflict'
    return lock.type === LockType.Delete ? undefined : bytesText(lock.shortValue ?? long(lock.startTs))
  }
  if (at.isolation === 'RcCheckTs' && writes.some(each => each.commitTs > at.ts)) return 'conflict'
  const below = writes.filter(each => each.commitTs <= at.ts)
  const data = below.find(({ write }) => write.type === WriteType.Put || write.type === WriteType.Delete)
  if (data === undefined || data.write.type === WriteType.Delete) return undefined
  const { gcFence } = data.write
  if (gcFence !== undefined && gcFence !== tsZero && gcFence <= at.ts) return undefined
  return bytesText(data.write.shortValue ?? long(data.write.startTs)) + (at.needCommitTs ? ` @${data.commitTs}` : '')
}

const outcome = (line: string): string =>
  line.includes('! Locked') ? 'locked' : line.includes('! WriteConflict') ? 'conflict' : line.split(' = ')[1]!

t.test('a get agrees with the full history of its key', async t => {
  for (let seed = 1; seed <= seeds; seed++) {
    const random = seededRandom(seed)
    const histories = randomHistories(random)
    const engine = engineWith(recordsOf(histories))
    const at = randomReadAt(random, histories)
    for (const history of histories) {
      const answer = readKeys(engine, { ...at, kind: 'get', keys: [history.key], bytesMax: 1 })
      const found = answer.rows.length === 0 ? undefined : outcome(describeResult(answer).split('\n')[0]!)
      if (found !== modelOf(history, at))
        t.fail(`seed ${seed}, ${bytesText(history.key)}: ${found} instead of ${modelOf(history, at)}`)
    }
  }
  t.pass(`${seeds} histories`)
})

const whole = { rowsMax: Infinity, bytesMax: Infinity, keysMax: Infinity }
const wholeScan = (read: ScanRead): ScanRead => ({ ...read, ...whole })
const rowsText = (answer: ReturnType<typeof scanKeys>): string[] =>
  describeResult(answer).split('\n').slice(0, answer.rows.length)

t.test('a scan equals the gets of its keys, in both directions and in pages', async t => {
  for (let seed = 1; seed <= seeds; seed++) {
    const random = seededRandom(seed)
    const histories = randomHistories(random)
    const engine = engineWith(recordsOf(histories))
    const read = randomScan(random, histories)
    const all = scanKeys(engine, { ...wholeScan(read), sampleStep: 0 })
    const inRange = histories
      .map(each => each.key)
      .filter(key => {
        const engineKey = encodeBytes(key)
        return (
          Buffer.compare(engineKey, read.start) >= 0 &&
          (read.end.length === 0 || Buffer.compare(engineKey, read.end) < 0)
        )
      })
    const gets = readKeys(engine, {
      ...read,
      kind: 'get',
      keys: read.isReverse ? inRange.reverse() : inRange,
      bytesMax: Infinity,
    })
    const getRows = describeResult(gets).split('\n').slice(0, gets.rows.length)
    const expected = read.keysOnly ? getRows.map(row => row.replace(/ = \S+/, ' = 0x')) : getRows
    if (getRows.some(row => row.includes('! WriteConflict'))) t.ok(all.error, `seed ${seed}`)
    else if (rowsText(all).join('\n') !== expected.join('\n')) t.fail(`seed ${seed}: scan and gets differ`)
    const turned = scanKeys(engine, { ...wholeScan(read), sampleStep: 0, isReverse: !read.isReverse })
    if (rowsText(turned).reverse().join('\n') !== rowsText(all).join('\n'))
      t.fail(`seed ${seed}: upwards and downwards differ`)
    if (all.error === undefined)
      t.equal(pagesOf(engine, { ...read, sampleStep: 0 }), rowsText(all).join('\n'), `seed ${seed}`)
  }
})

/** Follows `resume` until the range is done. */
function pagesOf(engine: MemEngine, read: ScanRead): string {
  const rows: string[] = []
  for (let page = read; ;) {
    const answer = scanKeys(engine, page)
    rows.push(...rowsText(answer))
    if (answer.rows.length > page.rowsMax) return 'more rows than asked'
    if (answer.resume === undefined) return rows.join('\n')
    page = page.isReverse ? { ...page, end: answer.resume } : { ...page, start: answer.resume }
  }
}

t.test('a sample is every nth visible row', async t => {
  const keys = Array.from({ length: 10 }, (_, at) => Buffer.from(`k${at}`))
  const write = newWrite(WriteType.Put, ts(1n), Buffer.from('v'), unknownChange, 0n)
  const engine = engineWith(
    recordsOf(keys.map(key => ({ key, lock: undefined, writes: [{ commitTs: ts(2n), write }], longValues: [] }))),
  )
  const sample = (text: string): string =>
    scanKeys(engine, parseRead(text) as ScanRead)
      .rows.map(row => bytesText(row.key))
      .join(' ')
  t.equal(sample('scan sampleStep=3'), 'k0 k3 k6 k9')
  t.equal(sample('scan sampleStep=3 reverse rowsMax=2'), 'k9 k6')
  t.equal(sample('scan sampleStep=1 rowsMax=2'), 'k0 k1')
})

t.test('a read round-trips through its text form', async t => {
  for (let seed = 1; seed <= 500; seed++) {
    const random = seededRandom(seed)
    const histories = randomHistories(random)
    for (const read of [randomGet(random, histories), randomScan(random, histories)])
      t.equal(describeRead(parseRead(describeRead(read))), describeRead(read))
  }
  t.throws(() => parseRead('put ts=3'), /not a read/)
  t.throws(() => parseRead('get isolation=none'), /not a read/)
})
