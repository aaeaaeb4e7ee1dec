/** The work that a command does for a large backup, counted on a modelled cluster. pieces.test.ts has real rows. */
import t, { type Test } from 'tap'
import { filesPerRegion, ModelLink, ModelStorage, rowsPerFile } from '../../bench/backup-model/model.js'
import { chainOf, listBackups, problemsMax, verifyChain, type Backup } from '../../src/backup/catalog.js'
import type { ClusterLink } from '../../src/backup/cluster-link.js'
import { contentsOf } from '../../src/backup/contents.js'
import { createBackup } from '../../src/backup/create.js'
import { BackupFolder, sstFileBytes, type DataFile, type Manifest } from '../../src/backup/format.js'
import { piecesOf } from '../../src/backup/pieces.js'
import { splitKeys } from '../../src/backup/presplit.js'
import { prune } from '../../src/backup/prune.js'
import { cutSections } from '../../src/backup/sections.js'
import { visitSegments } from '../../src/backup/segments.js'
import { prefixRange } from '../../src/backup/spaces.js'
import { Tasks } from '../../src/backup/tasks.js'
import { openClientEnv } from '../../src/client/connect/client-env.js'
import { toHex } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { KeyRange } from '../../src/common/keys/key-range.js'
import { sharedSpace } from '../../src/common/keys/row-kinds.js'
import { quietLog } from '../../src/runtime/process/logging.js'

const work = { concurrency: 4, bytesPerSecond: 0 }
const usualSizes = { bytes: 256 << 20, keys: 2_560_000 }

class Counting extends ModelStorage {
  piecesRead = 0
  listedMax = 0

  override read(path: string): Promise<Buffer | undefined> {
    if (path.includes('/pieces/')) this.piecesRead++
    return super.read(path)
  }

  override async sizes(folder: string): Promise<Map<string, number>> {
    const sizes = await super.sizes(folder)
    this.listedMax = Math.max(this.listedMax, sizes.size)
    return sizes
  }
}

async function backUp(t: Test, regions: number): Promise<{ link: ModelLink; storage: Counting; backup: Backup }> {
  const { env, close } = openClientEnv({ name: 'model', log: quietLog() })
  const storage = new Counting(t.testdir())
  const link = new ModelLink(env, { regions, stores: 3 }, storage)
  t.teardown(() => {
    link.close()
    close()
  })
  await createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test' })
  return { link, storage, backup: (await chainOf(storage, undefined))[0]! }
}

async function keysOf(...args: Parameters<typeof splitKeys>): Promise<Uint8Array[]> {
  const all: Uint8Array[] = []
  for await (const keys of splitKeys(...args)) all.push(...keys)
  return all
}

for (const [regions, pieces] of [
  [256, 0],
  [257, 2],
] as const)
  t.test(`a backup of ${regions} regions has format version 4, and ${pieces} pieces`, async t => {
    const { storage, backup } = await backUp(t, regions)
    const stored = JSON.parse(String(await storage.read(`${backup.folder.name}/manifest.json`))) as { version: number }
    t.strictSame([stored.version, backup.manifest.pieces?.length ?? 0], [4, pieces])
    t.has(await listBackups(storage), [{ status: 'complete', rows: regions * filesPerRegion * rowsPerFile }])
  })

