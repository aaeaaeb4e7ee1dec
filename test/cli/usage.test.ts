import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { packageRoot } from '#package'
import { isLong } from '../long.js'
import { CliSession } from './cli-session.js'
import { folder, karstProcess, type Run } from './kit.js'

const session = new CliSession(packageRoot, folder(t))
t.teardown(() => session.close())

/** A command gets a process of its own if it starts a node or reaches its time limit, either of which may end its process. */
function karst(args: readonly string[]): Promise<Run> {
  return isLong || args.some(word => ['300ms', '--data-dir', '--in-memory'].includes(word))
    ? karstProcess(args)
    : session.run(args)
}

interface Case {
  readonly args: readonly string[]
  readonly code: number
  readonly says: RegExp
}

async function all(cases: readonly Case[], check: (one: Case) => Promise<void>): Promise<void> {
  for (const one of cases) await check(one)
}

const nowhere = ['--pd', '127.0.0.1:1', '--timeout', '300ms']
const wrong: readonly Case[] = [
  { args: ['kw'], code: 2, says: /unknown command 'kw'\s+\(Did you mean kv\?\)/ },
  { args: ['kv', 'gte', 'a'], code: 2, says: /Did you mean get\?/ },
  { args: ['kv', 'get'], code: 2, says: /missing required argument 'key'/ },
  { args: ['kv', 'get', 'a', 'b'], code: 2, says: /too many arguments/ },
  { args: ['kv', 'get', 'a', '--pdd', 'x'], code: 2, says: /unknown option '--pdd'\s+\(Did you mean --pd\?\)/ },
  { args: ['kv', 'get', 'a', '--pd', 'nonsense'], code: 2, says: /"nonsense" is not host:port/ },
  { args: ['kv', 'get', 'a', '--timeout', '5'], code: 2, says: /a duration such as 500ms/ },
  { args: ['kv', 'get', 'a', '--keyspace', '99999999'], code: 2, says: /a whole number from 0 to 16777215/ },
  { args: ['kv', 'put', 'zz', '00', '--hex'], code: 2, says: /"zz" is not hex/ },
  { args: ['kv', 'put', 'a', 'b', '--ttl', '0'], code: 2, says: /a whole number from 1/ },
  { args: ['kv', 'cas', 'a', 'b'], code: 2, says: /either --expect VALUE or --absent/ },
  { args: ['kv', 'cas', 'a', 'b', '--absent', '--delete'], code: 2, says: /a value to write, or --delete/ },
  { args: ['kv', 'batch-put', 'a', 'b', 'c'], code: 2, says: /pairs: give an even number of arguments/ },
  { args: ['kv', 'scan', '--prefix', 'a', '--start', 'b'], code: 2, says: /--prefix cannot be combined/ },
  { args: ['kv', 'del-range'], code: 2, says: /--start and --end, or --prefix/ },
  { args: ['kv', 'del-range', '--end', ''], code: 2, says: /--start and --end, or --prefix/ },
  { args: ['kv', 'get', 'a', '--timeout', '30d'], code: 2, says: /at most 24 days/ },
  { args: ['kv', 'get', 'a', ...nowhere], code: 1, says: /PD is unavailable.*karst playground/ },
  { args: ['kv', 'put', 'a', 'b', ...nowhere], code: 1, says: /PD is unavailable/ },
  { args: ['ctl', 'regon'], code: 2, says: /Did you mean region\?/ },
  { args: ['ctl', 'region', 'split'], code: 2, says: /--key KEY or --region ID/ },
  { args: ['ctl', 'region', 'transfer-leader', '--region', '1'], code: 2, says: /'--to-store <id>' not specified/ },
  {
    args: ['ctl', 'operator', 'add', 'foo', '--region', '1', '--store', '2'],
    code: 2,
    says: /unknown operator "foo"; choose from add-learner/,
  },
  {
    args: ['ctl', 'member', 'leader-priority', 'pd-1', '-1.5'],
    code: 2,
    says: /a whole number from -2147483648 to 2147483647, not -1.5/,
  },
  { args: ['ctl', 'store', 'zero'], code: 2, says: /a whole number/ },
  { args: ['ctl', 'status', ...nowhere], code: 1, says: /PD is unavailable/ },
  {
    args: ['store', '--adr', 'x:1', '--log-level', 'loud'],
    code: 2,
    says: /2 errors.*\n.*--adr is not a flag of this command; did you mean --addr\?\n.*--log-level must be one of debug/,
  },
  {
    args: ['store', '--set', 'raftstore.raft-heartbeat-tiks=3', '--set', 'x'],
    code: 2,
    says: /did you mean raftstore\.raft-heartbeat-ticks\?[^]*|--set x: key=value/,
  },
  { args: ['store', 'word'], code: 2, says: /"word" is not expected here/ },
  { args: ['store', '--config', '/nowhere/karst.toml'], code: 2, says: /there is no such file/ },
  {
    args: ['store', '--data-dir', '/dev/null/x', '--addr', '127.0.0.1:0', '--status-addr', '127.0.0.1:0'],
    code: 1,
    says: /\/dev\/null\/x cannot be used/,
  },
  {
    args: ['pd', '--name', 'a', '--initial-cluster', 'b=http://x:1'],
    code: 2,
    says: /names b, but this member is called a/,
  },
  { args: ['playground', '--stores', '0'], code: 2, says: /a whole number from 1 to 32/ },
  {
    args: ['playground', '--in-memory', '--pd-port', '0', '--set', 'nonsense=1'],
    code: 2,
    says: /unknown key nonsense/,
  },
  { args: ['playground', '--sotres', '3'], code: 2, says: /Did you mean --stores\?/ },
  { args: ['sim', '--seed', 'x'], code: 2, says: /--seed/ },
]

