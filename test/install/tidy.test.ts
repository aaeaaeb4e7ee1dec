// `npm run tidy` on small checkouts, each with one kind of forbidden import.
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'

const script = fileURLToPath(new URL('../../../scripts/tidy.mjs', import.meta.url))

/** @returns the exit status, and the findings */
function tidy(rows: Record<string, string>, files: Record<string, string>) {
  const root = mkdtempSync(join(tmpdir(), 'karst-tidy-'))
  try {
    const table = Object.entries({ 'common, a, b, c, d, e, f, g': 'nothing', ...rows })
    writeFileSync(join(root, 'ARCHITECTURE.md'), table.map(([name, rule]) => `| ${name} | ${rule} |\n`).join(''))
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(root, 'src', path)), { recursive: true })
      writeFileSync(join(root, 'src', path), text)
      writeFileSync(join(root, 'src', path.split('/')[0]!, 'README.md'), '', { flag: 'a' })
    }
    const { status, stdout } = spawnSync(process.execPath, [script, root], { encoding: 'utf8' })
    // The script also checks the injected bugs of its own checkout.
    return { status, findings: stdout.split('\n').filter(line => /^(src\/|ARCHITECTURE)/.test(line)) }
  } finally {
    rmSync(root, { recursive: true })
  }
}

t.test('imports that point down pass, also by two paths', async t => {
  const files = { 'a/x.ts': "import '../b/x.js'\nimport '../c/x.js'", 'b/x.ts': "import '../c/x.js'", 'c/x.ts': '' }
  t.same(tidy({ a: 'anything', b: 'c/x' }, files).findings, [])
})

t.test('modules that import each other fail, although the table allows it and no file is in a cycle', async t => {
  const files = {
    'a/x.ts': "import '../b/y.js'",
    'a/y.ts': '',
    'b/x.ts': "import type { Y } from '../a/y.js'",
    'b/y.ts': '',
  }
  t.same(tidy({ a: 'b', b: 'a/y' }, files), {
    status: 1,
    findings: [
      'ARCHITECTURE.md:1  the import table allows a cycle of modules: a → b → a',
      'src/a/x.ts:1  a cycle of modules: a → b → a, through the imports of a/x.ts, b/x.ts',
    ],
  })
})

t.test('folders of server that import each other fail', async t => {
  const files = {
    'server/a/x.ts': "import '../b/y.js'",
    'server/a/y.ts': '',
    'server/b/x.ts': "import '../a/y.js'",
    'server/b/y.ts': '',
  }
  t.same(tidy({ server: 'nothing' }, files).findings, [
    "src/server/a/x.ts:1  a cycle of server's folders: a → b → a, through the imports of a/x.ts, b/x.ts",
  ])
})

t.test('a folder imports only from the layers that its README draws below it', async t => {
  const files = {
    'a/README.md': '## Layers\n\n```\n top/ gone/  a remark on low/\n left/ right/\n low/\n *.ts\n```\n',
    'a/top/x.ts': "import '../low/x.js'\nimport '../api.js'\nimport '../../common/x.js'",
    'a/left/x.ts': "import '../right/x.js'",
    'a/right/x.ts': '',
    'a/low/x.ts': '',
    'a/low/deep/x.ts': "import '../x.js'\nimport type { X } from '../../top/x.js'",
    'a/new/x.ts': '',
    'a/api.ts': "import './low/x.js'",
  }
  const reason = "which is not in a lower layer: see the module's README.md"
  t.same(tidy({}, files).findings, [
    'src/a/README.md:1  the layers name gone/, which does not exist',
    `src/a/api.ts:1  *.ts may not import from low/, ${reason}`,
    `src/a/left/x.ts:1  left/ may not import from right/, ${reason}`,
    `src/a/low/deep/x.ts:1  low/ may not import from top/, ${reason}`,
    'src/a/README.md:1  new/ is missing from the layers',
  ])
})

t.test('simulated code may not import runtime, although its module may', async t => {
  const files = {
    'client/x.ts': "import '../runtime/x.js'",
    'client/connect/x.ts': "import '../../runtime/x.js'",
    'runtime/x.ts': '',
  }
  t.same(tidy({ client: 'runtime' }, files).findings, ['src/client/x.ts:1  runtime/x.js outside Env'])
})

t.test('a table that allows a cycle fails before any import uses it', async t => {
  const rows = { a: 'b/api', b: 'anything but a', c: 'a', d: 'nothing', common: 'd' }
  t.same(tidy(rows, { 'a/x.ts': '' }).findings, [
    'ARCHITECTURE.md:1  the import table allows a cycle of modules: common → d → common',
    'ARCHITECTURE.md:1  the import table allows a cycle of modules: a → b → c → a',
  ])
})

t.test('dynamic imports and generated files count', async t => {
  const files = {
    'a/x.ts': "import '../b/x.js'",
    'b/x.ts': "export const load = () => import('../c/generated/x.js')",
    'c/generated/x.ts': "export * from '../../a/x.js'",
  }
  t.same(tidy({ a: 'b' }, files).findings, [
    'src/a/x.ts:1  a cycle of modules: a → b → c → a, through the imports of a/x.ts, b/x.ts, c/generated/x.ts',
  ])
})
