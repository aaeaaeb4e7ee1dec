// @ts-check
// Where an installed package keeps what it builds: its own build/ folder, or a per-user cache if that is read-only.
import { accessSync, constants, existsSync, lstatSync, mkdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { installRoot } from './package-root.mjs'
import { SetupError } from './setup-error.mjs'

const ownFolder = join(installRoot, 'build')
const uid = process.getuid?.() ?? 0

/** In order of preference. The temporary folder serves accounts without a home, such as `nobody`. */
function folders() {
  const { KARST_CACHE_DIR: chosen, XDG_CACHE_HOME: cacheHome, HOME: home } = process.env
  if (chosen) return [resolve(chosen), ownFolder]
  const userCache = cacheHome || (home && join(home, '.cache'))
  return [ownFolder, ...(userCache ? [resolve(userCache, 'karst')] : []), join(tmpdir(), `karst-cache-${uid}`)]
}

/**
 * Code is loaded from these folders, so one outside the package counts only if no other unprivileged user can have written to it.
 * @param {string} folder
 */
export function isTrusted(folder) {
  if (folder === ownFolder) return true
  const isOurs = (/** @type {import('node:fs').Stats} */ stats) => stats.uid === uid || stats.uid === 0
  const target = lstatSync(`${folder}/`)
  return isOurs(lstatSync(folder)) && isOurs(target) && (target.mode & 0o022) === 0
}

/**
 * @param {string} name
 * @returns {string | undefined} the path of a finished build product
 */
export function findCached(name) {
  return folders().filter(folder => existsSync(join(folder, name)) && isTrusted(folder)).map(folder => join(folder, name))[0]
}

/** The first folder that this user can write. @throws SetupError */
export function writableCache() {
  const reasons = []
  for (const folder of process.env['KARST_CACHE_DIR'] ? folders().slice(0, 1) : folders()) {
    try {
      mkdirSync(folder, { recursive: true, mode: 0o755 })
      accessSync(folder, constants.W_OK)
      if (isTrusted(folder)) return folder
      reasons.push(`${folder}: other users can write to it`)
    } catch (error) {
      reasons.push(`${folder}: ${/** @type {NodeJS.ErrnoException} */ (error).code}`)
    }
  }
  throw new SetupError(`there is no folder to build in (${reasons.join('; ')}). Run \`karst setup\` as the user who installed karst, `
    + 'or set KARST_CACHE_DIR to a folder that only you can write')
}
