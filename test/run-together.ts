/**
 * Runs the given test files one after the other in this process, so that they share loaded modules and optimized code.
 *
 * Two flags show whether a file's top-level tests are independent. `--test=TEXT` runs only those whose name contains the text, and
 * `--reverse` runs the last one first. With either, the file is loaded to its end before its first test starts.
 */
import { mkdtempSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { t } from './untracked-tap.js'
import './whole-lists.js'

/** Of this process and of the children that it has waited for. */
function cpuMs(): number {
  const stat = readFileSync('/proc/self/stat', 'utf8')
  return (
    10 *
    stat
      .slice(stat.lastIndexOf(')') + 2)
      .split(' ')
      .slice(11, 15)
      .reduce((sum, ticks) => sum + Number(ticks), 0)
  )
}

// A file's top-level teardown runs when that file is done, and not when the process ends.
const teardowns: (() => unknown)[] = []
t.teardown = t.after = (run: () => unknown) => {
  teardowns.push(run)
}

const wanted = process.argv.find(word => word.startsWith('--test='))?.slice('--test='.length)
const isReversed = process.argv.includes('--reverse')
const runTest = t.test.bind(t)
const collected: Parameters<typeof runTest>[] = []
if (wanted !== undefined || isReversed)
  t.test = ((...args: Parameters<typeof runTest>) => {
    if (String(args[0]).includes(wanted ?? '')) collected.push(args)
    return Promise.resolve(null)
  }) as typeof t.test

const failure = (step: string) => (error: unknown) =>
  runTest(step, () => {
    throw error
  })

let startMs = 0
let startCpuMs = 0
for (const file of process.argv.slice(2).filter(word => !word.startsWith('--'))) {
  const before = t.counts.total
  t.setTimeout(1_000 * Number(process.env['TAP_TIMEOUT']))
  // tap would name this folder after the whole command line.
  t.testdirName = mkdtempSync(join(tmpdir(), 'testdir-'))
  await import(pathToFileURL(file).href).catch(failure('loading the file'))
  if (isReversed) collected.reverse()
  for (const args of collected.splice(0)) void runTest(...args)
  // Subtests run in order, so this one waits for those of the file.
  await runTest('the end of the file', async check => {
    if (t.counts.total === before)
      check.fail(
        wanted === undefined ? 'the file ran no test' : `no top-level test of this file has "${wanted}" in its name`,
      )
  })
  for (const run of teardowns.splice(0).reverse()) await Promise.resolve().then(run).catch(failure('the teardown'))
  const ms = performance.now()
  const cpu = process.platform === 'linux' ? cpuMs() : 0
  // scripts/test.mjs reads this line.
  t.comment(`file done: ${Math.round(ms - startMs)} ms, ${cpu - startCpuMs} ms CPU`)
  ;[startMs, startCpuMs] = [ms, cpu]
}
