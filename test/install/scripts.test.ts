/** The npm scripts and the programs behind them, and .ci/run with a stand-in for npm. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { chooseProgram, programs } from '#scripts/testing/programs.mjs'
import { exists, markdownPages, read, root } from '../docs/markdown.js'
import { temporaryFolder, writeFiles } from './kit.js'

t.test('only the first argument names a program, and all others are passed on', async t => {
  t.match(chooseProgram('bench', ['micro', '--seconds', '1']), { path: /micro/, args: ['--seconds', '1'] })
  for (const given of [[], ['put', '--vs', 'micro'], ['--help'], ['constructor']]) {
    t.strictSame(chooseProgram('bench', given), {
      path: 'bin/karst.mjs',
      args: ['bench', ...given],
      setUp: ['--runtime'],
    })
  }
  t.strictSame(chooseProgram('test', ['fuzz']), { path: 'scripts/test.mjs', args: ['fuzz'], setUp: [] })
  t.match(chooseProgram('test', ['--fuzz', '--count', '9']), { path: /fuzz-main/, args: ['--count', '9'] })
})

t.test('every program exists, and the manual has its command', async t => {
  const manual = read('test/TOOLS.md') + read('bench/README.md')
  for (const [script, { named }] of Object.entries(programs)) {
    for (const [name, { path }] of Object.entries(named)) {
      t.ok(exists(path), path)
      t.match(manual, new RegExp(`npm (run )?${script} -- ${name}[ \`]`), `${script} ${name}`)
    }
  }
})

t.test('the pages name only scripts that exist', async t => {
  const { scripts } = JSON.parse(read('package.json')) as { scripts: object }
  const unknown = markdownPages().flatMap(page =>
    [...read(page).matchAll(/npm run (?:--silent )?([a-z][\w:-]*)/g)]
      .filter(([, name]) => !Object.hasOwn(scripts, name!))
      .map(([command]) => `${page}: ${command}`),
  )
  t.strictSame(unknown, [])
})

/** @param steps  shell commands that replace the usual outcome of a step */
function runCi(t: Test, steps: Partial<Record<'quick' | 'rest' | 'install' | 'go' | 'check', string>>) {
  const folder = temporaryFolder(t)
  const nothing = '#!/bin/sh\n'
  writeFiles(folder, {
    ...Object.fromEntries(['openssl', 'curl', 'clang-tidy', 'sleep'].map(name => [name, nothing])),
    npm: `#!/bin/sh
      ran() { echo "$1" >>'${folder}/ran'; }
      case "$*" in
        test) ran quick; ${steps.quick ?? "echo '✓ a  1 passed'; echo '10 passed, 0 failed'"};;
        'test -- --rest --shipped-node') ran rest; ${steps.rest ?? "echo '5 passed, 0 failed'"};;
        *'compat -- install tarball'*) ran install; ${steps.install ?? ':'};;
        *'compat -- client-go'*) ran go; ${steps.go ?? ':'};;
        'run check') ${steps.check ?? 'echo checked'};;
        *) exit 99;;
      esac`,
  })
  const { status, stdout } = spawnSync(join(root, '.ci/run'), {
    env: { PATH: `${folder}:${process.env['PATH']}` },
    encoding: 'utf8',
  })
  const ran = readFileSync(join(folder, 'ran'), 'utf8').trim().replaceAll('\n', ' ')
  return [status, stdout.trimEnd().split('\n').at(-1), ran]
}

t.test('.ci/run runs each tier once, sums their counts, and fails if any step does', async t => {
  const all = 'quick rest install go'
  t.strictSame(runCi(t, {}), [0, '15 passed, 0 failed', all])
  t.strictSame(runCi(t, { quick: "echo '8 passed, 2 failed'; exit 1" }), [1, '13 passed, 2 failed', 'quick rest'])
  t.strictSame(runCi(t, { rest: "echo '4 passed, 1 failed'; exit 1" }), [1, '14 passed, 1 failed', 'quick rest'])
  t.strictSame(runCi(t, { rest: 'exit 7' }), [7, '10 passed, 1 failed', 'quick rest'], 'a tier that does not start')
  t.strictSame(runCi(t, { rest: ':' }), [1, '10 passed, 1 failed', 'quick rest'], 'a tier without counts')
  t.strictSame(runCi(t, { install: 'exit 1' }), [1, '15 passed, 0 failed', 'quick rest install'])
  t.strictSame(runCi(t, { go: 'exit 1' }), [1, '15 passed, 0 failed', all])
  t.strictSame(runCi(t, { go: 'exit 3' }), [0, '15 passed, 0 failed', all], 'no Go')
  t.strictSame(runCi(t, { check: 'exit 1' }), [1, '15 passed, 0 failed', all])
})
