import { isAbsolute } from 'node:path'
import { Option, type Command } from 'commander'
import { usableCores } from '../src/runtime/process/cpu-limit.js'
import { bulkParts } from './bulk/parts.js'
import { feedParts } from './feed/parts.js'
import { geoClients, geoRows } from './geo/rows.js'
import { BenchError } from './harness/figures.js'
import { JsonOutput } from './harness/json-output.js'
import { parse, type BenchOptions } from './harness/options.js'
import type { RunContext } from './harness/run-context.js'
import { missingForTikv } from './harness/tools.js'
import { overloadRows } from './overload/rows.js'
import { fewRegions, spreadParts } from './regions/parts.js'
import { methodOf } from './scale-out/method.js'
import { scaleOutParts, simulatedParts, uncappedCoresMin } from './scale-out/rows.js'
import { fullParts, shapeMibMin, shapeRows, sizesMin } from './shape/rows.js'
import { statementRecordsMin } from './sql/statements.js'
import { targets } from './targets/rows.js'
import {
  clientGoRows,
  defaultTikvRows,
  findTikvRow,
  sqlRows,
  statementRows,
  tikvRows,
  type TikvRow,
} from './tikv/rows.js'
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
const usage = { exitCode: 2, code: 'karst.usage' }

const specials: readonly Special[] = [
  {
    name: 'failover',
    about: 'time to the next write after the leader is killed',
    run: async (...of) => await (await import('./scenarios/failover.js')).runFailover(...of),
  },
  {
    name: 'freeze',
    about: 'time to the next write after the leader hangs (SIGSTOP)',
    run: async (...of) => await (await import('./scenarios/failover.js')).runFreeze(...of),
  },
  {
    name: 'startup',
    about: 'time from starting PD and 3 stores to the first write; idle memory and CPU',
    run: async (...of) => await (await import('./scenarios/startup.js')).runStartup(...of),
  },
  {
    name: 'idle',
    about: 'CPU use of 1,000 idle regions, with and without safe timestamps',
    run: async (...of) => await (await import('./scenarios/idle.js')).runIdle(...of),
  },
  {
    name: 'regions',
    about: 'cost of --regions regions: memory, idle CPU, first write, store failure, full restart',
    run: async (...of) => await (await import('./scenarios/region-cost.js')).runRegionCost(...of),
  },
  {
    name: 'mass-start',
    about: 'time to elect leaders for 5,000 regions after all stores restart, one of them 20 s late',
    run: async (...of) => await (await import('./scenarios/mass-start.js')).runMassStart(...of),
  },
  {
    name: 'reboot',
    about: 'a store catches up after it has missed 1 GiB (--mib) in 2,000 --regions; takes a checkout as --vs',
    run: async (...of) => await (await import('./scenarios/reboot.js')).runReboot(0, ...of),
  },
  {
    name: 'reboot-hot',
    about: 'the same, with 90% of the writes in one region',
    run: async (...of) => await (await import('./scenarios/reboot.js')).runReboot(0.9, ...of),
  },
  {
    name: 'pd',
    about: 'PD with 500,000 modelled regions: GC, backup, splits, a lost host, idle stores, failover',
    run: async (...of) => await (await import('./scenarios/pd-scale.js')).runPdScale(...of),
  },
  {
    name: 'loop',
    about: 'event-loop delay of the stores under 50 MB/s of writes',
    run: async (...of) => await (await import('./scenarios/loop.js')).runLoop(...of),
  },
  {
    name: 'cold',
    about: 'how long engine calls block the event loop, with 5 GiB of data and an empty page cache',
    run: async (...of) => await (await import('./scenarios/cold.js')).runCold(...of),
  },
  {
    name: 'strangers',
    about: 'latency and memory under flooding clients and 10,000 unauthenticated connections',
    run: async (...of) => await (await import('./scenarios/unauthenticated.js')).runUnauthenticated(...of),
  },
  {
    name: 'rebalance',
    about: 'add and remove a store under YCSB-B; the data size is --records times --value-bytes',
    run: async (...of) => await (await import('./scenarios/scheduling.js')).runRebalance(...of),
  },
  {
    name: 'scale',
    about: 'load 10 GiB with a small cache and few open files, add and remove a store under load, and restart',
    run: async (...of) => await (await import('./scenarios/scale.js')).runScale(...of),
  },
  {
    name: 'sustained',
    about:
      'load 25 GiB (--mib) into one store in random order, and overwrite it for 20 --minutes; fails unless compaction keeps up',
    run: async (...of) => await (await import('./scenarios/sustained.js')).runSustained(...of),
  },
  {
    name: 'shrink',
    about: 'delete and rewrite 90% of the data under a checked load, so that regions merge and split',
    run: async (...of) => await (await import('./scenarios/shrink.js')).runShrink(...of),
  },
  {
    name: 'rolling',
    about: 'rolling restart of the stores and three PD members under load',
    run: async (...of) => await (await import('./scenarios/scheduling.js')).runRolling(...of),
  },
  {
    name: 'hot-spot',
    about: 'Zipf load on adjacent keys of one store, before and after PD spreads it',
    run: async (...of) => await (await import('./scenarios/scheduling.js')).runHotSpot(...of),
  },
  {
    name: 'slow-store',
    about: "add 50 ms to one store's syncs: time to evict its leaders, then latency for --seconds",
    run: async (...of) => await (await import('./scenarios/scheduling.js')).runSlowStore(...of),
  },
  {
    name: 'tso',
    about: 'timestamp rate for 1,000 callers of one client, 64 clients, and a single caller',
    run: async (...of) => await (await import('./scenarios/tso.js')).runTso(...of),
  },
  {
    name: 'locks',
    about: 'scan latency after 100,000 locks were released, compared with an untouched range',
    run: async (...of) => await (await import('./scenarios/locks.js')).runLocks(...of),
  },
  {
    name: 'crowd',
    about: 'throughput and errors under tenfold transaction overload',
    run: async (...of) => await (await import('./scenarios/overload.js')).runOverload(...of),
  },
  {
    name: 'deadlock',
    about: 'time to detect a five-transaction deadlock, also when the detecting store is killed',
    run: async (...of) => await (await import('./scenarios/deadlock.js')).runDeadlock(...of),
  },
  {
    name: 'large',
    about: 'client and store memory during a 2 GiB transaction',
    run: async (...of) => await (await import('./scenarios/large.js')).runLarge(...of),
  },
  {
    name: 'watch',
    about: 'event delay and event rate for 1, 100 and 1,000 watchers of a prefix',
    run: async (...of) => await (await import('./scenarios/watchers.js')).runWatch(...of),
  },
  {
    name: 'coprocessor',
    about: 'six push-down queries over --rows rows, uncached and cached; takes --vs postgres or a checkout',
    run: async (...of) => await (await import('./coprocessor/queries.js')).runQueries(...of),
  },
  {
    name: 'coprocessor-gets',
    about: 'point-get latency on an idle store, and with eight push-down scans queued',
    run: async (...of) => await (await import('./coprocessor/gets.js')).runGets(...of),
  },
  {
    name: 'coprocessor-scale',
    about: 'time and store memory for a push-down scan of a tenth of --rows rows, and of all of them',
    run: async (...of) => await (await import('./coprocessor/scale.js')).runScale(...of),
  },
  {
    name: 'readers',
    about: 'leader, replica and stale reads; writes with 1,000 watchers',
    run: async (...of) => await (await import('./scenarios/readers.js')).runReaders(...of),
  },
  {
    name: 'soak',
    about:
      'TPC-C through TiDB on three nodes with TLS for --minutes; fails unless memory, open files and p99 stay level',
    run: async (...of) => await (await import('./soak/run.js')).runSoak(...of),
  },
]

