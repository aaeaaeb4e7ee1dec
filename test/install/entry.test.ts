/** What the public entry points export, and what they load. */
import { cpSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import t from 'tap'
import { entryPoints, manifest, packageRoot, programPath } from '#package'
import { bundleClient } from '#scripts/package/client-bundle.mjs'
import { runNode, temporaryFolder, writeFiles } from './kit.js'

const withoutAddon = { KARST_ADDON: join(packageRoot, 'no-such-addon.node') }
const exportsOf = async (path: string): Promise<string[]> =>
  Object.keys((await import(pathToFileURL(join(packageRoot, path)).href)) as object)

t.test('the entry modules for an unbuilt package export the same names as the built ones', async t => {
  for (const name of ['index', 'sim'] as const) {
    t.same(
      await exportsOf(`entry/unbuilt/${name}.js`),
      await exportsOf(`dist/${entryPoints[name]}.js`),
      `entry/unbuilt/${name}.js`,
    )
  }
})

t.test('require() loads both entry points, and only startCluster needs the addon', async t => {
  const { stdout, stderr } = runNode(
    [
      '-e',
      `const karst = require('karst')
    console.log(typeof require('karst/sim').simulate)
    karst.connect({ pd: 'no address' }).catch(error => { console.log(error.name); return karst.startCluster() })
      .catch(error => console.log(error.message))`,
    ],
    withoutAddon,
  )
  t.match(stdout, /^function\nInvalidArgumentError\nthe storage addon .* cannot be loaded/, stderr)
})

t.test('the client reaches no server module and no native package', async t => {
  const { code, packageFolders } = await bundleClient()
  t.same(
    packageFolders.map(folder => basename(folder)),
    ['api', 'bintrees', 'prom-client', 'tdigest'],
  )
  t.notMatch(code, /^\/\/ src\/(engine|store|gateway|sim)\//m)
  t.match(code, /^\/\/ src\/client\//m, 'the bundle names its modules')
})

t.test('client commands work without the addon, and a node reports its absence in one line', async t => {
  for (const command of ['kv', 'ctl', 'top'])
    t.equal(runNode([programPath, command, '--help'], withoutAddon).status, 0, command)
  t.match(runNode([programPath, 'playground', '--in-memory', '--pd-port', '0'], withoutAddon), {
    status: 1,
    stderr: /^karst: the storage addon .* cannot be loaded: .*\n$/,
  })
})

t.test('a command runs from the bundle only if the bundle has it and is current', async t => {
  const folder = temporaryFolder(t)
  for (const path of ['bin', 'scripts/install', 'package.json'])
    cpSync(join(packageRoot, path), join(folder, path), { recursive: true })
  const ranWith = (fastStart: string, ...args: string[]): string =>
    runNode([join(folder, 'bin/karst.mjs'), ...args], {
      KARST_FAST_START: fastStart,
      NODE_V8_COVERAGE: '',
    }).stdout.trim()
  const ran = (...args: string[]): string => ranWith('', ...args)
  writeFiles(folder, { 'dist/src/cli/main.js': 'console.log("modules")' })
  t.equal(ran('kv'), 'modules', 'a git install has no bundle')
  writeFiles(folder, { 'dist/src/cli/bundle/main.js': 'console.log("bundle")' })
  t.same([ran('kv'), ran('help', 'sim'), ran('store'), ran('ctl', 'store')], ['bundle', 'modules', 'modules', 'bundle'])
  t.equal(ranWith('1', 'store'), 'bundle')
  const covered = runNode([join(folder, 'bin/karst.mjs'), 'kv'], { NODE_V8_COVERAGE: join(folder, 'coverage') })
  t.equal(covered.stdout.trim(), 'modules', 'with coverage')
  writeFiles(folder, { 'package-lock.json': '{}' })
  t.equal(ran('kv'), 'modules', 'a checkout that was built by hand')
  writeFiles(folder, { 'dist/.karst-stamp': '' })
  t.equal(ran('kv'), 'bundle')
})

t.test('V8 accepts the code cache of the bundle, and ignores a damaged one', async t => {
  const folder = temporaryFolder(t)
  const isRejected = (change: string): string =>
    runNode(
      [
        '--input-type=module',
        '-e',
        `
    import { readdirSync, truncateSync } from 'node:fs'
    import { compileBundle, writeCodeCache } from '#scripts/install/bundle-loader.mjs'
    const folder = ${JSON.stringify(folder)}
    if (readdirSync(folder).length === 0) writeCodeCache(folder)
    else {
      const path = folder + '/' + readdirSync(folder)[0]
      ${change}
      console.log(compileBundle(path).cachedDataRejected)
    }`,
      ],
      {},
    ).stdout.trim()
  t.same([isRejected(''), isRejected(''), isRejected('truncateSync(path, 1_000)')], ['', 'false', 'true'])
})

t.test('the program and the lock file report the version of package.json', async t => {
  t.match(JSON.parse(runNode([programPath, 'setup', '--json'], {}).stdout), {
    version: manifest.version,
    addon: /karst\.node$/,
  })
  const lock = readFileSync(join(packageRoot, 'package-lock.json'), 'utf8')
  t.equal((JSON.parse(lock) as { version: string }).version, manifest.version)
  t.notMatch(lock, '"resolved"', 'the lock file names no registry')
})

t.test(
  'package.json has no script that makes npm prepare a git URL, which breaks global installs (entry/README.md)',
  async t => {
    const { scripts } = JSON.parse(readFileSync(join(packageRoot, 'package.json'), 'utf8')) as {
      scripts: Record<string, string>
    }
    t.same(
      ['build', 'prepare', 'prepack', 'preinstall', 'install', 'postinstall'].filter(name => scripts[name]),
      [],
    )
  },
)
