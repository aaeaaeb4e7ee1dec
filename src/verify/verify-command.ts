import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Argument, InvalidArgumentError, Option, type Command } from 'commander'
import { shellWord } from '../common/shell.js'
import { processesFor, runCaseOn } from './cases/processes.js'
import { caseNames, type CaseName } from './cases/table.js'
import { replicas } from './cluster-access.js'
import { Hosts, HostsError, runInOwnNetwork } from './hosts.js'
import { checkTransactions } from './isolation/any-history.js'
import type { Finding } from './isolation/history.js'
import { KillRoundsRun } from './kill-rounds.js'
import { HistoryError, parseRegisterHistory } from './linearizability/operations.js'
import { checkRegister } from './linearizability/register.js'
import { cutKinds, faultKinds, isAmong, relayFaultKinds, type FaultKind, type FaultReport } from './nemesis.js'
import { ProcessCluster, type ProcessClusterOptions } from './process-cluster.js'
import { runRegisterCheck, type RunOptions } from './register-run.js'
import { runTimestampsCheck } from './timestamps-run.js'
import { settableClocks, tsoFaultKinds } from './tso-nemesis.js'
import { runTsoCheck } from './tso-run.js'
import { checkedIsolations, type CheckedIsolation } from './isolation/list-append.js'
import { runTxnCheck } from './txn-run.js'
import { exitCodeOf, type Conclusion } from './verdict.js'

interface CommonFlags {
  readonly seed?: number
  readonly folder?: string
  readonly keep?: boolean
  readonly history?: string
  readonly json?: boolean
}

interface RegisterFlags extends CommonFlags {
  readonly pd?: readonly string[]
  readonly seconds: number
  readonly rounds?: number
  readonly every?: number
  readonly clients: number
  readonly keys: number
  readonly regions?: number
  readonly faults?: readonly FaultKind[]
  readonly transactions?: boolean
  readonly isolation?: CheckedIsolation
  readonly expect?: CheckedIsolation
  readonly hosts?: Hosts
}

interface HostsFlags extends RegisterFlags {
  readonly workload: 'register' | 'append' | 'bank' | 'skew'
  readonly inOwnNetwork?: boolean
}

interface KillFlags extends CommonFlags {
  readonly rounds: number
  readonly targets: readonly FaultKind[]
  readonly writers: number
  readonly encrypted?: true
}

const help = `
Examples:
  karst verify register                                     a temporary cluster, 20 s of kills and pauses
  karst verify register --seconds 60 --faults kill-leader,pause-leader
  karst verify register --regions 1000 --keys 200           most regions are idle when their stores fail
  karst verify register --pd 127.0.0.1:2379                 an existing cluster, without faults
  karst verify register --history run.jsonl --json          save the history, and print JSON
  karst verify append --seconds 60 --faults all             no dependency cycle, under all faults
  karst verify append --isolation snapshot                  snapshot isolation, beside an independent client
  karst verify append --isolation snapshot --expect serializable    this fails: it finds write skew
  karst verify append --faults transfer --every 200         five leader transfers per second
  karst verify bank --faults none                           bank transfers without faults
  karst verify skew --faults all                            expect write skew, but no long forks
  karst verify timestamps --faults kill-pd                  timestamps while PD's leader is killed
  karst verify tso --rounds 200                             timestamps under kills, pauses, partitions and clock jumps
  karst verify bank --faults split,merge,move,loss          region changes on a lossy network
  karst verify hosts --workload append                      one-way partitions between network namespaces
  karst verify kills --rounds 1000                          SIGKILL under load; no acknowledged write may be lost
  karst verify check --history run.jsonl                    check a recorded history

Exit codes: 0 passed, 1 a violation, 2 usage error, 3 inconclusive ("void"): too few operations or faults, or the checker gave up.`

const defaultFaults: readonly FaultKind[] = ['kill', 'kill-leader', 'pause', 'pause-leader', 'kill-all']
const defaultTxnFaults: readonly FaultKind[] = ['kill-leader', 'pause-leader', 'transfer', 'split', 'kill-all']
const defaultTargets: readonly FaultKind[] = ['kill', 'kill-leader', 'kill-all']
/** The least rate of a valid run, far below that of any machine. With less, too few operations ran to expose a bug. */
const okPerSecondMin = 20
/** The least transaction rate is lower, because a transaction takes up to ten requests and waits for others. */
const txnsPerSecondMin = 5