const wordList = (): string =>
  [...workloads, ...specials].map(({ name, about }) => `  ${name.padEnd(12)} ${about}`).join('\n')

const help = (): string => `
Workloads (default: put get; txn selects all txn-* workloads, and commit all commit-* workloads):
${wordList()}

targets [ROW...] prints each row's ratio beside its required figure. It runs 5 rounds of 2 s after a 5 s warm-up, on 50,000 keys.
The cpu-* rows run only if they are named. Their limits are relative to release 0.5.0.
${targets.map(({ name, about }) => `  ${name.padEnd(13)} ${about}`).join('\n')}

geo [ROW...] runs three zones with delays and limited rates between them. It exits with 1 if a row misses its required value.
${geoRows.map(({ name, situation }) => `  ${name.padEnd(13)} ${situation}`).join('\n')}
${geoClients.map(({ name, about }) => `  ${name.padEnd(13)} ${about}`).join('\n')}

scale-out [PART...] simulates 3 to 96 stores, each on a virtual core whose charges are fitted to real processes. With ${uncappedCoresMin} cores or more,
or with --store-cpu or --cap-with, it compares 3 real stores with 12 instead. --records and --in-flight are for each store.
It exits with 1 if a row is invalid or misses its ratio, or if an operation fails.
${[...simulatedParts, ...scaleOutParts].map(({ name, about }) => `  ${name.padEnd(13)} ${about}`).join('\n')}
  frames        only if named, and alone: Raft frames and CPU time for a put on 24 stores; --vs FOLDER compares with that checkout

overload is the same as crowd. overload --open-loop [ROW...] caps the stores' CPU time, offers four times the capacity for 30 s,
and then 0.7 of it, with karst's client and client-go. With --vs FOLDER it measures that checkout's servers. It exits with 1 if a row
misses a required value or has too few valid rounds. The --json file is rewritten after each round.
With --client light, the stores have no cap, and a light program sends puts and gets as client-go does, for 10 s.
${overloadRows.map(({ name, about }) => `  ${name.padEnd(13)} ${about}`).join('\n')}

pitr [cpu] [age] [replay] measures a continuous backup under txn-2 with 64 in flight, in 9 rounds of 4 s: the servers' CPU time, the
age of the restorable point, and the rate of its replay. It exits with 1 if a measure misses its required value.

bulk [PART...] measures backup, restore and import. It defaults to 2,048 --mib of rows with 1,000 --value-bytes, and 5,000,000 --rows.
It exits with 1 if a part is invalid or misses its ratio.
${bulkParts.map(({ name, about }) => `  ${name.padEnd(13)} ${about}`).join('\n')}

feed [PART...] measures the change feed with a gRPC consumer in Go. It runs 9 rounds of 2 s on 16 regions, and exits with 1 if a part
misses its required value.
${feedParts.map(({ name, about }) => `  ${name.padEnd(13)} ${about}`).join('\n')}

regions PART... compares get, put and txn-write-2 on all --regions with the same load on ${fewRegions} of them, and counts the Raft messages
of idle regions. It defaults to 10,000 regions, 64 in flight, and runs of 2 s after a --warm-up of 1 s. It exits with 1 if an operation fails.
${spreadParts.map(({ name, about }) => `  ${name.padEnd(13)} ${about}`).join('\n')}

shape [ROW...] measures a store's background work with a tenth of --mib and with all of it. The store is scaled down, so that the default
of 2,048 has the files, levels and regions of 1 TiB. It exits with 1 if a row is invalid, or if its cost grows with the data.
${shapeRows.map(({ name, about }) => `  ${name.padEnd(13)} ${about}`).join('\n')}

shape full [${fullParts.join('] [')}] counts the bytes that a store with 8,192 --mib of rows reads, with a small and cold cache.
shape miniature drops a tenth of a scaled-down store with 13,000 --regions. Both exit with 1 if a measure misses its required value.

--vs tikv --tikv-dir FOLDER [ROW...] runs karst and TiKV in turn, with 16 regions and 50,000 keys. It exits with 1 if an operation fails.
A row is any optimistic transaction workload, or one of these. The default is all of these but the -spread rows:
${tikvRows.map(({ name, about }) => `  ${name.padEnd(13)} ${about}`).join('\n')}

client-go [ROW...] runs the client-go rows above on karst alone.

sql [ROW...] prints the CPU time of PD and the stores for each operation, alone or against the checkout in --vs. A row is any TiDB row
above. The default is the last five, on 100,000 rows, in 9 rounds. It also runs queue on a new table, and group-by without the write.

chart [FILE] --svg OUT draws the --json file of an earlier run with --vs tikv, the one in --scale-out, or both.

Without --pd, the command starts PD and three stores on loopback, and deletes their data at the end.
Both karst and etcd sync each put on a majority before they acknowledge it.

Examples:
  karst bench                                   puts and gets, 1, 64 and 256 in flight
  karst bench ycsb-a ycsb-b --in-flight 64      YCSB workloads A and B
  karst bench put --rate 5000 --seconds 30      open loop: latency includes queueing time
  karst bench put get --vs etcd --rounds 5      compare with a three-member etcd cluster (Debian: etcd-server)
  karst bench --vs tikv --tikv-dir ../tikv/bin  compare with TiKV through client-go and TiDB
  karst bench put get --vs ../before --rounds 15  compare with another checkout, with 95% confidence intervals
  karst bench put get --vs ws --rounds 15       compare uWebSockets.js with the ws package
  karst bench put --vs tls --client typescript  compare mutual TLS with plaintext ws and the default transport
  karst bench put --pd 10.0.0.1:2379            use an existing cluster; writes go to --keyspace
  karst bench coprocessor --vs postgres         compare push-down queries with PostgreSQL (Debian: postgresql)
  karst bench targets --vs ../290b2f5           all performance targets, in about ten minutes
  karst bench targets go-put --pd 10.0.0.1:2379  compare with a running cluster, such as TiKV, through client-go
  karst bench targets go-put --with-tls         the cost of TLS; --with-node PATH compares another Node.js release
  karst bench sql --vs ../karst-0.4.0           five SQL statements against another checkout, in about five minutes
  karst bench sql range --rounds 3              one of them, briefly
  karst bench geo                               geo-replication, in about six minutes
  karst bench overload --open-loop txn          transactions at four times the capacity, and the recovery
  karst bench scale-out                         throughput from 3 stores to 96, simulated on a small machine
  karst bench bulk --vs ../karst-0.3.0          backup, restore and IMPORT INTO
  karst bench feed delay cpu                    the delay of the change feed, and its cost in CPU time
  karst bench shape gc import --mib 400         two rows of background work on a smaller store
  karst bench failover --vs etcd                kill the leader of each system five times`

