// @ts-check
// Usage: npm run compat -- install [CASE...] [--dir FOLDER] [--reuse-addon]
// Installs karst outside the checkout in each supported way, then runs the playground, `karst kv`, the library and `karst/sim` from it.
// Tarballs are packed from the working tree; git URLs name the last commit. Run as root, it uses the account `nobody` as the
// unprivileged user; otherwise the current user, with the installation made read-only where root would have installed it.
// The case `client` installs only `karst-client`, and runs it against a playground of this checkout. It is part of the case `tarball`.
// --dir keeps the npm cache and the compiled addon for the next run. --reuse-addon puts the checkout's addon into the user's cache, where a
// package finds it only if its C++ sources are the same.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { chmodSync, cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { buildSync } from 'esbuild'
import { addonName, addonPath } from '../install/first-use.mjs'
import { manifest, packageRoot, programPath } from '../install/package-root.mjs'
import { SetupError } from '../install/setup-error.mjs'
import { runScript, withProgress } from '../install/steps.mjs'
import { withPlayground } from './playground.mjs'

/**
 * @typedef {object} Case
 * @property {'tarball' | 'git'} source
 * @property {boolean} [isGlobal]
 * @property {boolean} [ignoresScripts]
 * @property {boolean} [isReadOnly]  installed by one user and run by another
 * @property {boolean} [withClientPackage]
 * @typedef {{ cwd: string, env: NodeJS.ProcessEnv, uid?: number, gid?: number }} Shell
 */

/** @type {Record<string, Case>} */
const cases = {
  tarball: { source: 'tarball', ignoresScripts: true, isReadOnly: true, withClientPackage: true },
  'tarball-project': { source: 'tarball' },
  'tarball-global': { source: 'tarball', isGlobal: true },
  'tarball-global-no-scripts': { source: 'tarball', isGlobal: true, ignoresScripts: true, isReadOnly: true },
  git: { source: 'git' },
  'git-no-scripts': { source: 'git', ignoresScripts: true },
  'git-global': { source: 'git', isGlobal: true },
  'git-global-no-scripts': { source: 'git', isGlobal: true, ignoresScripts: true, isReadOnly: true },
}

const clientBytesMax = 5_000_000
const commandMsMax = 900_000
const isRoot = process.getuid?.() === 0
const nobody = 65_534
const { values, positionals } = parseArgs({ options: { dir: { type: 'string' }, 'reuse-addon': { type: 'boolean' } }, allowPositionals: true })
// Not os.tmpdir(), which may be closed to other users.
const top = values.dir === undefined ? mkdtempSync('/tmp/karst-install-') : resolve(values.dir)
const baseEnv = Object.fromEntries(Object.entries(process.env)
  .filter(([name]) => !/^(npm_|KARST_|XDG_|INIT_CWD$|TMPDIR$|NODE_PATH$)/i.test(name)))
baseEnv['PATH'] = (process.env['PATH'] ?? '').split(':').filter(folder => !/node_modules\/.*\bbin$/.test(folder)).join(':')

/** @param {Shell} shell @param {string} command @param {...string} args */
const attempt = (shell, command, ...args) => spawnSync(command, args, { ...shell, encoding: 'utf8', timeout: commandMsMax })

/** @param {Shell} shell @param {string} command @param {...string} args @returns {string} standard output */
function must(shell, command, ...args) {
  const { status, stdout, stderr, error } = attempt(shell, command, ...args)
  assert.equal(status, 0, `${command} ${args.join(' ')}: ${error?.message ?? `exit ${status}`}\n${stdout}${stderr}`)
  return stdout.trim()
}

/** @param {string} cwd @returns {Shell} */
const ownShell = cwd => ({ cwd, env: baseEnv })

/** @param {string} cwd @returns {Shell} */
const userShell = cwd => ({ cwd, env: { ...baseEnv, HOME: join(top, 'home') }, ...(isRoot && { uid: nobody, gid: nobody }) })

/** @param {string} path */
function giveToUser(path) {
  mkdirSync(path, { recursive: true })
  if (isRoot) must(ownShell(top), 'chown', '-R', `${nobody}:${nobody}`, path)
}

