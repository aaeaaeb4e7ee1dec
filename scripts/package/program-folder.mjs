// @ts-check
// Fills the folder that is /opt/karst in the Debian package, and the top folder of the archive. It works wherever it is put.
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { manifest, packageRoot } from '../install/package-root.mjs'
import { systemAddon } from '../install/pinned-node.mjs'
import { checkSelfContained, oldestGlibc } from './binaries.mjs'
import { programFiles } from './debian-contents.mjs'
import { copyRuntime } from './node-runtime.mjs'

/** They build the program, and the package is already built. */
const buildTools = ['esbuild', 'node-gyp', 'node-addon-api']

/** @returns {string[]} the folders of the packages that a node needs, relative to the package root */
function runtimeDependencies() {
  /** @type {Record<string, { dependencies?: object, optionalDependencies?: object }>} */
  const locked = JSON.parse(readFileSync(join(packageRoot, 'package-lock.json'), 'utf8')).packages
  const folders = new Set(Object.keys(manifest.dependencies).filter(name => !buildTools.includes(name)).map(name => `node_modules/${name}`))
  for (const folder of folders) {
    for (const name of Object.keys({ ...locked[folder]?.dependencies, ...locked[folder]?.optionalDependencies })) {
      // The nearest installed copy, as Node resolves it. Optional packages for other platforms have none.
      let parent = folder
      while (parent !== '.' && !existsSync(join(packageRoot, parent, 'node_modules', name))) parent = dirname(parent)
      if (existsSync(join(packageRoot, parent, 'node_modules', name))) folders.add(join(parent, 'node_modules', name))
    }
  }
  return [...folders]
}

/**
 * @param {import('./shipped-runtime.mjs').Shipped} runtime
 * @param {string} folder
 * @returns {{ binaries: string[], glibc: string }} the executables and libraries, and the oldest glibc on which they run
 */
export function writeProgramFolder(runtime, folder) {
  const ownBinary = `uws_${process.platform}_${process.arch}_${runtime.abi}.node`
  const isNeeded = (/** @type {string} */ path) => !/\/uws_\w+\.node$/.test(path) || path.endsWith(ownBinary)
  // A package has one addon, in the usual place.
  const addon = relative(packageRoot, systemAddon)
  for (const path of [...programFiles(), ...runtimeDependencies()]) {
    const source = path === addon ? runtime.addon : join(packageRoot, path)
    cpSync(source, join(folder, path), { recursive: true, verbatimSymlinks: true, filter: isNeeded })
  }
  const binaries = [...copyRuntime(runtime, join(folder, 'node')), join(folder, addon)]
  if (runtime.isPinned) checkSelfContained(binaries)
  const glibc = oldestGlibc(binaries)
  writeFileSync(join(folder, 'bin/karst'), launcher(glibc), { mode: 0o755 })
  return { binaries, glibc }
}

/** @param {string} glibc  the oldest version that it accepts */
export const launcher = glibc => readFileSync(join(packageRoot, 'packaging/launcher'), 'utf8').replace('@GLIBC@', glibc)