/** `--json` without a file is `true`. */
type TypedOptions = Omit<BenchOptions, 'json'> & { readonly json?: string | true }

/** `karst bench` */
export function register(program: Command): void {
  program
    .command('bench')
    .description('measure throughput, latency and CPU per operation, optionally against TiKV or etcd')
    .argument('[workload...]', 'workloads to run (listed below)', [])
    .option('--in-flight <list>', 'numbers of concurrent requests, comma-separated', parse.inFlight, [1, 64, 256])
    .option('--rate <n>', 'open loop: operations per second, sent without waiting for responses', parse.rate, 0)
    .option('--seconds <n>', 'duration of each run', parse.seconds, 5)
    .option('--warm-up <n>', "seconds of unmeasured load before each client's first round", parse.warmUp, 1)
    .option(
      '--warm-up-ops <n>',
      'workloads, --vs tikv, client-go, sql: unmeasured operations before each workload, for at most 120 s; ' +
        'default: those on 120,000 keys, or none with --warm-up',
      parse.warmUpOps,
    )
    .option('--rounds <n>', 'runs of each configuration; the table shows medians', parse.rounds, 3)
    .option('--records <n>', 'number of keys to preload', parse.records, 100_000)
    .option('--rows <n>', 'coprocessor, bulk: rows in the table', parse.records, 1_000_000)
    .option(
      '--mib <n>',
      'bulk: size of the rows to back up and restore; shape: of the store; sustained, reboot: of the load',
      parse.mib,
      2_048,
    )
    .option('--value-bytes <n>', 'value size', parse.valueBytes, 256)
    .option('--batch-keys <n>', 'keys per request in batch-put and batch-get', parse.batchKeys, 100)
    .option('--scan-rows <n>', 'rows per scan', parse.scanRows, 100)
    .option('--theta <n>', 'skew of the zipf workloads', parse.theta, 0.99)
    .option('--seed <n>', 'random seed for keys and values', parse.seed, 1)
    .option(
      '--client <list>',
      'typescript, native, 1 or n (connections); default: all of these. go: client-go over gRPC. light: see overload',
      parse.client,
      [],
    )
    .option('--regions <n>', 'split the raw keys into this many regions', parse.regions, 1)
    .option('--keep', 'shape full, shape miniature: keep the loaded store in --dir, or reuse the one that is there')
    .option('--open-loop', 'overload: send at a fixed rate above the capacity of capped stores')
    .option('--parallel <n>', 'overload --open-loop: run this many rows at once, on separate clusters', parse.parallel)
    .option('--random-order', 'scale: load the keys in random order, with values of 1 KiB by default')
    .option(
      '--store-cpu <share>',
      'hot-spot, scale-out, bulk, overload: limit each store to this fraction of a core',
      parse.storeCpu,
    )
    .addOption(
      new Option(
        '--cap-with <method>',
        'scale-out, bulk, overload: how to limit the stores; default: cgroup if it is writable, else signals',
      ).choices(['cgroup', 'signals', 'none']),
    )
    .option('--simulate', 'scale-out: simulate, also on a large machine')
    .option('--stores <list>', 'scale-out: the sizes to simulate; default: 3,6,12,24,48,96', parse.stores)
    .option('--nodes <n>', 'scale-out: the nodes that hold the simulated stores; default: 3', parse.nodes)
    .option('--charges <file>', 'scale-out: simulate with the charges in the --json file of an earlier run')
    .option(
      '--pd <addresses>',
      'PD addresses of an existing cluster to measure; for client-go it may be TiKV',
      parse.address,
    )
    .option(
      '--api <version>',
      'TiKV API version that client-go uses with --pd; 2 uses the keyspace DEFAULT',
      parse.api,
      1,
    )
    .option('--keyspace <id>', "keyspace for the benchmark's keys", parse.keyspace, 1_000)
    .option('--pd-members <n>', "PD members of the workloads' temporary clusters; default: 1", parse.members)
    .option(
      '--set <key=value>',
      "store setting for the workloads' temporary cluster; repeatable",
      (text, before: string[] = []) => [...before, text],
    )
    .option(
      '--dir <folder>',
      'data folder of the temporary clusters; put it on the disk to measure',
      'karst-data/bench',
    )
    .option('--warehouses <n>', 'tpcc, soak: the size of TPC-C', parse.warehouses, 2)
    .option('--minutes <n>', 'soak: its duration; sustained: that of the overwrite', parse.minutes, 60)
    .option('--tikv-dir <folder>', 'for --vs tikv: the folder that holds pd-server and tikv-server')
    .option('--svg <file>', 'for --vs tikv and chart: draw the ratios to this file')
    .option('--scale-out <file>', 'for --svg: also draw the curve in this --json file of scale-out')
    .option(
      '--vs <system>',
      'compare with: tikv, etcd, postgres (coprocessor), ws (the ws package), tls (mutual TLS and ws), ' +
        'keep (no MVCC garbage collection), one (one region), snapshot (karst runs serializable transactions), ' +
        'untimed (no latency histograms), or the folder of another checkout',
      parse.vs,
    )
    .option('--profile', "sql: also report the transport's share in a CPU profile of the stores' event loops")
    .option('--with-tls', 'targets: also run the client-go rows with mutual TLS')
    .option(
      '--with-node <path>',
      'targets: also run the client-go rows with the servers on this Node.js binary',
      parse.node,
    )
    .option(
      '--json [file]',
      'write all runs, the medians and a description of the machine to a file, or else to stdout',
    )
    .option('--markdown', 'also print the result as Markdown')
    .addHelpText('after', help())
    .action(async (names: readonly string[], options: TypedOptions, command: Command) => {
      const output = options.json === true ? new JsonOutput() : undefined
      try {
        await main(names, (output ? { ...options, json: output.file } : options) as BenchOptions, command, output)
      } finally {
        output?.close()
      }
    })
}

