// A leader that has collected a Delete writes Lock records that point to no change. Another replica may still need that Delete.
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { FileSetBuilder } from '../../src/engine/sst-export.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { noChange, unknownChange } from '../../src/mvcc/last-change.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { temporaryFolder } from './helpers.js'

for (const isNative of [false, true]) {
  t.test(`an incremental export for ${isNative ? 'karst backup' : 'BR'} finds a Delete under such records`, async t => {
    const folder = temporaryFolder()
    const engine = openRocksEngine({ path: folder.path })
    t.teardown(() => engine.close().then(folder.remove))
    const key = encodeBytes(utf8('x\0\0\0key'))
    const writer = new BatchWriter()
    for (const [at, type] of [
      [10n, WriteType.Put],
      [30n, WriteType.Delete],
      [40n, WriteType.Lock],
      [50n, WriteType.Lock],
    ] as const) {
      const value = type === WriteType.Put ? utf8('v') : undefined
      const pointer = type === WriteType.Lock ? noChange : unknownChange
      writer.put(Cf.Write, versionKey(key, ts(at)), encodeWrite(newWrite(type, ts(at - 1n), value, pointer, 0n)))
    }
    engine.write(writer.finish())
    const rowsSince = async (sinceTs: bigint): Promise<number[]> => {
      const snapshot = engine.snapshot()
      const format = { layout: 'txn', compression: 'zstd', level: 0, isNative } as const
      const builder = new FileSetBuilder({ ...format, ts: ts(60n), sinceTs: ts(sinceTs), nowMs: 0, bytesMax: 1 << 20 })
      const { built } = await builder.step(snapshot.shared!, { start: utf8('x'), end: utf8('y') }, 1 << 20, true)
      builder.close()
      snapshot.release()
      return built!.files.map(({ rows }) => rows)
    }
    t.same(await rowsSince(20n), [1])
    t.same(await rowsSince(35n), [])
  })
}
