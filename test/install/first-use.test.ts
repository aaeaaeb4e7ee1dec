/** Where an installed package compiles its addon, and what it says when it cannot. `npm run compat -- install` does this with npm and g++. */
import { execFile } from 'node:child_process'
import { appendFileSync, chmodSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import t, { type Test } from 'tap'
import { commandFolder, installedPackage, libraryHeaders, runNode, temporaryFolder, writeFiles } from './kit.js'

function setUp(t: Test): {
  folder: string
  env: { PATH: string; HOME: string; TMPDIR: string; CPATH: string }
  call: (name: string) => string[]
  builds: () => number
} {
  const folder = installedPackage(t)
  const module = pathToFileURL(join(folder, 'scripts/install/first-use.mjs')).href
  const headers = temporaryFolder(t)
  writeFiles(headers, libraryHeaders('7.8.3'))
  return {
    folder,
    env: {
      PATH: commandFolder(t, 'g++', 'make', 'python3'),
      HOME: temporaryFolder(t),
      TMPDIR: temporaryFolder(t),
      CPATH: headers,
    },
    call: name => [
      '-e',
      `import('${module}').then(m => console.log(m.${name}())).catch(e => { console.error(e.message); process.exitCode = 1 })`,
    ],
    builds: () => readFileSync(join(folder, '../builds'), 'utf8').length,
  }
}

/** File modes do not stop root, but a file in the place of the folder does. */
const blockBuildFolder = (folder: string): void => {
  writeFileSync(join(folder, 'build'), '')
}

t.test('concurrent first uses compile once, inside the package, and changed sources compile again', async t => {
  const { folder, env, call, builds } = setUp(t)
  const results = await Promise.all(
    [1, 2, 3].map(() => promisify(execFile)(process.execPath, call('addonPath'), { env })),
  )
  const path = results[0]!.stdout.trim()
  t.same(
    results.map(({ stdout }) => stdout.trim()),
    [path, path, path],
  )
  t.equal(builds(), 1)
  t.match(results.map(({ stderr }) => stderr).join(''), /compiling the storage addon: done/)
  t.same(readdirSync(join(folder, 'build')), [basename(path)], 'no lock or unfinished file is left')
  t.same(readdirSync(env.TMPDIR), [])
  t.equal(runNode(call('addonPath'), { ...env, PATH: '' }).stdout.trim(), path, 'a compiled addon needs no compiler')
  t.match(
    runNode(call('loadAddon'), env).stderr,
    /^the storage addon .* cannot be loaded: .*Remove the file and run `karst setup`\n$/,
  )
  appendFileSync(
    join(
      folder,
      'native',
      readdirSync(join(folder, 'native'), { recursive: true })
        .map(String)
        .find(name => name.endsWith('.h'))!,
    ),
    '\n',
  )
  t.not(runNode(call('addonPath'), env).stdout.trim(), path)
  t.equal(builds(), 2)
})

t.test('a read-only package compiles into the first cache folder that only its user can write', async t => {
  const { folder, env, call } = setUp(t)
  blockBuildFolder(folder)
  const cacheWith = (more: NodeJS.ProcessEnv): string =>
    dirname(runNode(call('addonPath'), { ...env, ...more }).stdout.trim())
  const homeCache = join(env.HOME, '.cache/karst')
  const temporaryCache = join(env.TMPDIR, `karst-cache-${process.getuid?.()}`)
  t.equal(cacheWith({}), homeCache)
  t.equal(cacheWith({ KARST_CACHE_DIR: join(env.HOME, 'chosen') }), join(env.HOME, 'chosen'))
  t.equal(cacheWith({ HOME: '/dev/null' }), temporaryCache, 'an account without a home')
  for (const cache of [homeCache, temporaryCache]) chmodSync(cache, 0o777)
  t.match(runNode(call('addonPath'), env), {
    status: 1,
    stderr: /^there is no folder to build in .*other users can write to it.*KARST_CACHE_DIR/,
  })
})

t.test('a missing compiler gets one message with the command to run', async t => {
  const { env, call } = setUp(t)
  const withoutCompiler = { ...env, PATH: commandFolder(t, 'make', 'python3', 'apt-get') }
  const message =
    'the storage addon cannot be compiled without g++. Run this as root, then try again:\n  apt-get update && apt-get install -y g++\n'
  t.equal(runNode(call('addonPath'), withoutCompiler).stderr, message)
  t.match(
    runNode(call('addonPath'), { ...env, PATH: commandFolder(t, 'make', 'python3', 'dnf') }).stderr,
    'dnf install -y gcc-c++',
  )
})

t.test('an unsuitable RocksDB is named before anything is compiled', async t => {
  const { env, call } = setUp(t)
  writeFiles(env.CPATH, libraryHeaders('6.11.4'))
  t.match(runNode(call('addonPath'), env), {
    status: 1,
    stderr: /^the storage addon cannot be compiled: this system has RocksDB 6\.11\.4 .* from 7\.8 to 11\..*archive/,
  })
})

t.test('a failed or killed build does not block the next one', async t => {
  const { folder, env, call } = setUp(t)
  t.match(runNode(call('addonPath'), { ...env, COMPILER_ERROR: 'error: no such member' }), {
    status: 1,
    stderr: /build failed[^]*no such member/,
  })
  t.same(readdirSync(join(folder, 'build')), [])
  const name = basename(runNode(call('addonPath'), { ...env, KARST_CACHE_DIR: join(env.HOME, 'other') }).stdout.trim())
  mkdirSync(join(folder, 'build'), { recursive: true })
  writeFileSync(join(folder, 'build', `${name}.lock`), runNode(['-p', 'process.pid'], env).stdout)
  t.equal(runNode(call('addonPath'), env).stdout.trim(), join(folder, 'build', name))
})
