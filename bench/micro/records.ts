// Reads of transactions' records on RocksDB: in one native call, and by the reference, which makes a call a record.
import { join } from 'node:path'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { ts, type Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { Cf, type Hot } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { packedPrefetch, packedRows, type PackedRead } from '../../src/mvcc/packed-read.js'
import type { KeyRead } from '../../src/mvcc/prefetch.js'
import { getRead, type GetRead, type ReadAt, type ScanRead } from '../../src/mvcc/read.js'
import type { RecordSource } from '../../src/mvcc/source.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { newFolder } from '../harness/bench.js'
import { keyOf } from '../workloads/workloads.js'
import type { MicroCase, MicroSuite } from './suite.js'

const rows = 100_000
const value = Buffer.alloc(100, 7)
const at = (ms: number): Ts => ts(BigInt(ms) << 18n)
const reader: ReadAt = {
  ts: at(40),
  isolation: 'SI',
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  needCommitTs: false,
}

/** Each key has two versions. One flush: what it writes is in the cache, and no compaction takes it away. */
function fill(engine: RocksEngine): Promise<void> {
  for (let from = 0; from < rows; from += 1000) {
    const batch = new BatchWriter()
    for (let row = from; row < from + 1000; row++) {
      const engineKey = encodeBytes(Buffer.from(keyOf(row)))
      for (const ms of [10, 20]) {
        batch.put(
          Cf.Write,
          versionKey(engineKey, at(ms)),
          encodeWrite(newWrite(WriteType.Put, at(ms - 1), value, unknownChange, 0n)),
        )
      }
    }
    engine.write(batch.finish())
  }
  return new Promise(resolve => engine.flush(resolve))
}

function cached<T>(answer: Hot<T>): T {
  if (answer === 'cold') throw new Error('not cached')
  return answer
}

function cases(engine: RocksEngine): MicroCase[] {
  let last = 1
  const random = (): Uint8Array => Buffer.from(keyOf((last = (last * 1_103_515 + 12_345) % rows)))
  const source: RecordSource = {
    get: (cf, key) => cached(engine.tryGet(cf, key)),
    scan: options => cached(engine.tryScan(options)),
  }
  const both = (name: string, operations: number, read: () => PackedRead<unknown>): MicroCase[] => [
    {
      name: `${name}, one call`,
      operations,
      run: () => {
        const asked = read()
        return asked.decode(cached(engine.records.tryRead(asked.request())))
      },
    },
    { name: `${name}, reference`, operations, run: () => read().reference(source) },
  ]
  const get = (count: number): GetRead => getRead(reader, Array.from({ length: count }, random), 1 << 20)
  const scan = (isReverse: boolean): ScanRead => {
    const bound = encodeBytes(random())
    return {
      ...reader,
      kind: 'scan',
      start: isReverse ? emptyBytes : bound,
      end: isReverse ? bound : emptyBytes,
      isReverse,
      rowsMax: 100,
      bytesMax: 1 << 20,
      keysMax: 512,
      keysOnly: false,
      sampleStep: 0,
    }
  }
  const keyRead = (): KeyRead => {
    const key = random()
    return { key, engineKey: encodeBytes(key), startTs: at(30), withVersions: true, value: 'none' }
  }
  return [
    ...both('get', 1, () => packedRows(get(1))),
    ...both('get of 64, a key', 64, () => packedRows(get(64))),
    ...both('scan of 100', 1, () => packedRows(scan(false))),
    ...both('scan of 100 downwards', 1, () => packedRows(scan(true))),
    ...both('prefetch of 2 keys', 1, () => packedPrefetch([keyRead(), keyRead()])),
  ]
}

export const records: MicroSuite = async bench => {
  const path = join(newFolder(bench, 'records'), 'db')
  const engine = openRocksEngine({ path, memtableBytes: 256 << 20, blockCacheBytes: 256 << 20 })
  bench.teardown(() => engine.close())
  await fill(engine)
  return cases(engine)
}
