/** The cache that checkouts share, and the hashes that name its entries. */
import { appendFileSync, chmodSync, cpSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { packageRoot } from '#package'
import { importHashes } from '#scripts/lint/import-hashes.mjs'
import { SharedCache } from '#scripts/testing/shared-cache.mjs'
import { installedPackage, runNode, temporaryFolder, writeFiles } from './kit.js'

t.test('unused entries expire, and a folder that is unusable or open to others has none', async t => {
  const home = temporaryFolder(t)
  const folder = join(home, '.cache/karst/checkouts/sample')
  const open = () => new SharedCache('sample', { HOME: home })
  const cache = open()
  for (const key of ['used', 'unused']) {
    cache.set(key, 'value')
    utimesSync(join(folder, key), 0, 0)
  }
  cache.get('used')
  t.strictSame([open().get('used')?.toString(), open().get('unused')], ['value', undefined])
  chmodSync(folder, 0o777)
  for (const unusable of [open(), new SharedCache('sample', {}), new SharedCache('sample', { HOME: '/dev/null' })]) {
    unusable.set('used', 'value')
    t.equal(unusable.get('used'), undefined)
  }
})

t.test("a file's lint result depends on all that it imports", async t => {
  const sources = {
    'a.ts': "import type { B } from './lib/b.js'",
    'lib/b.tsx': "export * from '../a.js'; await import('#scripts/c.mjs')",
    'scripts/c.mjs': "import '#d'",
    'd.mjs': '',
    'e.ts': '',
  }
  const aliases = { '#scripts/*': './scripts/*', '#d': './d.mjs' }
  const before = importHashes(new Map(Object.entries(sources)), aliases, '')
  const changedBy = (edits: Record<string, string>, common = '') => {
    const after = importHashes(new Map(Object.entries({ ...sources, ...edits })), aliases, common)
    return Object.keys(sources).filter(path => before.get(path) !== after.get(path))
  }
  t.strictSame(changedBy({ 'e.ts': '1', 'new.ts': '' }), ['e.ts'])
  t.strictSame(changedBy({ 'd.mjs': '1' }), ['a.ts', 'lib/b.tsx', 'scripts/c.mjs', 'd.mjs'])
  t.strictSame(changedBy({ 'e.ts': 'declare global {}' }), Object.keys(sources))
  t.strictSame(changedBy({}, 'another configuration'), Object.keys(sources))
})

t.test('another checkout takes the compiled addon, unless a source, a header, a flag or RocksDB differs', async t => {
  const home = temporaryFolder(t)
  writeFiles(home, { 'system.h': '', compiler: `#!/bin/sh\ncat >/dev/null; echo '-: ${home}/system.h'` })
  const checkout = () => {
    const folder = installedPackage(t)
    cpSync(join(packageRoot, 'scripts/testing'), join(folder, 'scripts/testing'), { recursive: true })
    return folder
  }
  const build = (folder: string, more = {}, call = "copyOrCompileAddon('')") => {
    const script = `import('./scripts/testing/shared-addon.mjs').then(addon => addon.${call})`
    const env = { PATH: process.env['PATH'], HOME: home, CXX: join(home, 'compiler'), ...more }
    const { status, stderr } = runNode(['-e', script], env, folder)
    return status === 0 ? /compiling|an earlier build/.exec(stderr)?.[0] : stderr
  }
  t.equal(build(checkout()), 'compiling')
  const other = checkout()
  t.equal(build(other), 'an earlier build')
  t.equal(build(other, { CXXFLAGS: '-g' }), 'compiling')
  for (const path of [join(home, 'system.h'), join(other, 'native/common/modules.h')]) {
    appendFileSync(path, '\n')
    t.equal(build(other), 'compiling', path)
  }
  const buildPinned = (rocksdb: string) => {
    const prefix = temporaryFolder(t)
    writeFiles(prefix, { [`conda-meta/rocksdb-${rocksdb}.json`]: '' })
    return build(other, {}, `pinnedAddonBytes('${prefix}')`)
  }
  t.strictSame(['11.8.1-a_0', '11.8.1-a_0', '11.8.1-a_1'].map(buildPinned), [
    'compiling',
    'an earlier build',
    'compiling',
  ])
})
