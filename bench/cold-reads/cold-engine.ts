/** An engine with far more rows than cache, and the kinds of reads that clients send to it. */
import { randomBytes } from 'node:crypto'
import { promisify } from 'node:util'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedKeys } from '../../src/common/encoding/packed-keys.js'
import { composeTs } from '../../src/common/ids.js'
import type { Knobs } from '../../src/common/knobs.js'
import { Cf, wholeValue, type Hot, type ReadDone } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { packedPrefetch, packedRows } from '../../src/mvcc/packed-read.js'
import { getRead, type ReadAt } from '../../src/mvcc/read.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { waitFor } from '../../src/verify/waiting.js'

const valueBytes = 200
const scanRows = 20
export const readAt: ReadAt = {
  ts: composeTs(3, 0),
  isolation: 'SI',
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  needCommitTs: true,
}

/** The rows of keyspace 1 are followed by those of keyspace 2, which begin at this one. */
export const secondKeyspaceRow = 1_000_000
export const keyOf = (row: number): Uint8Array =>
  Buffer.from(`x\0\0${row < secondKeyspaceRow ? '\x01' : '\x02'}row${String(row).padStart(9, '0')}`)

/** Writes each row as a raw value and as a committed version, and compacts them. Half of a value is random. */
export async function loadRows(path: string, rows: readonly number[], knobs?: Knobs): Promise<void> {
  const engine = openRocksEngine({ path, knobs })
  for (let first = 0; first < rows.length; first += 10_000) {
    const batch = new BatchWriter()
    const noise = Buffer.from(randomBytes(5_000 * valueBytes).toString('hex'))
    for (const [at, row] of rows.slice(first, first + 10_000).entries()) {
      const value = noise.subarray(at * valueBytes, (at + 1) * valueBytes)
      const record = encodeWrite(newWrite(WriteType.Put, composeTs(1, 0), value, unknownChange, 0n))
      batch.put(Cf.Default, keyOf(row), value)
      batch.put(Cf.Write, versionKey(encodeBytes(keyOf(row)), composeTs(2, 0)), record)
    }
    engine.write(batch.finish())
  }
  await promisify(engine.flush.bind(engine))()
  for (const cf of [Cf.Default, Cf.Write]) engine.compact(cf, emptyBytes, emptyBytes)
  await waitFor('the compactions', 600_000, () => engine.stats().isCompacting === false || undefined)
  await engine.close()
}

/** One read in its three forms. */
export interface Read {
  now(): unknown
  tryNow(): Hot<unknown>
  later(done: ReadDone<unknown>): unknown
}

const ofRecords = ({ records }: RocksEngine, request: Uint8Array): Read => ({
  now: () => records.read(request),
  tryNow: () => records.tryRead(request),
  later: done => records.readLater(request, done),
})

/** The reads of a list of rows. */
export const batchReads = {
  'raw batch get': (engine: RocksEngine, rows: readonly number[], bytesMax = 1 << 30): Read => {
    const keys = rows.map(keyOf)
    return {
      now: () => engine.multiGet(Cf.Default, keys, bytesMax),
      tryNow: () => engine.tryMultiGet(Cf.Default, PackedKeys.of(keys), bytesMax),
      later: done => engine.multiGetLater(Cf.Default, PackedKeys.of(keys), bytesMax, done),
    }
  },
  'MVCC batch get': (engine: RocksEngine, rows: readonly number[], bytesMax = 1 << 30): Read =>
    ofRecords(engine, packedRows(getRead(readAt, rows.map(keyOf), bytesMax)).request()),
  'large prewrite': (engine: RocksEngine, rows: readonly number[]): Read => {
    const parts = { startTs: readAt.ts, withVersions: true, value: 'none' } as const
    const reads = rows.map(keyOf).map(key => ({ key, engineKey: encodeBytes(key), ...parts }))
    return ofRecords(engine, packedPrefetch(reads).request())
  },
}

/** The reads that begin at one row. */
export const shortReads = {
  'raw get': (engine: RocksEngine, row: number): Read => {
    const key = keyOf(row)
    return {
      now: () => engine.get(Cf.Default, key),
      tryNow: () => engine.tryGet(Cf.Default, key),
      later: done => engine.getLater(Cf.Default, key, wholeValue, done),
    }
  },
  'MVCC get': (engine: RocksEngine, row: number): Read => batchReads['MVCC batch get'](engine, [row]),
  prewrite: (engine: RocksEngine, row: number): Read => batchReads['large prewrite'](engine, [row]),
  'raw scan': (engine: RocksEngine, row: number): Read => {
    const scan = { cf: Cf.Default, start: keyOf(row), end: emptyBytes, rowsMax: scanRows, bytesMax: 1 << 20 }
    return {
      now: () => engine.scan(scan),
      tryNow: () => engine.tryScan(scan),
      later: done => engine.scanLater(scan, done),
    }
  },
  'MVCC scan': (engine: RocksEngine, row: number): Read => {
    const limits = { rowsMax: scanRows, keysMax: 1_024, bytesMax: 1 << 20, sampleStep: 0 }
    const range = { start: encodeBytes(keyOf(row)), end: emptyBytes, isReverse: false, keysOnly: false }
    return ofRecords(engine, packedRows({ kind: 'scan', ...readAt, ...range, ...limits }).request())
  },
}

export const onThread = (read: Read): Promise<unknown> =>
  new Promise((resolve, reject) => {
    const pending = read.later(result => (result.ok ? resolve(result.value) : reject(result.error)))
    if (pending === undefined) reject(new Error('the read queue is full'))
  })
