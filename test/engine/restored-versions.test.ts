// RocksDB shows deleted records to the compaction filter. They must not hide a version that was restored afterwards.
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { garbageDeletes } from './garbage.js'
import { flushed, submitted, temporaryFolder } from './helpers.js'

const keys = Array.from({ length: 100 }, (_, at) => encodeBytes(utf8(`key ${1_000 + at}`)))
const horizon = ts(100n)

function versions(at: bigint, kind: 'short' | 'long' | 'delete'): Uint8Array {
  const writer = new BatchWriter()
  if (kind === 'long') for (const key of keys) writer.put(Cf.Default, versionKey(key, ts(at)), new Uint8Array(2_000))
  const type = kind === 'delete' ? WriteType.Delete : WriteType.Put
  const record = encodeWrite(newWrite(type, ts(at), kind === 'short' ? utf8('v') : undefined, unknownChange, 0n))
  for (const key of keys) writer.put(Cf.Write, versionKey(key, ts(at)), record)
  return writer.finish()
}

const everything = { start: emptyBytes, end: emptyBytes, rowsMax: 1e6, bytesMax: 1e9 }
const wipe = (): Uint8Array =>
  new BatchWriter()
    .deleteRange(Cf.Default, emptyBytes, emptyBytes)
    .deleteRange(Cf.Write, emptyBytes, emptyBytes)
    .finish()

for (const kind of ['short', 'long'] as const)
  for (const newer of ['short', 'delete'] as const)
    for (const isReportedBefore of [false, true]) {
      const when = isReportedBefore ? 'GC has seen it' : 'before GC'
      t.test(
        `a restored ${kind} value outlives a newer record (${newer}) that a range delete removed, ${when}`,
        async t => {
          const folder = temporaryFolder()
          const engine = openRocksEngine({ path: folder.path })
          t.teardown(() => engine.close().then(folder.remove))
          const write = (batch: Uint8Array): Promise<void> => submitted(engine, batch).then(() => flushed(engine))
          const compact = async (): Promise<void> => {
            engine.setHorizon(horizon)
            engine.compact(Cf.Write, emptyBytes, emptyBytes)
            await waitFor(
              'the compaction',
              patienceMs,
              async () => engine.stats().rangeCompactions!.pending === 0 || undefined,
              5,
            )
          }
          await write(versions(10n, kind))
          await write(versions(20n, newer))
          if (isReportedBefore) await compact()
          await write(wipe())
          await write(versions(10n, kind))
          await compact()
          t.equal(garbageDeletes(engine, horizon), undefined, 'the store finds nothing to delete')
          t.same(
            engine.scan({ cf: Cf.Write, ...everything }).rows.map(({ key }) => key),
            keys.map(key => versionKey(key, ts(10n))),
          )
          t.equal(engine.scan({ cf: Cf.Default, ...everything }).rows.length, kind === 'long' ? keys.length : 0)
        },
      )
    }
