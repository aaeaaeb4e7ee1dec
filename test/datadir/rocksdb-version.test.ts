/** What a store does with a folder that another version of RocksDB has written. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { storeId } from '../../src/common/ids.js'
import { admitRocksdb } from '../../src/datadir/rocksdb-version.js'
import { openStoreOnDisk, type StoreStorage } from '../../src/datadir/storage.js'
import { IdentityKeeper } from '../../src/datadir/store-identity.js'
import { addon } from '../../src/engine/native.js'
import { identityIn } from '../../src/supervisor/store-folder.js'
import { temporaryFolder } from '../engine/helpers.js'

const sizes = { blockCacheBytes: 1 << 20, memtableBytes: 1 << 20, backgroundJobs: 0, logSegmentBytes: 1 << 20 }
const identity = { clusterId: 7n, storeId: storeId(3) }
const own = addon.rocksdbVersion()

const open = (folder: string): Promise<StoreStorage> =>
  openStoreOnDisk(folder, sizes, error => {
    throw error
  })

function emptyFolder(t: Test): string {
  const { path, remove } = temporaryFolder()
  t.teardown(remove)
  return path
}

async function storeFolder(t: Test): Promise<string> {
  const folder = emptyFolder(t)
  const storage = await open(folder)
  await new IdentityKeeper(storage).save(identity, undefined)
  await storage.close()
  return folder
}

function change(folder: string, names: RegExp, edit: (bytes: Buffer) => Buffer | string): void {
  for (const name of readdirSync(join(folder, 'db')).filter(name => names.test(name)))
    writeFileSync(join(folder, 'db', name), edit(readFileSync(join(folder, 'db', name))))
}

function pretendWriter(folder: string, version: string): void {
  change(folder, /^OPTIONS/, bytes => bytes.toString().replace(`rocksdb_version=${own}`, `rocksdb_version=${version}`))
}

const formatOf = (folder: string): unknown =>
  (JSON.parse(readFileSync(join(folder, 'STORE.json'), 'utf8')) as { format: unknown }).format
const contentsOf = (folder: string): Buffer[] =>
  readdirSync(join(folder, 'db')).map(name => readFileSync(join(folder, 'db', name)))

t.test('a folder of a RocksDB after 11.8 is refused by an older one, which changes none of its files', async t => {
  const folder = await storeFolder(t)
  pretendWriter(folder, '99.1.0')
  const before = contentsOf(folder)
  await t.rejects(open(folder), {
    code: 'dataDirTooNew',
    message: `written by RocksDB 99.1.0, and this build of karst has RocksDB ${own}`,
  })
  t.strictSame(contentsOf(folder), before)
})

t.test('a RocksDB after 11.8 raises the format number before it writes, and this release accepts that', async t => {
  const folder = await storeFolder(t)
  writeFileSync(join(folder, 'STORE.json'), JSON.stringify({ format: 1, clusterId: '7', storeId: 3 }))
  pretendWriter(folder, '7.8.3')
  t.strictSame([admitRocksdb(folder, '11.8.9').format, formatOf(folder)], [1, 1])
  t.strictSame([admitRocksdb(folder, '11.10.0').format, formatOf(folder)], [2, 2])
  t.strictSame(identityIn(folder), { clusterId: '7', storeId: 3 })
  t.intercept(addon, 'rocksdbVersion', { value: () => '11.10.0' })
  const storage = await open(folder)
  const keeper = new IdentityKeeper(storage)
  t.strictSame(keeper.load(), identity)
  await keeper.save(identity, undefined)
  await storage.close()
  t.equal(formatOf(folder), 2, 'a later write of the file keeps it')
})

t.test('an older RocksDB also refuses a folder if a later one crashed before it wrote its OPTIONS file', async t => {
  const folder = await storeFolder(t)
  admitRocksdb(folder, '12.0.0')
  const before = contentsOf(folder)
  await t.rejects(open(folder), { code: 'dataDirTooNew', message: 'written by RocksDB later than 11.8' })
  t.strictSame([formatOf(folder), contentsOf(folder)], [2, before])
})

t.test('the last RocksDB that opened a folder counts', async t => {
  const folder = emptyFolder(t)
  mkdirSync(join(folder, 'db'))
  for (const [number, version] of [
    [999_999, '7.8.3'],
    [1_000_000, '9.10.0'],
  ])
    writeFileSync(join(folder, `db/OPTIONS-${number}`), `[Version]\n  rocksdb_version=${version}\n`)
  const isOlder = (version: string): boolean => admitRocksdb(folder, version).tooNewError !== undefined
  t.strictSame(['7.8.3', '9.9.0', '9.10.0', '10.0.1'].map(isOlder), [true, true, false, false])
})

const unreadable = {
  MANIFEST: [/^MANIFEST/, (bytes: Buffer) => bytes.fill(0x5a, 8, 16)],
  table: [/\.sst$/, (bytes: Buffer) => bytes.fill(0, bytes.length - 60)],
} as const
for (const [what, [names, edit]] of Object.entries(unreadable)) {
  void t.test(`a ${what} that an older RocksDB cannot read is not called damaged`, async t => {
    const folder = await storeFolder(t)
    // The engine keeps the RocksDB that it has. Only the check sees an older one.
    t.intercept(addon, 'rocksdbVersion', { value: () => '7.7.0' })
    await (await open(folder)).close()
    change(folder, names, edit)
    await t.rejects(open(folder), {
      code: 'dataDirTooNew',
      message: `written by RocksDB ${own}, and this build of karst has RocksDB 7.7.0`,
    })
  })
}
