// Bugs on purpose in the native reader of MVCC records. No simulator runs that code: the differential test has to find them.
// Bugs with `level = "model"`, in the addon or in TypeScript, are for the engine's model test.
// Those with `level = "reads"` are for the differential test of the read path.
import { execFile } from 'node:child_process'
import { cpSync, existsSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { addonSources } from './install/files.mjs'
import { nodeHeaders } from './install/system-packages.mjs'
import { unityUnits } from './install/unity-units.mjs'
import { brokenPatch, buildPlanted, ownPlants, plantedFiles, readPlants } from './plants.mjs'
import { copyBuild } from './test-injected-bugs.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const run = promisify(execFile)

export const isInNativeReader = ({ changes }) => changes.every(({ file }) => file.startsWith('native/mvcc/'))

/** Sets up a build in which each file that a bug patches is a translation unit of its own. The others share a few. */
async function configure(shared) {
  for (const part of ['native', 'binding.gyp']) cpSync(join(root, part), join(shared, part), { recursive: true })
  const patched = new Set(readPlants(ownPlants).flatMap(({ changes }) => changes.map(({ file }) => file)))
  const sources = addonSources().filter(path => path.endsWith('.cc'))
  const others = sources.filter(path => !patched.has(path)).map(path => ({ path, text: readFileSync(join(root, path), 'utf8') }))
  const units = unityUnits(others, 1).map((paths, at) => {
    writeFileSync(join(shared, `unit-${at}.cc`), paths.map(path => `#include "${path}"\n`).join(''))
    return `unit-${at}.cc`
  })
  const nodeGyp = createRequire(import.meta.url).resolve('node-gyp/bin/node-gyp.js')
  const headers = nodeHeaders()
  const variable = `-Dkarst_sources=${[...units, ...sources.filter(path => patched.has(path))].join(' ')}`
  await run(process.execPath, [nodeGyp, 'configure', ...(headers === undefined ? [] : [`--nodedir=${headers}`]), '--', variable], { cwd: shared })
}

let lastBuild = Promise.resolve()

/**
 * Compiles without optimization. All bugs of a pass take turns in one build beside their folders, so make compiles only what differs.
 * @returns the addon
 */
function buildAddon(plant, folder) {
  const [shared, addon] = [join(folder, '../addon'), join(folder, 'karst.node')]
  const build = lastBuild.then(async () => {
    if (!existsSync(join(shared, 'build/Makefile'))) await configure(shared)
    const planted = plantedFiles(plant)
    for (const file of addonSources()) {
      const text = planted.get(file) ?? readFileSync(join(root, file), 'utf8')
      if (text !== readFileSync(join(shared, file), 'utf8')) writeFileSync(join(shared, file), text)
    }
    await run('make', ['-C', join(shared, 'build'), '--assume-old=Makefile', 'BUILDTYPE=Release', 'CXXFLAGS=-O0'])
    cpSync(join(shared, 'build/Release/karst.node'), addon)
    return addon
  })
  // The caller reports a failure.
  lastBuild = build.catch(() => {})
  return build
}

/** @returns the first seed that fails in the differential test of the native reader, or undefined */
async function failingSeed(addon) {
  const env = { ...process.env, KARST_ADDON: addon, TAP_BAIL: '1' }
  const ended = await run(process.execPath, [join(root, 'dist/test/mvcc/native.test.js')], { env, maxBuffer: 1 << 26 }).catch(error => error)
  const seed = /not ok.*--seed=(\d+)/.exec(ended.stdout)?.[1]
  if (seed === undefined && ended instanceof Error) throw new Error(`the test of the native reader failed without a seed: ${ended.stderr}`)
  return seed
}

let cleanSeed

/** @returns a row of hunt-plants.mjs */
export async function huntNative(plant, folder) {
  const started = performance.now()
  const addon = await buildAddon(plant, folder).catch(error => error)
  if (addon instanceof Error) return { status: 'stale', mistakes: [`it does not build: ${/error: .*/.exec(addon.stderr)?.[0] ?? addon.message}`] }
  const seed = await failingSeed(addon)
  const where = { level: 'native', seconds: ((performance.now() - started) / 1_000).toFixed(1) }
  if (seed === undefined) return { status: 'not found', ...where }
  const rule = 'the native reader answers as the reference'
  const failsClean = await (cleanSeed ??= failingSeed(join(root, 'build/Release/karst.node'))) !== undefined
  return { status: 'found', seed: Number(seed), rule, ...(failsClean && { cleanRule: rule }), ...where }
}

/** @returns the first seed that fails in the program `main`, with its message, or undefined */
async function firstFailure(main, addon, { from, seeds }) {
  const flags = [main, '--from', String(from), '--seeds', String(seeds), '--no-shrink']
  const { stdout, stderr } = await run(process.execPath, flags, { env: { ...process.env, KARST_ADDON: addon } }).catch(error => error)
  if (!/seeds passed/.test(stdout)) throw new Error(`${main} did not finish: ${stderr}`)
  const [, seed, message] = /^seed (\d+) failed: (.*)/m.exec(stdout) ?? []
  return seed === undefined ? undefined : { seed: Number(seed), message }
}

/**
 * @param test  `buildMain` returns its program with the bug, and `cleanMain` is the path of the one without it
 * @param runs  ranges of seeds, as { from, seeds }
 * @returns a row of hunt-plants.mjs
 */
async function huntInSeeds({ level, rule, buildMain, cleanMain }, plant, folder, runs) {
  const started = performance.now()
  const cleanAddon = join(root, 'build/Release/karst.node')
  let [main, addon] = [undefined, cleanAddon]
  try {
    main = await buildMain()
    if (plant.changes.some(({ file }) => file.startsWith('native/'))) addon = await buildAddon(plant, folder)
  } catch (error) {
    return { status: 'stale', mistakes: [`it does not build: ${/error: .*/.exec(error.stderr)?.[0] ?? error.message}`] }
  }
  let failure
  try {
    for (const range of runs) failure ??= await firstFailure(main, addon, range)
  } catch (error) {
    return { status: 'aborted', level, mistakes: [error.message] }
  }
  const where = { level, seconds: ((performance.now() - started) / 1_000).toFixed(1) }
  if (failure === undefined) return { status: 'not found', ...where }
  const failsClean = await firstFailure(join(root, 'dist', cleanMain), cleanAddon, { from: failure.seed, seeds: 1 }) !== undefined
  return { status: 'found', ...failure, rule, ...(failsClean && { cleanRule: rule }), ...where, ...brokenPatch(failure.message) }
}

export function huntInModel(plant, folder, runs) {
  const buildMain = async () => {
    await buildPlanted(plant, join(folder, 'main.js'), false, 'import "./test/engine/model/main.ts"')
    return join(folder, 'main.js')
  }
  return huntInSeeds({ level: 'model', rule: 'the engine reads as its model', buildMain, cleanMain: 'test/engine/model/main.js' }, plant, folder, runs)
}

export function huntInReads(plant, folder, runs) {
  const main = 'test/coprocessor/differential/main.js'
  const buildMain = () => {
    copyBuild(plant, join(folder, 'dist'))
    // A server imports some scripts by their path from dist/.
    symlinkSync(join(root, 'scripts'), join(folder, 'scripts'))
    return join(folder, 'dist', main)
  }
  return huntInSeeds({ level: 'reads', rule: 'a store reads as its model', buildMain, cleanMain: main }, plant, folder, runs)
}
