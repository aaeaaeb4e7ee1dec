import { connectTo, replicas, splitAround, waitReplicated, waitServing } from './cluster-access.js'
import { HistoryRecorder } from './history.js'
import { checkBank } from './isolation/bank.js'
import { checkExactReads } from './isolation/exact-reads.js'
import type { Finding } from './isolation/history.js'
import { checkListAppend, type CheckedIsolation } from './isolation/list-append.js'
import { countWriteSkews } from './isolation/write-skew.js'
import type { FaultReport } from './nemesis.js'
import { PastReads, type PastReadTotals } from './past-reads.js'
import { seededRandom } from './random.js'
import { faultsMeanwhile, type RunOptions } from './register-run.js'
import type { RegisterTotals } from './register-workload.js'
import type { TxnSource } from './transactions/api.js'
import { librarySource } from './transactions/library-client.js'
import { lockTtlMs, openTxnClient } from './transactions/open.js'
import { SkewWorkload } from './transactions/skew-workload.js'
import { engineKeyOf } from './transactions/txn-keys.js'
import { AppendWorkload, BankWorkload, type TxnHistory, type Workload } from './transactions/workloads.js'
import { assess, type Conclusion } from './verdict.js'
import { patienceMs, sleep, waitFor } from './waiting.js'
import { WatchCheck } from './watch-check.js'

export interface TxnRunOptions extends RunOptions {
  readonly workload: 'append' | 'bank' | 'skew'
  /** The level at which the transactions run. Default `snapshot`. */
  readonly isolation?: CheckedIsolation | undefined
  /** The level that the history must satisfy. Default: `isolation`. */
  readonly expect?: CheckedIsolation | undefined
}

export interface TxnRun extends Conclusion {
  readonly operations: RegisterTotals
  readonly faults: readonly FaultReport[]
  readonly seconds: number
  /** Transactions per second before the first fault, or in the whole run if there was none. */
  readonly perSecond: number
  /** The number of versions that a watch of all keys delivered. They are compared with the stored ones. */
  readonly versionsWatched: number
  /** The delay from a commit's response to its delivery by the watch. */
  readonly heardAfter: ReturnType<WatchCheck['delays']>
  readonly pastReads: PastReadTotals
  /** Pairs of transactions that missed each other's write. Only for the skew workload. */
  readonly writeSkews?: number
}

const operationMsMax = 5_000
const balance = 100
/** The fraction of the run before the first fault, in which throughput is measured. */
const calmPart = 0.1
const calmMsMax = 20_000

/** A timed history. Each call gets its own process id, because an id must not be reused after an unknown outcome. */
export class RecordedHistory implements TxnHistory {
  readonly totals: RegisterTotals = { ok: 0, fail: 0, info: 0 }
  #process = 0

  constructor(readonly recorder: HistoryRecorder) {}

  invoke(f: string, value: unknown, more?: object): ReturnType<TxnHistory['invoke']> {
    const process = this.#process++
    this.recorder.record({ process, type: 'invoke', f, value, ...more })
    return (type, result, last) => {
      this.totals[type]++
      this.recorder.record({ process, type, f, ...(result !== undefined && { value: result }), ...more, ...last })
    }
  }
}