/** @param {string} path */
function remove(path) {
  if (!isRoot) attempt(ownShell('/'), 'chmod', '-R', 'u+w', path)
  rmSync(path, { recursive: true, force: true })
}

/** @type {Map<string, string>} */
const tarballs = new Map()

/** @param {'karst' | 'karst-client'} name */
function tarball(name) {
  const path = join(top, `${name}-${manifest.version}.tgz`)
  const args = name === 'karst' ? ['pack', '--pack-destination', top] : ['run', 'pack:client', '--', top]
  if (!tarballs.has(name)) tarballs.set(name, must(ownShell(packageRoot), 'npm', ...args))
  return path
}

/** @param {Case} how @param {string} folder @returns {{ project: string, installed: string, karst: string }} */
function install({ source, isGlobal, ignoresScripts, isReadOnly }, folder) {
  const [project, prefix, repository] = [join(folder, 'project'), join(folder, 'prefix'), join(folder, 'karst.git')]
  cpSync(new URL('consumer', import.meta.url), project, { recursive: true })
  writeFileSync(join(project, 'package.json'), '{ "private": true }')
  if (source === 'git') must(ownShell(folder), 'git', 'clone', '--quiet', '--bare', '--no-hardlinks', packageRoot, repository)
  if (!isReadOnly) giveToUser(folder)
  const shell = isReadOnly ? ownShell(project) : userShell(project)
  must(shell, 'npm', 'install', '--no-audit', '--no-fund', '--prefer-offline', source === 'git' ? `git+file://${repository}` : tarball('karst'),
    ...(isGlobal ? ['--global', '--prefix', prefix] : []), ...(ignoresScripts ? ['--ignore-scripts'] : []))
  const installed = isGlobal ? join(prefix, 'lib/node_modules/karst') : join(project, 'node_modules/karst')
  if (isGlobal) {
    // What installing the global folder by path does.
    mkdirSync(join(project, 'node_modules'))
    symlinkSync(installed, join(project, 'node_modules/karst'))
  }
  for (const path of source === 'tarball' ? ['dist/src', 'entry/package.json', 'entry/built'] : []) {
    assert.ok(existsSync(join(installed, path)), `the tarball has no ${path}`)
  }
  if (isReadOnly && !isRoot) must(shell, 'chmod', '-R', 'a-w', installed)
  return { project, installed, karst: isGlobal ? join(prefix, 'bin/karst') : join(project, 'node_modules/.bin/karst') }
}

/** With the compiler's default libraries and no @types/node. @param {string} project @param {...string} files */
const checkTypes = (project, ...files) => must(ownShell(project), process.execPath, createRequire(import.meta.url).resolve('typescript/bin/tsc'),
  '--noEmit', '--strict', '--skipDefaultLibCheck', '--module', 'nodenext', '--target', 'es2022', ...files)

/** @param {string} folder @param {string} pd */
function checkClientPackage(folder, pd) {
  cpSync(new URL('consumer', import.meta.url), folder, { recursive: true })
  writeFileSync(join(folder, 'package.json'), '{ "private": true }')
  must(ownShell(folder), 'npm', 'install', '--no-audit', '--no-fund', '--prefer-offline', '--ignore-scripts', tarball('karst-client'))
  const bytes = parseInt(must(ownShell(folder), 'du', '-sk', 'node_modules')) * 1_024
  assert.ok(bytes < clientBytesMax, `karst-client takes ${bytes} bytes on disk; the limit is ${clientBytesMax}`)
  assert.deepEqual(readdirSync(join(folder, 'node_modules'), { recursive: true }).filter(path => /\.(node|gyp|cc)$/.test(String(path))), [])
  must(userShell(folder), process.execPath, 'connect.cjs', 'karst-client', pd)
  checkTypes(folder, 'client-types.mts', 'inferred-types.mts', 'client-calls.mts')
  const bundle = { absWorkingDir: folder, entryPoints: ['client-calls.mts'], bundle: true, target: 'node26', outfile: 'calls.cjs' }
  assert.deepEqual(buildSync({ ...bundle, platform: 'node', format: 'cjs' }).warnings, [])
  rmSync(join(folder, 'node_modules'), { recursive: true })
  assert.equal(must(userShell(folder), process.execPath, 'calls.cjs', pd), 'ok values\nok locks\nok watches\nok tables')
  console.log(`karst-client takes ${(bytes / 1e6).toFixed(1)} MB on disk`)
}

