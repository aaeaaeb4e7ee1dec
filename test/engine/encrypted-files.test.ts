// The engine's encrypted files. Node's AES and the layout in native/LAYOUT.md are the second reader.
import { createDecipheriv, randomBytes } from 'node:crypto'
import { readdirSync, readFileSync, readlinkSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { Cf, type StagedFile } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { plaintextKey, unknownKey, type KeyRing } from '../../src/engine/key-ring.js'
import { addon } from '../../src/engine/native.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { awaited, crashRocks, flushed, ingested, key, temporaryFolder } from './helpers.js'
import { rewriteAll, testKey, testRing } from './test-keys.js'

const headerBytes = 40
const value = randomBytes(300)

function folderOf(t: Test): string {
  const folder = temporaryFolder()
  t.teardown(folder.remove)
  return realpathSync(folder.path)
}

/** Enough rows to be ingested as a file. */
function rows(group: string): Uint8Array {
  const batch = new BatchWriter()
  for (let at = 0; at < 1_000; at++) batch.put(Cf.Default, key(`${group}${1_000 + at}`), value)
  return batch.finish()
}

function fill(engine: RocksEngine, group: string): Promise<void> {
  engine.write(rows(group))
  return flushed(engine)
}

async function staged(engine: RocksEngine, group: string): Promise<StagedFile> {
  const writer = engine.ingestFiles.create()
  await awaited(done => writer.add(rows(group), done))
  return await awaited<StagedFile>(done => writer.seal(emptyBytes, done))
}

const rowCount = (engine: RocksEngine): number =>
  engine
    .scan({ cf: Cf.Default, start: emptyBytes, end: emptyBytes, rowsMax: 1e6, bytesMax: 1e8 })
    .rows.filter(row => value.equals(row.value)).length
const keysOf = async (ring: KeyRing, path: string): Promise<number[]> =>
  [...new Set((await ring.list(path)).map(({ keyId }) => keyId))].sort()
const tablesIn = (path: string): string[] =>
  readdirSync(path)
    .filter(name => name.endsWith('.sst'))
    .sort()

await t.test(
  'flushed, ingested and staged files are AES-CTR under IVs of their own, and survive a restart',
  async t => {
    const path = folderOf(t)
    let engine = openRocksEngine({ path, keys: testRing(3, 1) })
    engine.ingestFiles.list()
    await fill(engine, 'a')
    await engine.close()
    const keys = testRing(3, 2)
    engine = openRocksEngine({ path, keys })
    await ingested(engine, [rows('b')])
    keys.use(3)
    const first = await staged(engine, 'c')
    await awaited(done => engine.ingestFiles.ingest([first], done))
    await staged(engine, 'd')
    await engine.close()

    const ivs = new Set<string>()
    for (const name of tablesIn(path)) {
      const bytes = readFileSync(join(path, name))
      const secret = testKey(bytes.readUInt32LE(8))
      const iv = bytes.subarray(16, 32)
      const plain = createDecipheriv(`aes-${8 * secret.length}-ctr`, secret, iv).update(bytes.subarray(headerBytes))
      t.same(
        [bytes.toString('latin1', 0, 8), bytes.includes(value.subarray(0, 16)), plain.includes(value.subarray(0, 16))],
        ['KARSTENC', false, true],
      )
      t.equal(plain.readBigUInt64LE(plain.length - 8), 0x88e241b785f4cff7n, "it ends with a table's magic number")
      ivs.add(iv.toString('hex'))
    }
    t.equal(ivs.size, 3)
    t.same(await keysOf(keys, path), [1, 2, 3])

    engine = openRocksEngine({ path, keys })
    const kept = engine.ingestFiles.list()
    await awaited(done => engine.ingestFiles.ingest(kept.slice(1), done))
    t.same([kept.length, rowCount(engine), engine.damages()], [2, 4_000, []])
    await engine.close()
  },
)

await t.test('the counter carries across all 128 bits of the IV', async t => {
  const path = folderOf(t)
  const keys = testRing(1)
  let engine = openRocksEngine({ path })
  await fill(engine, 'a')
  await engine.close()
  const table = join(path, tablesIn(path)[0]!)
  const header = Buffer.from(keys.newFile().encrypt(emptyBytes)).fill(0xff, 16, 32)
  header.writeUInt32LE(addon.crc32c(header.subarray(0, 36)), 36)
  const cipher = createDecipheriv('aes-192-ctr', testKey(1), header.subarray(16, 32))
  writeFileSync(table, Buffer.concat([header, cipher.update(readFileSync(table))]))
  engine = openRocksEngine({ path, keys })
  t.equal(rowCount(engine), 1_000)
  await engine.close()
})

await t.test('a missing key is no damage, and deletes nothing', async t => {
  const path = folderOf(t)
  const keys = testRing(2, 2)
  const engine = openRocksEngine({ path, keys })
  await fill(engine, 'a')
  keys.use(1)
  await engine.close()
  const missing = { code: 'io', message: /data key 000000000002 is missing/ }
  t.throws(() => openRocksEngine({ path }), missing, 'without keys')
  t.throws(() => openRocksEngine({ path, keys: testRing(1) }), missing, 'for the MANIFEST')
  await openRocksEngine({ path, keys }).close()
  t.throws(() => openRocksEngine({ path, keys: testRing(1) }), missing, 'for a table')
  const again = openRocksEngine({ path, keys })
  t.same([rowCount(again), again.damages()], [1_000, []])
  t.throws(() => openRocksEngine({ path, keys: testRing(2) }), /other data keys/)
  await again.close()
})

await t.test('a damaged or short header costs only its file', async t => {
  const path = folderOf(t)
  const keys = testRing(1)
  let engine = openRocksEngine({ path, keys })
  for (const group of 'ab') await fill(engine, group)
  await engine.close()
  const table = join(path, tablesIn(path)[0]!)
  const intact = readFileSync(table)
  const flipped = (at: number): Buffer => Buffer.from(intact).fill(intact[at]! ^ 1, at, at + 1)
  for (const bytes of [flipped(0), intact.subarray(0, 20), flipped(8), flipped(20), flipped(33), flipped(38)]) {
    writeFileSync(table, bytes)
    engine = openRocksEngine({ path, keys })
    t.match(engine.damages(), [{ smallest: key('a1000'), largest: key('a1999') }])
    t.throws(() => engine.get(Cf.Default, key('a1001')), { code: 'corruption' })
    t.ok(value.equals(engine.get(Cf.Default, key('b1001'))!))
    await engine.close()
  }
  t.same(await keysOf(keys, path), [unknownKey, 1])
})

await t.test('files are rewritten under an open engine, which keeps reading and writing them', async t => {
  const path = folderOf(t)
  let engine = openRocksEngine({ path })
  for (const group of 'ab') await fill(engine, group)
  await engine.close()
  const keys = testRing(2, 1)
  engine = openRocksEngine({ path, keys, blockCacheBytes: 1 << 16 })
  t.same(await keysOf(keys, path), [plaintextKey, 1])
  t.notOk(
    readdirSync(path).some(name => name.startsWith('LOG')),
    'the info log is gone',
  )
  await rewriteAll(keys, path, 50_000)
  t.same([await keysOf(keys, path), rowCount(engine)], [[1], 2_000])
  const held = readdirSync('/proc/self/fd').flatMap(fd => {
    try {
      return [readlinkSync(`/proc/self/fd/${fd}`)]
    } catch {
      return []
    }
  })
  t.same(
    held.filter(name => name.startsWith(path) && name.endsWith('(deleted)')),
    [],
    'no old file stays open',
  )

  keys.use(2)
  const manifest = join(path, readdirSync(path).find(name => name.startsWith('MANIFEST'))!)
  t.equal((await keys.rewrite(manifest, 10)).isFinished, false)
  await fill(engine, 'c')
  while (!(await keys.rewrite(manifest, 1 << 20)).isFinished);
  await fill(engine, 'd')
  await rewriteAll(keys, path)
  t.same(await keysOf(keys, path), [2])
  crashRocks(engine)

  const decrypting = testRing(2, plaintextKey)
  decrypting.remove(1)
  engine = openRocksEngine({ path, keys: decrypting })
  await rewriteAll(decrypting, path)
  await engine.close()
  engine = openRocksEngine({ path })
  t.same([rowCount(engine), engine.damages()], [4_000, []])
  await engine.close()
})

await t.test('a file that is deleted during its rewrite stays deleted', async t => {
  const path = folderOf(t)
  const keys = testRing(2, 1)
  const engine = openRocksEngine({ path, keys })
  await fill(engine, 'a')
  await engine.close()
  keys.use(2)
  const table = join(path, tablesIn(path)[0]!)
  await keys.rewrite(table, 10)
  rmSync(table)
  t.equal((await keys.rewrite(table, 1 << 20)).isFinished, true)
  t.same(
    readdirSync(path).filter(name => /\.sst$|^staged/.test(name)),
    [],
  )
})

await t.test('a file that is open for writing keeps its key in use before it has any bytes', async t => {
  const path = folderOf(t)
  await openRocksEngine({ path }).close()
  const keys = testRing(4, 1)
  const engine = openRocksEngine({ path, keys })
  engine.ingestFiles.list()
  keys.use(2)
  const writer = engine.ingestFiles.create()
  await awaited(done => writer.add(new BatchWriter().put(Cf.Default, key('a'), value).finish(), done))
  keys.use(3)
  const download = keys.newFile()
  keys.use(4)
  t.same(await keysOf(keys, path), [1, 2, 3])
  download.close()
  await new Promise<void>(resolve => writer.discard(resolve))
  t.same(await keysOf(keys, path), [1])
  await engine.close()
})
