// A scan that goes from one file to the next, and cannot read that one, says so: RocksDB 7.8 would go on without the rest of the level.
import { randomBytes } from 'node:crypto'
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { Cf, type ScanOptions } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { waitFor } from '../../src/verify/waiting.js'
import { flushed, key, temporaryFolder } from './helpers.js'

const folder = temporaryFolder()
t.teardown(() => {
  folder.remove()
})
const made = join(folder.path, 'made')
const name = (at: number): Uint8Array => key(String(at).padStart(2, '0'))
const tables = (path: string): string[] =>
  readdirSync(path)
    .filter(file => file.endsWith('.sst'))
    .sort()
    .map(file => join(path, file))
/** A block each, and more than one file holds. */
const rows = 20
const all: ScanOptions = {
  cf: Cf.Default,
  start: emptyBytes,
  end: emptyBytes,
  rowsMax: 100,
  bytesMax: 1 << 20,
  valueTailBytes: 0,
}

t.before(async () => {
  const engine = openRocksEngine({ path: made })
  for (const first of [0, 1]) {
    for (let at = first; at < rows; at += 2)
      engine.write(new BatchWriter().put(Cf.Default, name(at), randomBytes(1 << 20)).finish())
    await flushed(engine)
  }
  const before = tables(made)
  engine.compact(Cf.Default, emptyBytes, emptyBytes)
  await waitFor('one level of files', 60_000, () =>
    tables(made).some(file => before.includes(file)) ? undefined : true,
  )
  await engine.close()
})

async function opened(path: string, use: (engine: RocksEngine) => void): Promise<void> {
  const engine = openRocksEngine({ path, blockCacheBytes: 1 << 30 })
  try {
    use(engine)
  } finally {
    await engine.close()
  }
}

function damaged(what: string, change: (file: Buffer) => void): string {
  const path = join(folder.path, what)
  cpSync(made, path, { recursive: true })
  const second = tables(path)[1]!
  const bytes = readFileSync(second)
  change(bytes)
  writeFileSync(second, bytes)
  return path
}

for (const reverse of [false, true]) {
  void t.test(`from the cache alone, ${reverse ? 'downwards' : 'upwards'}: all rows or none`, t =>
    opened(made, engine => {
      t.equal(tables(made).length, 2)
      const answers = Array.from({ length: rows }, (_, at) => {
        engine.get(Cf.Default, name(reverse ? rows - 1 - at : at))
        const page = engine.tryScan({ ...all, reverse })
        return page === 'cold' ? page : page.rows.length
      })
      t.same(answers, [...Array<string>(rows - 1).fill('cold'), rows])
    }),
  )
}

t.test('the first block of the next file is damaged', t =>
  opened(
    damaged('block', file => {
      file.fill(0, 100, 200)
    }),
    engine => {
      t.throws(() => engine.scan(all), { code: 'corruption' })
      t.equal(engine.scan({ ...all, end: name(5) }).rows.length, 5)
    },
  ),
)

t.test('the next file cannot be opened', t =>
  opened(
    damaged('footer', file => {
      file.fill(0, file.length - 60)
    }),
    engine => {
      t.throws(() => engine.scan(all), { code: 'corruption' })
      t.equal(engine.tryScan(all), 'cold')
      t.equal(engine.tryGet(Cf.Default, name(rows - 1)), 'cold')
    },
  ),
)
