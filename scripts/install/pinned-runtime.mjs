// @ts-check
// Installs the pinned runtime: the builds of Node, RocksDB and their libraries that packaging/runtime.txt names. It needs no root.
import { existsSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { packageRoot } from './package-root.mjs'
import { SetupError } from './setup-error.mjs'
import { run, withProgress } from './steps.mjs'
import { hasCommand } from './system-packages.mjs'

const ownPrefix = join(packageRoot, 'dist/tools/runtime')
const markerPath = join(ownPrefix, '.karst-stamp')

/**
 * The builds are those for x86-64. Another architecture gets the same versions of Node and RocksDB, in any build.
 * @param {string} [arch]
 * @returns {string[]} NAME=VERSION=BUILD, or NAME=VERSION
 */
export function pinnedPackages(arch = process.arch) {
  const pins = readFileSync(join(packageRoot, 'packaging/runtime.txt'), 'utf8').split('\n').filter(line => /^\w/.test(line))
  return arch === 'x64' ? pins : pins.flatMap(pin => /^(?:nodejs|rocksdb)=[^=]+/.exec(pin) ?? [])
}

/** KARST_RUNTIME names a conda environment that already has the pinned packages. */
export const runtimePrefix = () => resolve(process.env['KARST_RUNTIME'] || ownPrefix)

/** @param {string} prefix @returns {string[]} NAME=VERSION=BUILD */
export function installedPackages(prefix) {
  const folder = join(prefix, 'conda-meta')
  return (existsSync(folder) ? readdirSync(folder) : []).filter(name => name.endsWith('.json')).sort()
    .map(name => name.replace(/-([^-]+)-([^-]+)\.json$/, '=$1=$2'))
}

/** conda writes the folder's path into some files, so an installation that was moved is not valid. */
const marker = () => [ownPrefix, ...pinnedPackages()].join('\n')

const isInstalled = () => existsSync(markerPath) && readFileSync(markerPath, 'utf8') === marker()

/** In an interactive shell, micromamba and conda are often functions, and a variable names the program. */
const condaCommand = () => ['micromamba', 'conda'].find(hasCommand)
  ?? [process.env['MAMBA_EXE'], process.env['CONDA_EXE']].find(path => path !== undefined && existsSync(path))

export const canHaveRuntime = () => Boolean(process.env['KARST_RUNTIME']) || isInstalled() || condaCommand() !== undefined

/** @param {string} prefix */
function missingPackages(prefix) {
  const installed = installedPackages(prefix)
  return pinnedPackages().filter(pin => !installed.some(one => one === pin || one.startsWith(`${pin}=`)))
}

export const isRuntimeReady = () => (process.env['KARST_RUNTIME'] ? missingPackages(runtimePrefix()).length === 0 : isInstalled())

/** @returns {Promise<string>} the runtime's prefix @throws SetupError */
export async function installRuntime() {
  const prefix = runtimePrefix()
  if (isRuntimeReady()) return prefix
  if (process.env['KARST_RUNTIME']) {
    throw new SetupError(`KARST_RUNTIME names ${prefix}, which lacks ${missingPackages(prefix).join(', ')}. `
      + 'Install the packages of packaging/runtime.txt there, or unset the variable')
  }
  await installFromConda('the pinned Node and RocksDB', prefix, pinnedPackages())
  writeFileSync(markerPath, marker())
  return prefix
}

/** @param {string} what @param {string} prefix  is replaced @param {readonly string[]} packages @throws SetupError */
export async function installFromConda(what, prefix, packages) {
  const conda = condaCommand()
  if (conda === undefined) throw new SetupError(`installing ${what} needs micromamba or conda, and PATH has neither`)
  rmSync(prefix, { recursive: true, force: true })
  const args = ['create', '--yes', '--quiet', '--prefix', prefix, '--override-channels', '--channel', 'conda-forge', ...packages]
  await withProgress(`installing ${what} from conda-forge`, () => run('the installation', conda, args, packageRoot))
}