t.test('invalid usage exits with 2, a runtime failure with 1, each with one line of advice', async t => {
  await all(wrong, async ({ args, code, says }) => {
    const run = await karst(args)
    const name = `karst ${args.join(' ')}`
    t.equal(run.code, code, name)
    t.match(run.err, says, name)
    t.equal(run.out, '', `${name}: nothing on standard output`)
    t.notMatch(run.err, /^\s+at /m, `${name}: no stack`)
  })
})

t.test('with --json the same is one JSON object on standard output', async t => {
  const some = wrong
    .filter(({ args }) => ['kv', 'ctl', 'store', 'pd', 'playground'].includes(args[0] ?? ''))
    .filter((_one, at) => at % 3 === 0)
  await all(some, async ({ args, code }) => {
    const run = await karst([...args, '--json'])
    const name = `karst ${args.join(' ')} --json`
    t.equal(run.code, code, name)
    const answer = JSON.parse(run.out) as { error: { code: string; message: string } }
    t.equal(run.out.trimEnd().split('\n').length, 1, name)
    t.ok(answer.error.code.length > 0 && answer.error.message.length > 0, name)
    t.equal(run.err, '', name)
  })
})

t.test('every command has help with examples, on standard output, with exit code 0', async t => {
  const commands = [[], ['kv'], ['ctl'], ['pd'], ['store'], ['playground'], ['sim']]
  await all(
    commands.map(args => ({ args, code: 0, says: /[Ee]xamples/ })),
    async ({ args, says }) => {
      const run = await karst([...args, '--help'])
      t.equal(run.code, 0, args.join(' '))
      t.match(run.out, says, args.join(' '))
      t.match(run.out, args[0] === 'sim' ? /karst sim/ : /Exit codes: 0/, `${args.join(' ')} tells its exit codes`)
    },
  )
  t.match(await karst(['kv', 'put', '--help']), { code: 0, out: /--ttl <seconds>/ })
  t.match(await karst(['help', 'kv']), { code: 0, out: /karst kv put hello world/ })
  t.match(await karst(['--version']), { code: 0, out: /^\d+\.\d+\.\d+\n$/ })
  t.match(await karstProcess([]), { code: 2 })
})

