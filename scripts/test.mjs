#!/usr/bin/env node
// Runs the built test files (dist/test/**/*.test.js) with plain node, in groups that share a process, and reads their TAP.
// tap is used as a library: its own runner costs ten times as much a file.
//   npm test                      the quick tier (test/costs.txt, test/tiers.txt)
//   npm test -- --rest            what `npm run test:all` adds to it
//   npm test -- --all             both: everything but *.long.test.js
//   npm test -- store/split       files of any tier whose path contains the text
//   npm test -- --shipped-node    on the Node and the RocksDB of the packages
//   npm test -- raft --rewrite    other flags reach the test file
//   npm test -- --failed          the files that failed when they last ran; --quick or --rest limits them to a tier
//   npm test -- --alone           each file in a process of its own
//   npm test -- --all --record    write the CPU time of the files that pass to test/costs.txt
import { spawn, spawnSync } from 'node:child_process'
import { tmpdir } from 'node:os'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { Parser } from 'tap-parser'
import { pinnedNode, requiredNode } from './install/pinned-node.mjs'
import { SetupError } from './install/setup-error.mjs'
import { nodeAt } from './package/node-runtime.mjs'
import { shippedRuntime } from './package/shipped-runtime.mjs'
import { endOf } from './testing/child-end.mjs'
import { expectedMs, failedLastTime, recordFailure, recordPass, recordTime } from './testing/earlier-runs.mjs'
import { groupTests } from './testing/groups.mjs'
import { machineQueue, remoteQueue } from './testing/job-queue.mjs'
import { buildStartupSnapshot, testEnvironment, testFlags } from './testing/node-tuning.mjs'
import { toSourcePlaces } from './testing/source-places.mjs'
import { hideExtraTools, recordCosts, recordedCosts, tierOf, tierRules } from './testing/tiers.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const isLong = process.env.KARST_TEST_LONG === '1'
/** For what hangs. A machine that does much else may need ten times what an idle one does. */
const fileMsMax = isLong ? 3_600_000 : 1_200_000
const words = process.argv.slice(2).filter(text => !text.startsWith('--'))
const flags = process.argv.slice(2).filter(text => text.startsWith('--'))
const isRerun = flags.includes('--failed')
const runsWholeFiles = !flags.some(flag => flag.startsWith('--test='))
const tiersByFlag = { '--all': ['quick', 'rest'], '--rest': ['rest'], '--quick': ['quick'], '--failed': ['quick', 'rest', 'long'] }
const tiers = isLong ? ['quick', 'rest', 'long'] : Object.entries(tiersByFlag).find(([flag]) => flags.includes(flag))?.[1] ?? ['quick']
const isQuickRun = words.length === 0 && !tiers.includes('rest')

/** The Node of the test processes. Its executable chooses the addon (install/pinned-node.mjs), and all else is the same build. */
function chooseNode() {
  try {
    return flags.includes('--shipped-node') ? shippedRuntime() : nodeAt(requiredNode() ?? process.execPath)
  } catch (error) {
    if (!(error instanceof SetupError)) throw error
    console.error(error.message)
    process.exit(1)
  }
}

const node = chooseNode()

function testFiles(folder) {
  return readdirSync(folder, { withFileTypes: true }).flatMap(entry => {
    const path = join(folder, entry.name)
    if (entry.isDirectory()) return testFiles(path)
    return entry.name.endsWith('.test.js') ? [path] : []
  })
}

/** Name, place and difference: the assertion may lie far above the end of the output, which is all that is shown of it. */
function describe({ name, diag }, path) {
  const place = diag?.at === undefined ? '' : ` (${diag.at.fileName}:${diag.at.lineNumber}:${diag.at.columnNumber})`
  const diff = typeof diag?.diff === 'string' ? diag.diff.trimEnd().split('\n').slice(0, 20) : []
  return [[...path, name].filter(Boolean).join(' › ') + place, ...diff].join('\n        ')
}

/** Leaf assertions only: a subtest's own summary line is not counted twice. */
function count(parser, totals, path) {
  parser.on('child', child => count(child, totals, [...path, child.name]))
  parser.on('assert', result => {
    if (result.todo || result.skip) totals.skipped++
    else if (result.ok) totals.passed += result.name === 'the end of the file' ? 0 : 1
    else {
      totals.failed++
      totals.failures.push(describe(result, path))
    }
  })
}

