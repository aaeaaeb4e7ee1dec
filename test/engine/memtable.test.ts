// The tree that holds what was written lately: whoever reads it while it grows misses nothing and sees nothing twice.
import { fileURLToPath } from 'node:url'
import { Worker } from 'node:worker_threads'
import t from 'tap'
import { compareBytes, emptyBytes } from '../../src/common/encoding/bytes.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { rounds } from '../long.js'
import { temporaryFolder } from './helpers.js'
import type { Job } from './scan-worker.js'
import { seededRandom } from '../raft/random.js'

const all = { cf: Cf.Default, start: emptyBytes, end: emptyBytes, rowsMax: 1e9, bytesMax: 1e12 }

/** Keys that share much, little or nothing with their neighbours, one the beginning of another, in no order. */
function keysOf(count: number): Uint8Array[] {
  const random = seededRandom(7)
  const keys = new Map<string, Buffer>()
  const heads = [
    '',
    'a',
    'table-of-a-very-long-name-that-all-its-rows-begin-with/and-a-second-part/',
    '\u0000\u0000\u0000',
    'zz',
  ]
  while (keys.size < count) {
    const key = Buffer.from(
      heads[random.below(heads.length)]! + '\u0000'.repeat(random.below(3)) + String(random.below(count)),
    )
    keys.set(key.toString('latin1'), key)
  }
  return [...keys.values()]
}

void t.test('keys with shared prefixes keep their order and their newest values', async t => {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path })
  const keys = keysOf(rounds(10_000, 50_000))
  for (const value of ['first', 'second']) {
    const batch = new BatchWriter()
    for (const key of keys) batch.put(Cf.Default, key, Buffer.from(value))
    engine.write(batch.finish())
  }
  const { rows } = engine.scan(all)
  t.same(
    rows.map(row => Buffer.from(row.key).toString('latin1')),
    keys.sort(compareBytes).map(key => Buffer.from(key).toString('latin1')),
  )
  t.ok(rows.every(row => Buffer.from(row.value).toString() === 'second'))
  t.ok(keys.every(key => engine.get(Cf.Default, key) !== undefined))
  t.equal(engine.get(Cf.Default, Buffer.from('table-of-a-very-long-name')), undefined)
  await engine.close()
  folder.remove()
})

void t.test('a reader in another thread sees each row that existed at its start, once and in order', async t => {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path })
  const job: Job = { path: folder.path, kind: 'watch', snapshot: 0, cancelToken: 0 }
  const worker = new Worker(fileURLToPath(new URL('./scan-worker.js', import.meta.url)), { workerData: job })
  const reported: Promise<unknown> = new Promise((resolve, reject) => {
    worker.once('message', resolve)
    worker.once('error', reject)
  })
  const keys = keysOf(rounds(10_000, 40_000))
  for (let at = 0; at < keys.length; at += 20) {
    const batch = new BatchWriter()
    for (const key of keys.slice(at, at + 20)) batch.put(Cf.Default, key, Buffer.from('value'))
    engine.write(batch.finish())
    if (at % 2_000 === 0)
      await new Promise(resolve => {
        setImmediate(resolve)
      })
  }
  engine.write(new BatchWriter().put(Cf.Lock, Buffer.from('end'), emptyBytes).finish())
  t.match(await reported, { rows: keys.length, mistakes: 0 })
  await engine.close()
  folder.remove()
})

void t.test('looking rows up leaves nothing behind in memory', async t => {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path })
  const key = Buffer.from('key')
  engine.write(new BatchWriter().put(Cf.Lock, key, Buffer.from('value')).finish())
  const look = (times: number): number => {
    for (let i = 0; i < times; i++) engine.tryGet(Cf.Lock, key)
    return process.memoryUsage.rss()
  }
  const before = look(200_000)
  const grownBytes = look(2_000_000) - before
  t.ok(grownBytes < 40 << 20, `${grownBytes >> 20} MiB for two million gets`)
  await engine.close()
  folder.remove()
})

void t.test('each flush adds a file to level 0, and the statistics count the family that has most', async t => {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: folder.path })
  const counts = [engine.stats().level0Files]
  for (const cf of [Cf.Default, Cf.Default, Cf.Lock]) {
    const batch = new BatchWriter()
    batch.put(cf, Buffer.from('key'), Buffer.from('value'))
    engine.write(batch.finish())
    await new Promise<void>(resolve => {
      engine.flush(resolve)
    })
    counts.push(engine.stats().level0Files)
  }
  t.same(counts, [0, 1, 2, 2])
  await engine.close()
  folder.remove()
})
