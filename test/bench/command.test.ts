import t from 'tap'
import { Command, CommanderError } from 'commander'
import { register } from '../../bench/bench-command.js'
import { choose, partsOf, takes, type Choice } from '../../bench/choice.js'
import { parse, type BenchOptions } from '../../bench/harness/options.js'
import { besideTikv, plainWorkloads, scenarios } from '../../bench/scenarios.js'
import { workloads } from '../../bench/workloads/workloads.js'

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
    [/regions PART starts its own clusters and clients; remove --vs/, 'regions', 'backup', '--vs', 'tls'],
    [/regions starts its own clusters and clients; remove --pd/, 'regions', '--pd', '127.0.0.1:1'],
    [/feed starts its own clusters and clients/, 'feed', '--pd', '127.0.0.1:1'],
    [/whole number from 1 to 4,096/, 'put', '--in-flight', '0'],
    [/whole number from 1 to 4,096/, 'put', '--in-flight', '1,x'],
    [/above 0, up to/, 'put', '--seconds', '-5'],
    [/above 0, up to/, 'put', '--seconds', ''],
    [/bytes from 8 to/, 'put', '--value-bytes', '4'],
    [/bytes from 8 to/, 'put', '--value-bytes', '1g'],
    [/tikv, postgres, tls, snapshot, or the folder of another checkout/, 'put', '--vs', 'redis'],
    [/host:port of a PD member/, 'put', '--pd', 'localhost'],
    [/choices are typescript, go/, 'overload', '--open-loop', '--client', 'light'],
    [/for client-go, run karst bench client-go/, 'put', '--client', 'go'],
    [/failover cannot be combined with other workloads/, 'failover', 'put'],
    [/unknown row put; choose from karst client-go tidb/, 'geo', 'put'],
    [/unknown row put; choose from import gc/, 'shape', 'put'],
    [/shape needs --mib 120 or more, not 119/, 'shape', '--mib', '119'],
    [/unknown row import; choose from gc jobs/, 'shape', 'full', 'import'],
    [/shape miniature needs --regions 40 or more, not 39/, 'shape', 'miniature', '--regions', '39'],
    [/--short needs --vs tikv or client-go or sql/, 'put', '--short'],
    [/shape starts its own clusters and clients; remove --set/, 'shape', '--set', 'a=b'],
    [/starts its own clusters and clients; remove --pd/, 'failover', '--pd', '127.0.0.1:1'],
    [/--vs tikv and --tikv-dir need each other/, 'put', '--vs', 'tikv'],
    [/--vs tikv and --tikv-dir need each other/, 'put', '--tikv-dir', 'bin'],
    [/bin has no executable pd-server or tikv-server/, 'put', '--vs', 'tikv', '--tikv-dir', 'bin'],
    [/unknown row put; choose from point-select .* tpcc point range/, 'sql', 'put'],
    [/sql takes only a checkout as --vs/, 'sql', '--vs', 'tls'],
    [/sql starts its own clusters/, 'sql', '--pd', '127.0.0.1:1'],
    [/the row index needs --records 1000 or more, not 9/, 'sql', 'index', '--records', '9'],
    [/unknown row tpcc; choose from put get .* txn-2-spread get-large .* get-evicted-large$/m, 'client-go', 'tpcc'],
    [/client-go starts its own clusters and clients/, 'client-go', '--pd', '127.0.0.1:1'],
    [/client-go takes only a checkout as --vs/, 'client-go', '--vs', 'tls'],
    [/--cache-mib needs --vs tikv or client-go or sql/, 'put', '--cache-mib', '8'],
    [/whole number from 2 to/, 'client-go', '--cache-mib', '1'],
    [/the -large rows take at most --mib 20000, not 30000/, 'client-go', 'get-large', '--mib', '30000'],
    [/--warm-up-ops needs a workload or --vs tikv or client-go or sql/, 'failover', '--warm-up-ops', '5'],
    [/whole number from 0 to 100,000,000/, 'put', '--warm-up-ops', '0.5'],
    [/--stores needs scale-out/, 'put', '--stores', '3'],
    [/whole number from 3 to 192/, 'scale-out', '--stores', '3,2'],
    [/unknown part scan; choose from fit check put get txn/, 'scale-out', 'scan'],
    [/--charges replaces the part fit/, 'scale-out', 'fit', '--charges', 'a.json'],
    [/unknown row scan; choose from put get/, 'scan', '--vs', 'tikv', '--tikv-dir', 'bin'],
    [/unknown row failover/, 'failover', '--vs', 'tikv', '--tikv-dir', 'bin'],
    [/--vs tikv uses client-go/, 'put', '--vs', 'tikv', '--tikv-dir', 'bin', '--client', 'typescript'],
    [/overload needs --open-loop/, 'overload', '--vs', 'tikv', '--tikv-dir', 'bin'],
    [
      /unknown row scan; choose from get put txn$/m,
      'overload',
      '--open-loop',
      'scan',
      '--vs',
      'tikv',
      '--tikv-dir',
      'bin',
    ],
    [/bin has no executable pd-server/, 'overload', '--open-loop', 'put', '--vs', 'tikv', '--tikv-dir', 'bin'],
    [/--open-loop needs overload --open-loop/, 'put', '--open-loop'],
    [/--deadlines needs client-go/, 'overload', '--open-loop', '--deadlines', '--client', 'typescript'],
    [/a workload takes only tls or snapshot as --vs/, 'put', '--vs', 'postgres'],
    [/failover starts its own clusters and clients; remove --vs/, 'failover', '--vs', 'tls'],
    [/overload needs --open-loop/, 'overload'],
    [/unknown option/, 'put', '--fast'],
  ]
  for (const [pattern, ...args] of wrong) {
    const { code, said } = await refusal(...args)
    t.ok(code > 0, args.join(' '))
    t.match(said, pattern, args.join(' '))
  }
})