/** @param {string} folder */
async function checkClientOnly(folder) {
  mkdirSync(folder)
  tarballs.set('karst-client', must(ownShell(packageRoot), process.execPath, 'scripts/package/client.mjs', top))
  const command = [process.execPath, programPath, 'playground', '--stores', '1', '--data-dir', join(folder, 'data')]
  await withPlayground(command, { env: { ...process.env, HOME: folder } }, async ({ endpoints }) => {
    checkClientPackage(join(folder, 'client'), endpoints.join(','))
  })
}

/** @param {Case} how @param {string} folder */
async function check(how, folder) {
  const { project, installed, karst } = install(how, folder)
  const work = join(folder, 'work')
  giveToUser(work)
  const user = userShell(work)
  assert.equal(must(user, karst, '--version'), manifest.version)
  // No compiler on the PATH, and no addon in the cache.
  const bare = { ...user, env: { ...user.env, PATH: work, HOME: work } }
  const { status, stderr } = attempt(bare, process.execPath, karst, 'playground')
  assert.equal(status, 1)
  assert.match(stderr.replace(/^(karst: transpiling|starting PD).*\n/gm, ''), /^karst: the storage addon cannot be compiled without .*g\+\+.*\n.* install -y .*\n$/)
  await withPlayground([karst, 'playground'], user, async ({ endpoints, pd: [member], stores: [store] }) => {
    const pd = endpoints.join(',')
    const flags = ['--pd', pd, '--timeout', '60s']
    must(user, karst, 'kv', 'put', 'hello', 'world', ...flags)
    assert.equal(must(bare, process.execPath, karst, 'kv', 'get', 'hello', ...flags), 'world')
    assert.match(must(user, karst, 'kv', 'txn', 'begin; put a first; put b second; commit; get b', ...flags), /second/)
    must(bare, process.execPath, join(project, 'connect.cjs'), 'karst', pd)
    assert.equal((await fetch(`http://${member?.statusAddress}/dashboard/main.js`)).status, 200)
    const { version, sockets } = /** @type {Record<string, unknown>} */ (await (await fetch(`http://${store?.statusAddress}/status`)).json())
    assert.equal(version, manifest.version)
    console.log(`sockets: ${JSON.stringify(sockets)}`)
    if (how.withClientPackage) checkClientPackage(join(folder, 'client'), pd)
  })
  for (const script of ['cluster.mjs', 'sim.mjs']) must(user, process.execPath, join(project, script))
  for (const command of ['bench', 'verify', 'sim']) must(user, karst, command, '--help')
  checkTypes(project, 'types.mts', 'released-types.mts')
  if (how.isReadOnly) assert.ok(!existsSync(join(installed, 'build')), 'the read-only installation was written to')
}

await runScript(async () => {
  if (values.dir === undefined) process.on('exit', () => { remove(top) })
  const unknown = positionals.find(name => name !== 'client' && !Object.hasOwn(cases, name))
  if (unknown !== undefined) throw new SetupError(`there is no case "${unknown}"; choose from client, ${Object.keys(cases).join(', ')}`)
  process.umask(0o022)
  if (values['reuse-addon']) cpSync(addonPath(), join(top, 'home/.cache/karst', addonName()))
  giveToUser(join(top, 'home'))
  chmodSync(top, 0o755)
  for (const name of positionals.length === 0 ? Object.keys(cases) : positionals) {
    const how = cases[name]
    remove(join(top, name))
    try {
      await withProgress(`checking ${name}`, () => how === undefined ? checkClientOnly(join(top, name)) : check(how, join(top, name)))
      console.log(`ok      ${name}`)
      remove(join(top, name))
    } catch (error) {
      console.log(`not ok  ${name}\n${/** @type {Error} */ (error).message}`)
      process.exitCode = 1
    }
  }
})
