/** A list in an assertion's pattern cannot accept a longer list unnoticed. */
import { ESLint, Linter } from 'eslint'
import t from 'tap'
import { packageRoot } from '#package'

t.test('under the runner, a list in a pattern describes the whole list', async t => {
  const found = { errors: ['locked', 'aborted'], more: true }
  t.notMatch(found, { errors: [] })
  t.notMatch(found, { errors: [/locked/] })
  t.notHas(found, { errors: ['locked'] })
  t.match(found, { errors: [/locked/, /aborted/] })
  t.match(found, { errors: { 0: /locked/ } })
  t.notMatch(found, { errors: { 0: /aborted/ } })
  t.notMatch(found, { errors: { length: 0 } })
  t.notHas(found, { errors: { length: 0 } })
})

t.test('the linter refuses an empty list in a pattern', async t => {
  const config = (await new ESLint({ cwd: packageRoot }).calculateConfigForFile('test/a.test.ts'))!
  const rules = { 'no-restricted-syntax': config.rules!['no-restricted-syntax']! }
  const refused = ['t.match(a, [])', 't.has(a, { b: { c: [] } })', 't.match(a, [1, []])', 't.rejects(a, { b: [] })']
  const allowed = ['t.same(a, [])', 't.match(f(1, { b: [] }), c)', 't.match(a, { b: f([]) })', 't.match(a, [1])']
  t.strictSame(
    [...refused, ...allowed].filter(code => new Linter().verify(code, { rules }).length > 0),
    refused,
  )
})