/** The benchmarks whose name is followed by their own arguments. */
const withArguments = new Map<string | undefined, typeof chartOf>([
  ['chart', chartOf],
  ['targets', targetsOf],
  ['scale-out', scaleOutOf],
  ['overload', overloadOf],
  ['bulk', bulkOf],
  ['feed', feedOf],
  ['pitr', pitrOf],
  ['regions', regionsOf],
  ['geo', geoOf],
  ['shape', shapeOf],
  ['sql', sqlOf],
  ['client-go', clientGoOf],
])

async function main(
  names: readonly string[],
  options: BenchOptions,
  command: Command,
  output: JsonOutput | undefined,
): Promise<void> {
  const special =
    options.vs === 'tikv' || options.tikvDir !== undefined
      ? tikvOf(names, options, command)
      : (withArguments.get(names[0])?.(names.slice(1), options, command) ?? specialOf(names, options, command))
  const chosen = special ? [] : workloadsOf(names, command)
  if (options.vs === 'postgres' && special?.name !== 'coprocessor') {
    command.error('error: --vs postgres needs the workload coprocessor', { exitCode: 2, code: 'karst.usage' })
  }
  if ((options.withTls === true || options.withNode !== undefined) && special?.name !== 'targets') {
    command.error('error: --with-tls and --with-node need the workload targets', usage)
  }
  if (options.keep === true && special?.name !== 'full' && special?.name !== 'miniature')
    command.error('error: --keep needs shape full or shape miniature', usage)
  if (options.profile === true && special?.name !== 'sql')
    command.error('error: --profile needs the workload sql', usage)
  if (options.warmUpOps !== undefined && special !== undefined && !['tikv', 'client-go', 'sql'].includes(special.name))
    command.error(`error: ${special.name} does not warm up by count; use --warm-up`, usage)
  if (options.openLoop === true && special?.name !== 'overload')
    command.error('error: --open-loop needs the workload overload; other workloads take --rate', usage)
  if (options.client.includes('light') && options.openLoop !== true)
    command.error('error: --client light needs overload --open-loop', usage)
  if (options.parallel !== undefined && options.openLoop !== true)
    command.error('error: --parallel needs overload --open-loop', usage)
  if (options.svg !== undefined && special?.name !== 'tikv' && special?.name !== 'chart') {
    command.error('error: --svg needs --vs tikv, or the workload chart', usage)
  }
  const simulates = (options.simulate ?? options.stores ?? options.nodes ?? options.charges) !== undefined
  if (simulates && (special?.name !== 'scale-out' || names.includes('frames')))
    command.error(
      'error: --simulate, --stores, --nodes and --charges need the workload scale-out, without frames',
      usage,
    )
  if (options.scaleOut !== undefined && options.svg === undefined)
    command.error('error: --scale-out needs --svg', usage)
  const stop = new AbortController()
  const onSignal = (): void => {
    if (stop.signal.aborted) process.exit(interrupted)
    process.stderr.write('stopping; press Ctrl-C again to exit immediately\n')
    stop.abort()
  }
  process.on('SIGINT', onSignal).on('SIGTERM', onSignal)
  let failure: string | undefined
  const context: RunContext = {
    command: typedCommand(),
    signal: stop.signal,
    print: text => {
      if (output) output.report(text)
      else process.stdout.write(`${text}\n`)
    },
    isGiven: option => command.getOptionValueSource(option) !== 'default',
  }
  try {
    const work = special
      ? special.run(options, context)
      : (await import('./harness/run.js')).runWorkloads(chosen, options, context)
    await Promise.race([work, leaveAfterAbort(stop.signal)])
    if (stop.signal.aborted) process.exitCode = interrupted
  } catch (error) {
    // Whatever breaks while everything is being stopped is no news.
    if (!stop.signal.aborted && !(error instanceof BenchError)) throw error
    failure = (error as Error).message
    if (!stop.signal.aborted) process.stderr.write(`karst: ${failure}\n`)
    process.exitCode = stop.signal.aborted ? interrupted : 1
  } finally {
    process.off('SIGINT', onSignal).off('SIGTERM', onSignal)
  }
  output?.print(stop.signal.aborted ? 'interrupted' : failure)
}

