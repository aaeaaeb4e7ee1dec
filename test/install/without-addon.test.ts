/** A cluster in memory where the addon cannot be had: what works, and the errors of what does not. */
import { cpSync, existsSync, readdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { packageRoot } from '#package'
import { serve } from '../../bench/harness/cli-service.js'
import { read } from '../docs/markdown.js'
import { runNode, temporaryFolder, writeFiles } from './kit.js'

const sibling = (name: string): string => fileURLToPath(new URL(name, import.meta.url))

t.test("without the addon and /proc, startCluster serves karst's client, and refuses gRPC and dataDir", async t => {
  const dataDir = temporaryFolder(t)
  const args = ['--import', sibling('like-a-mac.js'), sibling('without-addon-main.js'), dataDir]
  const { status, stdout, stderr } = runNode(args, { KARST_ADDON: 'none' })
  t.equal(status, 0, stderr)
  const { onDisk, grpc, warnings, ...results } = JSON.parse(stdout || '{}') as Record<string, unknown>
  t.strictSame(results, {
    keys: { watched: 'queued', isLockExclusive: true },
    queries: {
      notes: [null, 1_200_000, 4],
      byIndex: [
        { id: 2, price: -2 },
        { id: 1, price: 12.5 },
      ],
      groups: [
        { customer: 'ada', orders: 2, spent: 10.5 },
        { customer: 'bob', orders: 1, spent: 7 },
      ],
      withOwnWrites: 3,
    },
    pages: [200, 200, 200, 200, 200, 200],
    afterFailures: ['raw', 'without a store'],
    errors: ['gateway.load-failed', 'gateway.load-failed'],
  })
  t.match(
    warnings,
    [{ name: 'KarstWarning', code: 'KARST_NO_ADDON', message: /not gRPC .* KARST_ADDON=none$/ }],
    'once',
  )
  const refusal = { code: 12, details: /^gRPC needs the storage addon, .* `karst setup`/ }
  t.match(grpc, [refusal, refusal], 'PD and a store')
  t.match(onDisk, /^dataDir of startCluster needs the storage addon\. Leave it out/)
  t.strictSame(readdirSync(dataDir), [])
})

t.test("the tutorial's first program runs with no compiler and no addon", async t => {
  const project = temporaryFolder(t)
  const installed = join(project, 'node_modules/karst')
  const isNeeded = (path: string): boolean => !/\.map$|cli\/bundle$/.test(path)
  for (const path of ['package.json', 'binding.gyp', 'native', 'bin', 'entry', 'scripts/install', 'dist/src']) {
    cpSync(join(packageRoot, path), join(installed, path), { recursive: true, filter: isNeeded })
  }
  symlinkSync(join(packageRoot, 'node_modules'), join(installed, 'node_modules'))
  const env = { PATH: temporaryFolder(t), HOME: project, TMPDIR: temporaryFolder(t) }
  const program = join(installed, 'bin/karst.mjs')
  const playground = serve(t, ['playground', '--in-memory', '--pd-port', '0', '--json'], { program, env, cwd: project })
  const [pd] = (await playground.line)['endpoints'] as [string]
  for (const [, name, code] of read('docs/tutorial.md').matchAll(/Save this as `(\S+)`[^`]*```js\n([^]*?)```/g))
    writeFiles(project, { [name!]: code!.replace('127.0.0.1:2379', pd) })

  t.match(runNode(['open.mjs'], env, project), { status: 0, stdout: /^ada=90 ben=60\n$/, stderr: /^$/ })
  t.match(playground.text.err, /KARST_NO_ADDON.* without the storage addon.*The reason: .*g\+\+/)

  const karst = (...args: string[]) => runNode([program, ...args], env, project)
  t.match(karst('ctl', 'keyspace', 'create', 'shop', '--pd', pd), { status: 0 })
  t.match(karst('kv', 'put', 'hello', 'world', '--keyspace', 'shop', '--pd', pd), { status: 0 })
  const needsCompiler = { status: 1, stderr: /^karst: .*g\+\+/ }
  t.match(karst('backup', 'create', 'backups', '--pd', pd), needsCompiler, 'a backup')
  t.match(karst('playground', '--in-memory', '--tidb', '/bin/false'), needsCompiler, 'TiDB')
  t.notOk(existsSync(join(project, 'backups')))
})
