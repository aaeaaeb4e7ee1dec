/** What `npm test` must contain, and how a file gets its tier. */
import { readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import t from 'tap'
import { recordedCosts, tierOf, tierRules } from '#scripts/testing/tiers.mjs'
import { read, root } from '../docs/markdown.js'

const rules = tierRules()
const costs = recordedCosts()
const names = readdirSync(join(root, 'test'), { recursive: true, encoding: 'utf8' })
  .filter(path => path.endsWith('.test.ts'))
  .map(path => path.slice(0, -'.test.ts'.length))
const quick = names.filter(name => tierOf(name, rules, costs) === 'quick')

t.test('a cheap or new file is quick unless its name or the last line that matches says otherwise', async t => {
  const sample = tierRules('# a comment\n\ne2e/*\n!e2e/stop  # why\n*.browser\nclient/txn.pd\n')
  const seconds = new Map(Object.entries({ 'store/cheap': 1.5, 'store/costly': 1.6, 'e2e/new': 0.1, 'e2e/stop': 9 }))
  const expected = {
    'store/cheap': 'quick',
    'store/costly': 'rest',
    'store/new': 'quick',
    'e2e/new': 'rest',
    'e2e/stop': 'quick',
    'e2e/stop.long': 'long',
    'dashboard/page.browser': 'rest',
    'client/txn.pd': 'rest',
    'client/txn-pd': 'quick',
    'client/txn.pd-more': 'quick',
  }
  t.strictSame(Object.fromEntries(Object.keys(expected).map(name => [name, tierOf(name, sample, seconds)])), expected)
})

t.test('every line of tiers.txt matches a file', async t => {
  t.strictSame(
    rules.filter(({ pattern }) => !names.some(name => pattern.test(name))).map(({ line }) => line),
    [],
  )
})

t.test('npm test covers every module', async t => {
  const imported = quick.flatMap(name =>
    [...read(`test/${name}.test.ts`).matchAll(/^(?:import (?!type ).*|\} )from '(\.[^']+)'/gm)].map(([, path]) =>
      join('test', dirname(name), path!),
    ),
  )
  const modules = readdirSync(join(root, 'src'), { withFileTypes: true }).filter(entry => entry.isDirectory())
  t.ok(modules.some(({ name }) => name === 'raft'))
  for (const { name: module } of modules) {
    // A module without a folder of its own in test/, such as common, is tested by the files that import it.
    const isOwn = (name: string) => name.startsWith(`${module}/`)
    t.ok(names.some(isOwn) ? quick.some(isOwn) : imported.some(path => path.startsWith(`src/${module}/`)), module)
  }
})

t.test('npm test has the files that show the whole product working', async t => {
  for (const [name, what] of [
    ['sim/gateway', 'seeds of the simulator'],
    ['client/txn.fault', 'transactions under faults'],
    ['backup/direct-restore', 'a restore'],
    ['engine/engine-contract', 'the real engine'],
    ['docs/readme-example', "the README's example"],
    ['e2e/kills', 'real processes that lose a store'],
  ] as const) {
    t.ok(quick.includes(name), what)
  }
})
