/** Runs a program against a cluster, simulated or real, and measures it. */
import type { KarstClient, Transaction } from '../../../src/index.js'
import { calls, type CallScope } from './calls.js'
import { Ledger, patient, valueOf, type Fate, type Write } from './ledger.js'
import type { Activity, Outcome, Program } from './program.js'

export interface Host {
  readonly client: KarstClient
  /** Another client, which loads and checks the data. */
  readonly inspector: KarstClient
  nowMs(): number
  sleep(ms: number): Promise<void>
  /** Called when the application receives a result. */
  onResult?(): void
}

/** The documented defaults of `timeoutMs` and of `withinMs` in `transact`. */
export const defaultLimits = { operationMs: 10_000, transactMs: 30_000 }
export const defaultBatchKeys = 10
/** Every key begins with one of these. A split site has a region for each. */
export const shards = ['0', '1', '2']
const counters = 16
const lightUse = { rounds: 4, callsAtOnce: 12, pauseMs: 100, valueBytesMax: 1_000 }

interface Tally {
  readonly ledger: Ledger
  readonly failures: Record<string, number>
  limitShare: number
}

function countFailure({ failures }: Tally, call: string, error: unknown): void {
  const name = `${call} ${(error as Error).name}`
  failures[name] = (failures[name] ?? 0) + 1
}

/** It reads fields, because each release has its own error classes. */
function fateOf(error: unknown): Fate {
  const { isUndetermined, code } = error as { isUndetermined?: boolean; code?: string }
  return isUndetermined === true || code === 'PartialWrite' ? 'unknown' : 'rejected'
}

const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at))

class ActivityRun {
  readonly #batchKeys: number
  #started = 0
  #shared: Transaction | undefined

  constructor(
    readonly host: Host,
    readonly tally: Tally,
    readonly activity: Activity,
    readonly id: number,
  ) {
    this.#batchKeys = activity.batchKeys ?? defaultBatchKeys
  }

  #key(shard: number, name: string): string {
    return `${shards[shard % shards.length]}/${this.id}/${name}`
  }

  #storedKeys(shard: number, first: number, count: number): string[] {
    return times(count, at => this.#key(shard, `stored/${String(first + at).padStart(5, '0')}`))
  }

  async load(): Promise<void> {
    const { inspector } = this.host
    const spaces = new Set(this.activity.calls.map(name => calls[name].reads))
    const pairs = shards
      .flatMap((_, shard) => this.#storedKeys(shard, 0, this.#batchKeys))
      .map(key => [key, valueOf(key, this.activity.valueBytes)] as const)
    if (spaces.has('raw')) await inspector.raw.batchPut(pairs, patient)
    if (spaces.has('txn'))
      await inspector.transact(txn => {
        for (const [key, value] of pairs) txn.put(key, value)
      }, patient)
  }

  /** @param isOver  ends a ticker */
  async run(isOver: () => boolean): Promise<void> {
    const { pace } = this.activity
    if (pace.kind === 'ticker') {
      const started: Promise<void>[] = []
      while (!isOver()) {
        started.push(this.call())
        await this.host.sleep(pace.everyMs)
      }
      await Promise.all(started)
    } else {
      let left = pace.count
      const worker = async (): Promise<void> => {
        while (left-- > 0) await this.call()
      }
      await Promise.all(times(pace.kind === 'loop' ? pace.workers : pace.count, worker))
    }
    await this.endTransaction()
  }

  async endTransaction(): Promise<void> {
    await this.#shared?.rollback()
    this.#shared = undefined
  }

  /** Starts a stopwatch. @returns a function that records the time since its last call as a share of `limitMs` */
  #stopwatch(limitMs: number): () => void {
    let sinceMs = this.host.nowMs()
    return () => {
      const nowMs = this.host.nowMs()
      this.tally.limitShare = Math.max(this.tally.limitShare, (nowMs - sinceMs) / limitMs)
      sinceMs = nowMs
    }
  }

  async call(): Promise<void> {
    const { activity, tally } = this
    const index = this.#started++
    const name = activity.calls[index % activity.calls.length]!
    const endOperation = this.#stopwatch(activity.limitMs ?? defaultLimits.operationMs)
    const endCall = this.#stopwatch(activity.limitMs ?? defaultLimits.transactMs)
    const writes: Write[] = []
    let fate: Fate = 'applied'
    try {
      await calls[name].run(this.#scope(index, writes, endOperation))
    } catch (error) {
      fate = fateOf(error)
      countFailure(tally, name, error)
    }
    endOperation()
    endCall()
    for (const write of writes) tally.ledger.record(write, fate)
    this.host.onResult?.()
  }

  #scope(index: number, writes: Write[], endOperation: () => void): CallScope {
    const { client } = this.host
    const { limitMs, valueBytes, thinkMs } = this.activity
    const limits = limitMs === undefined ? {} : { timeoutMs: limitMs, withinMs: limitMs }
    const round = Math.floor(index / this.activity.calls.length)
    return {
      client,
      ledger: this.tally.ledger,
      options: limitMs === undefined ? {} : { timeoutMs: limitMs },
      valueBytes,
      batchKeys: this.#batchKeys,
      storedKeys: count => this.#storedKeys(round, round % (this.#batchKeys - count + 1), count),
      newKeys: count => times(count, at => this.#key(round + at, `new/${index}/${at}`)),
      counterKey: this.#key(round % counters, `counter/${round % counters}`),
      writes: write => writes.push(write),
      shared: () => (this.#shared ??= client.begin()),
      transact: (body, options) => client.transact(body, { ...limits, ...options }),
      think: async () => {
        endOperation()
        if (thinkMs !== undefined) await this.host.sleep(thinkMs)
      },
    }
  }
}

async function useLightly(host: Host, runs: readonly ActivityRun[]): Promise<void> {
  const light = runs.filter(({ activity }) => activity.valueBytes <= lightUse.valueBytesMax)
  for (let at = 0; at < lightUse.rounds && light.length > 0; at++) {
    await Promise.all(times(lightUse.callsAtOnce, () => light[at % light.length]!.call()))
    await host.sleep(lightUse.pauseMs)
  }
  for (const run of light) await run.endTransaction()
}

export async function runProgram(host: Host, program: Program): Promise<Outcome> {
  const tally: Tally = { ledger: new Ledger(), failures: {}, limitShare: 0 }
  const runs = program.activities.map((activity, id) => new ActivityRun(host, tally, activity, id))
  for (const run of runs) await run.load()
  // A client that has been used has its routes and connections.
  if (program.idleMs !== undefined || program.holdsLock === true)
    await Promise.all([host.client.raw.batchGet(shards), host.client.snapshot().batchGet(shards)])
  if (program.idleMs !== undefined) {
    await useLightly(host, runs)
    await host.sleep(program.idleMs)
  }
  const lock = program.holdsLock === true ? await host.client.lock('program') : undefined

  const startMs = host.nowMs()
  let isOver = false
  const ends = runs.map(run => run.run(() => isOver))
  await Promise.all(ends.filter((_, at) => runs[at]!.activity.pace.kind !== 'ticker'))
  const tookMs = host.nowMs() - startMs
  isOver = true
  await Promise.all(ends)

  if (lock?.isHeld === false) countFailure(tally, 'lock', lock.signal.reason)
  await lock?.release()
  await tally.ledger.checkWrites(host.inspector)
  return { tookMs, limitShare: tally.limitShare, failures: tally.failures, wrongData: tally.ledger.findings }
}