/** The flag with which `verify hosts` restarts itself in a new network namespace. */
const inOwnNetwork = '--in-own-network'

/** Registers the command `karst verify`. */
export function register(program: Command): void {
  const verify = program
    .command('verify')
    .description('check the consistency of a real cluster under injected faults')
    .addHelpText('after', help)
  workload(
    verify.command('register').description('check that reads, writes, deletes and compare-and-swaps are linearizable'),
    defaultFaults,
  )
    .option('--transactions', 'run each operation as a transaction')
    .action(async (flags: RegisterFlags) => {
      process.exitCode = await registerCommand(flags)
    })
  registerAppend(verify)
  workload(
    verify.command('bank').description('check that transfers between accounts preserve the total balance'),
    defaultTxnFaults,
    64,
    512,
  ).action(async (flags: RegisterFlags) => {
    process.exitCode = await txnCommand('bank', flags)
  })
  workload(
    verify.command('skew').description('check that write skew occurs and long forks do not'),
    defaultTxnFaults,
    32,
    64,
  ).action(async (flags: RegisterFlags) => {
    process.exitCode = await txnCommand('skew', flags)
  })
  timed(
    verify.command('timestamps').description("check that PD's timestamps are unique and increasing"),
    ['kill-pd'],
    32,
  ).action(async (flags: RegisterFlags) => {
    process.exitCode = await timestampsCommand(flags)
  })
  workload(
    verify
      .command('hosts')
      .description('run a workload under one-way partitions, with a network namespace per node (Linux)'),
    cutKinds,
    16,
    64,
    [...cutKinds, ...faultKinds.filter(kind => !isAmong(relayFaultKinds, kind))],
  )
    .addOption(
      new Option('--workload <name>', 'workload to run')
        .choices(['register', 'append', 'bank', 'skew'])
        .default('register'),
    )
    .addOption(new Option(inOwnNetwork).hideHelp())
    .action(async (flags: HostsFlags) => {
      process.exitCode = await hostsCommand(flags)
    })
  common(
    verify
      .command('tso')
      .description('check timestamps of three PD members under kills, pauses, partitions and clock jumps'),
  )
    .option(
      '--rounds <n>',
      `number of faults, cycling through ${tsoFaultKinds.join(', ')}`,
      wholeNumber(tsoFaultKinds.length, 1_000),
      10,
    )
    .action(async (flags: CommonFlags & { rounds: number }) => {
      process.exitCode = await tsoCommand(flags)
    })
  common(verify.command('kills').description('check that acknowledged writes survive repeated SIGKILLs under load'))
    .option('--rounds <n>', 'number of kills', wholeNumber(1, 1_000_000), 100)
    .option(
      '--targets <kinds>',
      'fault kinds to cycle through',
      faultList(faultKinds.filter(kind => kind !== 'move')),
      defaultTargets,
    )
    .option('--writers <n>', 'number of concurrent writes', wholeNumber(1, 1_000), 8)
    .option('--encrypted', 'encrypt the data at rest, with a new data key every second')
    .action(async (flags: KillFlags) => {
      process.exitCode = await killsCommand(flags)
    })
  verify
    .command('cases')
    .description("run TinyKV's cluster test cases, each on a new five-store cluster")
    .addArgument(new Argument('[names...]', 'cases to run (default: all)').choices(caseNames))
    .option('--seed <n>', 'random seed for operations and faults', wholeNumber(0, 2 ** 32 - 1))
    .option('--json', 'print one JSON object per case')
    .action(async (names: readonly CaseName[], flags: CommonFlags) => {
      process.exitCode = await casesCommand(names, flags)
    })
  registerCheck(verify)
}

function registerAppend(verify: Command): void {
  workload(
    verify
      .command('append')
      .description('check list-append transactions for strict serializability or snapshot isolation'),
    defaultTxnFaults,
    64,
    512,
  )
    .addOption(
      new Option('--isolation <level>', 'the level of the transactions')
        .choices(checkedIsolations)
        .default('serializable'),
    )
    .addOption(expectOption('that of --isolation'))
    .action(async (flags: RegisterFlags) => {
      process.exitCode = await txnCommand('append', flags)
    })
}

