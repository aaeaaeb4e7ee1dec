import t from 'tap'
import { Command, CommanderError } from 'commander'
import { register } from '../../bench/bench-command.js'
import { parse } from '../../bench/harness/options.js'

/** @returns what the command says against it */
async function refusal(...args: string[]): Promise<{ code: number; said: string }> {
  let said = ''
  const program = new Command('karst')
  register(program)
  for (const command of [program, ...program.commands]) {
    command.exitOverride().configureOutput({
      writeErr: text => {
        said += text
      },
      writeOut: text => {
        said += text
      },
    })
  }
  try {
    await program.parseAsync(['bench', ...args], { from: 'user' })
  } catch (error) {
    if (error instanceof CommanderError) return { code: error.exitCode, said }
    throw error
  }
  return { code: -1, said }
}

t.test('invalid usage is reported before anything starts', async t => {
  const wrong: readonly (readonly [RegExp, ...string[]])[] = [
    [/unknown workload putt; choose from put get/, 'putt'],
    [/unknown part lag; choose from delay restart cpu memory/, 'feed', 'lag'],
    [/unknown part put; choose from spread backup dead-store/, 'regions', 'put'],
    [/regions spread needs --regions 16 or more, not 15/, 'regions', 'spread', '--regions', '15'],
    [/regions takes one number as --in-flight/, 'regions', 'spread', '--in-flight', '1,64'],
    [/regions starts its own clusters and clients/, 'regions', 'backup', '--vs', 'etcd'],
    [/regions starts its own cluster; remove --pd/, 'regions', '--pd', '127.0.0.1:1'],
    [/feed starts its own clusters and clients/, 'feed', '--pd', '127.0.0.1:1'],
    [/whole number from 1 to 4,096/, 'put', '--in-flight', '0'],
    [/whole number from 1 to 4,096/, 'put', '--in-flight', '1,x'],
    [/above 0, up to/, 'put', '--rate', '-5'],
    [/above 0, up to/, 'put', '--seconds', ''],
    [/bytes from 8 to/, 'put', '--value-bytes', '4'],
    [/bytes from 8 to/, 'put', '--value-bytes', '1g'],
    [/above 0 and below 1/, 'ycsb-a', '--theta', '1'],
    [
      /etcd, postgres, ws, tls, keep, one, snapshot, untimed, or the folder of another checkout/,
      'put',
      '--vs',
      'redis',
    ],
    [/host:port of a PD member/, 'put', '--pd', 'localhost'],
    [/typescript, native/, 'put', '--client', 'java'],
    [/failover cannot be combined with other workloads/, 'failover', 'put'],
    [/unknown row put; choose from fresh-read/, 'geo', 'put'],
    [/unknown row put; choose from import gc/, 'shape', 'put'],
    [/shape needs --mib 120 or more, not 119/, 'shape', '--mib', '119'],
    [/unknown row import; choose from gc jobs/, 'shape', 'full', 'import'],
    [/shape miniature needs --regions 40 or more, not 39/, 'shape', 'miniature', '--regions', '39'],
    [/--keep needs shape full/, 'shape', '--keep'],
    [/shape starts and configures its own clusters/, 'shape', '--set', 'a=b'],
    [/starts its own cluster; remove --pd/, 'startup', '--pd', '127.0.0.1:1'],
    [/--vs tikv and --tikv-dir need each other/, 'put', '--vs', 'tikv'],
    [/--vs tikv and --tikv-dir need each other/, 'put', '--tikv-dir', 'bin'],
    [/bin has no executable pd-server or tikv-server/, 'put', '--vs', 'tikv', '--tikv-dir', 'bin'],
    [/unknown row put; choose from point-select .* tpcc point range/, 'sql', 'put'],
    [/sql takes only a checkout as --vs/, 'sql', '--vs', 'etcd'],
    [/sql starts its own clusters/, 'sql', '--rate', '5'],
    [/the row index needs --records 1000 or more, not 9/, 'sql', 'index', '--records', '9'],
    [/unknown row tpcc; choose from put get .* txn-2-spread$/m, 'client-go', 'tpcc'],
    [/client-go starts its own clusters and clients/, 'client-go', '--vs', 'etcd'],
    [/failover does not warm up by count/, 'failover', '--warm-up-ops', '5'],
    [/whole number from 0 to 100,000,000/, 'put', '--warm-up-ops', '0.5'],
    [/--svg needs --vs tikv/, 'put', '--svg', 'a.svg'],
    [/--scale-out needs --svg/, 'put', '--scale-out', 'a.json'],
    [/--charges need the workload scale-out/, 'put', '--stores', '3'],
    [/--charges need the workload scale-out, without frames/, 'scale-out', 'frames', '--simulate'],
    [/whole number from 3 to 192/, 'scale-out', '--stores', '3,2'],
    [/unknown part scan; choose from put get .* fit check/, 'scale-out', 'scan'],
    [/--cap-with choose real processes/, 'scale-out', 'fit', '--store-cpu', '0.1'],
    [/--charges replaces the part fit/, 'scale-out', 'fit', '--charges', 'a.json'],
    [/chart needs one --json file/, 'chart', '--svg', 'a.svg'],
    [/--vs tikv has no row scan; choose from put get/, 'scan', '--vs', 'tikv', '--tikv-dir', 'bin'],
    [/--vs tikv has no row failover/, 'failover', '--vs', 'tikv', '--tikv-dir', 'bin'],
    [/--vs tikv uses client-go/, 'put', '--vs', 'tikv', '--tikv-dir', 'bin', '--client', 'native'],
    [/unknown option/, 'put', '--fast'],
  ]
  for (const [pattern, ...args] of wrong) {
    const { code, said } = await refusal(...args)
    t.ok(code > 0, args.join(' '))
    t.match(said, pattern, args.join(' '))
  }
})

t.test('help lists every workload, with examples', async t => {
  const { code, said } = await refusal('--help')
  t.equal(code, 0)
  for (const word of ['ycsb-a', 'batch-put', 'failover', '--vs', 'Examples:']) t.match(said, word)
})

t.test('options are parsed', async t => {
  t.same(parse.inFlight('1,64, 256'), [1, 64, 256])
  t.equal(parse.valueBytes('4k'), 4_096)
  t.same(parse.client('typescript,n'), ['TypeScript', 'N connections'])
  t.same(parse.address('a:1,b:2'), ['a:1', 'b:2'])
})
