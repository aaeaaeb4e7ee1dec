/** `karst verify` as a shell meets it: exit codes, one JSON line, words for people. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { packageRoot } from '#package'
import { startCluster } from '../../src/server/cluster.js'
import { parseRegisterHistory } from '../../src/verify/linearizability/operations.js'
import { CliSession } from '../cli/cli-session.js'
import { karstProcess, type Run } from '../cli/kit.js'
import { rounds } from '../long.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const folder = mkdtempSync(join(tmpdir(), 'karst-verify-test-'))
t.teardown(() => rmSync(folder, { recursive: true, force: true }))

const karst = (...args: string[]): Promise<Run> => karstProcess(['verify', ...args], { msMax: 600_000 })

const session = new CliSession(packageRoot, folder)
t.teardown(() => session.close())
/** For commands that start no load. */
const quick = (...args: string[]): ReturnType<typeof karst> => session.run(['verify', ...args])

const clients = ['--clients', String(rounds(3, 8))]

function history(name: string, value: number): string {
  const path = join(folder, name)
  const lines = [
    { process: 1, type: 'invoke', f: 'write', key: 'k', value: 7, time_ns: 1 },
    { process: 1, type: 'ok', f: 'write', key: 'k', time_ns: 2 },
    { process: 1, type: 'invoke', f: 'read', key: 'k', time_ns: 3 },
    { process: 1, type: 'ok', f: 'read', key: 'k', value, time_ns: 4 },
  ]
  writeFileSync(path, lines.map(line => JSON.stringify(line)).join('\n'))
  return path
}

t.test('check: 0 for an order that explains it, 1 for none, 2 for what is no history', async t => {
  const good = await quick('check', '--history', history('good', 7))
  t.equal(good.code, 0)
  t.match(good.out, /linearizable: 2 operations on 1 keys/)
  const bad = await quick('check', '--history', history('bad', 8), '--json')
  t.equal(bad.code, 1)
  t.match(JSON.parse(bad.out), { verdict: 'violation', keys: 1, operations: 2 })
  const snapshots = (name: string, list: number[]): string => {
    const path = join(folder, name)
    const lines = [
      { process: 1, type: 'invoke', f: 'txn', value: [['append', 'x', 1]], time_ns: 1 },
      { process: 1, type: 'ok', f: 'txn', time_ns: 2 },
      { process: 2, type: 'invoke', f: 'txn', value: [['r', 'x', null]], time_ns: 3 },
      { process: 2, type: 'ok', f: 'txn', value: [['r', 'x', list]], time_ns: 4 },
    ]
    writeFileSync(path, lines.map(line => JSON.stringify(line)).join('\n'))
    return path
  }
  t.equal((await quick('check', '--history', snapshots('new', [1]))).code, 0)
  const old = await quick('check', '--history', snapshots('old', []))
  t.equal(old.code, 1)
  t.match(old.out, /G-single-realtime/)
  writeFileSync(join(folder, 'none'), 'nonsense\n{}\n')
  const none = await quick('check', '--history', join(folder, 'none'))
  t.equal(none.code, 2)
  t.match(none.err, /line 1 is not JSON/)
  const missing = await quick('check', '--history', join(folder, 'missing'), '--json')
  t.equal(missing.code, 2)
  t.match(JSON.parse(missing.out), { error: { code: 'Usage' } })
})

t.test('invalid usage is reported', async t => {
  const cases: readonly (readonly [RegExp, readonly string[]])[] = [
    [/unknown fault "earthquake"/, ['register', '--faults', 'earthquake']],
    [/--faults needs a cluster that this command starts/, ['register', '--pd', '127.0.0.1:1', '--faults', 'kill']],
    [/'--regions <n>' cannot be used with option '--pd/, ['bank', '--pd', '127.0.0.1:1', '--regions', '2']],
    [/whole number/, ['kills', '--rounds', 'many']],
    [/host:port/, ['register', '--pd', 'nowhere']],
    [/required option/, ['check']],
  ]
  for (const [message, args] of cases) {
    const { code, err } = await quick(...args)
    t.equal(code, 2, args.join(' '))
    t.match(err, message)
  }
  t.match((await quick('--help')).out, /Exit codes: 0 passed, 1 a violation/)
})

t.test('register against a cluster that runs: a verdict, and a history that says the same again', async t => {
  const cluster = await startCluster()
  t.teardown(() => cluster.close())
  const path = join(folder, 'register.jsonl')
  const run = await karst(
    'register',
    '--pd',
    cluster.pdAddresses.join(','),
    '--seconds',
    String(rounds(2, 5)),
    ...clients,
    '--seed',
    '5',
    '--history',
    path,
    '--json',
  )
  t.equal(run.code, 0, run.err)
  const report = JSON.parse(run.out) as { verdict: string; seed: number; replay: string; operations: { ok: number } }
  t.equal(report.verdict, 'passed')
  t.equal(report.seed, 5)
  t.match(report.replay, /karst verify register .*--seed 5/)
  t.ok(report.operations.ok > 60)
  t.ok(parseRegisterHistory(readFileSync(path, 'utf8')).length >= report.operations.ok * 2)
  t.equal((await quick('check', '--history', path)).code, 0)
})

t.test('register with own processes and faults', async t => {
  const run = await karst(
    'register',
    '--seconds',
    '2',
    '--rounds',
    '2',
    '--every',
    '5000',
    ...clients,
    '--seed',
    '5',
    '--faults',
    'kill-leader,pause',
    '--regions',
    '12',
    '--folder',
    join(folder, 'split'),
    '--json',
  )
  t.equal(run.code, 0, run.out + run.err)
  const logs = [0, 1, 2].map(at => readFileSync(join(folder, 'split', `store-${at}.log`), 'utf8')).join()
  t.match(logs, /store\.recovered.*regions\W+12\b/, 'the restarted store has 12 regions')
  const report = JSON.parse(run.out) as { verdict: string; faults: { kind: string; bit: boolean }[] }
  t.same(
    [report.verdict, report.faults.map(fault => [fault.kind, fault.bit])],
    [
      'passed',
      [
        ['kill-leader', true],
        ['pause', true],
      ],
    ],
  )
})

t.test('tso: each fault has an effect, and timestamps only rise', async t => {
  const { code, out } = await karst('tso', '--rounds', '6', '--seed', '5', '--json')
  t.match(JSON.parse(out), {
    verdict: 'passed',
    faults: ['kill', 'clock', 'pause', 'transfer', 'kill-all', 'partition'].map(kind => ({ kind, bit: true })),
  })
  t.equal(code, 0)
})
