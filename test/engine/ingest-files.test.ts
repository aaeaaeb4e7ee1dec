import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { Cf, type Engine, type StagedFile } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { awaited } from './helpers.js'

const root = mkdtempSync(join(tmpdir(), 'karst-ingest-'))
t.teardown(() => {
  rmSync(root, { recursive: true })
})
const newFolder = (): string => mkdtempSync(join(root, 'db-'))
const text = (bytes: Uint8Array | undefined): string | undefined => bytes && Buffer.from(bytes).toString()
const key = (at: number): Uint8Array => utf8(`k${100_000 + at}`)

async function stage(engine: Engine, batches: readonly Uint8Array[]): Promise<StagedFile> {
  const writer = engine.ingestFiles.create()
  for (const batch of batches)
    await awaited<undefined>(done => {
      writer.add(batch, done)
    })
  return await awaited<StagedFile>(done => {
    writer.seal(utf8('label'), done)
  })
}

async function pagesOf(engine: Engine, file: StagedFile): Promise<Uint8Array[]> {
  const pages: Uint8Array[] = []
  for (let position: Uint8Array | undefined = emptyBytes; position !== undefined;) {
    const page: { records: Uint8Array; next: Uint8Array | undefined } = await awaited(done => {
      engine.ingestFiles.read(file, position!, 20_000, done)
    })
    pages.push(page.records)
    position = page.next
  }
  return pages
}

/** Every third key is deleted. */
function rowsOf(count: number): Uint8Array {
  const writer = new BatchWriter()
  for (let at = 0; at < count; at++) {
    if (at % 3 === 1) writer.del(Cf.Default, key(at))
    else writer.put(Cf.Default, key(at), utf8(`new${at}`.padEnd(100)))
    writer.put(Cf.Write, versionKey(key(at), BigInt(10 + at) as Ts), utf8(`record${at}`))
  }
  return writer.finish()
}

const summaryOf = ({ bytes, checksum, smallest, largest, oldestTs, newestTs, label }: StagedFile): unknown => ({
  bytes,
  checksum,
  smallest: text(smallest),
  largest: text(largest),
  oldestTs,
  newestTs,
  label: text(label),
})

// The small file is ingested as a batch.
for (const count of [10, 3_000]) {
  await t.test(
    `a file of ${count} keys survives a restart, is copied between engines, and is ingested over cached rows`,
    async t => {
      const path = newFolder()
      const memory = new MemEngine({
        defer: run => {
          setImmediate(run)
        },
      })
      let rocks = openRocksEngine({ path })
      t.teardown(() => rocks.close())
      t.same(rocks.ingestFiles.list(), [])
      const written = await stage(rocks, [rowsOf(count)])
      t.match(written, { bytes: rowsOf(count).length, oldestTs: 10n, newestTs: BigInt(9 + count) })
      await awaited<undefined>(done => {
        rocks.ingestFiles.create().add(rowsOf(5), done)
      })
      await rocks.close()
      for (const name of ['7-0-0', '7.download', '8.json', 'notes.txt'])
        writeFileSync(join(path, 'ingest', name), '{"torn')
      rocks = openRocksEngine({ path })
      const [file, ...others] = rocks.ingestFiles.list()
      t.same([summaryOf(file!), others], [summaryOf(written), []])
      t.same(
        readdirSync(join(path, 'ingest')).sort(),
        ['1-0-0', '1-1-0', '1-2-0', '1.json', 'notes.txt'],
        'unfinished files are removed',
      )
      const copy = await stage(memory, await pagesOf(rocks, file!))
      t.same(summaryOf(copy), summaryOf(written))
      t.same(summaryOf(await stage(rocks, await pagesOf(memory, copy))), summaryOf(written))
      for (const [engine, staged] of [
        [rocks, file!],
        [memory, copy],
      ] as const) {
        for (const round of ['first', 'repeated']) {
          engine.write(
            new BatchWriter().put(Cf.Default, key(0), utf8('old')).put(Cf.Default, key(1), utf8('old')).finish(),
          )
          for (const at of [0, 1, 0, 1]) t.equal(text(engine.get(Cf.Default, key(at))), 'old')
          await awaited<undefined>(done => {
            engine.ingestFiles.ingest([staged], done)
          })
          t.same(
            [0, 1].map(at => text(engine.get(Cf.Default, key(at)))?.trim()),
            ['new0', undefined],
            round,
          )
          t.equal(
            engine.scan({ cf: Cf.Write, start: emptyBytes, end: emptyBytes, rowsMax: 9_999, bytesMax: 1e7 }).rows
              .length,
            count,
          )
        }
      }
      rocks.ingestFiles.remove(file!)
      await waitFor('the removal', patienceMs, () =>
        readdirSync(join(path, 'ingest')).some(name => name.startsWith('1')) ? undefined : true,
      )
      t.equal(text(rocks.get(Cf.Default, key(2)))?.trim(), 'new2', 'the rows outlive the file')
      await t.rejects(
        awaited<undefined>(done => {
          rocks.ingestFiles.ingest([file!], done)
        }),
        { code: 'invalid' },
      )
    },
  )
}

await t.test('bad rows and damaged files are refused', async t => {
  const path = newFolder()
  const rocks = openRocksEngine({ path })
  t.teardown(() => rocks.close())
  rocks.ingestFiles.list()
  for (const engine of [
    rocks,
    new MemEngine({
      defer: run => {
        setImmediate(run)
      },
    }),
  ]) {
    await t.rejects(stage(engine, [rowsOf(2), rowsOf(2)]), { code: 'invalid', message: /not ascending/ })
    await t.rejects(stage(engine, [rowsOf(2).subarray(0, 20)]), { code: 'invalid', message: /not a packed batch/ })
    await t.rejects(stage(engine, [new BatchWriter().put(Cf.Raft, key(0), key(0)).finish()]), {
      message: /cannot be staged/,
    })
  }
  t.same(readdirSync(join(path, 'ingest')), [])
  const file = await stage(rocks, [rowsOf(3_000)])
  writeFileSync(join(path, 'ingest', '4-2-0'), 'damage', { flag: 'r+' })
  await t.rejects(
    awaited<undefined>(done => {
      rocks.ingestFiles.ingest([file], done)
    }),
    { code: 'invalid' },
  )
  t.equal(rocks.get(Cf.Default, key(0)), undefined, 'nothing of it is ingested')
})

await t.test('a file whose description is damaged is dropped at the start', async t => {
  const path = newFolder()
  const rocks = openRocksEngine({ path })
  t.teardown(() => rocks.close())
  rocks.ingestFiles.list()
  for (const [at, [good, bad]] of (
    [
      ['[1,1,1]', '[0,1,1]'],
      ['"parts"', '"party"'],
      [/.*/, 'null'],
    ] as const
  ).entries()) {
    await stage(rocks, [rowsOf(3)])
    const description = join(path, 'ingest', `${at + 1}.json`)
    writeFileSync(description, readFileSync(description, 'utf8').replace(good, bad))
    t.same([rocks.ingestFiles.list(), readdirSync(join(path, 'ingest'))], [[], []])
  }
})
