/** With the usual mask, other users can read neither the data nor the logs. */
import { chmodSync, mkdirSync, readdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { claimFolder } from '../../src/runtime/files/data-folder.js'
import { makeBackupFolder } from '../../src/runtime/files/private-files.js'
import { openLogOutput } from '../../src/runtime/process/log-output.js'
import { startCluster } from '../../src/server/cluster.js'
import { folder, serve } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()
const mask = process.umask(0o022)
t.teardown(() => process.umask(mask))

const modeOf = (path: string): number => statSync(path).mode & 0o7777
const below = (root: string): string[] => readdirSync(root, { recursive: true, encoding: 'utf8' })
/** The server deletes files meanwhile. */
const openBelow = (root: string): string[] =>
  below(root).filter(name => ((statSync(join(root, name), { throwIfNoEntry: false })?.mode ?? 0) & 0o077) !== 0)

t.test('karst pd and karst node create private files, and tighten those of an earlier release', async t => {
  const root = folder(t)
  const anyPort = '127.0.0.1:0'
  const files = (name: string): string[] => [
    ...['--data-dir', join(root, 'data', name), '--log-file', join(root, 'logs', `${name}.log`)],
    ...['--cluster-secret-file', join(root, 'secret'), '--status-addr', anyPort, '--json'],
  ]
  writeFileSync(join(root, 'secret'), '0123456789abcdef'.repeat(4), { mode: 0o600 })
  const pd = serve(t, ['pd', '--client-urls', anyPort, '--peer-urls', anyPort, ...files('pd')])
  const { addresses } = (await pd.line) as { addresses: string[] }
  const words = [
    'node',
    '--stores',
    '1',
    '--addr',
    anyPort,
    '--pd',
    addresses.join(),
    ...files('node'),
    '--set',
    'server.graceful-shutdown-timeout=0',
  ]
  const first = serve(t, words)
  t.has(await first.line, { ready: true })
  t.ok(below(root).some(name => name.endsWith('db/CURRENT')))
  t.same(openBelow(root), [])
  first.signal('SIGTERM')
  await first.ended
  const node = join(root, 'data/node')
  for (const path of [node, join(root, 'logs/node.log'), ...below(node).map(name => join(node, name))])
    chmodSync(path, statSync(path).isDirectory() ? 0o755 : 0o644)
  await serve(t, words).line
  t.same(openBelow(root), [])
})

t.test("startCluster's folders are private, and the program keeps its mask", async t => {
  const dataDir = folder(t)
  const cluster = await startCluster({ stores: 1, dataDir })
  t.teardown(() => cluster.close())
  t.same(
    readdirSync(dataDir).map(name => modeOf(join(dataDir, name))),
    [0o700, 0o700],
  )
  t.equal(process.umask(0o022), 0o022)
})

t.test('a linked volume is tightened, but no other link and no foreign folder', async t => {
  const [own, volume, other] = ['own', 'volume', 'other'].map(name => join(folder(t), name)) as [string, string, string]
  for (const path of [own, volume, other]) mkdirSync(path)
  writeFileSync(join(other, 'notes'), '')
  symlinkSync(volume, join(own, 'raft'))
  symlinkSync(other, join(own, 'link'))
  claimFolder('store', own).release()
  t.throws(() => claimFolder('store', other), { code: 'dataDirForeign' })
  t.same([own, volume, other, join(other, 'notes')].map(modeOf), [0o700, 0o700, 0o755, 0o644])
})

t.test("in a store's folder, only its own subfolders are searched", async t => {
  const root = folder(t)
  for (const name of ['db/ingest', 'backups/day']) mkdirSync(join(root, name), { recursive: true })
  for (const name of ['online-config.json', 'db/ingest/1.sst', 'backups/day/1.sst']) writeFileSync(join(root, name), '')
  claimFolder('store', root).release()
  t.equal(modeOf(root), 0o700)
  t.same(openBelow(root).sort(), ['backups', 'backups/day', 'backups/day/1.sst'])
})

t.test('a log stays open to a group that the operator has chosen', async t => {
  const path = join(folder(t), 'karst.log')
  writeFileSync(path, '', { mode: 0o640 })
  openLogOutput(path).close()
  t.equal(modeOf(path), 0o640)
})

t.test("a backup's folders are open only to those who may write to the directory", async t => {
  for (const [shared, expected] of [
    [0o755, 0o700],
    [0o1777, 0o700],
    [0o2775, 0o2770],
    [0o777, 0o777],
  ] as const) {
    const root = folder(t)
    chmodSync(root, shared)
    t.equal(await makeBackupFolder(join(root, 'v1/day')), join(root, 'v1'))
    t.equal(await makeBackupFolder(join(root, 'v1/day')), undefined)
    t.same([root, join(root, 'v1'), join(root, 'v1/day')].map(modeOf), [shared, expected, expected])
  }
})
