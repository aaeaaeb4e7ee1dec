import type { Command } from 'commander'
import { BenchError } from './harness/figures.js'
import { parse, type BenchOptions } from './harness/options.js'
import type { RunContext } from './harness/run-context.js'
import { families, findWorkload, isOf, workloads, type Workload } from './workloads/workloads.js'

interface Special {
  readonly name: string
  readonly about: string
  /** Loaded when asked for. */
  readonly run: (options: BenchOptions, context: RunContext) => Promise<void>
}

/** 128 + SIGINT, as shells have it. */
const interrupted = 130
const leaveMs = 5_000

const specials: readonly Special[] = [
  { name: 'failover', about: 'a leader is killed: time to the next write',
    run: async (...of) => await (await import('./scenarios/failover.js')).runFailover(...of) },
  { name: 'freeze', about: 'a leader is stopped and goes on later: the same',
    run: async (...of) => await (await import('./scenarios/failover.js')).runFreeze(...of) },
  { name: 'startup', about: 'PD and 3 stores from nothing to the first write; idle memory and CPU',
    run: async (...of) => await (await import('./scenarios/startup.js')).runStartup(...of) },
  { name: 'idle', about: '1,000 regions in which nothing happens, with safe timestamps and without: CPU',
    run: async (...of) => await (await import('./scenarios/idle.js')).runIdle(...of) },
  { name: 'regions', about: 'what --regions cost: memory, idle CPU, the first write, the death of a store, a start of all',
    run: async (...of) => await (await import('./scenarios/region-cost.js')).runRegionCost(...of) },
  { name: 'mass-start', about: 'all stores with 5,000 regions are killed and started, one of them 20 s later: time until the regions are led',
    run: async (...of) => await (await import('./scenarios/mass-start.js')).runMassStart(...of) },
  { name: 'pd', about: 'three members of PD hear of a million regions: heartbeats a second, memory, the death of their leader',
    run: async (...of) => await (await import('./scenarios/pd-scale.js')).runPdScale(...of) },
  { name: 'loop', about: 'delay of the stores\' event loops under 50 MB/s of writes',
    run: async (...of) => await (await import('./scenarios/loop.js')).runLoop(...of) },
  { name: 'cold', about: '5 GiB, the page cache emptied: how long calls into the engine keep the event loops, also under 50 MB/s of writes',
    run: async (...of) => await (await import('./scenarios/cold.js')).runCold(...of) },
  { name: 'strangers', about: 'a healthy client beside greedy ones, then beside 10,000 strangers: its latency, memory of the nodes',
    run: async (...of) => await (await import('./scenarios/unauthenticated.js')).runUnauthenticated(...of) },
  { name: 'rebalance', about: 'a store is added and one removed under YCSB-B; the data is --records times --value-bytes',
    run: async (...of) => await (await import('./scenarios/scheduling.js')).runRebalance(...of) },
  { name: 'shrink', about: '90 % of the data is deleted and written again, under a load that is judged: regions merge, and split',
    run: async (...of) => await (await import('./scenarios/shrink.js')).runShrink(...of) },
  { name: 'rolling', about: 'each store and each of three members of PD is restarted under load',
    run: async (...of) => await (await import('./scenarios/scheduling.js')).runRolling(...of) },
  { name: 'hot-spot', about: 'a Zipf load on neighbouring keys of one store, at first and two minutes later',
    run: async (...of) => await (await import('./scenarios/scheduling.js')).runHotSpot(...of) },
  { name: 'slow-store', about: 'the syncs of one store take 50 ms more: time until it leads nothing, latency for --seconds afterwards',
    run: async (...of) => await (await import('./scenarios/scheduling.js')).runSlowStore(...of) },
  { name: 'tso', about: 'timestamps: 1,000 callers of one client, 64 clients, one alone',
    run: async (...of) => await (await import('./scenarios/tso.js')).runTso(...of) },
  { name: 'locks', about: 'a scan where 100,000 locks have just come and gone, beside a clean one',
    run: async (...of) => await (await import('./scenarios/locks.js')).runLocks(...of) },
  { name: 'crowd', about: 'ten times the transactions that a cluster can serve: what it still does, and what it answers',
    run: async (...of) => await (await import('./scenarios/overload.js')).runOverload(...of) },
  { name: 'deadlock', about: 'five transactions wait in a circle; then the store that finds it dies',
    run: async (...of) => await (await import('./scenarios/deadlock.js')).runDeadlock(...of) },
  { name: 'large', about: 'a transaction of 2 GiB: memory of its client and of the stores',
    run: async (...of) => await (await import('./scenarios/large.js')).runLarge(...of) },
  { name: 'watch', about: '1, 100 and 1,000 watchers of a prefix: from the answer of a write to their hands; events a second',
    run: async (...of) => await (await import('./scenarios/watchers.js')).runWatch(...of) },
  { name: 'readers', about: 'reads at the leader, at any replica, and of 5 seconds ago; writes beside 1,000 watchers',
    run: async (...of) => await (await import('./scenarios/readers.js')).runReaders(...of) },
]

const wordList = (): string => [...workloads, ...specials].map(({ name, about }) => `  ${name.padEnd(10)} ${about}`).join('\n')

