import type { Connection } from '../client/connect/connection.js'
import { connectTo, engineKeyOfText, replicas, splitAround, waitReplicated, waitServing } from './cluster-access.js'
import { HistoryRecorder, type HistoryLine } from './history.js'
import { checkRegister, type RegisterVerdict } from './linearizability/register.js'
import { Nemesis, type FaultKind, type FaultReport } from './nemesis.js'
import { isReady, type ProcessCluster } from './process-cluster.js'
import { seededRandom } from './random.js'
import { runRegister, type RegisterClient, type RegisterTotals } from './register-workload.js'
import { assess, type Conclusion } from './verdict.js'
import { openTxnClient } from './transactions/open.js'
import { classifyTxn, registerOverTxns } from './transactions/register-client.js'
import { engineKeyOf as engineKeyOfTxn } from './transactions/txn-keys.js'
import { classify, patienceMs, sleep, waitFor } from './waiting.js'

/** The options that all workloads share. */
export interface RunOptions {
  readonly pdAddresses: readonly string[]
  /** The processes that this run started. Without them there are no faults. */
  readonly cluster: ProcessCluster | undefined
  /** The minimum duration. The run continues until every kind of fault has happened once. */
  readonly seconds: number
  /** Ends the run early after this many faults. */
  readonly rounds: number | undefined
  /** The interval between the starts of two faults, unless the first takes longer. Default: random. */
  readonly everyMs?: number | undefined
  readonly clients: number
  /** The number of registers, lists or accounts. */
  readonly keys: number
  /** The number of regions that a new cluster is split into before the workload starts. Default: 1. */
  readonly regions?: number | undefined
  readonly faults: readonly FaultKind[]
  readonly seed: number
  readonly historyPath: string | undefined
  readonly okPerSecondMin: number
  readonly onProgress?: (text: string) => void
}

export interface RegisterRunOptions extends RunOptions {
  /** Each operation is a transaction. */
  readonly hasTransactions?: boolean
}

export interface RegisterRun extends Conclusion {
  readonly operations: RegisterTotals
  readonly faults: readonly FaultReport[]
  readonly check: RegisterVerdict
  readonly seconds: number
  /** The longest time without a successful operation, in ms. */
  readonly longestGapMs: number
}

const operationMsMax = 5_000

/** Runs clients on a few keys under faults, reads every key once more, and checks the history. */
export async function runRegisterCheck(options: RegisterRunOptions): Promise<RegisterRun> {
  const connections = Array.from({ length: Math.min(options.clients, 4) }, () =>
    connectTo(options.pdAddresses, operationMsMax),
  )
  const recorder = new HistoryRecorder(options.historyPath)
  const startMs = performance.now()
  const broken: string[] = []
  const overTxns =
    options.hasTransactions !== true
      ? undefined
      : openTxnClient(options.pdAddresses, operationMsMax, error => {
          broken.push(String(error))
        })
  try {
    const first = connections[0] as Connection
    await waitServing(first, patienceMs)
    if (options.cluster !== undefined) await waitReplicated(first, replicas, patienceMs)
    const keys = registerKeys(options)
    const engineKeys = keys.map(overTxns === undefined ? engineKeyOfText : engineKeyOfTxn)
    await splitAround(first, engineKeys, options.regions ?? 1)
    const stop = new AbortController()
    const clientOf = (at: number): RegisterClient =>
      overTxns === undefined
        ? registerClient(connections[at % connections.length] as Connection)
        : registerOverTxns(overTxns.client, seededRandom(options.seed + at))
    const workload = runRegister({
      clients: Array.from({ length: options.clients }, (_, at) => clientOf(at)),
      keys,
      recorder,
      classify: overTxns === undefined ? classify : classifyTxn,
      random: seededRandom(options.seed),
      signal: stop.signal,
      thinkMs: 1,
    })
    let faults: readonly FaultReport[]
    try {
      faults = await faultsMeanwhile(options, first, recorder, engineKeys)
      await waitServing(first, patienceMs)
    } finally {
      stop.abort()
    }
    const operations = await workload
    await readAll(clientOf(0), keys, recorder)
    return conclude(options, recorder.lines, { operations, faults, broken }, (performance.now() - startMs) / 1_000)
  } finally {
    recorder.close()
    for (const connection of connections) connection.close()
    overTxns?.close()
  }
}

/** Each seed has its own keys, so that runs on the same cluster do not interfere. */
function registerKeys(options: RegisterRunOptions): string[] {
  return Array.from({ length: options.keys }, (_, at) => `verify/register/${options.seed}/${at}`)
}

