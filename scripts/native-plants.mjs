// Bugs on purpose in the native reader of MVCC records. No simulator runs that code: the differential test has to find them.
// Bugs with `level = "model"`, in the addon or in TypeScript, are for the engine's model test.
// Those with `level = "reads"` are for the differential test of the read path.
import { execFile } from 'node:child_process'
import { cpSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { buildPlanted, plantedFiles } from './plants.mjs'
import { copyBuild } from './test-plants.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const run = promisify(execFile)

export const isInNativeReader = ({ changes }) => changes.every(({ file }) => file.startsWith('native/mvcc/'))

/** A copy of the build, in which only what the plant touches is compiled again. @returns the addon */
async function buildAddon(plant, folder) {
  for (const part of ['native', 'binding.gyp', 'build']) cpSync(join(root, part), join(folder, part), { recursive: true, preserveTimestamps: true })
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'))
  for (const [file, text] of plantedFiles(plant)) if (file.startsWith('native/')) writeFileSync(join(folder, file), text)
  await run('make', ['-C', join(folder, 'build'), '--assume-old=Makefile', 'BUILDTYPE=Release'])
  return join(folder, 'build/Release/karst.node')
}

/** @returns a row of hunt-plants.mjs */
export async function huntNative(plant, folder) {
  const started = performance.now()
  const addon = await buildAddon(plant, folder).catch(error => error)
  if (addon instanceof Error) return { status: 'stale', mistakes: [`it does not build: ${/error: .*/.exec(addon.stderr)?.[0] ?? addon.message}`] }
  const env = { ...process.env, KARST_ADDON: addon, TAP_BAIL: '1' }
  const { stdout } = await run(process.execPath, [join(root, 'dist/test/mvcc/native.test.js')], { env, maxBuffer: 1 << 26 }).catch(error => error)
  const seed = /not ok.*--seed=(\d+)/.exec(stdout)?.[1]
  const where = { level: 'native', seconds: ((performance.now() - started) / 1_000).toFixed(1) }
  return seed === undefined ? { status: 'not found', ...where }
    : { status: 'found', seed: Number(seed), rule: 'the native reader answers as the reference', ...where }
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
  for (const range of runs) failure ??= await firstFailure(main, addon, range)
  const where = { level, seconds: ((performance.now() - started) / 1_000).toFixed(1) }
  if (failure === undefined) return { status: 'not found', ...where }
  const failsClean = await firstFailure(join(root, 'dist', cleanMain), cleanAddon, { from: failure.seed, seeds: 1 }) !== undefined
  return { status: 'found', ...failure, rule, ...(failsClean && { cleanRule: rule }), ...where }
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
