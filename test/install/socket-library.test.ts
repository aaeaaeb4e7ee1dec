/** The order in which WebSocket server libraries are tried, and how a fallback is reported. */
import { once } from 'node:events'
import { cpSync, mkdirSync, statSync, symlinkSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { manifest, packageRoot } from '#package'
import { fallbackAdvice, thisSystem } from '../../src/transport/sockets/fallback-advice.js'
import { loadUws } from '../../src/transport/sockets/server-library.js'
import { runNode, temporaryFolder, writeFiles } from './kit.js'

const official = (code: string): Record<string, string> => ({
  'node_modules/uWebSockets.js/package.json': '{ "name": "uWebSockets.js", "version": "20.99.0", "main": "uws.js" }',
  'node_modules/uWebSockets.js/uws.js': code,
})
const pinnedWithoutBinary = {
  'node_modules/karst/node_modules/uWebSockets.js/package.json': '{ "name": "@trufflesuite/uws-js-unofficial" }',
}
const hasPinned = { skip: loadUws(packageRoot).fallback && 'the pinned build has no binary for this Node' }

t.test('the official package comes first, although npm nests the pinned one closer', hasPinned, async t => {
  for (const [code, reason] of [
    ['exports.App = () => {}', /^official build 20\.99\.0$/],
    ['throw new Error("unsupported Node\\nmore")', /^pinned build .*; official build: unsupported Node more$/],
  ] as const) {
    const project = temporaryFolder(t)
    writeFiles(project, official(code))
    mkdirSync(join(project, 'node_modules/karst/node_modules'), { recursive: true })
    symlinkSync(
      join(packageRoot, 'node_modules/uWebSockets.js'),
      join(project, 'node_modules/karst/node_modules/uWebSockets.js'),
    )
    t.match(loadUws(join(project, 'node_modules/karst')), { library: 'uWebSockets.js', fallback: false, reason })
  }
})

t.test('a symbolic link does not load the binary a second time, also after a stat of a socket', hasPinned, async t => {
  const project = temporaryFolder(t)
  symlinkSync(join(packageRoot, 'node_modules'), join(project, 'node_modules'))
  const server = createServer().listen(join(project, 'socket'))
  t.teardown(() => {
    server.close()
  })
  await once(server, 'listening')
  const { uws } = loadUws(packageRoot)
  statSync(join(project, 'socket'))
  t.ok(loadUws(project).uws === uws)
})

t.test('ws is the last resort, and the reason names every build that failed', async t => {
  const project = temporaryFolder(t)
  writeFiles(project, { ...official('exports.other = 1'), ...pinnedWithoutBinary })
  t.match(loadUws(join(project, 'node_modules/karst')), {
    library: 'ws',
    fallback: true,
    reason: /official build: it exports no App; pinned build: no binary for Node \d+/,
  })
})

t.test("the reason has all lines of the loader's error, because the cause is in the last", async t => {
  const project = temporaryFolder(t)
  const message = "This version supports only Node.js 22 and 24.\n\nError: libc.so.6: version `GLIBC_2.38' not found\n"
  writeFiles(project, official(`throw new Error(${JSON.stringify(message)})`))
  t.match(
    loadUws(project).reason,
    /official build: This version .* and 24\. Error: libc\.so\.6: version `GLIBC_2\.38' not found[;)]/,
  )
})

t.test('the advice names only a release that fits the versions of Node and glibc', async t => {
  const cases = [
    ['Debian 12', 26, '2.36', undefined],
    ['Debian 13', 26, '2.41', 'v20.67.0'],
    ['Debian 13', 27, '2.41', undefined],
    ['a version that is no decimal fraction', 26, '2.4', undefined],
    ['Alpine or macOS', 26, undefined, undefined],
  ] as const
  for (const [system, nodeMajor, glibc, release] of cases) {
    const advice = fallbackAdvice({ nodeMajor, glibc })
    t.equal(/v20\.[\d.]+\d/.exec(advice)?.[0], release, `${system}, Node ${nodeMajor}`)
    t.match(advice, 'sockets = "ws"')
  }
  const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } }
  t.equal(thisSystem().glibc, header.glibcVersionRuntime)
})

t.test(
  'a fallback is logged as a warning and shown in /status and benchmark output; choosing ws is no fallback',
  async t => {
    // A copy of the package whose installation has no uWebSockets.js.
    const folder = temporaryFolder(t)
    writeFiles(folder, { 'package.json': JSON.stringify({ ...manifest, installedAt: temporaryFolder(t) }) })
    for (const path of ['scripts/install', 'entry', 'dist/src', 'dist/bench']) {
      cpSync(join(packageRoot, path), join(folder, path), {
        recursive: true,
        filter: source => !source.endsWith('.map'),
      })
    }
    for (const path of ['node_modules', 'build']) symlinkSync(join(packageRoot, path), join(folder, path))
    const { stdout, stderr } = runNode(
      [
        '--input-type=module',
        '-e',
        `import { startCluster } from 'karst'
    import { describe, machineFacts } from './dist/bench/harness/machine.js'
    const levels = {}
    const log = (node, level, event) => { if (event === 'transport.sockets') levels[node] = level }
    const cluster = await startCluster({ stores: 1, pd: 3, log, storeConfig: { 'server.sockets': 'ws' } })
    const [pd, store] = await Promise.all([cluster.pdStatusAddresses[0], cluster.stores[0].statusAddress]
      .map(async address => (await (await fetch('http://' + address + '/status')).json()).sockets))
    await cluster.close()
    console.log(JSON.stringify({ levels, pd, store, bench: describe(machineFacts('probe')) }))`,
      ],
      {},
      folder,
    )
    t.match(
      JSON.parse(stdout || '{}'),
      {
        levels: { 'pd-1': 'warn', 'store-1': 'info' },
        pd: { library: 'ws', fallback: true, reason: 'it is not installed' },
        store: { library: 'ws', fallback: false },
        bench: 'sockets ws (FALLBACK: uWebSockets.js cannot be loaded',
      },
      stderr,
    )
  },
)
