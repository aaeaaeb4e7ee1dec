// @ts-check
// Runs one row on the pinned runtime, if the machine has what it needs.
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { closeSync, existsSync, mkdirSync, openSync, rmSync, statfsSync, writeSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { hasCommand } from '../install/system-packages.mjs'
import { endMarked, markVariable } from './processes.mjs'
import { dataFolder } from './rows.mjs'

/** @typedef {import('./rows.mjs').Row} Row */

/** The limit is only for a row that hangs, so it allows for a slow machine and for builds. */
const limitPerEstimate = 4
const buildMinutes = 60

/** @param {Row} row */
export const logOf = ({ name }) => `karst-data/qualify/${name}.log`

/** The start of the marks of all rows of a checkout. @param {string} root */
export const markOf = root => `${root}:`

/** npm runs a script in the package's folder. @param {string} variable */
const pathIn = variable => resolve(process.env['INIT_CWD'] ?? '.', process.env[variable] ?? '')

/** @param {Row} row @param {string} data @returns {string[]} */
function missingFor({ programs = [], paths = [], files = [], gib = 0, isPackaged }, data) {
  const { bavail, bsize } = statfsSync(data)
  return [
    ...(isPackaged && process.getuid?.() !== 0 ? ['root'] : []),
    ...programs.filter(name => !hasCommand(name)).map(name => `\`${name}\``),
    ...paths.flatMap(name => (!process.env[name] || !existsSync(pathIn(name)) ? [`an existing path in \`${name}\``]
      : files.filter(file => !existsSync(join(pathIn(name), file))).map(file => `\`${file}\` in \`${name}\``))),
    ...(bavail * bsize < gib * 2 ** 30 ? [`${gib} GiB of free disk`] : []),
  ]
}

/**
 * A process's executable chooses its addon (install/pinned-node.mjs), and karst starts its children with its own executable.
 * @param {Row} row @param {string} root
 * @returns {NodeJS.ProcessEnv}
 */
const environmentOf = ({ paths = [], isPackaged }, root) => ({
  ...process.env,
  ...Object.fromEntries(paths.map(name => [name, pathIn(name)])),
  ...(!isPackaged && { PATH: `${join(root, 'build/pinned')}:${process.env['PATH']}` }),
  // These would replace the shipped runtime, or change its settings.
  KARST_ADDON: undefined, KARST_NODE: undefined, KARST_FAST_START: undefined, NODE_OPTIONS: undefined,
})

/** @param {Row} row @param {string} root @param {number} log @param {number} limitMinutes @returns {Promise<string | undefined>} why it failed */
async function execute(row, root, log, limitMinutes) {
  const mark = `${markOf(root)}${randomUUID()}`
  // Both are detached, so a signal to the runner's group reaches neither, and cannot be recorded as a failure of the row.
  const guard = spawn(process.execPath, [fileURLToPath(new URL('guard.mjs', import.meta.url)), mark], { detached: true, stdio: ['pipe', log, log] })
  const guardExit = once(guard, 'exit')
  const env = { ...environmentOf(row, root), [markVariable]: mark }
  const child = spawn('sh', ['-c', row.command], { cwd: root, env, detached: true, stdio: ['ignore', log, log] })
  const limit = AbortSignal.timeout(Math.ceil(limitMinutes * 60_000))
  try {
    const [code, signal] = await once(child, 'exit', { signal: limit })
    return code === 0 ? undefined : signal ?? `exit code ${code}`
  } catch (error) {
    if (!limit.aborted) throw error
    return `no result in ${limitMinutes} minutes`
  } finally {
    await endMarked(mark)
    guard.stdin?.end()
    await guardExit
  }
}

/**
 * @param {Row} row
 * @param {{ root: string, commit: string, spareMinutes?: number | undefined }} options  `spareMinutes` is added to the time limit
 * @returns {Promise<import('./results.mjs').Outcome>}
 */
export async function runRow(row, { root, commit, spareMinutes = buildMinutes }) {
  const data = join(root, dataFolder)
  const removeData = () => { rmSync(data, { recursive: true, force: true }) }
  removeData()
  mkdirSync(data, { recursive: true })
  const missing = missingFor(row, data)
  if (missing.length > 0) return { result: 'not run', reason: `needs ${missing.join(', ')}` }
  // The log is appended to, so that a repeat keeps the output of a failure.
  const log = openSync(join(root, logOf(row)), 'a')
  try {
    writeSync(log, `# ${new Date().toISOString()}, commit ${commit}: ${row.command}\n`)
    const startMs = performance.now()
    const reason = await execute(row, root, log, limitPerEstimate * row.minutes + spareMinutes)
    const seconds = Math.round((performance.now() - startMs) / 1_000)
    return reason === undefined ? { result: 'passed', seconds } : { result: 'failed', reason, seconds }
  } finally {
    closeSync(log)
    removeData()
  }
}
