// @ts-check
// Compiles the addon with node-gyp, as a unity build.
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { addonSources } from './files.mjs'
import { run, withProgress } from './steps.mjs'
import { nodeHeaders } from './system-packages.mjs'
import { unityUnits } from './unity-units.mjs'

/** Every further unit parses the headers again and takes its own compiler's memory. */
const unitsMax = 4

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
 * @param {{ isIncremental: boolean }} options  whether object files of an earlier build may be reused
 * @returns {Promise<string>} the path of karst.node
 */
export function compileAddon(folder, { isIncremental }) {
  return withProgress('compiling the storage addon', async () => {
    if (!isIncremental) rmSync(join(folder, 'build'), { recursive: true, force: true })
    const nodeGyp = createRequire(import.meta.url).resolve('node-gyp/bin/node-gyp.js')
    const headers = nodeHeaders()
    const flags = ['--loglevel=error', ...(headers === undefined ? [] : [`--nodedir=${headers}`])]
    const units = `-Dkarst_sources=${writeUnits(folder).join(' ')}`
    await run('configuring the addon build', process.execPath, [nodeGyp, 'configure', ...flags, '--', units], folder)
    await run('the addon build', process.execPath, [nodeGyp, 'build', '--jobs=max', ...flags], folder)
    return join(folder, 'build/Release/karst.node')
  })
}
