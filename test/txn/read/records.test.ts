// Where a read of records runs: on the event loop from caches, on a read thread otherwise, by the reference where there is no native one.
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import type { ServerError, StorageError } from '../../../src/common/errors.js'
import { logIndex, regionId, term, ts } from '../../../src/common/ids.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import type { Result } from '../../../src/common/result.js'
import { PackedRows } from '../../../src/common/encoding/rows.js'
import { Cf, type Engine, type RecordReader } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { MemEngine } from '../../../src/engine/mem-engine.js'
import { openRocksEngine } from '../../../src/engine/rocks-engine.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import { unknownChange } from '../../../src/mvcc/last-change.js'
import {
  latestRead,
  outputFlag,
  outputHeaderBytes,
  packedPrefetch,
  packedRows,
  type PackedRead,
} from '../../../src/mvcc/packed-read.js'
import { parseRead } from '../../../src/mvcc/read-text.js'
import { encodeWrite, newWrite, WriteType } from '../../../src/mvcc/write.js'
import type { RegionView } from '../../../src/store/api.js'
import { Pins } from '../../../src/store/context/pins.js'
import { readPacked, readRecords, serveRows, serveScan } from '../../../src/txn/records.js'
import { temporaryFolder, withoutPageCache } from '../../engine/helpers.js'
import { TestEnv } from '../../world.js'

const key = Buffer.from('k')
const engineKey = encodeBytes(key)
const record = encodeWrite(newWrite(WriteType.Put, ts(9n), Buffer.from('v'), unknownChange, 0n))
const put = (value: Uint8Array): Uint8Array =>
  new BatchWriter().put(Cf.Write, versionKey(engineKey, ts(10n)), value).finish()

function viewOf(
  engine: Engine,
  pins = new Pins({ env: new TestEnv(), engine }),
): { readonly view: RegionView; readonly failures: StorageError[] } {
  const failures: StorageError[] = []
  const region = {
    regionId: regionId(1),
    startKey: emptyBytes,
    endKey: emptyBytes,
    epoch: { version: 1, confVer: 1 },
    peers: [],
  }
  return {
    failures,
    view: {
      indexForReplica: () => logIndex(9),
      reader: engine,
      region,
      term: term(1),
      floorMs: 0,
      visibleIndex: logIndex(9),
      nowMs: 0,
      pin: pinRequest => pins.take(region, logIndex(9), pinRequest),
      countRead: () => {},
      tryCaches: read => read(),
      countColdRead: () => {},
      ended: readTs => pins.endedSince(0, region, readTs),
      failed: (_, error) => {
        failures.push(error)
        return { kind: 'ServerIsBusy', reason: error.code, backoffMs: 1 }
      },
    },
  }
}

/** @returns whether the answer came within the call, and the answer */
function ask<T>(
  view: RegionView,
  read: PackedRead<T>,
): Promise<readonly ['at once' | 'later', Result<T, ServerError>]> {
  return new Promise(resolve => {
    let when: 'at once' | 'later' = 'at once'
    readPacked(view, read, result => {
      resolve([when, result])
    })
    when = 'later'
  })
}

const get = packedRows(parseRead('get ts=30 keys=k,absent'))
const prefetch = packedPrefetch([{ key, engineKey, startTs: ts(20n), withVersions: true, value: 'none' }])
const found = { ok: true, value: { rows: { length: 1 }, errors: [], keysRead: 2 } }

t.test('from caches at once, from the disk later, and the same', async t => {
  const folder = temporaryFolder()
  const first = openRocksEngine({ path: folder.path, knobs: withoutPageCache })
  first.write(put(record))
  t.match(await ask(viewOf(first).view, get), ['at once', found])
  await first.close()
  const engine = openRocksEngine({ path: folder.path, knobs: withoutPageCache })
  const { view, failures } = viewOf(engine)
  t.match(await ask(view, get), ['later', found])
  t.match(await ask(view, get), ['at once', found])
  t.match(await ask(view, prefetch), [
    'at once',
    { ok: true, value: [{ lock: undefined, versions: { versionsToData: 1 } }] },
  ])
  engine.write(put(record.subarray(1)))
  t.match(await ask(view, get), ['at once', { ok: false, error: { reason: 'badRecord' } }])
  t.match(failures, [{ code: 'badRecord' }])
  await engine.close()
  folder.remove()
})

t.test('a read that skips the caches reports the blocks that it has read', async t => {
  const folder = temporaryFolder()
  const first = openRocksEngine({ path: folder.path, knobs: withoutPageCache })
  first.write(put(record))
  await first.close()
  const engine = openRocksEngine({ path: folder.path, knobs: withoutPageCache })
  const hasReadBlocks: boolean[] = []
  const view: RegionView = {
    ...viewOf(engine).view,
    tryCaches: () => 'cold',
    countColdRead: blocks => void hasReadBlocks.push(blocks! > 0),
  }
  for (let round = 0; round < 2; round++) t.match(await new Promise(done => serveRows(view, get, done)), found)
  t.strictSame(hasReadBlocks, [true, false])
  await engine.close()
  folder.remove()
})

