// @ts-check
// Lets a fresh checkout take the addon that another one has compiled from the same inputs.
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { compileAddon, compileAddonApart } from '../install/compile.mjs'
import { manifest, packageRoot } from '../install/package-root.mjs'
import { installedPackages } from '../install/pinned-runtime.mjs'
import { say } from '../install/steps.mjs'
import { nativeInputsHashIn } from './native-inputs.mjs'
import { SharedCache } from './shared-cache.mjs'

/**
 * Only complete builds are shared, since an incremental one may hold the objects of an earlier compiler.
 * @param {string | undefined} prefix  of the headers; undefined: the system's
 * @param {string} libraries  identifies what the addon is linked against
 * @param {() => Promise<string>} compile  resolves with the addon's path
 */
async function sharedAddon(prefix, libraries, compile) {
  const inputsHash = () => nativeInputsHashIn(prefix, ['scripts/install/compile.mjs'], libraries, manifest.dependencies['node-gyp'] ?? '')
  const cache = new SharedCache('addon')
  const key = inputsHash()
  const cached = key === undefined ? undefined : cache.get(key)
  if (cached !== undefined) {
    say('using the storage addon that an earlier build compiled from the same sources')
    return { bytes: cached, isCached: true }
  }
  const bytes = readFileSync(await compile())
  // Somebody may have edited a source meanwhile.
  if (key !== undefined && key === inputsHash()) cache.set(key, bytes)
  return { bytes, isCached: false }
}

/** Replaces build/ with the addon for the system's libraries. @param {string} libraries  identifies them */
export async function copyOrCompileAddon(libraries) {
  const { bytes, isCached } = await sharedAddon(undefined, libraries, () => compileAddon(packageRoot, { isIncremental: false }))
  if (!isCached) return
  rmSync(join(packageRoot, 'build'), { recursive: true, force: true })
  mkdirSync(join(packageRoot, 'build/Release'), { recursive: true })
  writeFileSync(join(packageRoot, 'build/Release/karst.node'), bytes, { mode: 0o755 })
}

/** The addon for a conda environment. It does not contain the environment's path, so it serves every copy. @param {string} prefix */
export const pinnedAddonBytes = async prefix =>
  (await sharedAddon(prefix, installedPackages(prefix).join('\n'), () => compileAddonApart(prefix))).bytes
