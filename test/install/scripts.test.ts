/** The npm scripts and the programs behind them. */
import t from 'tap'
import { chooseProgram, programs } from '#scripts/testing/programs.mjs'
import { exists, markdownPages, read } from '../docs/markdown.js'

t.test('only the first argument names a program, and all others are passed on', async t => {
  t.match(chooseProgram('bench', ['expiry', '--seconds', '1']), { path: /expiry/, args: ['--seconds', '1'] })
  for (const given of [[], ['put', '--vs', 'expiry'], ['--help'], ['constructor']]) {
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
