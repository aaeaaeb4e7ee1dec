/** When a region is compacted, on a real engine whose rows differ in size. */
import { randomBytes } from 'node:crypto'
import t from 'tap'
import type { Test } from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../../src/engine/rocks-engine.js'
import { entryHeaderBytes } from '../../../src/store/apply/entry.js'
import type { Peer } from '../../../src/store/peer/peer.js'
import { Reclaimer } from '../../../src/store/gc/reclaimer.js'
import { Sample } from '../../../src/store/gc/sample.js'
import { waitFor } from '../../../src/verify/waiting.js'
import { flushed, key, submitted, temporaryFolder } from '../../engine/helpers.js'

const rows = Array.from({ length: 5_000 }, (_, at) => at)
const isLarge = (row: number): boolean => row % 100 === 0
/** Sparse, so that RocksDB could shorten its index keys. */
const keyOf = (row: number): Uint8Array => key(`r${String(row * 3).padStart(5, '0')}-suffix`)
const [large, small] = [rows.filter(isLarge), rows.filter(row => !isLarge(row))]
const remove = (some: readonly number[]): BatchWriter =>
  some.reduce((batch, row) => batch.del(Cf.Default, keyOf(row)), new BatchWriter())
const shrink = (some: readonly number[]): BatchWriter =>
  some.reduce((batch, row) => batch.put(Cf.Default, keyOf(row), key('v')), new BatchWriter())

/** A region of 50 values of 128 KiB among 4,950 of 20 bytes. Each of `runs` is applied, and followed by a run of the reclaimer. */
async function reclaim(
  t: Test,
  runs: readonly BatchWriter[],
): Promise<{ readonly isCompacted: boolean; readonly bytes: () => number }> {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path })
  t.teardown(async () => {
    await engine.close()
    folder.remove()
  })
  const all = rows.reduce(
    (batch, row) => batch.put(Cf.Default, keyOf(row), randomBytes(isLarge(row) ? 128 << 10 : 20)),
    new BatchWriter(),
  )
  await submitted(engine, all.finish())
  await flushed(engine)
  const compactions = t.capture(engine, 'compact', engine.compact.bind(engine))
  const reclaimer = new Reclaimer({ engine, config: { regionSplitBytes: 8 << 20 }, guarded: run => run() })
  const peer = { isRemoved: false, region: { startKey: emptyBytes, endKey: emptyBytes } } as Peer
  for (const run of runs) {
    const batch = run.finish()
    if (batch.length > 0) {
      await submitted(engine, batch)
      reclaimer.onApplied(peer, Buffer.concat([new Uint8Array(entryHeaderBytes), batch]))
    }
    reclaimer.run()
    await waitFor('the estimates', 60_000, () => engine.stats().readsWaiting === 0 || undefined)
  }
  return { isCompacted: compactions().length > 0, bytes: () => engine.stats().diskBytes }
}

const pause = (): BatchWriter => new BatchWriter()
const freeing: Record<string, () => BatchWriter[]> = {
  'the large values are deleted': () => [remove(large), pause()],
  'the large values are deleted among more small rows than are sampled': () => [
    remove(rows.filter(row => row % 10 === 0)),
    pause(),
  ],
  'the large values are overwritten with small ones': () => [shrink(large), pause()],
  'each large value is deleted by a range of its own': () => [
    large.reduce((batch, row) => batch.deleteRange(Cf.Default, keyOf(row), keyOf(row + 1)), new BatchWriter()),
    pause(),
  ],
  'the large values are deleted, and the deleting never pauses': () => [remove(large), remove([1]), remove([2])],
}
for (const [name, runs] of Object.entries(freeing)) {
  void t.test(`the space comes back when ${name}`, async t => {
    const { isCompacted, bytes } = await reclaim(t, runs())
    t.ok(isCompacted)
    if (isCompacted) await waitFor('the space', 60_000, () => bytes() < 1 << 20 || undefined)
  })
}

t.test('many small rows are enough, although they are few bytes', async t => {
  t.ok((await reclaim(t, [remove(small), pause()])).isCompacted)
})

t.test('a few rows are not worth a compaction, nor is a hot key', async t => {
  const hot = shrink(Array.from({ length: 20_000 }, () => 1))
  t.notOk(
    (await reclaim(t, [remove(small.slice(0, 200)), remove(large.slice(0, 3)), shrink(small), hot, pause(), pause()]))
      .isCompacted,
  )
})

t.test('a sample is bounded, and estimates a periodic stream', t => {
  for (const period of [2, 3, 8, 10]) {
    const sample = new Sample<number>(256)
    for (let at = 0; at < 100_000; at++) if (sample.takesNext()) sample.add(at)
    const { size } = sample
    let multiples = 0
    sample.drain((item, weight) => {
      if (item % period === 0) multiples += weight
    })
    t.ok(
      size <= 256 && Math.abs((multiples * period) / 100_000 - 1) < 0.25,
      `period ${period}: ${multiples} from ${size} items`,
    )
  }
  t.end()
})
