import type { KarstClient } from '../../client/client.js'
import { KarstError, TooOldError } from '../../client/errors.js'
import type { Transaction } from '../../client/txn/transaction.js'
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { PdUnavailableError } from '../../pd/api.js'
import { OracleFailure } from '../failure.js'
import { rawKeyspaceOf } from '../gateway/stored-keys.js'
import type { SimRandom } from '../random.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import { connectFrom } from './connect-from.js'
import type { ClusterWorld } from './world.js'

const file = 'sim/cluster/steady-client.ts'
/** The usual time limit of each call. */
const usualTimeoutMs = 10_000
/** The mean pause between calls of one kind. The load stays below the rate at which some seeds split a region. */
const thinkMs = 400
const trickleMs = 5_000
/** In some seeds the cluster is idle until this long before the settling time ends, so that its regions are quiet. */
const lateStartMs = 10_000
/** The default time limit of a transaction with its retries. */
const transactMsMin = 30_000
/** Longer than any run. */
const barrierMs = 3_600_000

/** No call takes this many time limits, including a transaction's retries. */
const hangingTimeouts = 6

/** The running call of each kind, and the kinds whose last call failed. */
export class Calls {
  readonly #startedAt = new Map<string, number>()
  readonly #failing = new Set<string>()
  /** When the latest successful call of each kind began. */
  readonly #succeededFrom = new Map<string, number>()

  constructor(readonly timeoutMs = usualTimeoutMs) {}

