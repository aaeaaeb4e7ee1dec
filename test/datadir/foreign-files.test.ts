/** karst deletes and overwrites only files that it created. */
import { existsSync, lstatSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import t from 'tap'
import { writeFileDurably } from '../../src/runtime/files/files.js'
import { Placeholder } from '../../src/runtime/files/placeholder.js'
import { openLogOnDisk, openStoreOnDisk } from '../../src/datadir/storage.js'
import { waitFor } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'

const sizes = { blockCacheBytes: 1 << 20, memtableBytes: 4 << 20, backgroundJobs: 1 }
const start = async (dir: string): Promise<void> => {
  await (
    await openStoreOnDisk(dir, sizes, error => {
      throw error
    })
  ).close()
}

function place(...parts: string[]): string {
  const path = join(...parts)
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, 'precious')
  return path
}

t.test('a start leaves the files of others in the data folder', async t => {
  const dir = folder(t)
  const paths = [place(dir, 'snapshots', '2026-12-25-01'), place(dir, 'snapshots', 'monday', 'backup.tar')]
  await start(dir)
  paths.push(place(dir, 'db', 'staged-notes.txt'), place(dir, 'db', 'staged-'), place(dir, 'raft', 'spare-parts.tmp'))
  const leftover = place(dir, 'db', 'staged-7')
  await start(dir)
  t.same(
    paths.filter(path => !existsSync(path)),
    [],
  )
  t.notOk(existsSync(leftover), 'its own unfinished file is deleted')
})

t.test('a folder in which another program uses our names is refused untouched', async t => {
  for (const name of ['db/000001.log', 'db/CURRENT', 'raft/000005.sst', 'LOCK']) {
    const dir = folder(t)
    const path = place(dir, name)
    const before = readdirSync(dir, { recursive: true })
    const refusal = { code: 'dataDirForeign', message: `${path} does not belong to a karst node` }
    await t.rejects(start(dir), refusal, name)
    await t.rejects(openLogOnDisk('pd', dir, {}), refusal, `${name}, PD`)
    t.same([readdirSync(dir, { recursive: true }), readFileSync(path, 'utf8')], [before, 'precious'])
  }
})

t.test('nothing is written through a symbolic link', async t => {
  const target = place(folder(t), 'target')
  const linked = (name: string, to = target): string => {
    const dir = folder(t)
    mkdirSync(dirname(join(dir, name)), { recursive: true })
    symlinkSync(to, join(dir, name))
    return dir
  }
  await t.rejects(start(linked('LOCK')), { code: 'dataDirForeign' })
  await start(linked('raft/SECRET-KEY.tmp'))
  const withSnapshots = linked('snapshots', dirname(target))
  await start(withSnapshots)
  t.ok(lstatSync(join(withSnapshots, 'snapshots')).isSymbolicLink())
  const identity = join(linked('STORE.json.new'), 'STORE.json')
  writeFileDurably(identity, '{}')
  t.same([readFileSync(identity, 'utf8'), readFileSync(target, 'utf8')], ['{}', 'precious'])

  const withPlaceholder = linked('space_placeholder_file')
  const other = new Placeholder(withPlaceholder, 1 << 20)
  const control = new Placeholder(folder(t), 1 << 20)
  for (const placeholder of [other, control]) placeholder.watch({ capacityBytes: 1e12, availableBytes: 1e12 })
  if (existsSync('/usr/bin/fallocate')) await waitFor('a placeholder', 60_000, () => control.isHeld || undefined)
  other.watch({ capacityBytes: 1e12, availableBytes: 0 })
  t.equal(readFileSync(join(withPlaceholder, 'space_placeholder_file'), 'utf8'), 'precious')
})