const expectOption = (usual: string): Option =>
  new Option('--expect <level>', `the isolation level that an append history must satisfy (default: ${usual})`).choices(
    checkedIsolations,
  )

/** The only subcommand that runs no cluster. */
function registerCheck(verify: Command): void {
  verify
    .command('check')
    .description('check a recorded register, append or bank history')
    .requiredOption('--history <file>', 'JSON lines, from --history or another recorder')
    .option(
      '--order <how>',
      'order events by time (equal times are concurrent) or by index (line order)',
      order,
      'byTime',
    )
    .addOption(expectOption('snapshot'))
    .option('--json', 'print the result as one JSON object')
    .action((flags: Parameters<typeof checkCommand>[0]) => {
      process.exitCode = checkCommand(flags)
    })
}

const workload = (
  command: Command,
  faults: readonly FaultKind[],
  clients = 8,
  keys = 8,
  kinds?: readonly FaultKind[],
): Command =>
  timed(command, faults, clients, kinds)
    .option('--keys <n>', 'number of keys', wholeNumber(1, 10_000), keys)
    .addOption(
      new Option('--regions <n>', 'split the new cluster into this many regions around the keys (default: 1)')
        .argParser(wholeNumber(1, 30_000))
        .conflicts('pd'),
    )

const timed = (
  command: Command,
  faults: readonly FaultKind[],
  clients: number,
  kinds: readonly FaultKind[] = faultKinds,
): Command =>
  common(command)
    .option('--pd <addresses>', 'PD addresses of an existing cluster to check, without faults', addresses)
    .option('--seconds <n>', 'duration of the run', wholeNumber(1, 86_400), 20)
    .option('--rounds <n>', 'stop after this many faults', wholeNumber(1, 1_000_000))
    .option('--every <ms>', 'interval between faults (default: random)', wholeNumber(1, 3_600_000))
    .option('--clients <n>', 'number of clients; each runs one operation at a time', wholeNumber(1, 1_000), clients)
    .option(
      '--faults <kinds>',
      `all, none, or a list of ${kinds.join(', ')} (default: ${faults.join(',')})`,
      faultList(kinds),
    )

function common(command: Command): Command {
  return command
    .option('--history <file>', 'write the history to a file as JSON lines')
    .option('--seed <n>', 'random seed for operations and faults', wholeNumber(0, 2 ** 32 - 1))
    .option('--folder <path>', 'folder for data and logs (default: a temporary folder)')
    .option('--keep', 'keep data and logs after the run')
    .option('--json', 'print the result as one JSON object')
}

/** The options that all workloads share. @param faults  the default faults; an existing cluster gets none */
const optionsOf = (
  flags: RegisterFlags,
  cluster: ProcessCluster | undefined,
  faults: readonly FaultKind[],
  seed: number,
): Omit<RunOptions, 'keys' | 'okPerSecondMin'> => ({
  pdAddresses: flags.pd ?? cluster?.pdAddresses ?? [],
  cluster,
  seconds: flags.seconds,
  rounds: flags.rounds,
  everyMs: flags.every,
  clients: flags.clients,
  regions: flags.regions,
  faults: flags.faults ?? (cluster === undefined ? [] : faults),
  seed,
  historyPath: flags.history,
  ...progress(flags),
})

async function txnCommand(what: 'append' | 'bank' | 'skew', flags: RegisterFlags): Promise<number> {
  if (flags.pd !== undefined && (flags.faults?.length ?? 0) > 0) return refuse(needsOwn, flags)
  const seed = flags.seed ?? freshSeed()
  const run = await withCluster(flags, flags.pd === undefined, cluster =>
    runTxnCheck({
      ...optionsOf(flags, cluster, defaultTxnFaults, seed),
      workload: what,
      isolation: flags.isolation,
      expect: flags.expect,
      keys: Math.max(2, flags.keys),
      okPerSecondMin: txnsPerSecondMin,
    }),
  )
  const {
    operations: { ok, fail, info },
    heardAfter,
    pastReads,
  } = run
  return conclude(what, run, flags, seed, run, [
    `transactions ${ok} ok, ${fail} refused, ${info} unknown; ${run.perSecond.toFixed(0)} per second before the first fault`,
    `watched      ${run.versionsWatched} versions, each once and in order; ` +
      `delay p50 ${heardAfter.p50Ms} ms, p99 ${heardAfter.p99Ms} ms from the commit response`,
    `stale reads  ${pastReads.answered} served, ${pastReads.refused} refused; the longest took ${pastReads.longestMs} ms`,
    ...(run.writeSkews === undefined
      ? []
      : [`write skew   seen ${run.writeSkews} times, as snapshot isolation allows`]),
    `faults       ${countOf(run.faults)}`,
  ])
}