  /** Makes `haveSucceededSince` wait for this kind of call. */
  expect(what: string): void {
    if (!this.#succeededFrom.has(what)) this.#succeededFrom.set(what, -Infinity)
  }

  /** Whether a call of each expected kind has begun since this time, and succeeded. */
  haveSucceededSince(atMs: number): boolean {
    return [...this.#succeededFrom.values()].every(fromMs => fromMs >= atMs)
  }

  begin(what: string, nowMs: number): void {
    this.#startedAt.set(what, nowMs)
  }

  end(what: string, isOk: boolean): void {
    if (isOk) this.#succeededFrom.set(what, this.#startedAt.get(what) ?? -Infinity)
    this.#startedAt.delete(what)
    if (isOk) this.#failing.delete(what)
    else this.#failing.add(what)
  }

  /**
   * Whether some kind of call may be failing unnoticed. In an outage each call lasts until its time limit, so the first
   * one that begins after the settling time can fail later than leadership is found stable.
   */
  areInDoubt(nowMs: number): boolean {
    return this.#failing.size > 0 || [...this.#startedAt.values()].some(atMs => nowMs - atMs > this.timeoutMs)
  }

  /** Describes a call that has outlived its time limit. */
  hanging(nowMs: number): string | undefined {
    const call = [...this.#startedAt].find(([, atMs]) => nowMs - atMs > hangingTimeouts * this.timeoutMs)
    return call && `${call[0]}, begun at ${call[1].toFixed(0)}, never ended`
  }
}

/** The client of the liveness phase: a light load of writes, reads, timestamps and transactions, which records the first failure. */
export class SteadyClient {
  /** The first call that began after the settling time and failed. */
  failure: string | undefined
  settledAt = Infinity
  readonly calls: Calls
  readonly #world: ClusterWorld
  readonly #random: SimRandom
  readonly #env: SimEnv
  readonly #client: KarstClient
  #isStopped = false

  constructor(world: ClusterWorld, random: SimRandom, node: SimNode, timeoutMs = usualTimeoutMs) {
    this.calls = new Calls(timeoutMs)
    this.#world = world
    this.#random = random
    this.#env = node.boot()
    this.#client = connectFrom(this.#env, world.pdAddresses, { timeoutMs, pdTimeoutMs: timeoutMs })
  }

  /** @param idleMs  the time before the first calls. Default: in some seeds, until shortly before `settledAt`. */
  start(settledAt: number, idleMs?: number): void {
    const { keys, scheduler } = this.#world
    this.settledAt = settledAt
    const afterMs = idleMs ?? (this.#random.chance(0.3) ? settledAt - lateStartMs - scheduler.now : 0)
    for (const key of keys)
      this.#repeat(afterMs, `a put and get of ${key}`, () => this.#putAndGet(key), thinkMs * keys.length)
    // These keys lie on both sides of the transaction workload's, and stay out of its history.
    this.#repeat(afterMs, 'a transaction', () => this.#transact(['s', 'u']))
    this.#repeat(afterMs, 'a timestamp', () => this.#timestamp())
  }

  /** Adds single writes with pauses of seconds. Alone, they give the stores too few syncs to rate their disks alike. */
  trickle(): void {
    this.#repeat(0, 'a rare put', () => this.#putAndGet(this.#world.keys[0]!), thinkMs, trickleMs)
  }

  /** Holds GC at the present, so that a transaction may take longer than the seed's GC life time. */
  holdVersions(done: () => void): void {
    const { pd } = this.#client
    const hold = async (): Promise<void> => {
      await pd.setGcBarrier({ owner: 'steady-client', ts: await pd.tso(1), reason: 'slow commits', ttlMs: barrierMs })
      done()
    }
    this.#env.post(0, () => {
      this.#world.watch(this.#env.node, this.#env, hold())
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  #repeat(afterMs: number, what: string, call: () => Promise<void>, meanMs = thinkMs, pauseMs = 0): void {
    const { scheduler } = this.#world
    this.calls.expect(what)
    const attempt = async (): Promise<void> => {
      const startedAt = scheduler.now
      this.calls.begin(what, startedAt)
      try {
        await call()
        this.calls.end(what, true)
      } catch (error) {
        if (!(error instanceof KarstError || error instanceof PdUnavailableError)) throw error
        const text = `${what}, begun at ${startedAt.toFixed(0)}, failed: ${error.message}`
        this.#env.node.note('failed', text)
        // Some seeds have a GC life time of a few round trips.
        const isExpected =
          error instanceof TooOldError && (this.#world.plan.pd.gcLifeTimeMs ?? 0) < scheduler.now - startedAt
        this.calls.end(what, isExpected)
        if (startedAt >= this.settledAt && !isExpected) this.failure ??= text
      }
      this.#repeat(pauseMs, what, call, meanMs, pauseMs)
    }
    this.#env.post(afterMs + this.#random.exponential(meanMs), () => {
      if (!this.#isStopped) this.#world.watch(this.#env.node, this.#env, attempt())
    })
  }

  /** Both calls enter the history, which is checked for linearizability. */
  async #putAndGet(key: string): Promise<void> {
    const { history, plan } = this.#world
    // If the workload's keys are in the V1 view, this client's are other registers.
    const register = rawKeyspaceOf(plan) === 0 ? key : `${key} of keyspace 0`
    const name = `v${this.#world.nextValue()}`
    let end = history.invoke('write', register, name)
    try {
      await this.#client.raw.put(key, `${name};`)
      end('ok')
      end = history.invoke('read', register)
      const found = await this.#client.raw.get(key)
      end('ok', found === undefined ? null : fromUtf8(found).split(';')[0])
    } catch (error) {
      end('info')
      throw error
    }
  }

  async #transact(keys: readonly string[]): Promise<void> {
    const value = `v${this.#world.nextValue()}`
    const body = async (txn: Transaction): Promise<void> => {
      const values = []
      for (const key of keys) values.push(await txn.get(key))
      const texts = values.map(one => one && fromUtf8(one))
      if (texts.some(text => text !== texts[0]))
        throw new OracleFailure('a transaction is atomic', file, `${keys.join(' and ')} are ${texts.join(' and ')}`)
      for (const key of keys) txn.put(key, value)
    }
    await this.#client.transact(body, { withinMs: Math.max(transactMsMin, this.calls.timeoutMs) })
  }

  async #timestamp(): Promise<void> {
    const { times } = this.#world
    const above = times.highest
    times.granted(await this.#client.pd.tso(1), 1, above)
  }
}