function specialOf(names: readonly string[], options: BenchOptions, command: Command): Special | undefined {
  const special = specials.find(one => one.name === names[0])
  if (special && names.length > 1)
    command.error(`error: ${special.name} cannot be combined with other workloads`, usage)
  if (special && options.pd) command.error(`error: ${special.name} starts its own cluster; remove --pd`, usage)
  return special
}

function tikvOf(
  names: readonly string[],
  { vs, tikvDir, pd, client, rate, records }: BenchOptions,
  command: Command,
): Omit<Special, 'about'> {
  if (vs !== 'tikv' || tikvDir === undefined) command.error('error: --vs tikv and --tikv-dir need each other', usage)
  const rows =
    names.length === 0
      ? defaultTikvRows
      : [...new Set(names)].map(
          name =>
            findTikvRow(name) ??
            command.error(
              `error: --vs tikv has no row ${name}; choose from ${tikvRows.map(row => row.name).join(' ')}`,
              usage,
            ),
        )
  if (pd !== undefined) command.error('error: --vs tikv starts both clusters; remove --pd', usage)
  if (client.some(name => name !== 'Go')) command.error('error: --vs tikv uses client-go; remove --client', usage)
  if (rate > 0) command.error('error: --vs tikv runs closed loops; remove --rate', usage)
  checkRecords(rows, records, command)
  const missing = missingForTikv(tikvDir)
  if (missing.length > 0)
    command.error(`error: ${tikvDir} has no executable ${missing.join(' or ')}; check --tikv-dir`, usage)
  return { name: 'tikv', run: async (...of) => await (await import('./tikv/run.js')).runBesideTikv(rows, ...of) }
}

