// RocksDB deletes a compaction's inputs when a background job ends. If a read still used them then, they stay until the
// next job, which an idle store never runs.
import { randomBytes } from 'node:crypto'
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { flushed, submitted, temporaryFolder } from './helpers.js'

t.test('an idle engine deletes the files that an estimate used while they were compacted', async t => {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path, scale: 512 })
  t.teardown(() => engine.close().then(folder.remove))
  const sizeOf = (name: string): number => statSync(join(folder.path, name), { throwIfNoEntry: false })?.size ?? 0
  const tableBytes = (): number =>
    readdirSync(folder.path).reduce((sum, name) => sum + (name.endsWith('.sst') ? sizeOf(name) : 0), 0)
  for (let round = 0; round < 12; round++) {
    const batch = new BatchWriter()
    for (let row = 0; row < 200; row++) batch.put(Cf.Default, utf8(`key ${1_000 + row}`), randomBytes(1_000))
    await submitted(engine, batch.finish())
    await flushed(engine)
    engine.compact(Cf.Default, emptyBytes, emptyBytes)
    do for (let call = 0; call < 50; call++) engine.approximateRows(Cf.Default, emptyBytes, emptyBytes)
    while (engine.stats().rangeCompactions!.pending > 0)
    const isClean = async (): Promise<true | undefined> => {
      engine.reclaim(3_600_000)
      return tableBytes() === engine.stats().diskBytes || undefined
    }
    await t.resolves(waitFor('the deletion of obsolete files', patienceMs, isClean, 2))
  }
})
