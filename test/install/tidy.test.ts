/** The rules of `npm run tidy` and ESLint's rules for `Env` and sizes, on code that breaks each of them. */
import { spawnSync } from 'node:child_process'
import { globSync, mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { ESLint } from 'eslint'
import t from 'tap'
import { packageRoot } from '#package'
import { checkImports } from '#scripts/lint/imports.mjs'

// The built test is in dist/, so a relative import would not find this file.
const { moduleRules, modules, storeLayers } = (await import(join(packageRoot, '.dependency-cruiser.mjs'))) as {
  moduleRules: (table: Record<string, string>) => unknown
  modules: Record<string, string>
  storeLayers: readonly string[]
}

type Files = Readonly<Record<string, string>>

function checkout(files: Files) {
  const root = mkdtempDisposableSync(join(tmpdir(), 'karst-tidy-'))
  for (const folder of ['src', 'bench']) mkdirSync(join(root.path, folder))
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root.path, path)), { recursive: true })
    writeFileSync(join(root.path, path), text)
  }
  return root
}

async function violations(files: Files): Promise<string[]> {
  using root = checkout(files)
  return (await checkImports(root.path)).sort()
}

t.test('a module imports only what its row lists, also with types, `import()` and from generated files', async t => {
  const files = {
    'src/mvcc/allowed.ts': "import '../engine/api.js'\nimport '../common/x.js'",
    'src/mvcc/plain.ts': "import '../engine/x.js'",
    'src/mvcc/type.ts': "import type { X } from '../engine/x.js'",
    'src/mvcc/lazy.ts': "export const load = () => import('../engine/x.js')",
    'src/mvcc/generated/x.ts': "export * from '../../engine/x.js'",
    'src/server/x.ts': "import '../engine/x.js'\nimport '../cli/x.js'",
    'src/new/x.ts': "import '../engine/x.js'",
    'src/engine/api.ts': '',
    'src/engine/x.ts': '',
    'src/common/x.ts': '',
    'src/cli/x.ts': '',
  }
  t.strictSame(await violations(files), [
    'imports-of-mvcc: src/mvcc/generated/x.ts → src/engine/x.ts',
    'imports-of-mvcc: src/mvcc/lazy.ts → src/engine/x.ts',
    'imports-of-mvcc: src/mvcc/plain.ts → src/engine/x.ts',
    'imports-of-mvcc: src/mvcc/type.ts → src/engine/x.ts',
    'imports-of-server: src/server/x.ts → src/cli/x.ts',
    'unlisted-module: src/new/x.ts → src/engine/x.ts',
  ])
})

t.test('a table that allows a cycle of modules fails before any import uses it', async t => {
  t.throws(() => moduleRules({ a: 'b/api', b: '*' }), { message: /^the row of a names b\/api, which is not above it/ })
})

t.test('the rules name the modules and the layers that exist', async t => {
  const folders = (parent: string): string[] => globSync('*/', { cwd: join(packageRoot, parent) }).sort()
  t.strictSame(Object.keys(modules).sort(), folders('src'))
  t.strictSame(storeLayers.flatMap(layer => layer.split(' ')).sort(), folders('src/store'))
})

t.test('files form no cycle, not even of types', async t => {
  const files = {
    'src/raft/a.ts': "import './b.js'",
    'src/raft/b.ts': "import type { A } from './a.js'",
    'bench/a.ts': "import './b.js'",
    'bench/b.ts': "await import('./a.js')",
  }
  t.strictSame(await violations(files), [
    'file-cycle: bench/a.ts → bench/b.ts → bench/a.ts',
    'file-cycle: src/raft/a.ts → src/raft/b.ts → src/raft/a.ts',
  ])
})

t.test('the folders of server form no cycle, although no file is in one', async t => {
  const files = {
    'src/server/a/x.ts': "import '../b/deep/y.js'",
    'src/server/a/y.ts': '',
    'src/server/b/deep/y.ts': '',
    'src/server/b/x.ts': "import '../c.js'",
    'src/server/c.ts': "import './a/y.js'",
  }
  t.strictSame(await violations(files), [
    'folder-cycle: src/server/a/x.ts imports b, src/server/b/x.ts imports c, src/server/c.ts imports a',
  ])
})

t.test('a folder of the store imports only from lower layers', async t => {
  const files = {
    'src/store/wiring/allowed.ts': "import '../loop/x.js'\nimport '../config.js'\nimport './x.js'",
    'src/store/read/x.ts': "import '../write/x.js'",
    'src/store/replica/deep/x.ts': "import type { X } from '../../loop/x.js'",
    'src/store/new/x.ts': "import '../config.js'",
    'src/store/api.ts': "import './loop/x.js'",
    'src/store/config.ts': '',
    'src/store/loop/x.ts': '',
    'src/store/wiring/x.ts': '',
    'src/store/write/x.ts': '',
  }
  t.strictSame(await violations(files), [
    'store-layers: src/store/api.ts → src/store/loop/x.ts',
    'store-layers: src/store/read/x.ts → src/store/write/x.ts',
    'store-layers: src/store/replica/deep/x.ts → src/store/loop/x.ts',
    'unlisted-store-layer: src/store/new/x.ts → src/store/config.ts',
  ])
})

