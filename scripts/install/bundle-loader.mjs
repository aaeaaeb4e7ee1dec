// @ts-check
// Loads the bundle of the `karst` command (bundle-cli.mjs), with V8's code cache if this Node has written one.
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Script } from 'node:vm'
import { findCached, writableCache } from './cache.mjs'
import * as firstUse from './first-use.mjs'
import * as packageFiles from './package-root.mjs'

const folder = join(packageFiles.packageRoot, 'dist/src/cli/bundle')
const filename = join(folder, 'program.js')
/** Outside the packaged files. */
export const checkoutCache = join(packageFiles.packageRoot, 'dist/code-cache')
const require = createRequire(filename)
/** @type {Record<string, unknown>} */
const ownModules = { '#first-use': firstUse, '#package': packageFiles }

/** V8 checks only its own version and the source's length, so the name identifies the bundle and the Node executable. @param {string} id */
const cacheName = id => `cli-${id}-${process.version}-${process.arch}-${statSync(process.execPath).size}.v8`
const ownCacheName = () => cacheName(readFileSync(join(folder, 'id'), 'utf8'))

/** @param {string} name */
const findCache = name => existsSync(join(checkoutCache, name)) ? join(checkoutCache, name) : findCached(name)

/** @param {string} [cachePath] */
export const compileBundle = cachePath =>
  new Script(readFileSync(filename, 'utf8'), { filename, ...(cachePath !== undefined && { cachedData: readFileSync(cachePath) }) })

/** Compiled once, also for a process that runs many commands. @type {Script | undefined} */
let compiled

/**
 * @param {(specifier: string) => Promise<unknown>} importModule  `import()` of a module in the bundle's folder
 * @returns {{ main(args: readonly string[]): Promise<number> }}
 */
export function loadBundle(importModule) {
  const module = { exports: /** @type {ReturnType<typeof loadBundle>} */ ({}) }
  const load = (/** @type {string} */ name) => ownModules[name] ?? require(name)
  compiled ??= compileBundle(findCache(ownCacheName()))
  compiled.runInThisContext()(module, load, pathToFileURL(filename).href, importModule)
  return module.exports
}

/** Compiles every function of the bundle, and stores the bytecode. @param {string} target  a folder */
export function writeCodeCache(target) {
  const { setFlagsFromString } = /** @type {typeof import('node:v8')} */ (require('node:v8'))
  setFlagsFromString('--no-lazy')
  const script = compileBundle()
  setFlagsFromString('--lazy')
  mkdirSync(target, { recursive: true })
  const path = join(target, ownCacheName())
  const unfinished = `${path}.${process.pid}.tmp`
  try {
    writeFileSync(unfinished, script.createCachedData())
    renameSync(unfinished, path)
  } finally {
    rmSync(unfinished, { force: true })
  }
}

/** The package has no code cache, since it would suit only one Node executable. `karst setup` writes it beside the addon. */
export function ensureCodeCache() {
  if (!existsSync(filename) || findCache(ownCacheName()) !== undefined) return
  try {
    writeCodeCache(writableCache())
  } catch (error) {
    // Without a writable folder, commands only start slower.
    if (!(error instanceof firstUse.SetupError)) throw error
  }
}
