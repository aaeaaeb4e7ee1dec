/** The lint rule that gives each name a declaration of its own. */
import { Linter } from 'eslint'
import t from 'tap'
import tseslint from 'typescript-eslint'
import { splitDeclarations } from '#scripts/lint/split-declarations.mjs'

function fix(code: string): { output: string; left: number } {
  const { output, messages } = new Linter().verifyAndFix(code, {
    languageOptions: { parser: tseslint.parser },
    plugins: { karst: { rules: { split: splitDeclarations } } },
    rules: { 'karst/split': 'error' },
  })
  return { output, left: messages.length }
}

t.test('a list of names with a list of values is split', async t => {
  for (const [code, output] of Object.entries({
    'const [a, b] = [x, y]': 'const a = x\nconst b = y',
    'export let [a, b] = [x, (f(), y)]': 'export let a = x\nexport let b = (f(), y)',
    '{\n  const [a, b] = [x, y]\n  ;[c] = d\n}': '{\n  const a = x\n  const b = y\n  ;[c] = d\n}',
  }))
    t.strictSame(fix(code), { output, left: 0 }, code)
})

t.test('a statement whose meaning could change is allowed', async t => {
  for (const code of [
    '[a, b] = [b, a]',
    'const [a, b] = [x, ...y]',
    'const [a, ...b] = [x, y]',
    'const [a, , b] = [x, y, z]',
    'const [a, b] = [, y]',
    'const [a, b] = [x, y, z()]',
    'const [a, b = 1] = [x, y]',
    'const [[a], b] = [x, x.shift()]',
    'const [a, b]: Pair = [x, y]',
    'const [a, b] = [() => b, y]',
    'for (let [a, b] = [x, y]; ; ) f()',
    'for (const [a, b] of [x, y]) f()',
  ])
    t.strictSame(fix(code), { output: code, left: 0 }, code)
})

t.test('the fix drops no comment', async t => {
  const code = 'const [a, b] = [x, /* why */ y]'
  t.strictSame(fix(code), { output: code, left: 1 })
})