t.test('if versions are collected during a read, a read below them gets an error and one above does not', async t => {
  const engine = new MemEngine({
    defer: run => {
      setImmediate(run)
    },
  })
  const pins = new Pins({ env: new TestEnv(), engine })
  const { view } = viewOf(engine, pins)
  const readLater: RecordReader['readLater'] = (_request, done) => {
    pins.end({ start: emptyBytes, end: emptyBytes, belowTs: ts(25n) }, { kind: 'StaleCommand' })
    setImmediate(() => {
      done({ ok: true, value: emptyBytes })
    })
    return { cancel: () => {} }
  }
  const records = { tryRead: () => 'cold', readLater } as Partial<RecordReader> as RecordReader
  const readAt = (readTs: bigint): PackedRead<string> => ({
    readTs: ts(readTs),
    request: () => emptyBytes,
    decode: () => 'rows',
    reference: () => 'rows',
  })
  const cold = { ...view, reader: { records } as Partial<Engine> as Engine }
  t.same(await ask(cold, readAt(24n)), ['later', { ok: false, error: { kind: 'StaleCommand' } }])
  t.same(await ask(cold, readAt(25n)), ['later', { ok: true, value: 'rows' }])
})

t.test('an engine in memory is read by the reference', async t => {
  const engine = new MemEngine({
    defer: run => {
      setImmediate(run)
    },
  })
  engine.write(put(record))
  t.match(await ask(viewOf(engine).view, get), ['at once', found])
})

t.test(
  'a scan that cannot continue because the read pool is full fails, and is not taken for the end of the range',
  async t => {
    const { view } = viewOf(
      new MemEngine({
        defer: run => {
          setImmediate(run)
        },
      }),
    )
    let slots = 1
    const scanLater: Engine['scanLater'] = (_options, done) => {
      if (slots-- === 0) return undefined
      setImmediate(() => {
        done({ ok: true, value: { rows: [], packed: PackedRows.of([]), more: true, resume: engineKey } })
      })
      return { cancel: () => {} }
    }
    const pin = { tryScan: () => 'cold', scanLater, release: () => {} }
    const cold = { ...view, pin: () => ({ ok: true, value: pin }) } as unknown as RegionView
    const scan = { cf: Cf.Lock, start: emptyBytes, end: emptyBytes, rowsMax: 1, bytesMax: 1 }
    const result = await new Promise(resolve => {
      readRecords(cold, true, source => source.scan(scan), resolve)
    })
    t.match(result, { ok: false, error: { kind: 'ServerIsBusy' } })
  },
)

t.test('a page of a scan fails if the next one would repeat rows', async t => {
  const at = (name: string): Uint8Array => (name === '' ? emptyBytes : encodeBytes(Buffer.from(name)))
  /** Scans with an engine that responds with one row or none, and with this position. */
  const scan = (start: string, end: string, isReverse: boolean, rows: 0 | 1, resume: string) => {
    const packed = PackedRows.of(rows === 0 ? [] : [{ key, value: key }]).bytes
    const header = Buffer.alloc(outputHeaderBytes)
    header.writeUInt32LE(rows, 0)
    header.writeUInt32LE(packed.length, 4)
    header.writeUInt32LE(outputFlag.resume, 20)
    const records = { tryRead: () => Buffer.concat([header, packed, at(resume)]) }
    const { view } = viewOf({ records } as unknown as Engine)
    const limits = { rowsMax: 1, bytesMax: 100, keysMax: 100, keysOnly: false, sampleStep: 0 }
    const read = { ...latestRead, ...limits, kind: 'scan', start: at(start), end: at(end), isReverse } as const
    return new Promise(resolve => {
      serveScan(view, read, result => resolve(result.ok || result.error))
    })
  }
  const refused = { kind: 'OtherFailure', reason: 'a scan moved back, and would have returned rows twice' }
  for (const [expected, start, end, isReverse, rows, resume] of [
    [true, 'c', 'x', false, 1, 'l'],
    [true, '', '', false, 1, 'l'],
    [true, 'c', 'x', false, 0, 'c'],
    [refused, 'c', 'x', false, 1, 'c'],
    [refused, 'c', 'x', false, 0, 'b'],
    [refused, 'c', 'x', false, 0, ''],
    [true, 'c', 'x', true, 1, 'k'],
    [true, 'c', '', true, 1, 'k'],
    [true, 'c', 'x', true, 0, 'x'],
    [refused, 'c', 'x', true, 1, 'x'],
    [refused, 'c', 'x', true, 0, 'y'],
    [refused, 'c', 'x', true, 0, ''],
    [refused, 'c', '', true, 1, ''],
  ] as const)
    t.same(await scan(start, end, isReverse, rows, resume), expected, [start, end, isReverse, rows, resume].join())
})
