// @ts-check
// Injected bugs that name a `test`: code that no simulation runs, such as the coprocessor's workers.
import { spawnSync } from 'node:child_process'
import { linkSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { transformSync } from 'esbuild'
import { addonPath } from './install/first-use.mjs'
import { brokenPatch, plantedFiles } from './plants.mjs'

/** @typedef {{ rule: string, facts: string, isAborted: boolean }} Failure */

const root = fileURLToPath(new URL('..', import.meta.url))
const testMsMax = 600_000
/** @type {Map<string, Failure | undefined>} How each test fares without a bug. */
const cleanFailures = new Map()

/**
 * @param {string} dist  a build
 * @param {string} test
 * @returns {Failure | undefined} the first test that fails. A crash or a timeout of the whole file is no failed assertion.
 */
function failureOf(dist, test) {
  const env = { ...process.env, KARST_ADDON: addonPath(), TAP_BAIL: '1', TAP_TIMEOUT: String(testMsMax / 1_000) }
  const options = { env, timeout: testMsMax, maxBuffer: 1 << 28 }
  const { status, stdout, stderr } = spawnSync(process.execPath, [join(dist, 'test', `${test}.test.js`)], options)
  if (status === 0) return undefined
  const output = stdout.toString()
  const failedAt = output.search(/^ *not ok /m)
  if (failedAt < 0) return { rule: `${test} ended without a failed assertion`, facts: stderr.toString(), isAborted: true }
  const rule = [...output.slice(0, failedAt).matchAll(/# Subtest: (.*)/g)].at(-1)?.[1] ?? test
  const facts = output.slice(failedAt)
  return { rule, facts, isAborted: /^ *not ok \d+ - timeout!/.test(facts) }
}

/** @param {string} from @param {string} to */
function linkFolder(from, to) {
  mkdirSync(to, { recursive: true })
  for (const entry of readdirSync(from, { withFileTypes: true })) {
    if (entry.isDirectory()) linkFolder(join(from, entry.name), join(to, entry.name))
    else if (!entry.name.endsWith('.map')) linkSync(join(from, entry.name), join(to, entry.name))
  }
}

/**
 * Copies the build as hard links, with the bug's changes to TypeScript. A bundle would not do, because worker threads load their own files.
 * @param {object} bug
 * @param {string} folder  empty, and inside dist/
 */
export function copyBuild(bug, folder) {
  for (const part of ['src', 'test']) linkFolder(join(root, 'dist', part), join(folder, part))
  for (const [file, text] of plantedFiles(bug)) {
    if (!file.endsWith('.ts')) continue
    const path = join(folder, file.replace(/\.ts$/, '.js'))
    // Writing through the link would put the bug into the real build.
    rmSync(path)
    writeFileSync(path, transformSync(text, { loader: 'ts', target: 'node26' }).code)
  }
}

/**
 * Runs the test in a copy of the build.
 * @param {{ test: string }} bug
 * @param {string} folder  empty, and inside dist/
 * @returns {object} a row of hunt-plants.mjs
 */
export function searchInTest(bug, folder) {
  const started = performance.now()
  copyBuild(bug, folder)
  const failure = failureOf(folder, bug.test)
  const where = { level: 'test', seconds: ((performance.now() - started) / 1_000).toFixed(1) }
  if (failure === undefined) return { status: 'not found', ...where }
  const { rule, facts, isAborted } = failure
  if (!cleanFailures.has(bug.test)) cleanFailures.set(bug.test, failureOf(join(root, 'dist'), bug.test))
  return { status: isAborted ? 'aborted' : 'found', seed: 1, rule, cleanRule: cleanFailures.get(bug.test)?.rule, ...where, ...brokenPatch(facts) }
}
