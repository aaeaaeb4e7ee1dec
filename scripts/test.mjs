#!/usr/bin/env node
// Runs the built test files (dist/test/**/*.test.js) with plain node, three at a time, and reads their TAP.
// tap is used as a library: its own runner costs ten times as much a file.
//   npm test                      everything
//   npm test -- store/split       files whose path contains the text
//   npm test -- raft --rewrite    other flags reach the test file
import { spawn, spawnSync } from 'node:child_process'
import { availableParallelism, tmpdir } from 'node:os'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Parser } from 'tap-parser'
import { groupTests } from './testing/groups.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
/** For what hangs. A machine that does much else may need ten times what an idle one does. */
const fileMsMax = 1_200_000
const words = process.argv.slice(2).filter(text => !text.startsWith('--'))
const flags = process.argv.slice(2).filter(text => text.startsWith('--'))

// Node parses these certificates at every start, for 80 ms. The tests start thousands of processes, and connect only to loopback.
const inherited = { ...process.env, NODE_EXTRA_CA_CERTS: undefined }

function testFiles(folder) {
  return readdirSync(folder, { withFileTypes: true }).flatMap(entry => {
    const path = join(folder, entry.name)
    if (entry.isDirectory()) return testFiles(path)
    return entry.name.endsWith('.test.js') ? [path] : []
  })
}

/** Name, place and difference: the assertion may lie far above the end of the output, which is all that is shown of it. */
function describe({ name, diag }, path) {
  const place = diag?.at === undefined ? '' : ` (${diag.at.fileName}:${diag.at.lineNumber})`
  const diff = typeof diag?.diff === 'string' ? diag.diff.trimEnd().split('\n').slice(0, 20) : []
  return [[...path, name].filter(Boolean).join(' › ') + place, ...diff].join('\n        ')
}

/** Leaf assertions only: a subtest's own summary line is not counted twice. */
function count(parser, totals, path) {
  parser.on('child', child => count(child, totals, [...path, child.name]))
  parser.on('assert', result => {
    if (result.todo || result.skip) totals.skipped++
    else if (result.ok) totals.passed++
    else {
      totals.failed++
      totals.failures.push(describe(result, path))
    }
  })
}

function runFile(group) {
  const program = group.length === 1 ? group : [join(root, 'dist/test/run-together.js'), ...group]
  return new Promise(resolve => {
    const totals = { passed: 0, failed: 0, skipped: 0, failures: [] }
    const parser = new Parser()
    count(parser, totals, [])
    let output = ''
    const started = performance.now()
    const temporary = mkdtempSync(join(tmpdir(), 'karst-test-'))
    const child = spawn(process.execPath, ['--enable-source-maps', '--max-semi-space-size=32', '--min-semi-space-size=16', ...program, ...flags],
      { cwd: root, env: { ...inherited, TMPDIR: temporary, HOME: temporary, TAP_TIMEOUT: String(fileMsMax / 1_000) }, stdio: ['ignore', 'pipe', 'pipe'] })
    const timer = setTimeout(() => child.kill('SIGKILL'), fileMsMax)
    const take = chunk => { if (output.length < 4e6) output += chunk }
    child.stdout.on('data', chunk => { take(chunk); parser.write(chunk) })
    child.stderr.on('data', take)
    child.on('close', (code, signal) => {
      clearTimeout(timer)
      parser.end()
      rmSync(temporary, { recursive: true, force: true })
      if (code !== 0 && totals.failed === 0) {
        totals.failed++
        totals.failures.push(signal ? `ended by ${signal}` : `exit code ${code}`)
      }
      if (totals.passed + totals.failed === 0) {
        totals.failed++
        totals.failures.push('the file ran no test')
      }
      resolve({ ...totals, output, ms: Math.round(performance.now() - started) })
    })
  })
}

const all = testFiles(join(root, 'dist/test')).sort()
const files = all.filter(file => words.length === 0 || words.some(word => relative(join(root, 'dist'), file).includes(word)))
if (files.length === 0) {
  console.error(`no test file matches ${words.join(' ')}`)
  process.exit(1)
}
// Before any test runs, which an installation would stall. If it fails it says why, and only the browser's tests fail.
if (files.some(file => file.endsWith('.browser.test.js'))) {
  spawnSync(process.execPath, [join(root, 'scripts/bootstrap.mjs'), '--browser'], { stdio: 'inherit' })
}
const total = { passed: 0, failed: 0 }
const { slow, quick } = groupTests(join(root, 'dist/test'), files)
const failures = []
async function lane(first, second) {
  for (let group; (group = first.shift() ?? second.shift()) !== undefined;) {
    const name = group.map(file => relative(join(root, 'dist'), file).replace(/\.js$/, '')).join(' ')
    const result = await runFile(group)
    total.passed += result.passed
    total.failed += result.failed
    console.log(`${result.failed === 0 ? '✓' : '✗'} ${name}  ${result.passed} passed${result.failed ? `, ${result.failed} failed` : ''}  ${result.ms} ms`)
    if (result.failed > 0) {
      failures.push(`${name}: ${result.failures[0]}`)
      console.log(result.failures.slice(0, 20).map(text => `    ✗ ${text}`).join('\n'))
      console.log(result.output.split('\n').slice(-120).map(line => `    ${line}`).join('\n'))
    }
  }
}
// One more process than two cores, because the slow files wait much.
await Promise.all([lane(slow, quick), lane(quick, slow), ...availableParallelism() > 1 ? [lane(slow, quick)] : []])
for (const failure of failures) console.log(`failed: ${failure}`)
console.log(`${total.passed} passed, ${total.failed} failed`)
process.exit(total.failed === 0 ? 0 : 1)
