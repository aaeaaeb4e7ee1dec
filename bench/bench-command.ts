import { setMaxListeners } from 'node:events'
import { Option, type Command } from 'commander'
import { choose, partsOf, refusalOf } from './choice.js'
import { runBench, withDefaults, type Invocation } from './harness/bench.js'
import { BenchError } from './harness/figures.js'
import { JsonOutput } from './harness/json-output.js'
import { parse, type BenchOptions } from './harness/options.js'
import { keepTalking } from './harness/progress.js'
import { addHelp } from './help.js'

/** 128 + SIGINT, as shells have it. */
const interrupted = 130
const leaveMs = 5_000

const option = (
  flags: string,
  about: string,
  parser?: (text: string, before: never) => unknown,
  usual?: unknown,
): Option => {
  const made = new Option(flags, about).default(usual)
  return parser === undefined ? made : made.argParser(parser as (text: string, before: unknown) => unknown)
}

const allOptions = (): Option[] => [
  option('--in-flight <list>', 'numbers of concurrent requests', parse.inFlight, [1, 64, 256]),
  option('--seconds <n>', 'duration of each run', parse.seconds, 5),
  option('--rounds <n>', 'runs of each configuration', parse.rounds, 3),
  option('--short', "only each row's highest --in-flight, in shorter rounds"),
  option('--warm-up <n>', 'seconds of unmeasured load', parse.warmUp, 1),
  option('--warm-up-ops <n>', 'unmeasured operations before each workload, for at most 120 s', parse.warmUpOps),
  option('--records <n>', 'number of keys to preload', parse.records, 100_000),
  option('--rows <n>', 'rows in the table', parse.records, 1_000_000),
  option('--mib <n>', 'size of the data', parse.mib, 2_048),
  option('--cache-mib <n>', 'memory for the caches of each store', parse.cacheMib),
  option('--value-bytes <n>', 'value size', parse.valueBytes, 256),
  option('--batch-keys <n>', 'keys in a batch', parse.batchKeys, 100),
  option('--scan-rows <n>', 'rows per scan', parse.scanRows, 100),
  option('--seed <n>', 'random seed for keys and values', parse.seed, 1),
  option('--client <name>', 'the client library').choices(['typescript', 'go']),
  option('--regions <n>', 'number of regions', parse.regions, 1),
  option('--open-loop', 'send at a fixed rate above the capacity'),
  option('--deadlines', 'give the calls of client-go deadlines'),
  option('--random-order', 'load the keys in random order, with values of 1 KiB by default'),
  option('--store-cpu <share>', 'limit each store to this fraction of a core', parse.storeCpu),
  option('--cap-with <method>', 'how to limit the stores; default: cgroup if it is writable').choices([
    'cgroup',
    'signals',
  ]),
  option('--stores <list>', 'the sizes to simulate; default: 3,6,12,24,48,96', parse.stores),
  option('--charges <file>', 'simulate with the charges in the --json file of an earlier run'),
  option('--pd <addresses>', 'measure an existing cluster', parse.address),
  option('--keyspace <id>', "keyspace for the benchmark's keys", parse.keyspace, 1_000),
  option('--pd-members <n>', 'PD members of the temporary clusters; default: 1', parse.members),
  option('--warehouses <n>', 'the size of TPC-C', parse.warehouses, 2),
  option('--minutes <n>', 'duration of the load or of the overwrites', parse.minutes, 60),
  option('--tikv-dir <folder>', 'the folder that holds pd-server and tikv-server'),
  option('--vs <system>', 'compare with another system, setting or checkout', parse.vs),
  option('--profile', "also profile the event loops of karst's stores, and keep the profiles in --dir"),
  option('--with-tls', 'also run the rows with mutual TLS'),
  option('--set <key=value>', 'a setting of the stores; repeatable', (text, before: string[] = []) => [
    ...before,
    text,
  ]),
  option('--dir <folder>', 'temporary data').default('karst-data/bench'),
  option('--json [file]', 'write all figures to a file, or else to stdout'),
  option('--markdown', 'also print the result as Markdown'),
]

/** `--json` without a file is `true`. */
type TypedOptions = Omit<BenchOptions, 'json'> & { readonly json?: string | true }

/** `karst bench` */
export function register(program: Command): void {
  const command = program
    .command('bench')
    .description('measure throughput, latency and CPU time on a temporary cluster')
    .argument('[workload...]', 'workloads, or one scenario and its rows', [])
  for (const one of allOptions()) command.addOption(one)
  addHelp(command)
  command.action(async (names: readonly string[], options: TypedOptions) => {
    const output = options.json === true ? new JsonOutput() : undefined
    try {
      await main(names, (output ? { ...options, json: output.file } : options) as BenchOptions, command, output)
    } finally {
      output?.close()
    }
  })
}

async function main(
  names: readonly string[],
  options: BenchOptions,
  command: Command,
  output?: JsonOutput,
): Promise<void> {
  const stop = new AbortController()
  // Every load program listens.
  setMaxListeners(0, stop.signal)
  const invocation: Invocation = {
    options,
    command: `karst ${process.argv.slice(2).join(' ')}`,
    signal: stop.signal,
    print: text => void (output ? process.stderr : process.stdout).write(`${text}\n`),
    isGiven: name => command.getOptionValueSource(name) !== 'default',
  }
  const choice = choose(names, options)
  const { scenario } = choice
  const refusal = refusalOf(choice, options, invocation.isGiven)
  if (refusal !== undefined) command.error(`error: ${refusal}`, { exitCode: 2, code: 'karst.usage' })
  const onSignal = (): void => {
    if (stop.signal.aborted) process.exit(interrupted)
    process.stderr.write('stopping; press Ctrl-C again to exit immediately\n')
    stop.abort()
    // The work has some seconds to end by itself. Its processes and data then go with this process.
    setTimeout(() => process.exit(interrupted), leaveMs).unref()
  }
  process.on('SIGINT', onSignal).on('SIGTERM', onSignal)
  let failure: string | undefined
  try {
    const run = await scenario.load()
    await runBench(invocation, bench => {
      keepTalking(bench)
      return run(withDefaults(bench, scenario.defaults ?? {}), partsOf(choice) as never)
    })
  } catch (error) {
    // Whatever breaks while everything is being stopped is no news.
    if (!stop.signal.aborted && !(error instanceof BenchError)) throw error
    failure = (error as Error).message
    if (!stop.signal.aborted) process.stderr.write(`karst: ${failure}\n`)
    process.exitCode = 1
  } finally {
    process.off('SIGINT', onSignal).off('SIGTERM', onSignal)
  }
  if (stop.signal.aborted) process.exitCode = interrupted
  output?.print(stop.signal.aborted ? 'interrupted' : failure)
}
