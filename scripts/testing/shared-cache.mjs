// @ts-check
// What all checkouts of one user share: compiled addons, the linters' results and the times of test files. A result is named by a hash of
// all its inputs, and never by a checkout's path, so a fresh clone finds it. Without a usable folder, everything is computed again.
import { accessSync, constants, existsSync, mkdirSync, readFileSync, readdirSync, renameSync, rmSync, statSync, utimesSync, writeFileSync }
  from 'node:fs'
import { join, resolve } from 'node:path'
import { isTrusted } from '../install/cache.mjs'

const unusedMsMax = 14 * 86_400_000

/**
 * @template T
 * @param {() => T} work
 * @returns {T | undefined} undefined if the file system refused, as when it is full or another process has deleted an entry
 */
function unlessRefused(work) {
  try {
    return work()
  } catch (error) {
    if (/** @type {NodeJS.ErrnoException} */ (error).syscall === undefined) throw error
    return undefined
  }
}

/** Creates the folder, and deletes its entries that nobody has used for a while. @param {string} kind @param {NodeJS.ProcessEnv} env */
function openFolder(kind, { XDG_CACHE_HOME: cacheHome, HOME: home }) {
  const userCache = cacheHome || (home && join(home, '.cache'))
  if (!userCache) return undefined
  const folder = resolve(userCache, 'karst/checkouts', kind)
  mkdirSync(folder, { recursive: true, mode: 0o755 })
  accessSync(folder, constants.W_OK)
  if (!isTrusted(folder)) return undefined
  for (const path of readdirSync(folder).map(name => join(folder, name))) {
    unlessRefused(() => { if (Date.now() - statSync(path).mtimeMs > unusedMsMax) rmSync(path) })
  }
  return folder
}

export class SharedCache {
  /** @type {string | undefined} */
  #folder

  /** @param {string} kind  names the folder of these entries @param {NodeJS.ProcessEnv} [env] */
  constructor(kind, env = process.env) {
    this.#folder = unlessRefused(() => openFolder(kind, env))
  }

  /** @param {string} key @returns {Buffer | undefined} */
  get(key) {
    const path = this.#folder && join(this.#folder, key)
    if (path === undefined || !existsSync(path)) return undefined
    return unlessRefused(() => {
      utimesSync(path, new Date(), new Date())
      return readFileSync(path)
    })
  }

  /** The entry appears by a rename, so no reader sees a part of it. @param {string} key @param {string | Uint8Array} [value] */
  set(key, value = '') {
    if (this.#folder === undefined) return
    const path = join(this.#folder, key)
    const unfinished = `${path}.${process.pid}.tmp`
    unlessRefused(() => {
      writeFileSync(unfinished, value, { flush: value.length > 0 })
      renameSync(unfinished, path)
    })
  }
}