t.test('--config-check: every mistake with its line, nothing is started', async t => {
  const dir = folder(t)
  const file = join(dir, 'store.toml')
  writeFileSync(
    file,
    '[server]\nadr = "x"\naddr = "nowhere"\n\n[raftstore]\nraft-heartbeat-ticks = "often"\nno toml here\n[storage]\nreserve-space = -1\n',
  )
  const run = await karst(['store', '--config', file, '--config-check', '--labels', '=', '--lables', 'zone=a'])
  t.equal(run.code, 2)
  for (const line of [2, 3, 6, 7, 9]) t.match(run.err, new RegExp(`store\\.toml:${line}:`), `line ${line}`)
  t.match(run.err, /--lables is not a flag.*--labels/)
  t.match(run.err, /--labels has the label name/)
  t.match(run.err, /7 errors/)
  const json = await karst(['store', '--config', file, '--config-check', '--json'])
  t.equal((JSON.parse(json.out) as { error: { details: { mistakes: unknown[] } } }).error.details.mistakes.length, 5)
  writeFileSync(file, '[server]\naddr = "127.0.0.1:7"\n')
  t.match(await karst(['store', '--config', file, '--config-check']), { code: 0, out: /store\.toml: no errors/ })
  const good = await karst(['store', '--config', file, '--config-check', '--json', '--set', 'pd.endpoints=a:1,b:2'])
  t.match(JSON.parse(good.out), { ok: true, config: { 'server.addr': '127.0.0.1:7', 'pd.endpoints': ['a:1', 'b:2'] } })
  const info = JSON.parse((await karst(['pd', '--config-info', 'json'])).out) as {
    keys: { name: string; description: string }[]
  }
  t.ok(info.keys.some(key => key.name === 'replication.max-replicas' && key.description.length > 0))
})

interface Checked {
  readonly warnings: string[]
  readonly config: Record<string, unknown>
}
const checked = async (...args: string[]): Promise<Checked> =>
  JSON.parse((await karst([...args, '--config-check', '--json'])).out) as Checked

t.test('repeated configuration files are merged in order, in both spellings of the flag', async t => {
  const [first, second] = ['first.toml', 'second.toml'].map(name => join(folder(t), name)) as [string, string]
  writeFileSync(first, '[server]\naddr = "127.0.0.1:7"\nlabels = { zone = "a" }\n[log]\nlevel = "error"\n')
  writeFileSync(second, '[server]\naddr = "127.0.0.1:8"\nlabels = { rack = "r" }\n')
  for (const [command, one, other] of [
    ['store', '--config', '--config'],
    ['store', '-C', '--config'],
    ['node', '--config', '-C'],
  ] as const) {
    const { config, warnings } = await checked(command, one, first, other, second)
    t.has(
      config,
      { 'server.addr': '127.0.0.1:8', 'log.level': 'error', 'server.labels': { zone: 'a', rack: 'r' } },
      `${command} ${one} ${other}`,
    )
    t.same(warnings, [])
  }
  writeFileSync(first, '[security]\ncert-path = "pd.pem"\n')
  writeFileSync(second, 'name = "pd-7"\n')
  const run = await karst(['pd', '--config', first, '--config', second, '--config-check'])
  t.match(run, { code: 2, err: /TLS and roles need a CA/ }, 'the security settings of the first file count')
  t.match(await karst(['pd', '--config', `${first}.absent`, '--config', second, '--config-check']), {
    code: 2,
    err: /absent/,
  })
})

t.test('a flag whose value another replaces gets a warning', async t => {
  t.match(await checked('store', '--addr', '127.0.0.1:7', '--addr', '127.0.0.1:8'), {
    config: { 'server.addr': '127.0.0.1:8' },
    warnings: [/^--addr is given more than once/],
  })
  t.match((await checked('store', '--pd', 'a:1', '--pd-endpoints', 'b:2')).warnings, [/both set pd\.endpoints/])
  t.same((await checked('store', '--addr', '127.0.0.1:7', '--addr', '127.0.0.1:7')).warnings, [])
  t.same((await checked('node', '--data-dir', folder(t), '--data-dir', folder(t))).warnings, [])
})
