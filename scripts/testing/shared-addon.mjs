// @ts-check
// Lets a fresh checkout take the addon that another one has compiled from the same inputs.
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { compileAddon } from '../install/compile.mjs'
import { manifest, packageRoot } from '../install/package-root.mjs'
import { say } from '../install/steps.mjs'
import { nativeInputsHash } from './native-inputs.mjs'
import { SharedCache } from './shared-cache.mjs'

/**
 * Replaces build/. Only such complete builds are shared, since an incremental one may hold the objects of an earlier compiler.
 * @param {string} libraries  identifies what the addon is linked against
 */
export async function copyOrCompileAddon(libraries) {
  const inputsHash = () => nativeInputsHash(['scripts/install/compile.mjs'], libraries, manifest.dependencies['node-gyp'] ?? '')
  const cache = new SharedCache('addon')
  const key = inputsHash()
  const compiled = key === undefined ? undefined : cache.get(key)
  if (compiled === undefined) {
    const path = await compileAddon(packageRoot, { isIncremental: false })
    // Somebody may have edited a source meanwhile.
    if (key !== undefined && key === inputsHash()) cache.set(key, readFileSync(path))
    return
  }
  rmSync(join(packageRoot, 'build'), { recursive: true, force: true })
  mkdirSync(join(packageRoot, 'build/Release'), { recursive: true })
  writeFileSync(join(packageRoot, 'build/Release/karst.node'), compiled, { mode: 0o755 })
  say('using the storage addon that an earlier build compiled from the same sources')
}