t.test('the help fits two screens, and names every workload and scenario', async t => {
  const { code, said } = await refusal('--help')
  t.equal(code, 0)
  const lines = said.trimEnd().split('\n')
  t.ok(lines.length <= 50 && lines.every(line => line.length <= 80), said)
  const names = [...workloads, ...scenarios].map(({ name }) => name.split(' ')[0]!)
  t.strictSame(
    names.filter(name => !said.split(/\s+/).includes(name)),
    [],
  )
  for (const word of ['--vs', 'Examples:']) t.match(said, word)
})

t.test('a scenario has its own help, with its rows, options and defaults', async t => {
  const { said } = await refusal('overload', '--open-loop', '--help')
  for (const words of [
    /^Usage: karst bench overload --open-loop/,
    /^ {2}txn +transactions/m,
    /--seconds .*default: 12\)/,
    /--deadlines/,
  ])
    t.match(said, words)
  t.notMatch(said, /--warehouses/)
  t.match((await refusal('shape', '--help')).said, /See also:\n +shape full/)
  t.match((await refusal('put', '--help')).said, /txn-2 \* +transactions that read and write/)
})

t.test('every option is in the help of some scenario', async t => {
  const program = new Command('karst')
  register(program)
  const hidden = program.commands[0]!.options.map(option => option.name()).filter(
    flag => ![plainWorkloads, besideTikv, ...scenarios].some(scenario => takes(scenario, flag)),
  )
  t.strictSame(hidden, ['set', 'dir', 'json', 'markdown'], 'these are in every help')
})

t.test('each name selects its scenario', async t => {
  const names =
    'failover regions pd scale sustained coprocessor coprocessor-gets micro soak targets scale-out bulk feed geo shape sql client-go'
  const chosen = (line: string): Choice => choose(line.split(' '), {} as BenchOptions)
  const others = names
    .split(' ')
    .flatMap(name => (chosen(name).scenario.name === name ? [] : chosen(name).scenario.name))
  t.strictSame(others, [])
  t.strictSame(
    ['regions dead-store spread', 'get put', 'sql', 'shape full move gc'].map(line => partsOf(chosen(line)).join(' ')),
    ['spread dead-store', 'get put', 'point range index queue group-by', 'gc move'],
  )
})

t.test('options are parsed', async t => {
  t.same(parse.inFlight('1,64, 256'), [1, 64, 256])
  t.equal(parse.valueBytes('4k'), 4_096)
  t.same(parse.address('a:1,b:2'), ['a:1', 'b:2'])
})