export const registerClient = ({ client: { raw } }: Connection): RegisterClient => ({
  get: key => raw.get(key),
  put: (key, value) => raw.put(key, value),
  delete: key => raw.delete(key),
  compareAndSwap: (key, expected, value) => raw.compareAndSwap(key, expected, value),
})

export interface FaultOptions
  extends Pick<RunOptions, 'cluster' | 'faults' | 'seconds' | 'rounds' | 'everyMs' | 'seed' | 'onProgress'> {}

/**
 * Injects one fault after another until the time is up.
 * @param keys  the workload's engine keys
 * @param calmMs  the delay before the first fault
 */
export async function faultsMeanwhile(
  options: FaultOptions,
  connection: Connection,
  recorder: HistoryRecorder,
  keys: readonly Uint8Array[],
  calmMs = 0,
): Promise<readonly FaultReport[]> {
  const { cluster, faults, seconds, rounds = Infinity, everyMs } = options
  const endMs = performance.now() + seconds * 1_000
  const reports: FaultReport[] = []
  const random = seededRandom(options.seed + 1)
  const nemesis = cluster && new Nemesis({ cluster, connection, random, recorder, keys })
  // Every kind happens at least once, even past the deadline, or the run would prove nothing about it.
  const least = nemesis === undefined ? 0 : Math.min(faults.length, rounds)
  const isOver = (): boolean => (performance.now() >= endMs && reports.length >= least) || reports.length >= rounds
  await sleep(calmMs)
  while (!isOver()) {
    const drawnMs = 300 + random() * 1_500
    await sleep(
      everyMs === undefined ? drawnMs : Math.max(0, (reports.at(-1)?.struckAtMs ?? 0) + everyMs - performance.now()),
    )
    if (nemesis === undefined || faults.length === 0 || isOver()) continue
    // Each kind once, then at random.
    const kind = faults[reports.length] ?? faults[Math.floor(random() * faults.length)]
    if (kind === undefined) continue
    const report = await nemesis.inflict(kind, random() * 1_500)
    reports.push(report)
    options.onProgress?.(`${[report.kind, ...report.nodes].join(' ')}${report.bit ? '' : ' (no effect)'}`)
  }
  if (cluster !== undefined && reports.some(({ kind }) => kind.startsWith('kill'))) await awaitNodes(cluster)
  return reports
}

/** A short run could otherwise pass before a killed node has shown that it can recover. A crash decides the verdict, and ends the wait. */
async function awaitNodes({ nodes, crashes }: ProcessCluster): Promise<void> {
  for (const node of nodes) {
    const isDone = async (): Promise<true | undefined> => crashes.length > 0 || (await isReady(node)) || undefined
    await waitFor(`the start of ${node.kind}-${node.index}`, patienceMs, isDone)
  }
}

/** Adds a final read of every key to the history. */
async function readAll(client: RegisterClient, keys: readonly string[], recorder: HistoryRecorder): Promise<void> {
  const process = 1_000_000_000
  for (const key of keys) {
    recorder.record({ process, type: 'invoke', f: 'read', key })
    await waitFor(`a last read of ${key}`, patienceMs, async () => {
      const value = await client.get(key)
      recorder.record({
        process,
        type: 'ok',
        f: 'read',
        key,
        value: value === undefined ? null : new TextDecoder().decode(value),
      })
      return true
    })
  }
}

function conclude(
  options: RegisterRunOptions,
  lines: readonly HistoryLine[],
  seen: {
    readonly operations: RegisterTotals
    readonly faults: readonly FaultReport[]
    readonly broken: readonly string[]
  },
  seconds: number,
): RegisterRun {
  const { operations, faults, broken } = seen
  const check = checkRegister(lines)
  const crashes = options.cluster?.crashes.map(crash => crash.text) ?? []
  const conclusion = assess({
    violations: [...check.findings.filter(one => one.kind === 'violation').map(one => one.text), ...broken, ...crashes],
    undecided: check.findings.filter(one => one.kind === 'unknown').map(one => one.text),
    operations,
    okMin: Math.ceil(options.okPerSecondMin * Math.min(options.seconds, seconds)),
    faultsWanted: options.faults,
    faults,
  })
  return { ...conclusion, operations, faults, check, seconds, longestGapMs: longestGap(lines) }
}

function longestGap(lines: readonly HistoryLine[]): number {
  let last: bigint | undefined
  let longest = 0n
  for (const line of lines) {
    if (line.type !== 'ok') continue
    const at = BigInt(line.time_ns)
    if (last !== undefined && at - last > longest) longest = at - last
    last = at
  }
  return Number(longest / 1_000_000n)
}
