/** Buffers of answers belong to whoever has answers, not to whoever is connected. */
import t from 'tap'
import { WriterPool } from '../../src/transport/memory/writer-pool.js'

t.test('a buffer comes back empty, and no two have the same', async t => {
  const pool = new WriterPool()
  const first = pool.take()
  first.append(new Uint8Array(10))
  t.not(pool.take(), first)
  pool.give(first)
  t.equal(pool.take(), first)
  t.equal(first.length, 0)
})

t.test('what is kept for the next turn is bounded', async t => {
  const pool = new WriterPool()
  const writers = Array.from({ length: 10 }, () => pool.take())
  for (const writer of writers) writer.append(new Uint8Array(1 << 20))
  for (const writer of writers) pool.give(writer)
  const kept = writers.map(() => pool.take()).filter(writer => writers.includes(writer))
  t.equal(kept.length, 7)
})
