// @ts-check
// Finds the addon and the transpiled code, and builds whichever npm left unbuilt. Everything here is synchronous, because it runs while
// modules load and `require('karst')` rules out top-level await. TypeScript code imports it as `#first-use`.
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads'
import { findCached } from './cache.mjs'
import { addonSources, filesBelow, hashOf } from './files.mjs'
import { entryPoints, isCheckout, manifest, packageRoot } from './package-root.mjs'
import { pinnedAddon, pinnedNode, requiredNode, systemAddon } from './pinned-node.mjs'
import { SetupError } from './setup-error.mjs'
import { requireLinux, rocksdbLibraries } from './system-packages.mjs'

export { SetupError }

const require = createRequire(import.meta.url)

/** The addon uses only Node-API, so one build serves every Node version. Another RocksDB version needs its own. */
export const addonName = () =>
  `karst-${manifest.version}-${hashOf(addonSources(), process.platform, process.arch, ...rocksdbLibraries()).substring(0, 16)}.node`

/** The transpiled copy links to this installation's dependencies, so the installation's path is part of its name. */
const copyName = () =>
  `karst-${manifest.version}-${hashOf(['package.json', ...['src', 'bench', 'native', 'scripts', 'packaging/tidb'].flatMap(filesBelow)], packageRoot).substring(0, 16)}`

/**
 * Runs a script in a child process that reports progress on standard error and its failure on standard output.
 * @param {string} script  relative to this file
 * @param {...string} args
 */
function runBuilder(script, ...args) {
  const { status, signal, error, stdout } = spawnSync(process.execPath, [fileURLToPath(new URL(script, import.meta.url)), ...args],
    { stdio: ['ignore', 'pipe', 'inherit'], encoding: 'utf8', maxBuffer: 64 << 20, env: { ...process.env, NODE_OPTIONS: '' } })
  if (status !== 0) throw new SetupError(stdout?.trim() || `the set-up did not finish (${error?.message ?? signal ?? `exit ${status}`})`)
  return stdout.trim()
}

/** The path of karst.node, compiled now if there is none. KARST_ADDON names another build, or is `none`. @throws SetupError */
export function addonPath() {
  if (process.env['KARST_ADDON'] === 'none') throw new SetupError('the storage addon is turned off by KARST_ADDON=none')
  if (requiredNode() !== undefined) {
    throw new SetupError(`this copy of karst uses the pinned RocksDB, which loads only in the pinned Node. Run the program with ${requiredNode()}`)
  }
  const checkoutBuild = pinnedNode() === process.execPath ? pinnedAddon : systemAddon
  const given = process.env['KARST_ADDON'] || (existsSync(checkoutBuild) && checkoutBuild)
  if (given) return given
  requireLinux()
  const name = addonName()
  return findCached(name) ?? runBuilder('build-cached.mjs', 'addon', name)
}

/** @returns {unknown} the addon's exports @throws SetupError */
export function loadAddon() {
  const path = addonPath()
  try {
    return require(path)
  } catch (error) {
    const reason = /** @type {Error} */ (error).message.split('\n')[0]
    const advice = process.env['KARST_ADDON'] ? 'Correct or unset KARST_ADDON' : 'Remove the file and run `karst setup`'
    throw new SetupError(`the storage addon ${path} cannot be loaded: ${reason}. ${advice}`, { cause: error })
  }
}

/** The key of the reason why this process runs without the addon. Worker threads inherit it, and so do not try to compile. */
const absence = 'karst.addonAbsence'

/** False once `tryAddon` has failed. It loads nothing. */
export const hasAddon = () => getEnvironmentData(absence) === undefined

/**
 * Loads the addon, or else lets this process run without it from now on. Call it before importing src/engine/native.ts.
 * @returns {string | undefined} why the addon cannot be had
 * @throws SetupError if KARST_ADDON names a build that does not load, because its user asked for that build
 */
export function tryAddon() {
  try {
    if (hasAddon()) loadAddon()
  } catch (error) {
    if (!(error instanceof SetupError) || (process.env['KARST_ADDON'] || 'none') !== 'none') throw error
    setEnvironmentData(absence, error.message)
  }
  return /** @type {string | undefined} */ (getEnvironmentData(absence))
}

/** The message for a request that a process without the addon cannot serve. @param {string} feature */
export const needsAddon = feature => `${feature} needs the storage addon, and this karst cluster runs without it. `
  + 'Run the cluster in a container or on Linux, where `karst setup` says what is missing: see docs/reference/installation.md'

/** The addon's exports, or without the addon an object whose every function throws a SetupError. @returns {unknown} @throws SetupError */
export const addonExports = () => hasAddon() ? loadAddon()
  : new Proxy({}, { get: (_, name) => () => { throw new SetupError(needsAddon(String(name))) } })

/**
 * The path of an entry module. Only a bare clone, or a package installed from a git URL, has to be transpiled first.
 * @param {keyof typeof entryPoints} entry
 * @throws SetupError
 */
export function entryPath(entry) {
  const path = `dist/${entryPoints[entry]}.js`
  if (existsSync(join(packageRoot, path))) return join(packageRoot, path)
  if (isCheckout()) {
    runBuilder('../bootstrap.mjs', '--dist')
    return join(packageRoot, path)
  }
  const name = copyName()
  return join(findCached(name) ?? runBuilder('build-cached.mjs', 'typescript', name), path)
}

/**
 * The module that runs a command line: the bundle (bundle-cli.mjs), which starts faster, if it is current. A manual build removes the
 * stamp. `bench`, `verify` and `sim` are not in the bundle, and a process must not load a module twice. A store serves
 * transactions faster from the separate modules, and a node needs half the memory; KARST_FAST_START=1 prefers the faster start, as
 * tests do.
 * @param {readonly string[]} args
 * @throws SetupError
 */
export function commandPath(args) {
  const path = entryPath('cli')
  const bundle = join(path, '../bundle/main.js')
  const isCurrent = existsSync(bundle) && (!isCheckout() || existsSync(join(packageRoot, 'dist/.karst-stamp')))
  const isSuited = !['store', 'node'].includes(args[0] ?? '') || process.env['KARST_FAST_START'] === '1'
  // A coverage report would count the code that the bundle omits as run.
  if (process.env['NODE_V8_COVERAGE']) return path
  return isCurrent && isSuited && !args.some(word => ['bench', 'verify', 'sim'].includes(word)) ? bundle : path
}

/** @param {keyof typeof entryPoints} entry @throws SetupError */
export function requireEntry(entry) {
  return require(entryPath(entry))
}
