// @ts-check
// Usage: build-cached.mjs addon|typescript NAME
// Builds one product of an installed package into the cache, then prints its path (or, with exit status 1, what went wrong).
// The product appears under its name by a rename, so an interrupted build leaves nothing that a later run would load.
import { cpSync, existsSync, mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { writableCache } from './cache.mjs'
import { compileAddonApart } from './compile.mjs'
import { dependencyFolder } from './files.mjs'
import { withLock } from './lock.mjs'
import { manifest, packageRoot } from './package-root.mjs'
import { SetupError } from './setup-error.mjs'
import { run, runScript, withProgress } from './steps.mjs'
import { installCommand, missingBuildPackages, rocksdbRefusal } from './system-packages.mjs'

/** @param {readonly string[]} paths @param {string} folder */
function copyFromPackage(paths, folder) {
  for (const path of paths) cpSync(join(packageRoot, path), join(folder, path), { recursive: true })
}

/** @param {string} path */
function removeAtExit(path) {
  process.on('exit', () => { rmSync(path, { recursive: true, force: true, maxRetries: 3 }) })
  return path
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

function checkBuildPackages() {
  const refusal = rocksdbRefusal()
  if (refusal !== undefined) {
    throw new SetupError(`the storage addon cannot be compiled: ${refusal}. Install a suitable RocksDB with its headers in /usr/local, `
      + 'or run the servers from the archive or the container image, which have their own (docs/install.md)')
  }
  const missing = missingBuildPackages()
  if (missing.length > 0) {
    throw new SetupError(`the storage addon cannot be compiled without ${missing.join(', ')}. Run this as root, then try again:\n`
      + `  ${installCommand(missing)}`)
  }
}

async function main() {
  const [product, name = ''] = process.argv.slice(2)
  if (product === 'addon') checkBuildPackages()
  const path = join(writableCache(), name)
  await withLock(`${path}.lock`, async () => {
    if (existsSync(path)) return
    const unfinished = removeAtExit(`${path}.${process.pid}.tmp`)
    if (product === 'addon') cpSync(await compileAddonApart(), unfinished)
    else await buildCopy(unfinished)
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