async function timestampsCommand(flags: RegisterFlags): Promise<number> {
  if (flags.pd !== undefined && (flags.faults?.length ?? 0) > 0) return refuse(needsOwn, flags)
  const seed = flags.seed ?? freshSeed()
  const run = await withCluster(flags, flags.pd === undefined, cluster =>
    runTimestampsCheck({
      ...optionsOf(flags, cluster, ['kill-pd'], seed),
      keys: 0,
      okPerSecondMin,
    }),
  )
  const { ok, fail } = run.operations
  return conclude('timestamps', run, flags, seed, run, [
    `timestamps   ${ok} issued, ${fail} refused`,
    `faults       ${countOf(run.faults)}`,
  ])
}

async function casesCommand(names: readonly CaseName[], flags: CommonFlags): Promise<number> {
  const seed = flags.seed ?? freshSeed()
  let code = 0
  for (const name of names.length > 0 ? names : caseNames) {
    const run = await withCluster(flags, true, cluster => runCaseOn(cluster!, name, seed), processesFor(name))
    code = Math.max(code, conclude(name, run, flags, seed, { case: name }, []))
  }
  return code
}

async function tsoCommand(flags: CommonFlags & { readonly rounds: number }): Promise<number> {
  const seed = flags.seed ?? freshSeed()
  const run = await withCluster(
    flags,
    true,
    cluster =>
      runTsoCheck({
        cluster: cluster!,
        rounds: flags.rounds,
        seed,
        historyPath: flags.history,
        ...progress(flags),
      }),
    { stores: 0, members: 3, hasRelays: true, environment: settableClocks },
  )
  return conclude('tso', run, flags, seed, run, [
    `timestamps   ${run.operations.ok} issued`,
    ...run.back.map(
      one =>
        `${one.kind.padEnd(12)} ${one.count} times; recovered after median ${one.medianMs} ms, max ${one.maxMs} ms`,
    ),
  ])
}

async function hostsCommand(flags: HostsFlags): Promise<number> {
  if (flags.pd !== undefined) return refuse('verify hosts starts its own cluster; remove --pd', flags)
  let hosts: Hosts | undefined
  try {
    if (flags.inOwnNetwork !== true)
      return await runInOwnNetwork([...process.execArgv, ...process.argv.slice(1), inOwnNetwork])
    hosts = new Hosts()
    const onHosts = { faults: cutKinds, ...flags, hosts }
    return await (flags.workload === 'register' ? registerCommand(onHosts) : txnCommand(flags.workload, onHosts))
  } catch (error) {
    if (!(error instanceof HostsError)) throw error
    return refuse(error.message, flags)
  } finally {
    hosts?.close()
  }
}

const needsOwn = '--faults needs a cluster that this command starts; remove --pd or --faults'

async function registerCommand(flags: RegisterFlags): Promise<number> {
  if (flags.pd !== undefined && (flags.faults?.length ?? 0) > 0) return refuse(needsOwn, flags)
  const seed = flags.seed ?? freshSeed()
  const run = await withCluster(flags, flags.pd === undefined, cluster =>
    runRegisterCheck({
      ...optionsOf(flags, cluster, defaultFaults, seed),
      keys: flags.keys,
      okPerSecondMin: flags.transactions === true ? txnsPerSecondMin : okPerSecondMin,
      hasTransactions: flags.transactions === true,
    }),
  )
  const { ok, fail, info } = run.operations
  const { check, ...rest } = run
  return conclude('register', run, flags, seed, { ...rest, keys: check.keys, checked: check.operations }, [
    `operations  ${ok} ok, ${fail} refused, ${info} unknown; longest time without success ${run.longestGapMs} ms`,
    `faults      ${countOf(run.faults)}`,
    `checker     ${check.operations} operations on ${check.keys} keys: ${check.verdict}`,
  ])
}