function sqlOf(names: readonly string[], options: BenchOptions, command: Command): Omit<Special, 'about'> {
  const known = sqlRows.map(row => row.name)
  const unknown = names.find(name => !known.includes(name))
  if (unknown !== undefined) command.error(`error: unknown row ${unknown}; choose from ${known.join(' ')}`, usage)
  if (options.pd || options.rate > 0 || options.client.length > 0)
    command.error('error: sql starts its own clusters and clients; remove --pd, --rate and --client', usage)
  if (options.vs !== undefined && !isAbsolute(options.vs))
    command.error('error: sql takes only a checkout as --vs', usage)
  const rows = names.length === 0 ? statementRows : sqlRows.filter(row => names.includes(row.name))
  checkRecords(rows, options.records, command)
  return { name: 'sql', run: async (...of) => await (await import('./sql/run.js')).runSql(rows, ...of) }
}

function clientGoOf(names: readonly string[], options: BenchOptions, command: Command): Omit<Special, 'about'> {
  const known = clientGoRows.map(row => row.name)
  const unknown = names.find(name => !known.includes(name))
  if (unknown !== undefined) command.error(`error: unknown row ${unknown}; choose from ${known.join(' ')}`, usage)
  if (options.pd || options.vs !== undefined || options.rate > 0 || options.client.length > 0)
    command.error('error: client-go starts its own clusters and clients; remove --pd, --vs, --rate and --client', usage)
  const rows = clientGoRows.filter(row => names.length === 0 || names.includes(row.name))
  return { name: 'client-go', run: async (...of) => await (await import('./tikv/alone.js')).runAlone(rows, ...of) }
}

const pitrParts = ['cpu', 'age', 'replay']

function pitrOf(names: readonly string[], options: BenchOptions, command: Command): Omit<Special, 'about'> {
  const unknown = names.find(name => !pitrParts.includes(name))
  if (unknown !== undefined) command.error(`error: pitr has no part ${unknown}; use ${pitrParts.join(', ')}`, usage)
  if (options.pd || options.vs !== undefined || options.rate > 0 || options.client.length > 0)
    command.error('error: pitr starts its own clusters and clients; remove --pd, --vs, --rate and --client', usage)
  const parts = names.length > 0 ? names : pitrParts
  return { name: 'pitr', run: async (...of) => await (await import('./pitr/run.js')).runPitr(parts, ...of) }
}

function regionsOf(names: readonly string[], options: BenchOptions, command: Command): Omit<Special, 'about'> {
  if (names.length === 0) return specialOf(['regions'], options, command)!
  const known = spreadParts.map(part => part.name)
  const unknown = names.find(name => !known.some(part => part === name))
  if (unknown !== undefined) command.error(`error: unknown part ${unknown}; choose from ${known.join(' ')}`, usage)
  if (options.pd || options.vs !== undefined || options.rate > 0 || options.client.length > 0)
    command.error('error: regions starts its own clusters and clients; remove --pd, --vs, --rate and --client', usage)
  if (command.getOptionValueSource('regions') !== 'default' && options.regions < fewRegions)
    command.error(`error: regions ${names[0]} needs --regions ${fewRegions} or more, not ${options.regions}`, usage)
  if (command.getOptionValueSource('inFlight') !== 'default' && options.inFlight.length > 1)
    command.error('error: regions takes one number as --in-flight', usage)
  const parts = known.filter(part => names.includes(part))
  return { name: 'regions', run: async (...of) => await (await import('./regions/run.js')).runSpread(parts, ...of) }
}