t.test('a backup of 600 regions', async t => {
  const { link, storage, backup } = await backUp(t, 600)
  const { steps, spaces } = contentsOf([backup])
  const files = 600 * filesPerRegion
  t.equal(storage.piecesRead, 3, 'is checked once before its manifest is written')
  t.has(await listBackups(storage, 'quickly'), [
    { status: 'complete', bytes: files * sstFileBytes, uncheckedFiles: files },
  ])
  t.equal(storage.piecesRead, 3, 'is listed without reading a piece')
  await listBackups(storage)
  t.equal(storage.listedMax, 256 * filesPerRegion, 'is checked one section at a time')

  const regionsFor = async (sizes: typeof usualSizes): Promise<number> => 1 + (await keysOf(steps[0]!, 3, sizes)).length
  t.equal(await regionsFor(usualSizes), Math.ceil(files / 16), 'is restored into regions of the split size')
  t.equal(await regionsFor({ ...usualSizes, keys: 5 * rowsPerFile }), files / 5, 'or of the split keys')

  const ranges: KeyRange[] = []
  await visitSegments(link, new Tasks(work, files), { spaces, pieces: steps[0]! }, async ({ range }) => {
    ranges.push(range)
  })
  const starts = ranges.map(({ start }) => toHex(start)).sort()
  const ends = ranges.map(({ end }) => toHex(end)).sort()
  const { start, end } = prefixRange(sharedSpace)
  t.equal(ranges.length, files)
  t.ok([...starts, toHex(end)].join() === [toHex(start), ...ends].join(), 'is compared without a gap between pieces')
})

t.test('sections do not overlap if regions merge between two pages', async t => {
  const page = (...starts: string[]): object[] => starts.map(start => ({ startKey: Buffer.from(start, 'hex') }))
  const link = {
    env: {},
    splitSizes: () => Promise.resolve({ ...usualSizes, bytes: 64 * 2 ** 30 }),
    regionPages: () => [page('', '74', '75'), page('74', '76'), page('', '77')],
  }
  t.strictSame((await cutSections(link as never as ClusterLink)).cuts, ['74', '75', '76', '77'])
})

t.test('verify names a limited number of files', async t => {
  // The model has no data files to read.
  const problems = await verifyChain([(await backUp(t, 10)).backup], work)
  t.equal(problems.length, problemsMax + 1)
  t.has(problems.at(-1), { code: 'FileMissing', message: '30 more files are missing or damaged' })
})

t.test('prune deletes while it lists', async t => {
  const { storage } = await backUp(t, 1)
  const old = '20200101-000000-000'
  const counts = { listed: 0, deleted: 0, heldMax: 0 }
  const folders = [old, ...(await storage.folders())]
  Object.assign(storage, {
    folders: () => Promise.resolve(folders),
    async *files(): AsyncGenerator<string> {
      while (counts.listed < 10_000) yield `data/0/${counts.listed++}.sst`
    },
    async delete(paths: readonly string[]): Promise<void> {
      counts.heldMax = Math.max(counts.heldMax, counts.listed - counts.deleted)
      counts.deleted += paths.length
    },
  })
  t.has(await prune(storage, { keepMs: 1_000, isDryRun: false }), { backups: [old], files: 10_000 })
  t.strictSame(counts, { listed: 10_000, deleted: 10_000, heldMax: 4_096 })
})

function listed(
  files: readonly (Pick<DataFile, 'kind' | 'firstKey'> & Partial<DataFile>)[],
): ReturnType<typeof piecesOf> {
  const whole = files.map(file => ({ bytes: 4 << 20, rows: 1, sha256: '', storedBytes: 1, ...file }))
  return piecesOf({
    folder: new BackupFolder(new ModelStorage('.'), ''),
    manifest: { files: whole } as never as Manifest,
  })
}

t.test('split keys avoid raw keys among API V1 transactions', async t => {
  const pieces = listed([
    { kind: 'put', firstKey: '78fffffe01' },
    { kind: 'raw', firstKey: '78fffffe02' },
    { kind: 'put', firstKey: '78fffffe03' },
  ])
  t.same(await keysOf(pieces, 3, usualSizes), [encodeBytes(Buffer.from('78fffffe03', 'hex'))])
})

t.test('regions are filled by the compressed size of both files of a set, as a store measures them', async t => {
  const sizes = { bytes: 16 << 20, storedBytes: 1 << 20, values: { sha256: '', storedBytes: 3 << 20 } }
  const pieces = listed(
    Array.from({ length: 640 }, (_none, at) => ({ kind: 'put', firstKey: `74${1_000 + at}`, ...sizes })),
  )
  t.equal((await keysOf(pieces, 1, usualSizes)).length + 1, 10)
})