async function killsCommand(flags: KillFlags): Promise<number> {
  const seed = flags.seed ?? freshSeed()
  const report = progress(flags).onProgress
  const run = await withCluster(
    flags,
    true,
    async cluster =>
      await new KillRoundsRun({
        cluster: cluster as ProcessCluster,
        rounds: flags.rounds,
        targets: flags.targets,
        writers: flags.writers,
        seed,
        historyPath: flags.history,
        onProgress: (done, text) => {
          if (done % 10 === 0 || done === flags.rounds) report?.(`${done}/${flags.rounds} ${text}`)
        },
      }).run(),
    { isEncrypted: flags.encrypted === true },
  )
  const { median, p99, max } = run.recoveryMs
  const { faults, ...rest } = run
  return conclude('kills', run, flags, seed, { ...rest, kills: countOf(faults) }, [
    `rounds      ${run.rounds} of ${flags.rounds} in ${run.seconds.toFixed(0)} s: ${countOf(faults)}`,
    `writes      ${run.acknowledged} acknowledged, ${run.unknown} unknown, ${run.refused} refused; all checked on every replica`,
    `registers   ${run.registerOperations} operations`,
    `recovery    median ${median} ms, p99 ${p99} ms, max ${max} ms`,
  ])
}

function checkCommand(flags: {
  history: string
  order: 'byTime' | 'byIndex'
  expect?: CheckedIsolation
  json?: boolean
}): number {
  try {
    const lines = parseRegisterHistory(readFileSync(flags.history, 'utf8'))
    const findings = checkTransactions(lines, flags.order, flags.expect)
    if (findings !== undefined) return concludeTransactions(findings, flags)
    const check = checkRegister(lines, { order: flags.order })
    if (flags.json === true) printJson({ ...check, history: flags.history })
    else
      print([
        `${check.verdict === 'linearizable' ? '✓' : '✗'} ${check.verdict}: ${check.operations} operations on ${check.keys} keys`,
        ...check.findings.map(one => one.text),
      ])
    return check.verdict === 'linearizable' ? 0 : check.verdict === 'violation' ? 1 : 3
  } catch (error) {
    if (!(error instanceof HistoryError) && (error as NodeJS.ErrnoException).code === undefined) throw error
    return refuse(`${flags.history}: ${(error as Error).message}`, flags)
  }
}

function concludeTransactions(
  findings: readonly Finding[],
  flags: { readonly history: string; readonly json?: boolean },
): number {
  const verdict = findings.length === 0 ? 'isolated' : 'violation'
  if (flags.json === true) printJson({ verdict, findings, history: flags.history })
  else
    print([
      findings.length === 0 ? '✓ every transaction read a consistent snapshot' : '✗ violation',
      ...findings.map(one => one.text),
    ])
  return findings.length === 0 ? 0 : 1
}

/** Settings that make GC run during the workload, and keep the store limit from delaying replica moves. */
const collecting = {
  flags: ['--set', 'gc.check-interval=500ms', '--set', 'raftstore.pd-store-heartbeat-tick-interval=500ms'],
  pdFlags: ['--set', 'gc.life-time=5s', '--set', 'schedule.store-limit=600'],
}

/** The cluster that the faults need: members for PD to fail over to, a spare store for moves, and relays. */
const shapeFor = ({
  faults = [],
  targets = [],
  hosts,
}: Partial<RegisterFlags & KillFlags>): Omit<ProcessClusterOptions, 'folder'> => ({
  members: faults.some(kind => kind.endsWith('-pd')) ? 3 : 1,
  stores: faults.includes('move') ? replicas + 1 : replicas,
  hosts,
  hasRelays: [...faults, ...targets].some(kind => isAmong(relayFaultKinds, kind)),
})

