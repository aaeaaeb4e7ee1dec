/** `check` must predict `ingest`: a leader proposes only the files that pass it. */
import { createHash } from 'node:crypto'
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import type { StorageError } from '../../src/common/errors.js'
import { Cf, type Engine, type StagedFile } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { rounds } from '../long.js'
import { awaited } from './helpers.js'

const key = (at: number): Uint8Array => utf8(`k${100_000 + at}`)
const noise = (at: number): Buffer => createHash('shake256', { outputLength: 100 }).update(String(at)).digest()

/** The rows of over 1,100 keys are ingested as files, and fewer as a batch. */
function rowsOf(count: number, first = 0): Uint8Array {
  const writer = new BatchWriter()
  for (let at = first; at < first + count; at++) writer.put(Cf.Default, key(at), noise(at))
  return writer.finish()
}

function folderOf(t: Test, parent = tmpdir()): string {
  const path = mkdtempSync(join(parent, 'karst-check-'))
  t.teardown(() => {
    rmSync(path, { recursive: true })
  })
  return path
}

function open(t: Test, path: string): Engine {
  const engine = openRocksEngine({ path })
  t.teardown(() => engine.close())
  engine.ingestFiles.list()
  return engine
}

async function stage({ ingestFiles }: Engine, rows: Uint8Array): Promise<StagedFile> {
  const writer = ingestFiles.create()
  await awaited<undefined>(done => {
    writer.add(rows, done)
  })
  return await awaited<StagedFile>(done => {
    writer.seal(emptyBytes, done)
  })
}

const checked = ({ ingestFiles }: Engine, files: readonly StagedFile[]): Promise<string> =>
  new Promise(resolve => {
    ingestFiles.check(files, failure => {
      resolve(failure?.error.code ?? 'ok')
    })
  })

const ingested = ({ ingestFiles }: Engine, files: readonly StagedFile[]): Promise<string> =>
  awaited<undefined>(done => {
    ingestFiles.ingest(files, done)
  }).then(
    () => 'ok',
    (error: StorageError) => error.code,
  )

const outcomes = async (engine: Engine, files: readonly StagedFile[]): Promise<string[]> => [
  await checked(engine, files),
  await ingested(engine, files),
]

for (const count of [10, 1_500]) {
  await t.test(`a file of ${count} rows that is missing, truncated or damaged fails the check`, async t => {
    const path = folderOf(t)
    const engine = open(t, path)
    const files = [await stage(engine, rowsOf(1, 9_000)), await stage(engine, rowsOf(count))]
    const part = join(path, 'ingest', '2-0-0')
    const whole = readFileSync(part)
    const replace = (bytes: Uint8Array): void => {
      // An ingest may have linked the old file into the DB.
      rmSync(part, { force: true })
      writeFileSync(part, bytes)
    }
    t.equal(await checked(engine, files), 'ok')
    t.same([engine.get(Cf.Default, key(0)), readdirSync(path).filter(name => /^staged/.test(name))], [undefined, []])
    rmSync(part)
    t.same(await outcomes(engine, files), ['invalid', 'invalid'], 'missing')
    for (const length of [0, 20, whole.length >> 1, whole.length - 1]) {
      replace(whole.subarray(0, length))
      t.same(await outcomes(engine, files), ['invalid', 'invalid'], `cut to ${length} bytes`)
    }
    const sequenceAt = whole.indexOf('global_seqno') + 'global_seqno'.length
    replace(Buffer.from(whole).fill(1, sequenceAt, sequenceAt + 1))
    t.equal(await checked(engine, files), 'invalid', 'no checksum covers the global sequence number')
    // The end of the file has its filter, index, properties and footer.
    const wrong: string[] = []
    for (let back = 1; back <= whole.length; back += back < 60 ? 1 : back < 4_000 ? rounds(37, 1) : 4_999) {
      const at = whole.length - back
      replace(Buffer.from(whole).fill(whole[at]! ^ 0x55, at, at + 1))
      const outcome = await checked(engine, files)
      if (outcome !== 'invalid' && String([outcome, await ingested(engine, files)]) !== 'ok,ok')
        wrong.push(`${back} ${outcome}`)
    }
    t.same(wrong, [])
  })
}

await t.test('many files that overlap pass the check, and are ingested', async t => {
  const engine = open(t, folderOf(t))
  const files = [await stage(engine, rowsOf(1_500))]
  for (let at = 0; at < 40; at++) files.push(await stage(engine, rowsOf(3, at)))
  files.push(await stage(engine, new BatchWriter().del(Cf.Default, key(1)).finish()))
  t.same(await outcomes(engine, files), ['ok', 'ok'])
  t.same([engine.get(Cf.Default, key(0)), engine.get(Cf.Default, key(1))], [new Uint8Array(noise(0)), undefined])
})

await t.test('a damaged block of the engine where the file belongs fails the check', async t => {
  const path = folderOf(t)
  const first = openRocksEngine({ path })
  first.write(rowsOf(3_000))
  await first.close()
  const table = readdirSync(path)
    .map(name => join(path, name))
    .find(name => name.endsWith('.sst') && statSync(name).size > 1e5)!
  const bytes = readFileSync(table)
  const at = bytes.indexOf(noise(1_000).subarray(40, 50))
  writeFileSync(table, bytes.fill(0, at, at + 10))
  const engine = open(t, path)
  t.same(await outcomes(engine, [await stage(engine, rowsOf(1_500, 1_000))]), ['corruption', 'corruption'])
  t.same(await outcomes(engine, [await stage(engine, rowsOf(1_500, 5_000))]), ['ok', 'ok'])
})

const other = '/dev/shm'
const hasOther = existsSync(other) && statSync(other).dev !== statSync(tmpdir()).dev
await t.test('a staging folder on another file system fails the check', { skip: !hasOther }, async t => {
  const path = folderOf(t)
  const engine = open(t, path)
  rmSync(join(path, 'ingest'), { recursive: true })
  symlinkSync(folderOf(t, other), join(path, 'ingest'))
  t.same(await outcomes(engine, [await stage(engine, rowsOf(1_500))]), ['io', 'invalid'])
  t.same(await outcomes(engine, [await stage(engine, rowsOf(10))]), ['ok', 'ok'], 'a batch needs no link')
})