function checkRecords(rows: readonly TikvRow[], records: number, command: Command): void {
  const row = rows.find(one => statementRows.includes(one))
  if (row !== undefined && records < statementRecordsMin)
    command.error(`error: the row ${row.name} needs --records ${statementRecordsMin} or more, not ${records}`, usage)
}

function chartOf(
  [file, ...more]: readonly string[],
  { svg, scaleOut }: BenchOptions,
  command: Command,
): Omit<Special, 'about'> {
  if ((file ?? scaleOut) === undefined || more.length > 0 || svg === undefined) {
    command.error('error: chart needs one --json file of --vs tikv or --scale-out, and --svg', usage)
  }
  return {
    name: 'chart',
    run: async () => {
      ;(await import('./tikv/chart-files.js')).redraw(file, scaleOut, svg)
    },
  }
}

function targetsOf(names: readonly string[], options: BenchOptions, command: Command): Omit<Special, 'about'> {
  const unknown = names.find(name => !targets.some(row => row.name === name))
  if (unknown !== undefined)
    command.error(`error: unknown row ${unknown}; choose from ${targets.map(row => row.name).join(' ')}`, usage)
  if (options.vs !== undefined && !isAbsolute(options.vs))
    command.error('error: targets takes only a checkout as --vs', usage)
  const rows = targets.filter(row => (names.length === 0 ? row.cpuRatioMax === undefined : names.includes(row.name)))
  return { name: 'targets', run: async (...of) => await (await import('./targets/run.js')).runTargets(rows, ...of) }
}

function geoOf(names: readonly string[], options: BenchOptions, command: Command): Omit<Special, 'about'> {
  const known = [...geoRows, ...geoClients].map(row => row.name)
  const unknown = names.find(name => !known.includes(name))
  if (unknown !== undefined) command.error(`error: unknown row ${unknown}; choose from ${known.join(' ')}`, usage)
  if (options.pd || options.vs !== undefined)
    command.error('error: geo starts its own cluster; remove --pd and --vs', usage)
  const isChosen = ({ name }: { readonly name: string }): boolean => names.length === 0 || names.includes(name)
  const [rows, clients] = [geoRows.filter(isChosen), geoClients.filter(isChosen)]
  return { name: 'geo', run: async (...of) => await (await import('./geo/run.js')).runGeo(rows, clients, ...of) }
}

function scaleOutOf(names: readonly string[], options: BenchOptions, command: Command): Omit<Special, 'about'> {
  if (names.includes('frames')) {
    if (names.length > 1 || options.pd) command.error('error: scale-out frames takes no other part and no --pd', usage)
    return { name: 'scale-out', run: async (...of) => await (await import('./scale-out/frames.js')).runFrames(...of) }
  }
  const method = methodOf(names, options, usableCores())
  if (method.kind === 'refused') command.error(`error: ${method.reason}`, usage)
  if (options.pd || options.vs !== undefined)
    command.error('error: scale-out starts its own clusters; remove --pd and --vs', usage)
  const { kind, parts } = method
  return {
    name: 'scale-out',
    run: async (...of) =>
      kind === 'simulated'
        ? await (await import('./scale-out/simulated/run.js')).runSimulated(parts, ...of)
        : await (await import('./scale-out/run.js')).runScaleOut(parts, ...of),
  }
}

function overloadOf(
  names: readonly string[],
  options: BenchOptions & { readonly capWith?: string },
  command: Command,
): Omit<Special, 'about'> {
  const known = overloadRows.map(row => row.name)
  const unknown = names.find(name => !known.some(one => one === name))
  if (unknown !== undefined) command.error(`error: unknown row ${unknown}; choose from ${known.join(' ')}`, usage)
  if (options.pd) command.error('error: overload starts its own cluster; remove --pd', usage)
  if (options.openLoop !== true) {
    if (names.length > 0) command.error('error: the rows of overload need --open-loop', usage)
    return {
      name: 'overload',
      run: async (...of) => await (await import('./scenarios/overload.js')).runOverload(...of),
    }
  }
  if (options.vs !== undefined && !isAbsolute(options.vs))
    command.error('error: overload takes only a checkout as --vs', usage)
  const isLight = options.client.join() === 'light'
  if (!isLight && options.client.some(name => name !== 'TypeScript' && name !== 'Go'))
    command.error('error: overload takes only typescript and go as --client, or light alone', usage)
  if (isLight && (options.storeCpu ?? options.capWith ?? options.parallel) !== undefined)
    command.error('error: --client light uses whole cores; remove --store-cpu, --cap-with and --parallel', usage)
  const offered = overloadRows.filter(({ name }) => !isLight || name === 'put' || name === 'get')
  if (names.some(name => !offered.some(row => row.name === name)))
    command.error('error: --client light has only the rows put and get', usage)
  if (options.rate > 0 || options.capWith === 'none')
    command.error('error: overload derives its rate from capped stores; remove --rate and --cap-with none', usage)
  const rows = offered.filter(row => names.length === 0 || names.includes(row.name))
  return { name: 'overload', run: async (...of) => await (await import('./overload/run.js')).runOpenLoop(rows, ...of) }
}

