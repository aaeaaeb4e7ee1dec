// @ts-check
// Usage: build-cached.mjs addon|typescript NAME
// Builds one product of an installed package into the cache, then prints its path (or, with exit status 1, what went wrong).
// The product appears under its name by a rename, so an interrupted build leaves nothing that a later run would load.
import { cpSync, existsSync, mkdirSync, mkdtempSync, realpathSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { writableCache } from './cache.mjs'
import { compileAddon } from './compile.mjs'
import { withLock } from './lock.mjs'
import { manifest, packageRoot } from './package-root.mjs'
import { SetupError } from './setup-error.mjs'
import { run, runScript, withProgress } from './steps.mjs'
import { installCommand, missingBuildPackages } from './system-packages.mjs'

/** @param {string} name */
function dependencyFolder(name) {
  const folder = createRequire(import.meta.url).resolve.paths(name)?.map(parent => join(parent, name)).find(existsSync)
  if (folder === undefined) throw new SetupError(`the dependency ${name} is not installed; install karst again`)
  return realpathSync(folder)
}

/** @param {readonly string[]} paths @param {string} folder */
function copyFromPackage(paths, folder) {
  for (const path of paths) cpSync(join(packageRoot, path), join(folder, path), { recursive: true })
}

/** @param {string} path */
function removeAtExit(path) {
  process.on('exit', () => { rmSync(path, { recursive: true, force: true, maxRetries: 3 }) })
  return path
}

/** Compiles in a temporary folder, because make cannot handle every character that an installation path may contain. @param {string} output */
async function buildAddon(output) {
  const folder = removeAtExit(mkdtempSync(join(tmpdir(), 'karst-addon-')))
  copyFromPackage(['binding.gyp', 'native'], folder)
  cpSync(dependencyFolder('node-addon-api'), join(folder, 'node_modules/node-addon-api'), { recursive: true })
  cpSync(await compileAddon(folder, { isIncremental: false }), output)
}

/** Makes a copy of the package that has a dist/ folder. @param {string} output */
async function buildCopy(output) {
  copyFromPackage(['bin', 'scripts', 'src', 'bench', 'native', 'binding.gyp', 'packaging/tidb'], output)
  writeFileSync(join(output, 'package.json'), JSON.stringify({ ...manifest, installedAt: packageRoot }))
  for (const name of Object.keys(manifest.dependencies)) {
    const link = join(output, 'node_modules', name)
    mkdirSync(dirname(link), { recursive: true })
    symlinkSync(dependencyFolder(name), link)
  }
  await withProgress('transpiling', () => run('the TypeScript build', process.execPath, ['scripts/build.mjs'], output))
}

async function main() {
  const [product, name = ''] = process.argv.slice(2)
  const missing = product === 'addon' ? missingBuildPackages() : []
  if (missing.length > 0) {
    throw new SetupError(`the storage addon cannot be compiled without ${missing.join(', ')}. Run this as root, then try again:\n`
      + `  ${installCommand(missing)}`)
  }
  const path = join(writableCache(), name)
  await withLock(`${path}.lock`, async () => {
    if (existsSync(path)) return
    const unfinished = removeAtExit(`${path}.${process.pid}.tmp`)
    await (product === 'addon' ? buildAddon(unfinished) : buildCopy(unfinished))
    renameSync(unfinished, path)
  })
  console.log(path)
}

await runScript(async () => {
  try {
    await main()
  } catch (error) {
    const { syscall, message } = /** @type {NodeJS.ErrnoException} */ (error)
    throw syscall === undefined ? error : new SetupError(`the build failed: ${message}`, { cause: error })
  }
}, console.log)
