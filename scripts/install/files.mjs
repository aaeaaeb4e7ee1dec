// @ts-check
// Finding, listing and hashing the package's source files.
import { createHash } from 'node:crypto'
import { existsSync, readFileSync, readdirSync, realpathSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { packageRoot } from './package-root.mjs'
import { SetupError } from './setup-error.mjs'

/**
 * @param {string} folder  relative to the package root, as are the results
 * @returns {string[]}
 */
export function filesBelow(folder) {
  if (!existsSync(join(packageRoot, folder))) return []
  return readdirSync(join(packageRoot, folder), { withFileTypes: true })
    .sort((left, right) => (left.name < right.name ? -1 : 1))
    .flatMap(entry => entry.isDirectory() ? filesBelow(join(folder, entry.name)) : [join(folder, entry.name)])
}

/**
 * @param {readonly string[]} paths  relative to the package root
 * @param {...string} extra
 */
export function hashOf(paths, ...extra) {
  const hash = createHash('sha256')
  for (const path of paths) hash.update(path).update('\0').update(readFileSync(join(packageRoot, path))).update('\0')
  for (const text of extra) hash.update(text)
  return hash.digest('hex')
}

/** The files that the addon is compiled from. */
export const addonSources = () => ['binding.gyp', ...filesBelow('native').filter(path => /\.(cc|h|c|specs)$/.test(path))]

/** @param {string} name  of an npm package */
export function dependencyFolder(name) {
  const folder = createRequire(import.meta.url).resolve.paths(name)?.map(parent => join(parent, name)).find(existsSync)
  if (folder === undefined) throw new SetupError(`the dependency ${name} is not installed; install karst again`)
  return realpathSync(folder)
}
