// A short scan reads a block of every file in level 0, so slow writes must not leave many there.
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { flushed, key, temporaryFolder } from './helpers.js'

const memtableBytes = 256 << 10
/** At this scale, the engine's six minutes are 44 ms. */
const smallScale = 8_192
const slowMs = 50

function open(t: Test, scale: number): RocksEngine {
  const folder = temporaryFolder()
  const engine = openRocksEngine({
    path: folder.path,
    scale,
    memtableBytes,
    baseLevelBytes: 16 * memtableBytes * scale,
  })
  t.teardown(() => engine.close().then(folder.remove))
  return engine
}

/** @returns the files in level 0 after each of eight flushes, whose keys all overlap */
async function level0After(engine: RocksEngine, cf: Cf, flushBytes: number): Promise<number[]> {
  const counts: number[] = []
  for (let flush = 0; flush < 8; flush++) {
    const batch = new BatchWriter().put(cf, key('first row'), emptyBytes)
    engine.write(batch.put(cf, key('the last row'), randomBytes(flushBytes)).finish())
    await sleep(slowMs)
    await flushed(engine)
    await waitFor('the compactions', patienceMs, async () => engine.stats().isCompacting === false || undefined, 2)
    counts.push(engine.stats().level0Files!)
  }
  return counts
}

t.test('slow, steady writes leave at most two files in level 0', async t => {
  for (const cf of [Cf.Default, Cf.Write])
    t.strictSame(await level0After(open(t, smallScale), cf, 0.75 * memtableBytes), [1, 2, 0, 1, 2, 0, 1, 2])
})

t.test('fast writes and tiny files cause no early compaction', async t => {
  t.equal((await level0After(open(t, 1), Cf.Default, 0.75 * memtableBytes)).at(-1), 8)
  t.equal((await level0After(open(t, smallScale), Cf.Default, 1_000)).at(-1), 8)
})
