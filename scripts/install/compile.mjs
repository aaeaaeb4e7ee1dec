// @ts-check
// Compiles the addon with node-gyp, as a unity build.
import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { availableParallelism, tmpdir } from 'node:os'
import { join } from 'node:path'
import { addonSources, dependencyFolder } from './files.mjs'
import { packageRoot } from './package-root.mjs'
import { SetupError } from './setup-error.mjs'
import { run, withProgress } from './steps.mjs'
import { nodeHeaders } from './system-packages.mjs'
import { unityUnits } from './unity-units.mjs'

/** Every further unit parses the headers again and takes its own compiler's memory. */
const unitsMax = 4
const gccMajorMin = 16

/** A compiler that CXX names is not checked. */
function refuseOldCompiler() {
  const major = process.env['CXX'] ? NaN : parseInt(spawnSync('g++', ['-dumpversion'], { encoding: 'utf8' }).stdout)
  if (major < gccMajorMin) {
    throw new SetupError(`the storage addon needs g++ ${gccMajorMin} or newer, and this system has g++ ${major}. See docs/install.md, or name a compiler in CXX`)
  }
}

/** @param {string} folder @returns {string[]} paths relative to `folder` */
function writeUnits(folder) {
  const sources = addonSources().filter(path => path.endsWith('.cc')).map(path => ({ path, text: readFileSync(join(folder, path), 'utf8') }))
  mkdirSync(join(folder, 'build/units'), { recursive: true })
  return unityUnits(sources, Math.min(Math.max(availableParallelism(), 2), unitsMax)).map((paths, index) => {
    const unit = `build/units/unit-${index + 1}.cc`
    const text = paths.map(path => `#include "../../${path}"\n`).join('')
    // An unchanged unit keeps its time stamp, so that make skips it.
    if (!existsSync(join(folder, unit)) || readFileSync(join(folder, unit), 'utf8') !== text) writeFileSync(join(folder, unit), text)
    return unit
  })
}

/**
 * @param {string} folder  holds binding.gyp and native/, and resolves node-addon-api
 * @param {object} options
 * @param {boolean} options.isIncremental  whether object files of an earlier build may be reused
 * @param {string | undefined} [options.prefix]  has Node's headers and the libraries; default: the system's
 * @returns {Promise<string>} the path of karst.node
 */
export function compileAddon(folder, { isIncremental, prefix }) {
  refuseOldCompiler()
  return withProgress('compiling the storage addon', async () => {
    if (!isIncremental) rmSync(join(folder, 'build'), { recursive: true, force: true })
    const nodeGyp = createRequire(import.meta.url).resolve('node-gyp/bin/node-gyp.js')
    const headers = prefix ?? nodeHeaders()
    const flags = ['--loglevel=error', ...(headers === undefined ? [] : [`--nodedir=${headers}`])]
    const variables = [`-Dkarst_sources=${writeUnits(folder).join(' ')}`, ...(prefix === undefined ? [] : [`-Dkarst_prefix=${prefix}`])]
    await run('configuring the addon build', process.execPath, [nodeGyp, 'configure', ...flags, '--', ...variables], folder)
    await run('the addon build', process.execPath, [nodeGyp, 'build', '--jobs=max', ...flags], folder)
    return join(folder, 'build/Release/karst.node')
  })
}

/**
 * Compiles in a temporary folder, because make cannot handle every character that an installation path may contain.
 * @param {string} [prefix]  as for `compileAddon`
 * @returns {Promise<string>} the path of karst.node, which exists until this process exits
 */
export function compileAddonApart(prefix) {
  const folder = mkdtempSync(join(tmpdir(), 'karst-addon-'))
  process.on('exit', () => { rmSync(folder, { recursive: true, force: true, maxRetries: 3 }) })
  for (const path of ['binding.gyp', 'native']) cpSync(join(packageRoot, path), join(folder, path), { recursive: true })
  cpSync(dependencyFolder('node-addon-api'), join(folder, 'node_modules/node-addon-api'), { recursive: true })
  if (prefix !== undefined) symlinkSync(prefix, join(folder, 'runtime'))
  return compileAddon(folder, { isIncremental: false, prefix: prefix && join(folder, 'runtime') })
}
