// Makes more table files and log segments than it may open, restarts, and reads them all. open-files.test.ts sets the limit.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { logIndex } from '../../src/common/ids.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openNativeRaftLog } from '../../src/engine/native-raft-log.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { durable, entries, ingested, key, region } from './helpers.js'

const count = Number(process.argv[3])
const [path, dir] = ['db', 'raft'].map(name => join(process.argv[2]!, name)) as [string, string]
const keys = Array.from({ length: count }, (_, at) => key(`row ${String(at).padStart(4, '0')}`))
/** Large enough to be ingested as a file. */
const value = new Uint8Array(130 << 10)
const logOptions = { dir, segmentBytes: 4_096, cacheBytesMax: 0 }

let engine = openRocksEngine({ path })
let log = openNativeRaftLog(logOptions)
for (const one of keys) await ingested(engine, [new BatchWriter().put(Cf.Default, one, value).finish()])
for (let at = 1; at <= count; at++)
  await durable(log, batch => {
    batch.entries(region(1), entries(at, at, 1, 3_000))
  })
await Promise.all([engine.close(), log.close()])

;[engine, log] = [openRocksEngine({ path }), openNativeRaftLog(logOptions)]
const all = { cf: Cf.Default, start: emptyBytes, end: emptyBytes, rowsMax: 1e6, bytesMax: 1e9, valueTailBytes: 0 }
const isRight = (found: Uint8Array | undefined | 'cold'): boolean => found === 'cold' || found?.length === value.length
const cached = engine.tryScan(all)
process.stdout.write(
  JSON.stringify({
    tables: readdirSync(path).filter(name => name.endsWith('.sst')).length >= count,
    segments: readdirSync(dir).filter(name => name.endsWith('.seg')).length >= count,
    cacheOnly:
      keys.every(one => isRight(engine.tryGet(Cf.Default, one))) && (cached === 'cold' || cached.rows.length === count),
    got: keys.filter(one => engine.get(Cf.Default, one)?.length === value.length).length,
    scanned: engine.scan(all).rows.length,
    entries: log.entries(region(1), logIndex(1), logIndex(count + 1), 1e9).length,
    damages: engine.damages().length,
  }),
)
await Promise.all([engine.close(), log.close()])
