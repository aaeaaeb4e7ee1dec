// @ts-check
// Injected bugs that name a `test`: code that no simulation runs, such as the coprocessor's workers.
import { spawnSync } from 'node:child_process'
import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { transformSync } from 'esbuild'
import { addonPath } from './install/first-use.mjs'
import { plantedFiles } from './plants.mjs'

const root = fileURLToPath(new URL('..', import.meta.url))
const testMsMax = 600_000
/** @type {Map<string, string | undefined>} How each test fares without a bug. */
const cleanFailures = new Map()

/**
 * @param {string} dist  a build
 * @param {string} test
 * @returns {string | undefined} the name of the first test that fails
 */
function failureOf(dist, test) {
  const env = { ...process.env, KARST_ADDON: addonPath(), TAP_BAIL: '1', TAP_TIMEOUT: String(testMsMax / 1_000) }
  const options = { env, timeout: testMsMax, maxBuffer: 1 << 28 }
  const { status, stdout, stderr } = spawnSync(process.execPath, [join(dist, 'test', `${test}.test.js`)], options)
  if (status === 0) return undefined
  const output = stdout.toString()
  const failedAt = output.search(/^ *not ok /m)
  if (failedAt < 0) throw new Error(`${test} ended without a failed assertion: ${stderr.toString()}`)
  return [...output.slice(0, failedAt).matchAll(/# Subtest: (.*)/g)].at(-1)?.[1] ?? test
}

/**
 * Copies the build with the bug's changes to TypeScript. A bundle would not do, because worker threads load their own files.
 * @param {object} plant
 * @param {string} folder  empty, and inside the checkout
 */
export function copyBuild(plant, folder) {
  for (const part of ['src', 'test'])
    cpSync(join(root, 'dist', part), join(folder, part), { recursive: true, filter: path => !path.endsWith('.map') })
  for (const [file, text] of plantedFiles(plant))
    if (file.endsWith('.ts')) writeFileSync(join(folder, file.replace(/\.ts$/, '.js')), transformSync(text, { loader: 'ts', target: 'node20' }).code)
}

/**
 * Runs the test in a copy of the build.
 * @param {{ test: string }} plant
 * @param {string} folder  empty, and inside the checkout
 * @returns {object} a row of hunt-plants.mjs
 */
export function huntInTest(plant, folder) {
  const started = performance.now()
  copyBuild(plant, folder)
  const rule = failureOf(folder, plant.test)
  const where = { level: 'test', seconds: ((performance.now() - started) / 1_000).toFixed(1) }
  if (rule === undefined) return { status: 'not found', ...where }
  if (!cleanFailures.has(plant.test)) cleanFailures.set(plant.test, failureOf(join(root, 'dist'), plant.test))
  return { status: 'found', seed: 1, rule, cleanRule: cleanFailures.get(plant.test), ...where }
}