/** Runs files in one process. Calls `report` as each ends. Resolves with those that it did not reach, because the process died. */
function runGroup(group, report) {
  return new Promise(resolve => {
    const waiting = [...group]
    const fresh = () => ({ passed: 0, failed: 0, skipped: 0, failures: [], output: '' })
    const totals = fresh()
    const parser = new Parser()
    count(parser, totals, [])
    const temporary = mkdtempSync(join(tmpdir(), 'karst-test-'))
    // Programs that the tests start through PATH, such as bin/karst.mjs, get the same Node.
    const [programs, usedTools] = [join(temporary, 'path'), join(temporary, 'used-tools')]
    mkdirSync(programs)
    symlinkSync(node.path, join(programs, 'node'))
    if (isQuickRun) hideExtraTools(programs, usedTools)
    const env = { ...environment, PATH: `${programs}:${process.env.PATH}`, TMPDIR: temporary, HOME: temporary, TAP_TIMEOUT: String(fileMsMax / 1_000) }
    const child = spawn(node.path, [...testFlags(node.version), join(root, 'dist/test/run-together.js'), ...group, ...flags],
      { cwd: root, env, stdio: ['ignore', 'pipe', 'pipe'] })
    const timer = setTimeout(() => child.kill('SIGKILL'), fileMsMax)
    let hasFailed = false
    const finish = (file, times) => {
      if (existsSync(usedTools)) {
        const tools = new Set(readFileSync(usedTools, 'utf8').trim().split('\n'))
        rmSync(usedTools)
        totals.failed++
        totals.failures.unshift(`it runs ${[...tools].join(' and ')}, which \`npm test\` must not need: list the file in test/tiers.txt`)
      }
      hasFailed ||= totals.failed > 0
      report(file, { ...totals, times })
      Object.assign(totals, fresh())
      timer.refresh()
    }
    parser.on('comment', line => {
      const [, times] = /^# file done: (.*)/.exec(line) ?? []
      if (times !== undefined) finish(waiting.shift(), times)
    })
    const take = line => { if (totals.output.length < 4e6) totals.output += `${line}\n` }
    createInterface(child.stdout).on('line', line => { take(line); parser.write(`${line}\n`) })
    createInterface(child.stderr).on('line', take)
    void endOf(child).then(({ code, signal }) => {
      clearTimeout(timer)
      parser.end()
      rmSync(temporary, { recursive: true, force: true })
      if (waiting.length > 0 || totals.failed > 0 || (code !== 0 && !hasFailed)) {
        totals.failed++
        totals.failures.push(`${signal ? `ended by ${signal}` : `exit code ${code}`} ${waiting.length > 0 ? 'before the file was done' : 'after the last file'}`)
        report(waiting.shift() ?? group.at(-1), { ...totals, times: '' })
      }
      resolve(waiting)
    })
  })
}

const all = testFiles(join(root, 'dist/test')).sort()
const [rules, costs] = [tierRules(), recordedCosts()]
const measured = new Map()
const nameOf = file => relative(join(root, 'dist/test'), file).replace(/\.test\.js$/, '')
const files = all.filter(file => words.length > 0 ? words.some(word => relative(join(root, 'dist'), file).includes(word))
  : tiers.includes(tierOf(nameOf(file), rules, costs))).filter(file => !isRerun || failedLastTime(nameOf(file)))
if (files.length === 0 && !isRerun) {
  console.error(`no test file matches ${words.join(' ')}`)
  process.exit(1)
}
// Before any test runs, which an installation would stall. If it fails it says why, and only the tests that need the tool fail.
for (const [ending, flag] of [['.browser.test.js', '--browser'], ['/flatbuffers.test.js', '--flatc']]) {
  if (files.some(file => file.endsWith(ending))) spawnSync(process.execPath, [join(root, 'scripts/bootstrap.mjs'), flag], { stdio: 'inherit' })
}
const environment = testEnvironment(node.path === process.execPath ? undefined : buildStartupSnapshot(node))
// The build wrote the command's code cache only for its own Node, and the tests start that command thousands of times.
// V8 accepts the cache only in a process that has started from the same snapshot. Its functions have no counters for coverage.
if (node.path !== process.execPath && process.env.NODE_V8_COVERAGE === undefined) {
  spawnSync(node.path, ['--input-type=module', '-e', `import { checkoutCache, writeCodeCache } from '#scripts/install/bundle-loader.mjs'
    writeCodeCache(checkoutCache)`], { cwd: root, env: environment, stdio: 'inherit' })
}
console.log(`${files.length} of ${all.length} test files, on Node ${node.version}${node.path === pinnedNode() ? ' and the pinned RocksDB' : ''}`)
const total = { passed: 0, failed: 0 }
const groups = flags.includes('--alone') ? files.map(file => [file]) : groupTests(join(root, 'dist/test'), files)
const failures = []
function report(file, result) {
  const name = relative(join(root, 'dist'), file).replace(/\.js$/, '')
  total.passed += result.passed
  total.failed += result.failed
  console.log(`${result.failed === 0 ? '✓' : '✗'} ${name}  ${result.passed} passed${result.failed ? `, ${result.failed} failed` : ''}  ${result.times}`)
  if (result.failed === 0 && runsWholeFiles) {
    recordPass(nameOf(file))
    measured.set(nameOf(file), Number(/(\d+) ms CPU/.exec(result.times)?.[1] ?? 0) / 1_000)
    // A file that runs alone takes another time than in a whole tier.
    if (words.length === 0 && !isRerun && !isLong) recordTime(nameOf(file), parseInt(result.times))
  }
  if (result.failed > 0) {
    recordFailure(nameOf(file))
    failures.push(toSourcePlaces(root, `${name}: ${result.failures[0]}`))
    const lines = [...result.failures.slice(0, 20).map(text => `✗ ${text}`), ...result.output.split('\n').slice(-120)]
    console.log(toSourcePlaces(root, lines.map(line => `    ${line}`).join('\n')))
  }
}
const queue = process.env.KARST_JOB_QUEUE ? remoteQueue(process.env.KARST_JOB_QUEUE) : machineQueue()
const groupMs = group => group.map(nameOf).reduce((sum, name) => sum + expectedMs(name, tierOf(name, rules, costs)), 0)
await Promise.all(groups.sort((left, right) => groupMs(right) - groupMs(left)).map(group => queue.run(groupMs(group), async () => {
  while (group.length > 0) group = await runGroup(group, report)
})))
if (flags.includes('--record')) recordCosts(new Map([...costs, ...measured].filter(([name]) => all.some(file => nameOf(file) === name))))
for (const failure of failures) console.log(`failed: ${failure}`)
console.log(`${total.passed} passed, ${total.failed} failed`)
process.exit(total.failed === 0 ? 0 : 1)