const help = (): string => `
Workloads (default: put get; txn and commit stand for all that begin so):
${wordList()}

Without --pd it starts PD and three stores of its own on loopback and removes their data at the end.
Every put is on the disks of a majority before it is answered, with karst as with etcd.

Examples:
  karst bench                                   puts and gets, 1, 64 and 256 in flight
  karst bench ycsb-a ycsb-b --in-flight 64      YCSB's mixes
  karst bench put --rate 5000 --seconds 30      open loop: a slow store cannot hide what it kept waiting
  karst bench put get --vs etcd --rounds 5      the same against three etcd (Debian: etcd-server), interleaved
  karst bench put get --vs ../before --rounds 15  another version of karst; medians of the rounds' ratios, 95 % intervals
  karst bench put get --vs ws --rounds 15       stores on uWebSockets.js beside stores on the ws package
  karst bench put --pd 10.0.0.1:2379            a cluster that runs already; keys go into a keyspace of their own
  karst bench failover --vs etcd                a leader is killed, five times each`

/** `karst bench` */
export function register(program: Command): void {
  program.command('bench')
    .description('measure a cluster: throughput, latency, CPU an operation; also against etcd')
    .argument('[workload...]', 'what to run, see below', [])
    .option('--in-flight <list>', 'requests under way at a time', parse.inFlight, [1, 64, 256])
    .option('--rate <n>', 'open loop: operations a second that arrive in any case', parse.rate, 0)
    .option('--seconds <n>', 'length of one run', parse.seconds, 5)
    .option('--warm-up <n>', 'seconds of each client before its first round that do not count', parse.warmUp, 1)
    .option('--rounds <n>', 'runs of each kind; the table shows medians', parse.rounds, 3)
    .option('--records <n>', 'keys that are written before', parse.records, 100_000)
    .option('--value-bytes <n>', 'bytes of a value', parse.valueBytes, 256)
    .option('--batch-keys <n>', 'keys of batch-put and batch-get', parse.batchKeys, 100)
    .option('--scan-rows <n>', 'rows of a scan', parse.scanRows, 100)
    .option('--theta <n>', 'skew of the zipf workloads', parse.theta, 0.99)
    .option('--seed <n>', 'of keys and values', parse.seed, 1)
    .option('--client <list>', 'typescript, native, 1 or n connections: all of these if not given; go: client-go through gRPC', parse.client, [])
    .option('--regions <n>', 'cut the raw keys into so many regions', parse.regions, 1)
    .option('--store-cpu <share>', 'hot-spot: each store gets so much of a core, as if on a machine of its own', parse.storeCpu)
    .option('--pd <addresses>', 'a cluster that runs already', parse.address)
    .option('--keyspace <id>', 'where the keys go', parse.keyspace, 1_000)
    .option('--set <key=value>', 'workloads: a setting of the own stores; once or more', (text, before: string[] = []) => [...before, text])
    .option('--dir <folder>', 'data of the own cluster and of etcd; put it on the disk that is meant', 'karst-data/bench')
    .option('--vs <system>', 'compare with etcd; with stores on the ws package (ws), with all versions (keep), one region (one) '
      + 'or without latency histograms (untimed); or a checkout', parse.vs)
    .option('--json <file>', 'write every run, the medians and the machine\'s facts to a file')
    .option('--markdown', 'also print the result as Markdown')
    .addHelpText('after', help())
    .action(async (names: readonly string[], options: BenchOptions, command: Command) => { await main(names, options, command) })
}

async function main(names: readonly string[], options: BenchOptions, command: Command): Promise<void> {
  const special = specials.find(one => one.name === names[0])
  if (special && names.length > 1) command.error(`error: ${special.name} stands alone`, { exitCode: 2, code: 'karst.usage' })
  const chosen = special ? [] : workloadsOf(names, command)
  if (options.pd && special) command.error(`error: ${special.name} starts and kills processes of its own: no --pd`, { exitCode: 2, code: 'karst.usage' })
  const stop = new AbortController()
  const onSignal = (): void => {
    if (stop.signal.aborted) process.exit(interrupted)
    process.stderr.write('stopping; once more to leave at once\n')
    stop.abort()
  }
  process.on('SIGINT', onSignal).on('SIGTERM', onSignal)
  const context: RunContext = {
    command: typedCommand(), signal: stop.signal, print: text => { process.stdout.write(`${text}\n`) },
    isGiven: option => command.getOptionValueSource(option) !== 'default',
  }
  try {
    const work = special ? special.run(options, context) : (await import('./harness/run.js')).runWorkloads(chosen, options, context)
    await Promise.race([work, leaveAfterAbort(stop.signal)])
    if (stop.signal.aborted) process.exitCode = interrupted
  } catch (error) {
    // Whatever breaks while everything is being stopped is no news.
    if (!stop.signal.aborted && !(error instanceof BenchError)) throw error
    if (!stop.signal.aborted) process.stderr.write(`karst: ${(error as Error).message}\n`)
    process.exitCode = stop.signal.aborted ? interrupted : 1
  } finally {
    process.off('SIGINT', onSignal).off('SIGTERM', onSignal)
  }
}

/** Never resolves. After Ctrl-C the work has some seconds to end by itself; then we leave, and our processes and data with us. */
function leaveAfterAbort(signal: AbortSignal): Promise<never> {
  return new Promise(() => {
    signal.addEventListener('abort', () => { setTimeout(() => process.exit(interrupted), leaveMs).unref() })
  })
}

function workloadsOf(names: readonly string[], command: Command): Workload[] {
  const all = names.flatMap(name => families.includes(name) ? workloads.filter(work => isOf(name, work)).map(work => work.name) : [name])
  return (all.length === 0 ? ['put', 'get'] : all).map(name => {
    const found = findWorkload(name)
    if (found) return found
    const known = [...workloads, ...specials].map(one => one.name).join(' ')
    return command.error(`error: no workload ${name}; there are ${known}`, { exitCode: 2, code: 'karst.usage' })
  })
}

const typedCommand = (): string => `karst ${process.argv.slice(2).join(' ')}`
