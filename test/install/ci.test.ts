/** .ci/run with a stand-in for npm, and the test runner on a checkout with stand-ins for test files. */
import { spawnSync } from 'node:child_process'
import { cpSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { packageRoot } from '#package'
import { waitFor } from '../../src/verify/waiting.js'
import { temporaryFolder, writeFiles } from './kit.js'

function checkout(t: Test) {
  const folder = temporaryFolder(t)
  for (const path of ['.ci', 'scripts', 'package.json'])
    cpSync(join(packageRoot, path), join(folder, path), { recursive: true })
  symlinkSync(join(packageRoot, 'node_modules'), join(folder, 'node_modules'))
  /** @returns the exit code, the last line, and the sorted lines that the stand-ins wrote to the file `ran` */
  const run = (command: string, ...args: string[]) => {
    writeFiles(folder, { ran: '' })
    const env = { PATH: `${folder}:${process.env['PATH']}` }
    const { status, stdout } = spawnSync(command, args, { cwd: folder, env, encoding: 'utf8' })
    const ran = readFileSync(join(folder, 'ran'), 'utf8').trim().split('\n')
    return [status, stdout.trimEnd().split('\n').at(-1), ran.sort().join(' ')]
  }
  return { folder, run }
}

/** Shell commands that replace the usual outcome of a step. */
type Outcomes = Partial<Record<'setUp' | 'basics' | 'checks' | 'install' | 'go' | 'quick' | 'rest', string>>

function ciOf(t: Test) {
  const { folder, run } = checkout(t)
  return (outcomes: Outcomes, ...flags: string[]) => {
    writeFiles(folder, {
      ...Object.fromEntries(['openssl', 'curl', 'clang-tidy-22'].map(name => [name, '#!/bin/sh\n'])),
      npm: `#!/bin/sh
        ran() { echo "$1" >>ran; }
        case "$*" in
          'run bootstrap'*) ${outcomes.setUp ?? ':'};;
          'run check -- types format tidy') ran basics; ${outcomes.basics ?? ':'};;
          'run check -- --except types format tidy') ran checks; ${outcomes.checks ?? ':'};;
          *'compat -- install tarball'*) ran install; ${outcomes.install ?? ':'};;
          *'compat -- client-go'*) ran go; ${outcomes.go ?? "echo '9 passed, 0 failed'"};;
          'run test:uws') ran uws;;
          test) ran quick; ${outcomes.quick ?? "echo '✓ a  1 passed'; echo '10 passed, 0 failed'"};;
          'test -- --quick --failed') ran quick-failed; echo '2 passed, 0 failed';;
          'test -- --rest --shipped-node') ran rest; ${outcomes.rest ?? "echo '5 passed, 0 failed'"};;
          'test -- --rest --shipped-node --failed') ran rest-failed; echo '1 passed, 0 failed';;
          *) exit 99;;
        esac`,
    })
    return run('bash', '.ci/run', ...flags)
  }
}

const all = 'basics checks go install quick rest uws'

t.test('.ci/run runs each step once, sums the counts of the tiers, and fails if any step does', async t => {
  const ci = ciOf(t)
  t.strictSame(ci({}), [0, '15 passed, 0 failed', all])
  t.strictSame(ci({ go: 'exit 3' }), [0, '15 passed, 0 failed', all], 'no Go')
  t.strictSame(ci({ quick: "echo '8 passed, 2 failed'" }), [1, '13 passed, 2 failed', all])
  t.strictSame(ci({ quick: "echo '8 passed, 0 failed'; exit 1" }), [1, '13 passed, 1 failed', all])
  t.strictSame(ci({ rest: ':' }), [1, '10 passed, 1 failed', all], 'a tier without counts')
  t.strictSame(ci({ install: 'exit 3', go: 'exit 1', checks: 'kill -9 $$' }), [1, '15 passed, 3 failed', all])
  t.strictSame(ci({ setUp: 'exit 1' }), [1, '0 passed, 1 failed', ''])
  t.strictSame(ci({}, '--fialed'), [2, '', ''])
})

t.test('.ci/run --failed runs what has not passed', async t => {
  const ci = ciOf(t)
  const someFail = "echo '4 passed, 1 failed'; exit 1"
  t.strictSame(ci({ quick: someFail, rest: 'exit 7', go: 'exit 1' }, '--failed'), [1, '4 passed, 3 failed', all])
  t.strictSame(ci({ rest: someFail }, '--failed'), [1, '6 passed, 1 failed', 'basics go quick-failed rest'])
  t.strictSame(ci({}, '--failed'), [0, '1 passed, 0 failed', 'basics rest-failed'])
  t.strictSame(ci({ basics: 'exit 1' }), [1, '0 passed, 1 failed', 'basics'])
  t.strictSame(ci({}, '--failed'), [0, '15 passed, 0 failed', all], 'the steps that the last run did not reach')
})

function hasExited(pid: unknown): boolean {
  try {
    return readFileSync(`/proc/${Number(pid)}/stat`, 'utf8').includes(') Z ')
  } catch {
    return true
  }
}

t.test('neither a stuck step nor a process that a step leaves behind holds up CI', async t => {
  const { folder, run } = checkout(t)
  const step = (command: string, seconds = '600') => {
    writeFiles(folder, { steps: `one queued ${command}` })
    return run('sh', '-c', `KARST_CI_STEP_SECONDS=${seconds} CI_PID=$$ exec node scripts/testing/ci.mjs <steps`)
  }
  t.strictSame(step("trap '' TERM; sleep 60; echo finished >ran", '1'), [1, '0 passed, 1 failed', ''])
  t.strictSame(step(':', 'soon'), [2, '', ''])
  for (const [ending, code] of Object.entries({ exit: 0, 'kill -INT $CI_PID; wait': 1 })) {
    const [status, , pid] = step(`sleep 300 & echo $! >ran; ${ending}`)
    t.match([status, pid], [code, /^\d+$/])
    await waitFor('the end of the process that was left behind', 60_000, () => hasExited(pid) || undefined)
  }
})

function runnerCheckout(t: Test) {
  const { folder, run } = checkout(t)
  writeFiles(folder, {
    steps: 'quick tests node scripts/test.mjs\nrest tests node scripts/test.mjs -- --rest\n',
    'test/tiers.txt': '',
    'test/costs.txt': 'slow 9.0\n',
    'dist/test/bad.test.js': 'not ok',
    'dist/test/good.test.js': 'ok',
    'dist/test/slow.test.js': 'not ok',
    'dist/test/run-together.js': `import { appendFileSync, readFileSync } from 'node:fs'
      import { basename } from 'node:path'
      appendFileSync('ran', basename(process.argv[2], '.test.js') + '\\n')
      console.log(readFileSync(process.argv[2]) + ' 1\\n1..1\\n# file done: 1 ms')`,
  })
  return { folder, run }
}

t.test('the runner does not wait for a process that holds the output of a finished test', async t => {
  const { folder, run } = runnerCheckout(t)
  writeFiles(folder, {
    'dist/test/run-together.js': `import { execSync } from 'node:child_process'
      execSync('sleep 60 & echo $! >ran', { stdio: 'inherit' })
      console.log('ok 1\\n1..1\\n# file done: 1 ms')`,
  })
  const [status, counts, pid] = run('node', 'scripts/test.mjs', 'good')
  t.strictSame([status, counts], [0, '1 passed, 0 failed'])
  if (t.notOk(hasExited(pid))) process.kill(Number(pid))
})

t.test('only a pass in CI clears a failure in CI', async t => {
  const { folder, run } = runnerCheckout(t)
  const ci = () => run('sh', '-c', 'grep ^rest steps | node scripts/testing/ci.mjs --failed')
  t.strictSame(ci(), [1, '0 passed, 1 failed', 'slow'])
  writeFiles(folder, { 'dist/test/slow.test.js': 'ok' })
  t.strictSame(run('node', 'scripts/test.mjs', 'slow'), [0, '1 passed, 0 failed', 'slow'])
  writeFiles(folder, { 'dist/test/slow.test.js': 'not ok' })
  t.strictSame(ci(), [1, '0 passed, 1 failed', 'slow'])
  rmSync(join(folder, 'dist/failed-tests'), { recursive: true })
  t.strictSame(ci(), [1, '0 passed, 1 failed', ''], 'a rerun without a test fails')
  t.strictSame(ci(), [1, '0 passed, 1 failed', 'slow'], 'and the next one runs the whole tier')
})

t.test("the runner takes slots of CI's queue, and --failed runs a file until the whole of it passes", async t => {
  const { folder, run } = runnerCheckout(t)
  const rerun = (...flags: string[]) => run('node', 'scripts/test.mjs', '--failed', ...flags)
  t.strictSame(run('sh', '-c', 'node scripts/testing/ci.mjs <steps'), [1, '1 passed, 2 failed', 'bad good slow'])
  writeFiles(folder, { 'dist/test/bad.test.js': 'ok' })
  t.strictSame(rerun('--quick', '--test=one'), [0, '1 passed, 0 failed', 'bad'])
  t.strictSame(rerun(), [1, '1 passed, 1 failed', 'bad slow'])
  t.strictSame(rerun('--quick'), [0, '0 passed, 0 failed', ''])
})