function bulkOf(names: readonly string[], options: BenchOptions, command: Command): Omit<Special, 'about'> {
  const known = bulkParts.map(part => part.name)
  const unknown = names.find(name => !known.some(one => one === name))
  if (unknown !== undefined) command.error(`error: unknown part ${unknown}; choose from ${known.join(' ')}`, usage)
  if (options.pd) command.error('error: bulk starts its own clusters; remove --pd', usage)
  if (options.vs !== undefined && !isAbsolute(options.vs))
    command.error('error: bulk takes only a checkout as --vs', usage)
  if (options.vs === undefined && names.includes('command'))
    command.error('error: the part command needs a checkout as --vs', usage)
  const parts = known.filter(name =>
    names.length > 0 ? names.includes(name) : name !== 'command' || options.vs !== undefined,
  )
  return { name: 'bulk', run: async (...of) => await (await import('./bulk/run.js')).runBulk(parts, ...of) }
}

function feedOf(names: readonly string[], options: BenchOptions, command: Command): Omit<Special, 'about'> {
  const known = feedParts.map(part => part.name)
  const unknown = names.find(name => !known.some(one => one === name))
  if (unknown !== undefined) command.error(`error: unknown part ${unknown}; choose from ${known.join(' ')}`, usage)
  if (options.pd || options.vs !== undefined || options.rate > 0 || options.client.length > 0)
    command.error('error: feed starts its own clusters and clients; remove --pd, --vs, --rate and --client', usage)
  const parts = known.filter(name => names.length === 0 || names.includes(name))
  return { name: 'feed', run: async (...of) => await (await import('./feed/run.js')).runFeed(parts, ...of) }
}

function shapeOf(names: readonly string[], options: BenchOptions, command: Command): Omit<Special, 'about'> {
  const [store, ...parts] = names
  const isLarge = store === 'full' || store === 'miniature'
  const known = shapeRows.map(row => row.name)
  const choices: readonly string[] = isLarge ? (store === 'full' ? fullParts : []) : known
  const unknown = (isLarge ? parts : names).find(name => !choices.includes(name))
  if (unknown !== undefined)
    command.error(`error: unknown row ${unknown}; choose from ${choices.join(' ') || 'none'}`, usage)
  if (options.pd || options.vs !== undefined || options.set)
    command.error('error: shape starts and configures its own clusters; remove --pd, --vs and --set', usage)
  if (isLarge) {
    const size = store === 'full' ? 'mib' : 'regions'
    if (command.getOptionValueSource(size) !== 'default' && options[size] < sizesMin[size])
      command.error(`error: shape ${store} needs --${size} ${sizesMin[size]} or more, not ${options[size]}`, usage)
    const chosen = fullParts.filter(part => parts.length === 0 || parts.includes(part))
    return store === 'full'
      ? { name: store, run: async (...of) => await (await import('./shape/full.js')).runFull(chosen, ...of) }
      : { name: store, run: async (...of) => await (await import('./shape/miniature.js')).runMiniature(...of) }
  }
  if (options.mib < shapeMibMin)
    command.error(`error: shape needs --mib ${shapeMibMin} or more, not ${options.mib}`, usage)
  const rows = known.filter(name => names.length === 0 || names.includes(name))
  return { name: 'shape', run: async (...of) => await (await import('./shape/run.js')).runShape(rows, ...of) }
}

/** Never resolves. After Ctrl-C the work has some seconds to end by itself; then we leave, and our processes and data with us. */
function leaveAfterAbort(signal: AbortSignal): Promise<never> {
  return new Promise(() => {
    signal.addEventListener('abort', () => {
      setTimeout(() => process.exit(interrupted), leaveMs).unref()
    })
  })
}

function workloadsOf(names: readonly string[], command: Command): Workload[] {
  const all = names.flatMap(name =>
    families.includes(name) ? workloads.filter(work => isOf(name, work)).map(work => work.name) : [name],
  )
  return (all.length === 0 ? ['put', 'get'] : all).map(name => {
    const found = findWorkload(name)
    if (found) return found
    const known = [...workloads, ...specials].map(one => one.name).join(' ')
    return command.error(`error: unknown workload ${name}; choose from ${known}`, { exitCode: 2, code: 'karst.usage' })
  })
}

const typedCommand = (): string => `karst ${process.argv.slice(2).join(' ')}`