t.test('only cli imports from outside src, bench imports no test, and a relative import has its extension', async t => {
  const files = {
    'src/cli/x.ts': "import '../../bench/y.js'",
    'src/raft/x.ts': "import '../../bench/y.js'\nimport './y'",
    'src/raft/y.ts': '',
    'bench/x.ts': "import '../test/x.js'",
    'bench/y.ts': '',
    'test/x.ts': '',
  }
  t.strictSame(await violations(files), [
    'bench-imports-test: bench/x.ts → test/x.ts',
    'outside-src: src/raft/x.ts → bench/y.ts',
    'unresolved: src/raft/x.ts → ./y',
  ])
})

t.test('the command also checks READMEs and C++, and fails', async t => {
  using root = checkout({
    'src/raft/x.ts': "import './y.js'\n// a planted bug\nif (hasInjectedBug) skip()",
    'src/meta/README.md': '\n'.repeat(80),
    'native/long.h': '\n'.repeat(501),
    'native/engine/scan.cc': 'db->NewIterator(options);',
    'native/engine/checked_iterator.cc': 'db->NewIterator(options);',
  })
  const script = join(packageRoot, 'scripts/tidy.mjs')
  const { status, stdout } = spawnSync(process.execPath, [script, root.path], { encoding: 'utf8' })
  t.equal(status, 1)
  t.strictSame(
    // The script also checks the injected bugs of its own checkout.
    stdout.split('\n').filter(line => /^(unresolved|src|native)/.test(line)),
    [
      'unresolved: src/raft/x.ts → ./y.js',
      'src/raft: a module needs a README.md',
      'src/meta/README.md: 80 lines, but the limit is 79',
      'native/long.h: 501 lines, but the limit is 500',
      'native/engine/scan.cc:1: use NewCheckedIterator',
      'src/raft/x.ts:2: injected bugs belong in test/injected-bugs',
      'src/raft/x.ts:3: injected bugs belong in test/injected-bugs',
    ],
  )
})

const eslint = new ESLint({
  cwd: packageRoot,
  overrideConfig: { languageOptions: { parserOptions: { project: false } } },
  ruleFilter: ({ ruleId }) => /^(max-|no-restricted-)/.test(ruleId),
})

/** @returns those of the programs that ESLint refuses in that file */
async function refused(filePath: string, programs: readonly string[]): Promise<string[]> {
  const results = await Promise.all(programs.map(text => eslint.lintText(text, { filePath })))
  const fatal = results.flatMap(([result]) => result!.messages).find(({ fatal }) => fatal)
  if (fatal !== undefined) throw new Error(fatal.message)
  return programs.filter((_, at) => results[at]![0]!.errorCount > 0)
}

t.test('code that the simulator runs takes time, randomness and I/O from Env', async t => {
  const system = [
    ...['Date.now()', 'new Date()', 'Temporal.Now', 'performance.now()', 'Math.random()', 'crypto.randomUUID()'],
    ...['setTimeout(f)', 'globalThis.setInterval(f)', 'queueMicrotask(f)', 'process.env.A', 'process.exit()'],
    ...['new WeakRef(a)', 'a.localeCompare(b)', 'new Intl.Collator()'],
    ...["import 'node:fs'", "import '../runtime/x.js'", "import '../common/real-time.js'"],
  ]
  const impure = ['async function f() {}', 'await a', 'let a: Promise<void>', "import 'node:buffer'"]
  const date = 'new Date(ms)'
  const all = [...system, date, ...impure, 'env.now() // not Date.now()']
  t.strictSame(await refused('src/server/x.ts', all), [])
  t.strictSame(await refused('src/client/table/values.ts', all), system)
  t.strictSame(await refused('src/client/x.ts', all), [...system, date])
  t.strictSame(await refused('src/raft/x.ts', all), [...system, date, ...impure])
})

t.test('files, functions and lines have a limit', async t => {
  const file = (lines: number): string => 'f()\n'.repeat(lines)
  const func = (lines: number): string => `function f() {\n${file(lines - 2)}}`
  const line = (length: number): string => '/'.repeat(length)
  const sizes = [file(750), file(751), func(105), func(106), line(140), line(141), line(160), line(161)]
  t.strictSame(await refused('src/cli/x.ts', sizes), [file(751), func(106), line(141), line(160), line(161)])
  t.strictSame(await refused('bench/x.ts', sizes), [line(161)])
})