/** Runs transactions of all kinds on a few keys under faults, reads everything once more, and checks the history. */
export async function runTxnCheck(options: TxnRunOptions): Promise<TxnRun> {
  const connection = connectTo(options.pdAddresses, operationMsMax)
  const recorder = new HistoryRecorder(options.historyPath)
  const history = new RecordedHistory(recorder)
  const broken: string[] = []
  const onBroken = (error: unknown): void => {
    broken.push(error instanceof Error ? (error.stack ?? error.message) : String(error))
  }
  const sources = Array.from({ length: 2 }, () => openTxnClient(options.pdAddresses, operationMsMax, onBroken))
  const library = librarySource(connection.client, lockTtlMs, options.isolation)
  // The independent client has only snapshot isolation.
  const source = (at: number): TxnSource =>
    at % 2 === 1 || options.isolation === 'serializable' ? library : sources[(at / 2) % sources.length]!.client
  const workload = workloadOf(options, history)
  const state = { isOver: false }
  try {
    await waitServing(connection, patienceMs)
    if (options.cluster !== undefined) await waitReplicated(connection, replicas, patienceMs)
    await splitAround(connection, keysOf(options).map(engineKeyOf), options.regions ?? 1)
    if (workload instanceof BankWorkload) {
      await waitFor('the initial account balances', patienceMs, async () =>
        (await workload.open(source(0))) ? true : undefined,
      )
    }
    const watch = await WatchCheck.start(connection, keyPrefix(options))
    const past = new PastReads(connection, watch.changes)
    const startMs = performance.now()
    const work = Promise.all(
      Array.from({ length: options.clients }, async (_, at) => {
        while (!state.isOver) await workload.act(source(at)).catch(onBroken)
      }),
    )
    let faults: readonly FaultReport[]
    try {
      const calmMs = Math.min(calmMsMax, options.seconds * 1_000 * calmPart)
      faults = await faultsMeanwhile(options, connection, recorder, keysOf(options).map(engineKeyOf), calmMs)
      await waitServing(connection, patienceMs)
    } finally {
      state.isOver = true
    }
    const seconds = (performance.now() - startMs) / 1_000
    await work
    await waitFor('a read of everything', patienceMs, async () =>
      (await workload.readAll(source(0))) ? true : undefined,
    )
    // Secondary keys are still being committed in the background.
    await sleep(200)
    broken.push(...(await watch.finish()), ...(await past.finish()))
    const firstFaultMs = faults[0]?.struckAtMs ?? startMs + seconds * 1_000
    const perSecond = okBefore(recorder, firstFaultMs) / Math.max(0.001, (firstFaultMs - startMs) / 1_000)
    const conclusion = conclude(options, recorder, history.totals, faults, broken, seconds)
    return {
      ...conclusion,
      operations: history.totals,
      faults,
      seconds,
      perSecond,
      versionsWatched: watch.changes.length,
      heardAfter: watch.delays(recorder.lines),
      pastReads: past.totals,
    }
  } finally {
    recorder.close()
    connection.close()
    for (const { close } of sources) close()
  }
}

/** Each seed has its own keys, so that runs on the same cluster do not interfere. */
const keyPrefix = ({ workload, seed }: TxnRunOptions): string => `verify/${workload}/${seed}/`
const keysOf = (options: TxnRunOptions): string[] =>
  Array.from({ length: options.keys }, (_, at) => `${keyPrefix(options)}${at}`)

function workloadOf(options: TxnRunOptions, history: TxnHistory): Workload {
  const float = seededRandom(options.seed)
  const random = {
    float,
    below: (bound: number) => Math.floor(float() * bound),
    bytes: (count: number) => new Uint8Array(count),
  }
  const keys = keysOf(options)
  if (options.workload === 'bank') return new BankWorkload(random, history, keys, balance)
  if (options.workload === 'skew')
    return new SkewWorkload(random, history, (group, at) => `${keys[group % keys.length]}/${group}/${at}`)
  return new AppendWorkload(random, history, keys.length, (list, generation) => `${keys[list]}/${generation}`)
}

/** hrtime and performance.now() are the same clock with different origins. */
function okBefore(recorder: HistoryRecorder, untilMs: number): number {
  const untilNs = process.hrtime.bigint() - BigInt(Math.round((performance.now() - untilMs) * 1e6))
  return recorder.lines.filter(({ type, time_ns }) => type === 'ok' && BigInt(time_ns) < untilNs).length
}

function conclude(
  options: TxnRunOptions,
  { lines }: HistoryRecorder,
  operations: RegisterTotals,
  faults: readonly FaultReport[],
  broken: readonly string[],
  seconds: number,
): Conclusion & Pick<TxnRun, 'writeSkews'> {
  const calls = lines.filter(({ process: who }) => who !== 'nemesis')
  const findings: readonly Finding[] =
    options.workload === 'bank'
      ? checkBank(calls, { accounts: keysOf(options), balance })
      : [...checkListAppend(calls, 'byTime', options.expect ?? options.isolation).findings, ...checkExactReads(calls)]
  const crashes = options.cluster?.crashes.map(crash => crash.text) ?? []
  const writeSkews = options.workload === 'skew' ? countWriteSkews(calls) : undefined
  const conclusion = assess({
    violations: [...findings.map(one => one.text), ...broken, ...crashes],
    operations,
    undecided: writeSkews === 0 ? ['no write skew was seen: too few transactions overlapped'] : [],
    okMin: Math.ceil(options.okPerSecondMin * Math.min(options.seconds, seconds)),
    faultsWanted: options.faults,
    faults,
  })
  return { ...conclusion, ...(writeSkews !== undefined && { writeSkews }) }
}
