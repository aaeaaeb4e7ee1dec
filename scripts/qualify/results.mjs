// @ts-check
// What the recorded results say about a release, and their table in test/TOOLS.md. No I/O.
import assert from 'node:assert/strict'

/** @typedef {import('./rows.mjs').Row} Row */
/** @typedef {{ result: 'passed' | 'failed' | 'not run', reason?: string, seconds?: number }} Outcome */
/** @typedef {Outcome & { version: string, commit: string, command: string }} Result */
/** @typedef {Record<string, Result>} Results  by the name of the row */

export const resultsFile = 'test/qualification.json'
export const resultsPage = 'test/TOOLS.md'

/**
 * A result counts only for the version and the command that gave it.
 * @param {readonly Row[]} rows @param {Results} recorded @param {string} version
 * @returns {Results}
 */
export const currentResults = (rows, recorded, version) => Object.fromEntries(rows.flatMap(({ name, command }) => {
  const result = recorded[name]
  return result?.version === version && result.command === command ? [[name, result]] : []
}))

/** @param {Outcome | undefined} outcome */
export const describe = outcome => (outcome === undefined ? 'not run yet' : [outcome.result, outcome.reason].filter(Boolean).join(': '))

/**
 * @param {readonly Row[]} rows @param {Results} results
 * @returns {{ text: string, exitCode: number }} as for `karst verify`, 1 is a failure and 3 an incomplete check
 */
export function summaryOf(rows, results) {
  const count = (/** @type {Outcome['result']} */ wanted) => rows.filter(({ name }) => results[name]?.result === wanted).length
  const [passed, failed] = [count('passed'), count('failed')]
  const notRun = rows.length - passed - failed
  return { text: `${passed} passed, ${failed} failed, ${notRun} not run`, exitCode: failed > 0 ? 1 : notRun > 0 ? 3 : 0 }
}

/** @param {readonly Row[]} rows @param {Results} results @param {string} version */
export function tableOf(rows, results, version) {
  const lines = rows.map(({ name, command }) => {
    const result = results[name]
    const minutes = result?.seconds === undefined ? '' : (result.seconds / 60).toFixed(1)
    return `| \`${name}\` | \`${command.replaceAll('|', '\\|')}\` | ${describe(result)} | ${result?.commit.slice(0, 8) ?? ''} | ${minutes} |`
  })
  const head = ['| Row | Command | Result | Commit | Minutes |', '|---|---|---|---|---:|']
  return [`Version ${version}: ${summaryOf(rows, results).text}.`, '', ...head, ...lines].join('\n')
}

const [start, end] = ['<!-- written by npm run qualify -->', '<!-- end of the results -->']

/** @param {string} page @param {string} table */
export function withTable(page, table) {
  const [from, to] = [page.indexOf(start), page.indexOf(end)]
  assert.ok(from >= 0 && to > from, `${resultsPage} must have the lines ${start} and ${end}`)
  return `${page.slice(0, from)}${start}\n\n${table}\n\n${page.slice(to)}`
}
