// @ts-check
// The one module that knows where the package's files are. TypeScript code imports it as `#package`.
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** The folder that holds package.json, native/ and dist/. */
export const packageRoot = join(fileURLToPath(import.meta.url), '../../..')

/**
 * @type {{
 *   name: string, version: string, license: string, engines: Record<string, string>, dependencies: Record<string, string>,
 *   installedAt?: string
 * }}
 */
export const manifest = JSON.parse(readFileSync(join(packageRoot, 'package.json'), 'utf8'))

/** Where npm put the package. It differs from `packageRoot` only in a copy that was transpiled on first use. */
export const installRoot = manifest.installedAt ?? packageRoot

/** The `karst` command, for starting nodes as child processes. */
export const programPath = join(packageRoot, 'bin/karst.mjs')

/** Entry modules without extension, relative both to the package (sources) and to dist/ (output). */
export const entryPoints = {
  cli: 'src/cli/main', index: 'src/index', sim: 'src/sim/program/simulate', client: 'src/client/connect/client-exports',
}

/** npm never packs the lock file, so only a clone has one. */
export const isCheckout = () => existsSync(join(packageRoot, 'package-lock.json'))
