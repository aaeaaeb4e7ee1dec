// @ts-check
// Runs the rows that are due on a clean checkout, and records each result as soon as it is known.
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { SetupError } from '../install/setup-error.mjs'
import { endMarked } from './processes.mjs'
import { currentResults, describe, resultsFile, resultsPage, summaryOf, tableOf, withTable } from './results.mjs'
import { logOf, markOf, runRow } from './run-row.mjs'

/** @typedef {import('./results.mjs').Results} Results */
/**
 * @typedef {object} Checkout
 * @property {string} root
 * @property {string} version
 * @property {readonly import('./rows.mjs').Row[]} rows
 * @property {() => void} build  brings dist/ and the pinned addon up to date
 * @property {number} [spareMinutes]  replaces the allowance for builds in a row's time limit
 */

/** @param {string} root @param {...string} args */
const git = (root, ...args) => execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trim()

/** The files that this command writes may differ, or be committed during a run. @param {string} root @param {string} commit @param {string} advice */
function refuseChanges(root, commit, advice) {
  const others = ['--', '.', ...[resultsFile, resultsPage].flatMap(path => [`:!${path}`, `:!${path}.new`])]
  const changed = [git(root, 'diff', '--name-only', commit, ...others), git(root, 'ls-files', '--others', '--exclude-standard', ...others)]
    .filter(Boolean).join('\n')
  if (changed !== '') throw new SetupError(`these files differ from commit ${commit.slice(0, 8)}. ${advice}\n${changed}`)
}

/** The lock is an abstract socket, which the kernel releases however the process ends. @param {string} root */
async function lock(root) {
  const server = createServer().listen(`\0karst-qualify-${createHash('sha256').update(root).digest('hex')}`).unref()
  try {
    await once(server, 'listening')
  } catch (error) {
    if (/** @type {NodeJS.ErrnoException} */ (error).code !== 'EADDRINUSE') throw error
    throw new SetupError(`another run is using this checkout. ${resultsPage} has its results so far`)
  }
}

/** @param {string} path @param {string} text */
function replaceFile(path, text) {
  writeFileSync(`${path}.new`, text, { flush: true })
  renameSync(`${path}.new`, path)
}

/** @param {Checkout} checkout @returns {Results} */
function load({ root, rows, version }) {
  const path = join(root, resultsFile)
  return currentResults(rows, existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {}, version)
}

/** @param {Checkout} checkout @param {Results} results */
function save({ root, rows, version }, results) {
  const page = join(root, resultsPage)
  replaceFile(join(root, resultsFile), `${JSON.stringify(currentResults(rows, results, version), undefined, 2)}\n`)
  replaceFile(page, withTable(readFileSync(page, 'utf8'), tableOf(rows, results, version)))
}

/**
 * @param {Checkout} checkout @param {Results} results  is updated @param {Checkout['rows']} due
 * @param {number} minutes  from the start of this process. A row is started only if its estimate ends within them
 */
async function runRows(checkout, results, due, minutes) {
  const { root, version, spareMinutes } = checkout
  const commit = git(root, 'rev-parse', 'HEAD')
  refuseChanges(root, commit, 'Commit or remove the changes, and start again:')
  // The guard of an earlier run may have been killed together with its runner.
  await endMarked(markOf(root))
  if (due.length > 0) checkout.build()
  // After an interruption, a row that was to be repeated must not keep its earlier pass. A failure stays until the row has run again.
  for (const { name } of due) if (results[name]?.result === 'passed') delete results[name]
  save(checkout, results)
  for (const row of due) {
    const minutesLeft = minutes - process.uptime() / 60
    if (row.minutes > minutesLeft) {
      console.log(`${row.name}: not started, because it takes an estimated ${row.minutes} minutes, and ${Math.max(0, Math.floor(minutesLeft))} are left`)
      continue
    }
    console.log(`${row.name}: an estimated ${row.minutes} minutes; output in ${logOf(row)}`)
    const outcome = await runRow(row, { root, commit, spareMinutes })
    refuseChanges(root, commit, `The result of ${row.name} (${describe(outcome)}) is therefore not recorded:`)
    const keepsFailure = outcome.result === 'not run' && results[row.name]?.result === 'failed'
    if (!keepsFailure) results[row.name] = { ...outcome, version, commit, command: row.command }
    save(checkout, results)
    console.log(`  ${describe(outcome)}${outcome.seconds === undefined ? '' : ` (${outcome.seconds} s)`}`)
  }
}

/** @param {Checkout['rows']} rows @param {readonly string[]} args */
function optionsOf(rows, args) {
  try {
    const { values, positionals: names } =
      parseArgs({ args: [...args], allowPositionals: true, options: { report: { type: 'boolean' }, minutes: { type: 'string' } } })
    const [isReport, minutes] = [values.report === true, Number(values.minutes ?? Infinity)]
    const unknown = names.find(name => !rows.some(row => row.name === name))
    if (unknown !== undefined) throw new Error(`there is no row "${unknown}"`)
    if (!(minutes > 0)) throw new Error(`--minutes must be a positive number, not "${values.minutes}"`)
    if (isReport && args.length > 1) throw new Error('--report takes no other argument')
    return { names, isReport, minutes }
  } catch (error) {
    throw new SetupError(`${/** @type {Error} */ (error).message}\nUsage: npm run qualify [-- [--minutes N] [ROW…] | --report]\n`
      + `The rows: ${rows.map(({ name }) => name).join(' ')}`)
  }
}

/** @param {Checkout} checkout @param {readonly string[]} args */
async function run(checkout, args) {
  const { rows } = checkout
  const { names, isReport, minutes } = optionsOf(rows, args)
  await lock(checkout.root)
  const results = load(checkout)
  const chosen = rows.filter(({ name }) => names.length === 0 || names.includes(name))
  // A failed row runs again only by name, so that resuming cannot replace a rare failure with a pass.
  const due = chosen.filter(({ name }) => names.length > 0 || (results[name]?.result ?? 'not run') === 'not run')
  if (isReport) save(checkout, results)
  else await runRows(checkout, results, due, minutes)
  for (const { name } of chosen) if (results[name]?.result !== 'passed') console.log(`${name}: ${describe(results[name])}`)
  const { text, exitCode } = summaryOf(chosen, results)
  console.log(text)
  return exitCode
}

/** @param {Checkout} checkout @param {readonly string[]} args @returns {Promise<number>} the exit code */
export async function qualify(checkout, args) {
  try {
    return await run(checkout, args)
  } catch (error) {
    if (!(error instanceof SetupError)) throw error
    console.error(`qualify: ${error.message}`)
    return 2
  }
}