async function withCluster<T>(
  flags: CommonFlags,
  isOwn: boolean,
  run: (cluster: ProcessCluster | undefined) => Promise<T>,
  shape?: Partial<ProcessClusterOptions>,
): Promise<T> {
  if (!isOwn) return await run(undefined)
  const folder = flags.folder ?? mkdtempSync(join(tmpdir(), 'karst-verify-'))
  const cluster = await ProcessCluster.start({ folder, ...shapeFor(flags), ...collecting, ...shape })
  const isKept = flags.keep === true || flags.folder !== undefined
  let isGood = false
  try {
    const result = await run(cluster)
    isGood = (result as Conclusion).verdict !== 'failed'
    return result
  } finally {
    await cluster.close()
    if (isGood && !isKept) rmSync(folder, { recursive: true, force: true })
    else process.stderr.write(`data and logs: ${folder}\n`)
  }
}

function conclude(
  what: string,
  run: Conclusion,
  flags: CommonFlags,
  seed: number,
  facts: object,
  lines: readonly string[],
): number {
  const replay = `karst verify ${replayFlags(seed)}`
  const { verdict, reasons } = run
  if (flags.json === true)
    printJson({ ...facts, verdict, reasons, seed, replay, ...(flags.history && { history: flags.history }) })
  else {
    const mark = verdict === 'passed' ? '✓' : '✗'
    print([`${mark} verify ${what}  ${verdict}  seed=${seed}`, ...lines.map(line => `  ${line}`), ...reasons])
    if (verdict !== 'passed') {
      print([
        `  rerun       ${replay}   (same random choices; timing may differ)`,
        ...(flags.history ? [`  recheck     karst verify check --history ${shellWord(flags.history)}`] : []),
      ])
    }
  }
  return exitCodeOf[verdict]
}

/** The original command line, with the seed that was used. */
function replayFlags(seed: number): string {
  const given = process.argv
    .slice(3)
    .filter((arg, at, all) => arg !== inOwnNetwork && !arg.startsWith('--seed') && all[at - 1] !== '--seed')
  return [...given, '--seed', String(seed)].join(' ')
}

function countOf(faults: readonly FaultReport[]): string {
  const counts = new Map<string, number>()
  for (const { kind } of faults) counts.set(kind, (counts.get(kind) ?? 0) + 1)
  return counts.size === 0 ? 'none' : [...counts].map(([kind, count]) => `${count} ${kind}`).join(', ')
}

const print = (lines: readonly string[]): void => {
  process.stdout.write(`${lines.join('\n')}\n`)
}
const printJson = (value: unknown): void => {
  print([JSON.stringify(value)])
}

function refuse(message: string, flags: { readonly json?: boolean }): number {
  if (flags.json === true) printJson({ error: { code: 'Usage', message } })
  else process.stderr.write(`karst: ${message}\n`)
  return 2
}

const progress = (flags: CommonFlags): { onProgress?: (text: string) => void } =>
  flags.json === true
    ? {}
    : {
        onProgress: text => {
          process.stderr.write(`  ${text}\n`)
        },
      }

const freshSeed = (): number => Math.floor(Math.random() * 2 ** 32)

const wholeNumber =
  (min: number, max: number) =>
  (text: string): number => {
    const value = /^\d+$/.test(text) ? Number(text) : Number.NaN
    if (!(value >= min && value <= max))
      throw new InvalidArgumentError(`a whole number from ${min} to ${max} is expected.`)
    return value
  }

function addresses(text: string): readonly string[] {
  const list = text
    .split(',')
    .map(part => part.trim().replace(/^http:\/\//, ''))
    .filter(part => part !== '')
  if (list.length === 0 || !list.every(part => /^\S+:\d{1,5}$/.test(part)))
    throw new InvalidArgumentError('host:port is expected.')
  return list
}

const faultList =
  (kinds: readonly FaultKind[]) =>
  (text: string): readonly FaultKind[] => {
    if (text === 'none') return []
    if (text === 'all') return kinds
    return text.split(',').map(word => {
      const kind = kinds.find(one => one === word.trim())
      if (kind === undefined)
        throw new InvalidArgumentError(`unknown fault "${word}"; choose from ${kinds.join(', ')}.`)
      return kind
    })
  }

function order(text: string): 'byTime' | 'byIndex' {
  if (text !== 'time' && text !== 'index') throw new InvalidArgumentError('time or index is expected.')
  return text === 'time' ? 'byTime' : 'byIndex'
}
