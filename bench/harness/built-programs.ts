/** Where the load programs' sources are, and where they are compiled to. Every package of karst holds bench/native. */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { isCheckout, packageRoot } from '#package'
import { writableCache } from '#scripts/install/cache.mjs'

export const sourcePath = (name: string): string => join(packageRoot, 'bench/native', name)

/** The user may not be able to write an installed package, so its programs go into karst's cache. @throws SetupError */
export function builtPath(name: string): string {
  const folder = isCheckout() ? join(packageRoot, 'dist/native') : writableCache()
  mkdirSync(folder, { recursive: true })
  return join(folder, name)
}
