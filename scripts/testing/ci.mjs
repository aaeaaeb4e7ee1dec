// @ts-check
// Usage: ci.mjs [--failed] <STEPS
// Runs the steps that .ci/run lists, and prints their times and the sum of their counts. That file explains the kinds of step.
import { spawn } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { endOf } from './child-end.mjs'
import { idleMeter, machineQueue, serveQueue } from './job-queue.mjs'

/**
 * @typedef {{ name: string, kind: string, command: string }} Step
 * @typedef {{ name: string, passed: number, failed: number, ms: number }} Result
 */

const kinds = ['first', 'queued', 'tests']
const outcomesPath = 'dist/ci-outcomes.json'
const isRerun = process.argv[2] === '--failed'
if (process.argv.length > (isRerun ? 3 : 2)) {
  console.error('usage: .ci/run [--failed]')
  process.exit(2)
}
const stepSecondsMax = Number(process.env.KARST_CI_STEP_SECONDS ?? 5_400)
if (!Number.isSafeInteger(stepSecondsMax) || stepSecondsMax <= 0) {
  console.error(`KARST_CI_STEP_SECONDS must be a positive integer, but is "${process.env.KARST_CI_STEP_SECONDS}"`)
  process.exit(2)
}

/** @type {Step[]} */
const steps = readFileSync(0, 'utf8').trim().split('\n').map(line => {
  const [, name = '', kind = '', command = ''] = /^(\S+) +(\S+) +(.+)$/.exec(line) ?? []
  if (!kinds.includes(kind)) throw new Error(`a step needs a name, a kind (${kinds.join(', ')}) and a command: ${line}`)
  return { name, kind, command }
})

/** A rerun repeats the whole of a step that has no outcome here. @type {Record<string, 'passed' | 'filesFailed' | undefined>} */
const outcomes = isRerun && existsSync(outcomesPath) ? JSON.parse(readFileSync(outcomesPath, 'utf8')) : {}
/** @type {Result[]} */
const results = []
// Not os.tmpdir(), which may be too long for a socket's path.
const folder = mkdtempSync('/tmp/karst-ci-')
const queuePath = join(folder, 'queue')
/** @type {Set<import('node:child_process').ChildProcess>} */
const running = new Set()
process.on('exit', () => {
  // Ctrl-C does not reach the steps' process groups. `timeout` passes this signal on to its group.
  for (const child of running) child.kill()
  rmSync(folder, { recursive: true, force: true })
})
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1))

/** @param {number} leaderPid */
function killGroup(leaderPid) {
  try {
    process.kill(-leaderPid, 'SIGKILL')
  } catch {
    // The step left no process behind.
  }
}

function saveOutcomes() {
  mkdirSync('dist', { recursive: true })
  writeFileSync(outcomesPath, JSON.stringify(outcomes))
}

/** @param {Step} step */
async function runStep({ name, kind, command }) {
  const startMs = performance.now()
  const words = outcomes[name] === 'filesFailed' ? `${command.includes(' -- ') ? '' : ' -- --quick'} --failed` : ''
  const env = { ...process.env, KARST_JOB_QUEUE: kind === 'tests' ? queuePath : undefined }
  // `timeout` starts a process group, and kills the whole of it at the limit, even if this process has been killed.
  const child = spawn('timeout', ['--signal=KILL', String(stepSecondsMax), 'sh', '-c', command + words], { env, stdio: ['ignore', 'pipe', 'pipe'] })
  running.add(child)
  child.on('exit', () => {
    running.delete(child)
    if (child.pid !== undefined) killGroup(child.pid)
  })
  /** @type {number[]} */
  let counts = []
  for (const stream of [child.stdout, child.stderr]) {
    createInterface(stream).on('line', line => {
      if (kind === 'tests') counts = /^(\d+) passed, (\d+) failed$/.exec(line)?.slice(1).map(Number) ?? counts
      console.log(`[${name}] ${line}`)
    })
  }
  const { code } = await endOf(child)
  const ms = performance.now() - startMs
  if (code !== 0 && ms >= 1_000 * stepSecondsMax) console.log(`[${name}] killed at the limit of ${stepSecondsMax} s, which KARST_CI_STEP_SECONDS sets`)
  const [passed = 0, failed = 0] = counts
  const hasPassed = code === 0 && failed === 0 && (kind !== 'tests' || passed > 0)
  if (hasPassed) outcomes[name] = 'passed'
  else if (failed > 0) outcomes[name] = 'filesFailed'
  else outcomes[name] = undefined
  if (kind === 'tests' && passed + failed === 0) console.log(`[${name}] reported no assertion, so the next run repeats the whole step`)
  saveOutcomes()
  results.push({ name, passed, failed: hasPassed ? 0 : Math.max(failed, 1), ms })
}

/** @param {'passed' | 'failed'} count */
const total = count => results.reduce((sum, result) => sum + result[count], 0)

async function runSteps() {
  for (const step of steps.filter(({ kind }) => kind === 'first')) {
    await runStep(step)
    if (total('failed') > 0) return
  }
  const queue = machineQueue()
  const server = await serveQueue(queue, queuePath)
  await Promise.all(steps.filter(({ name, kind }) => kind !== 'first' && outcomes[name] !== 'passed')
    // With empty caches, these steps are among the longest jobs.
    .map(step => step.kind === 'queued' ? queue.run(Number.MAX_SAFE_INTEGER, () => runStep(step)) : runStep(step)))
  server.close()
}

const idleShare = idleMeter()
saveOutcomes()
await runSteps()
console.log()
for (const { name, failed, ms } of results) console.log(`${failed === 0 ? '✓' : '✗'} ${name}  ${Math.round(ms / 1_000)} s`)
console.log(`${Math.round(performance.now() / 1_000)} s in all, with the processors ${Math.round(100 * idleShare())} % idle`)
if (total('failed') > 0) console.log('`.ci/run --failed` runs only what has not passed')
console.log(`${total('passed')} passed, ${total('failed')} failed`)
process.exitCode = total('failed') === 0 ? 0 : 1
