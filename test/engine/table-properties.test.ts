/** RocksDB aborts on some damage to a table's footer or properties. Every path that opens a table has to report it instead. */
import { cpSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { Cf, type Engine, type StagedFile } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { sstRows } from '../../src/engine/sst-export.js'
import { awaited, flushed, key, temporaryFolder, text } from './helpers.js'
import { withDamagedTail } from './table-tail.js'

const root = temporaryFolder()
t.teardown(root.remove)
const newFolder = (): string => mkdtempSync(join(root.path, 'db-'))
const row = (name: string, value = 'value'): Uint8Array =>
  new BatchWriter().put(Cf.Default, key(name), key(value)).finish()
const firstTable = (path: string): string =>
  readdirSync(path)
    .filter(name => name.endsWith('.sst'))
    .sort()[0]!
/** Large enough to be ingested as a file. */
const large = 'v'.repeat(200_000)

async function stage(engine: Engine, value: string): Promise<StagedFile> {
  engine.ingestFiles.list()
  const writer = engine.ingestFiles.create()
  await awaited<undefined>(done => {
    writer.add(row('a', value), done)
  })
  return await awaited<StagedFile>(done => {
    writer.seal(emptyBytes, done)
  })
}

t.test('a table of the engine is reported as damaged, and the other tables are served', async t => {
  const intact = newFolder()
  const first = openRocksEngine({ path: intact })
  for (const name of ['a', 'b']) {
    first.write(row(name))
    await flushed(first)
  }
  await first.close()
  for (const damaged of withDamagedTail(readFileSync(join(intact, firstTable(intact))))) {
    const path = newFolder()
    cpSync(intact, path, { recursive: true })
    writeFileSync(join(path, firstTable(intact)), damaged)
    const engine = openRocksEngine({ path })
    t.match(engine.damages(), [{ smallest: key('a'), largest: key('a'), reason: /properties are damaged/ }])
    t.throws(() => engine.get(Cf.Default, key('a')), { code: 'corruption' })
    t.equal(text(engine.get(Cf.Default, key('b'))), 'value')
    await engine.close()
  }
})

for (const [way, value] of [
  ['a batch', 'value'],
  ['a file', large],
] as const) {
  t.test(
    `a staged file that would be ingested as ${way} is refused, and so are its bytes as a backup file`,
    async t => {
      const path = newFolder()
      const engine = openRocksEngine({ path })
      t.teardown(() => engine.close())
      const file = await stage(engine, value)
      const part = join(path, 'ingest', '1-0-0')
      for (const damaged of withDamagedTail(readFileSync(part))) {
        writeFileSync(part, damaged)
        await t.rejects(
          awaited<undefined>(done => {
            engine.ingestFiles.ingest([file], done)
          }),
          { code: 'invalid' },
        )
        await t.rejects(sstRows(damaged, 1e6), { code: 'corruption' })
      }
      t.equal(engine.get(Cf.Default, key('a')), undefined)
    },
  )
}

t.test('a sequence number that an ingest of data format 1 wrote into the properties is no damage', async t => {
  const path = newFolder()
  const first = openRocksEngine({ path })
  first.write(row('a'))
  const file = await stage(first, large)
  await awaited<undefined>(done => {
    first.ingestFiles.ingest([file], done)
  })
  await first.close()
  const property = 'external_sst_file.global_seqno'
  const table = readdirSync(path)
    .map(name => join(path, name))
    .find(name => name.endsWith('.sst') && readFileSync(name).includes(property))!
  const bytes = readFileSync(table)
  // The put had the sequence number 1.
  bytes.writeBigUInt64LE(2n, bytes.lastIndexOf(property) + property.length)
  writeFileSync(table, bytes)
  const engine = openRocksEngine({ path })
  t.same(engine.damages(), [])
  t.equal(text(engine.get(Cf.Default, key('a'))), large)
  await engine.close()
})
