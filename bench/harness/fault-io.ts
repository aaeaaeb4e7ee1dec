// Compiles fault-io.c, a preloaded library that makes syncs and writes slow or makes them fail. Its header describes the controls.
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { packageRoot } from '#package'

/**
 * @param name  of another such library in bench/native
 * @returns the path to name in LD_PRELOAD
 */
export function buildShim(folder: string, name = 'fault-io'): string {
  const source = join(packageRoot, `bench/native/${name}.c`)
  const library = join(folder, `${name}.so`)
  const args = ['-shared', '-fPIC', '-O1', '-Wall', '-o', library, source, '-ldl']
  const result = spawnSync('cc', args, { encoding: 'utf8', env: { ...process.env, LD_PRELOAD: '' } })
  if (result.status !== 0) throw new Error(`the fault shim does not compile: ${result.stderr}`)
  return library
}
