import { Command, CommanderError } from 'commander'
import { exitCodes, usageError } from '../runtime/process/command-error.js'
import { karstVersion } from '../runtime/version.js'
import { addClusterOption } from './cluster/cluster-option.js'
import { commentExamples } from './pasting.js'
import { reportFailure } from './failures.js'
import { addTlsOptions } from './tls-options.js'

/** Commands with a module each; only the one that is asked for is loaded. */
interface CommandModule {
  readonly register: (program: Command) => void
}

const commands: readonly {
  readonly name: string
  readonly about: string
  readonly load: () => Promise<CommandModule>
}[] = [
  {
    name: 'playground',
    about: 'run a local cluster: PD and 3 stores',
    load: () => import('./playground/playground-command.js'),
  },
  {
    name: 'cluster',
    about: 'deploy, restart and upgrade a cluster of hosts over ssh',
    load: () => import('./cluster/cluster-command.js'),
  },
  {
    name: 'kv',
    about: 'read, write, scan and watch keys, and run transactions',
    load: () => import('./kv/kv-command.js'),
  },
  {
    name: 'table',
    about: 'read, write, import and export the rows of tables',
    load: () => import('./table/table-command.js'),
  },
  {
    name: 'ctl',
    about: 'inspect and manage a cluster: stores, regions, PD members',
    load: () => import('./ctl/ctl-command.js'),
  },
  {
    name: 'top',
    about: 'show a live view of stores, hot ranges, slow requests and lock waits',
    load: () => import('./top/top-command.js'),
  },
  {
    name: 'backup',
    about: 'create, list, verify and restore backups',
    load: () => import('./backup/backup-command.js'),
  },
  { name: 'pd', about: 'run a Placement Driver (PD) member', load: () => import('./node/pd-command.js') },
  { name: 'node', about: 'run the stores of one host', load: () => import('./node/node-command.js') },
  { name: 'store', about: 'run a single store', load: () => import('./node/store-command.js') },
  {
    name: 'api',
    about: 'serve transactions, tables and watches as HTTP and JSON',
    load: () => import('./api/api-command.js'),
  },
  {
    name: 'setup',
    about: 'compile the storage addon ahead of the first start',
    load: () => import('./node/setup-command.js'),
  },
  {
    name: 'bench',
    about: 'benchmark a cluster, or compare it with etcd',
    load: () => optional('bench', '../../bench/bench-command.js'),
  },
  {
    name: 'verify',
    about: 'check consistency while nodes are killed',
    load: () => optional('verify', '../verify/verify-command.js'),
  },
  {
    name: 'sim',
    about: 'simulate clusters under faults, or replay a seed',
    load: () => optional('sim', '../sim/cli.js'),
  },
]

/** The headings of the help. Commander lists them in the order of their first commands. */
const groups: Readonly<Record<string, readonly string[]>> = {
  'Start a cluster:': ['playground', 'cluster'],
  'Use and operate it:': ['kv', 'table', 'ctl', 'top', 'backup'],
  'Run servers by hand:': ['pd', 'node', 'store', 'api', 'setup'],
  'Measure and test:': ['bench', 'verify', 'sim'],
}

const examples = `
Examples:
  karst playground                                start PD and 3 stores; Ctrl-C stops them
  karst kv put hello world                        write a key
  karst kv get hello                              read it
  karst table import orders orders.csv            load a file into a table
  karst ctl status                                check the cluster's health
  karst cluster init 10.0.0.1 10.0.0.2 10.0.0.3   write a topology file for three hosts
  karst cluster deploy karst.deb                  install and start that cluster
  karst backup create /backups --continuous       take a backup, and log every later change
  karst backup restore /backups --to '10m ago'    restore that point into an empty cluster

Every command accepts --help and --json. Arguments after -- are never options: karst kv get -- -5
Exit codes: 0 success, 1 failed or not found, 2 usage error, 3 a write may or may not have been applied.`

async function optional(name: string, specifier: string): Promise<CommandModule> {
  try {
    return (await import(specifier)) as CommandModule
  } catch (error) {
    const isAbsent =
      (error as NodeJS.ErrnoException).code === 'ERR_MODULE_NOT_FOUND' && String(error).includes(specifier.substring(5))
    if (!isAbsent) throw error
    throw usageError(`karst ${name} is not part of this build`)
  }
}

/** Commander writes its own errors; with --json they become one JSON object instead. */
function prepare(command: Command, isJson: boolean): void {
  command
    .exitOverride()
    .showHelpAfterError(`(run karst ${pathOf(command)}--help for usage)`)
    .showSuggestionAfterError()
  command.configureOutput({ writeOut: text => process.stdout.write(commentExamples(text)) })
  if (isJson) command.configureOutput({ writeErr: () => {} })
  addTlsOptions(command)
  addClusterOption(command)
  if (command.options.some(option => option.flags === '--keyspace <name|id>'))
    command.hook('preAction', async (own, action) => (await import('./key-modes.js')).resolveKeyspace(own, action))
  for (const child of command.commands) prepare(child, isJson)
}

function pathOf(command: Command): string {
  const names: string[] = []
  for (let at: Command | null = command; at !== null && at.parent !== null; at = at.parent) names.unshift(at.name())
  return names.map(name => `${name} `).join('')
}

/** Runs a command line. @returns the exit code. The caller must not exit at once, because output may still be on its way to a pipe. */
export async function main(args: readonly string[]): Promise<number> {
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code !== 'EPIPE') throw error
    })
  }
  const isJson = args.includes('--json') || args.some(arg => arg.startsWith('--json='))
  const program = new Command('karst')
    .description('karst: a distributed transactional key-value database')
    .version(karstVersion(), '-V, --version')
    .helpOption('-h, --help')
    .addHelpText('after', examples)
  const words = args.filter(arg => !arg.startsWith('-'))
  const wanted = commands.find(({ name }) => name === (words[0] === 'help' ? words[1] : words[0]))
  try {
    for (const { name, about, load } of commands) {
      if (name === wanted?.name) (await load()).register(program)
      else program.command(name).description(about)
    }
    for (const [heading, names] of Object.entries(groups))
      for (const command of program.commands) if (names.includes(command.name())) command.helpGroup(heading)
    prepare(program, isJson)
    if (args.length === 0) {
      program.outputHelp()
      return exitCodes.usage
    }
    if (['kv', 'table', 'ctl'].includes(wanted?.name ?? ''))
      (await import('./arguments.js')).refuseGarbledArguments(args)
    await program.parseAsync([...args], { from: 'user' })
    return typeof process.exitCode === 'number' ? process.exitCode : exitCodes.ok
  } catch (error) {
    if (!(error instanceof CommanderError)) return reportFailure(error, isJson)
    if (error.exitCode === 0) return exitCodes.ok
    if (isJson) return reportFailure(usageError(error.message), true)
    return exitCodes.usage
  }
}
