// Rows read lately are answered from memory of their own: never after they were written over, whichever way, also by another thread.
import { join } from 'node:path'
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { PackedKeys } from '../../src/common/encoding/packed-keys.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { flushed, ingested, key, nextTurn, submitted, temporaryFolder, text } from './helpers.js'
import { rounds } from '../long.js'

const names = Array.from({ length: 300 }, (_, i) => `row${String(i).padStart(4, '0')}`)
const keys = PackedKeys.of(names.map(key))

function open(): { engine: RocksEngine; end: () => Promise<void> } {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: join(folder.path, 'db') })
  return {
    engine,
    end: async () => {
      await engine.close()
      folder.remove()
    },
  }
}

function allRows(value: string): BatchWriter {
  const batch = new BatchWriter()
  for (const name of names) batch.put(Cf.Default, key(name), key(value))
  return batch
}

/** Each key alone and all together, from caches: they must agree. */
function seen(engine: RocksEngine, compactionsMax = 5): (string | undefined)[] {
  const alone = names.map(name => engine.tryGet(Cf.Default, key(name)))
  const page = engine.tryMultiGet(Cf.Default, keys, 1e9)
  if (page === 'cold' || alone.includes('cold')) {
    if (compactionsMax === 0) throw new Error('cold')
    // A compaction has just put the rows into a file that nobody has read.
    for (const name of names) engine.get(Cf.Default, key(name))
    return seen(engine, compactionsMax - 1)
  }
  const values = page.values.map(text)
  t.same(
    alone.map(value => text(value as Uint8Array | undefined)),
    values,
  )
  return values
}

t.test('every way to write is seen by the next read', async t => {
  const { engine, end } = open()
  const few = names.slice(10, 20)
  const ways: Record<string, () => unknown> = {
    put: () => {
      engine.write(new BatchWriter().put(Cf.Default, key(names[0]!), key('new')).finish())
    },
    delete: () => {
      engine.write(new BatchWriter().del(Cf.Default, key(names[0]!)).finish())
    },
    'a range of few rows': () => {
      engine.write(new BatchWriter().deleteRange(Cf.Default, key(few[0]!), key(few.at(-1)!)).finish())
    },
    'a range of many rows': () => {
      engine.write(new BatchWriter().deleteRange(Cf.Default, key(names[5]!), key(names[200]!)).finish())
    },
    'a range without an end': () => {
      engine.write(new BatchWriter().deleteRange(Cf.Default, key(names[5]!), emptyBytes).finish())
    },
    'the apply thread': () => submitted(engine, allRows('x'.repeat(500)).finish()),
    'files that go': async () => {
      await flushed(engine)
      // New files stay where they are; compacted ones go.
      engine.compact(Cf.Default, emptyBytes, emptyBytes)
      const until = performance.now() + 60_000
      do {
        await nextTurn()
        engine.dropFiles(Cf.Default, key('a'), key('z'))
      } while (engine.get(Cf.Default, key(names[0]!)) !== undefined && performance.now() < until)
    },
    'a file that comes': () => ingested(engine, [allRows('y'.repeat(1_000)).finish()]),
    'more ranges than are remembered': async () => {
      await ingested(engine, [allRows('z'.repeat(1_000)).finish()])
      const elsewhere = new BatchWriter()
        .put(Cf.Default, key('~1'), emptyBytes)
        .deleteRange(Cf.Default, key('~'), key('~~'))
        .finish()
      for (let i = 0; i < 20; i++) engine.write(elsewhere)
    },
  }
  for (const [way, write] of Object.entries(ways)) {
    engine.write(allRows('old').finish())
    seen(engine)
    const before = seen(engine)
    await write()
    const now = names.map(name => text(engine.get(Cf.Default, key(name))))
    t.same(seen(engine), now, way)
    t.same(seen(engine), now, `${way}, once more`)
    t.notSame(now, before, `${way} changes something`)
  }
  await end()
})

t.test('while another thread writes, a row never goes back and a batch of keys is of one state', async t => {
  const { engine, end } = open()
  // Long values: such batches go to the apply thread.
  const batchOf = (version: number): Uint8Array => allRows(String(version).padEnd(400, '.')).finish()
  engine.write(batchOf(0))
  const last = 60
  let done = 0
  let newest = 0
  let reads = 0
  let wrong: string | undefined
  for (let version = 1; version <= last; version++)
    void submitted(engine, batchOf(version)).then(() => {
      done = version
    })
  while (done < last) {
    for (let i = 0; i < 20; i++) {
      const acknowledged = done
      const one = engine.tryGet(Cf.Default, key(names[reads % names.length]!))
      const page = engine.tryMultiGet(Cf.Default, keys, 1e9)
      if (one === 'cold' || page === 'cold') continue
      const version = parseInt(text(one) ?? '', 10)
      const versions = new Set(page.values.map(value => parseInt(text(value) ?? '', 10)))
      const [together = -1] = versions
      if (version < newest || version < acknowledged || together < version || versions.size !== 1) {
        wrong ??= `read ${version}, then ${[...versions].join(' ')}, after ${newest}, with ${acknowledged} acknowledged`
      }
      newest = together
      reads++
    }
    await nextTurn()
  }
  t.equal(wrong, undefined)
  t.equal(parseInt(seen(engine)[0] ?? '', 10), last)
  t.ok(reads > 0)
  await end()
})

t.test('the cache returns correct rows of all lengths, also beyond its capacity', async t => {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: join(folder.path, 'db'), blockCacheBytes: 1 << 20 })
  const lengthOf = (i: number): number => (i * 7919) % 5000
  const nameOf = (i: number): Uint8Array => key(`${i}-${'k'.repeat(i % 90)}`)
  const count = 2000
  for (let i = 0; i < count; i++)
    engine.write(new BatchWriter().put(Cf.Default, nameOf(i), new Uint8Array(lengthOf(i)).fill(i)).finish())
  let wrong = 0
  for (let round = 0; round < rounds(6_000, 20_000); round++) {
    // Some come again soon, others after all the rest.
    const i = round % 3 === 0 ? round % 50 : (round * 31) % count
    const value = engine.tryGet(Cf.Default, nameOf(i))
    if (value === 'cold') continue
    if (value?.length !== lengthOf(i) || value.some(byte => byte !== (i & 0xff))) wrong++
  }
  t.equal(wrong, 0)
  await engine.close()
  folder.remove()
})
