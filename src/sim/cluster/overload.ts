/**
 * CPU time for requests, and the phase in which clients offer a store four times what it can do, without waiting for responses.
 *
 * Every seed charges its stores a little time for each request. For the burst, requests become so expensive that a few thousand overload a
 * store. Like the slowdown, the burst runs last, on a cluster that has come to rest, so any failure or election is due to it.
 */
import { KarstError } from '../../client/errors.js'
import { compareBytes, utf8 } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { isRegionError } from '../../common/errors.js'
import { wireKey } from '../../rawkv/codec.js'
import type { RpcChannel } from '../../transport/api.js'
import type { PeerInfo } from '../../wire/messages.js'
import type { RunUntil } from '../cut.js'
import { DrawnKnobs } from '../drawn-knobs.js'
import { OracleFailure } from '../failure.js'
import { rawKeyspaceOf } from '../gateway/stored-keys.js'
import type { SimRandom } from '../random.js'
import type { SimEnv } from '../sim-env.js'
import { channelsFrom, connectFrom } from './connect-from.js'
import { termsOf } from './checks/liveness.js'
import { hasWideRaftWindow, type Burst, type ClusterPlan } from './plan.js'
import type { ClusterWorld } from './world.js'

const file = 'sim/cluster/overload.ts'
/** The share of the suitable seeds that have a burst. */
const burstShare = 0.3
/** During the burst: the CPU time of a request that runs, and that of reading one, which a refused request also costs. */
const burstCosts = { runMs: 5, readMs: 0.2 } as const
/** A transaction reads, and commits in one phase. */
const requestsPer = { gets: 1, puts: 1, transactions: 2 } as const
const timeoutMs = 3_000
/** The stages of the phase, with their load as a multiple of the capacity. */
const stages = {
  before: { ms: 1_000, load: 0.2 },
  burst: { ms: 7_000, load: 4 },
  after: { ms: 4_000, load: 0.5 },
} as const
/** Progress is measured from this time in the burst, by when a plain queue would hold only expired requests. */
const measuredFromMs = 4_000
/** The share of the capacity that must then finish in time, and how long after the burst every new call must succeed. */
const progressMin = 0.5
const recoveryMs = 2_000
/** Another keyspace uses a tenth of the capacity throughout. */
const bystander = { keyspace: 7, load: 0.1 } as const
/** A store that applies one entry at a time falls behind a burst of writes, however little CPU time they take. */
const usualApply = { 'store.apply.region-bytes': 'usual', 'store.apply.turn-bytes': 'usual' } as const
const keys = 16
const stepMs = 250

export function withOverload(plan: ClusterPlan, random: SimRandom): ClusterPlan {
  const charged = { ...plan, requestMs: random.pick([0.002, 0.02])! }
  // Distance would limit the calls instead of CPU time. So would a split every two seconds, which voids the waiting requests.
  const isSuitable = plan.geo === undefined && plan.store.splitRequestsMin > 1_000
  if (!isSuitable || plan.slowdown !== undefined || !random.chance(burstShare)) return charged
  // CPU time must be what limits writes, and not Raft's window. The versions of transactions would split tiny regions without end.
  const { regionSplitBytes } = plan.store
  const mayWrite = hasWideRaftWindow(plan)
  const work = random.pick([
    'gets' as const,
    ...(mayWrite ? (['puts'] as const) : []),
    ...(mayWrite && regionSplitBytes >= 1e6 ? (['transactions', 'transactions'] as const) : []),
  ])!
  // Some gateways have memory for only a few requests, and refuse the others before admission sees them.
  const windowless = (plan.gateway?.memoryBytes ?? 0) < 1 << 20 ? 'channel' : 'gateway'
  const sender = work === 'transactions' ? 'library' : random.pick(['library', windowless, windowless] as const)!
  const knobs = plan.knobs && work !== 'gets' && new DrawnKnobs(plan.knobs.seed, usualApply)
  return { ...charged, ...(knobs && { knobs }), burst: { work, sender } }
}

export const describeOverload = ({ requestMs, burst }: ClusterPlan): string =>
  (requestMs === undefined ? '' : `; ${requestMs} ms a request`) +
  (burst === undefined ? '' : `; at last a burst of ${burst.work} by ${burst.sender}`)

type Outcome = 'ok' | 'failed' | 'undetermined'

interface Call {
  readonly startMs: number
  endMs: number
  outcome: Outcome | undefined
  why: string
}

export interface BurstResult {
  /** The calls that finished in time, as a share of the capacity. */
  readonly progress: number
  /** The share of the calls whose outcome is unknown. */
  readonly undetermined: number
}

/** Overloads a store, and demands progress during the burst and recovery after it. @throws OracleFailure */
export const demandRecovery = (world: ClusterWorld, burst: Burst, runUntil: RunUntil): Promise<BurstResult> =>
  new BurstPhase(world, burst, runUntil).run()

class BurstPhase {
  readonly #world: ClusterWorld
  readonly #burst: Burst
  readonly #runUntil: RunUntil
  readonly #random: SimRandom
  /** Calls a second that one store can serve. */
  readonly #capacity: number
  #load = 0
  #leaders: readonly PeerInfo[] = []

  constructor(world: ClusterWorld, burst: Burst, runUntil: RunUntil) {
    this.#world = world
    this.#burst = burst
    this.#runUntil = runUntil
    this.#random = world.random.fork('burst')
    this.#capacity = 1_000 / (burstCosts.runMs + burstCosts.readMs) / requestsPer[burst.work]
  }

  get #nowMs(): number {
    return this.#world.scheduler.now
  }

  async run(): Promise<BurstResult> {
    const world = this.#world
    const flood = world.addGuest('flood').boot()
    const other = world.addGuest('bystander').boot()
    const shapeBefore = this.#shape()
    const termsBefore = new Map(termsOf(world))
    world.nemesis.count('burst')
    world.nemesis.note('burst', describeOverload(world.plan))
    for (const host of world.storeHosts) host.costs = burstCosts
    this.#leaders = world.leaders()
    this.#load = stages.before.load
    const calls = this.#offer(flood, () => this.#load * this.#capacity, this.#senderFor(flood))
    const { raw } = connectFrom(other, world.pdAddresses, {
      keyspace: bystander.keyspace,
      timeoutMs,
      pdTimeoutMs: timeoutMs,
    })
    const otherRate = (bystander.load * 1_000) / burstCosts.runMs
    const otherCalls = this.#offer(
      other,
      () => (this.#load > 0 ? otherRate : 0),
      () => raw.get('o').then(() => 'ok'),
    )
    await this.#hold(stages.before)
    const measuredFrom = this.#nowMs + measuredFromMs
    await this.#hold(stages.burst)
    const endedAt = this.#nowMs
    await this.#hold(stages.after)
    const isOpen = (): boolean => [...calls, ...otherCalls].some(({ outcome }) => outcome === undefined)
    for (const untilMs = this.#nowMs + 4 * timeoutMs; isOpen(); await this.#hold({ ms: stepMs, load: 0 }))
      if (this.#nowMs > untilMs) this.#fail('each call of a client ends', 'calls of the burst are still open')
    this.#load = 0

    const inTime = calls.filter(call => isInTime(call) && call.endMs >= measuredFrom && call.endMs < endedAt)
    const progress = inTime.length / ((this.#capacity * (endedAt - measuredFrom)) / 1_000)
    if (progress < progressMin)
      this.#fail('an overloaded store does useful work', `${progress.toFixed(2)} of its capacity finished in time`)
    this.#demandAll(
      'a store recovers from an overload',
      calls.filter(call => call.startMs >= endedAt + recoveryMs),
    )
    this.#demandAll('a flood does not harm another keyspace', otherCalls)
    const undetermined = calls.filter(({ outcome }) => outcome === 'undetermined').length / calls.length
    if (undetermined > 0.01)
      this.#fail('an overload leaves outcomes certain', `${(100 * undetermined).toFixed(1)} % are undetermined`)
    // The load can split a region, and PD's balancers then have a reason to move leaders.
    if (this.#shape() === shapeBefore && world.plan.schedulersMs === 0) this.#demandTerms(termsBefore)
    return { progress, undetermined }
  }

  #shape(): string {
    return [
      ...new Set(this.#world.infos().map(({ info: { region } }) => `${region.regionId}/${region.epoch.version}`)),
    ].join()
  }

  #demandTerms(before: ReadonlyMap<string, string>): void {
    const after = new Map(termsOf(this.#world))
    for (const [group, term] of before)
      if (after.get(group) !== term)
        this.#fail('an overload moves no leaders', `${group}: ${term}, then ${after.get(group) ?? 'none'}`)
  }

  #demandAll(rule: string, calls: readonly Call[]): void {
    const failed = calls.filter(call => !isInTime(call))
    const [first] = failed
    if (first === undefined) return
    const text = `the first from ${first.startMs.toFixed(0)} to ${first.endMs.toFixed(0)}: ${first.why}`
    this.#fail(rule, `${failed.length} of ${calls.length} calls failed or were late; ${text}`)
  }

  #fail(rule: string, facts: string): never {
    throw new OracleFailure(rule, file, `${facts}; a burst of ${this.#burst.work} by ${this.#burst.sender}`)
  }

  async #hold({ ms, load }: { readonly ms: number; readonly load: number }): Promise<void> {
    this.#load = load
    for (let passedMs = 0; passedMs < ms; passedMs += stepMs) {
      await this.#runUntil(this.#nowMs + stepMs)
      this.#leaders = this.#world.leaders()
    }
  }

  /** Starts calls at random times, until the rate is 0. @returns the calls, which keep being added */
  #offer(env: SimEnv, perSecond: () => number, send: (number: number) => Promise<string>): readonly Call[] {
    const calls: Call[] = []
    const attempt = async (call: Call): Promise<void> => {
      try {
        call.why = await send(calls.length)
      } catch (error) {
        if (!(error instanceof KarstError)) throw error
        call.why = `${error.name}: ${error.message}`
      }
      call.endMs = this.#nowMs
      call.outcome = call.why === 'ok' ? 'ok' : call.why.startsWith('Undetermined') ? 'undetermined' : 'failed'
    }
    const next = (): void => {
      if (perSecond() === 0) return
      const call: Call = { startMs: this.#nowMs, endMs: Infinity, outcome: undefined, why: '' }
      calls.push(call)
      this.#world.watch(env.node, env, attempt(call))
      env.post(this.#random.exponential(1_000 / perSecond()), next)
    }
    env.post(0, next)
    return calls
  }

  /** @returns what makes one call, and resolves to `ok` or to its error */
  #senderFor(env: SimEnv): (number: number) => Promise<string> {
    const { pdAddresses, gateway } = this.#world
    const { work, sender } = this.#burst
    if (sender !== 'library')
      return this.#windowless(
        env,
        sender === 'channel' ? channelsFrom(env) : once(gateway!.protocolOf(env, 'raw').toStore),
      )
    const client = connectFrom(env, pdAddresses, { timeoutMs, pdTimeoutMs: timeoutMs })
    // The seed's GC life time may be shorter than a transaction takes under overload.
    const hold = async (): Promise<void> => {
      const ts = await client.pd.tso(1)
      await client.pd.setGcBarrier({ owner: 'burst', ts, reason: 'slow commits', ttlMs: 60_000 })
    }
    if (work === 'transactions') env.post(0, () => this.#world.watch(env.node, env, hold()))
    return async number => {
      if (work === 'gets') await client.raw.get(`o${number % keys}`)
      else if (work === 'puts') await client.raw.put(`o${number % keys}`, 'v')
      else
        await client.transact(
          async txn => {
            await txn.get(`o${number}`)
            txn.put(`o${number}`, 'v')
          },
          { withinMs: timeoutMs },
        )
      return 'ok'
    }
  }

  /** Sends every call at once, as TiKV's clients do. Only the store can then limit the load. */
  #windowless(env: SimEnv, channelTo: (address: string) => RpcChannel): (number: number) => Promise<string> {
    const world = this.#world
    const keyspace = this.#burst.sender === 'gateway' ? rawKeyspaceOf(world.plan) : 0
    return async number => {
      const name = utf8(`o${number % keys}`)
      const key = wireKey(0, name)
      const engineKey = encodeBytes(wireKey(keyspace, name))
      const untilMs = this.#nowMs + timeoutMs
      for (let why = 'no leader'; ; await new Promise<void>(resolve => env.setTimer(stepMs, resolve))) {
        const leftMs = Math.floor(untilMs - this.#nowMs)
        if (leftMs <= 0) return why
        const leader = this.#leaders.find(
          ({ region: { startKey, endKey } }) =>
            compareBytes(startKey, engineKey) <= 0 && (endKey.length === 0 || compareBytes(engineKey, endKey) < 0),
        )
        const storeId = leader?.region.peers.find(({ peerId }) => peerId === leader.peerId)?.storeId
        const host = world.storeHosts.find(({ identity }) => identity?.storeId === storeId)
        if (leader === undefined || host === undefined) continue
        const { regionId, epoch } = leader.region
        const context = { regionId, epoch, peerId: leader.peerId, timeoutMs: leftMs }
        const options = { timeoutMs: leftMs }
        const channel = channelTo(host.address)
        const response = await (this.#burst.work === 'gets'
          ? channel.call('RawGet', { context, key }, options)
          : channel.call('RawPut', { context, key, value: name, ttlSeconds: 0 }, options))
        if (!response.answered) return 'Undetermined: no response'
        if (response.result.ok) return 'ok'
        const { error } = response.result
        why = error.kind
        if (!isRegionError(error) || (error.kind === 'ServerIsBusy' && error.estimatedWaitMs !== undefined)) return why
      }
    }
  }
}

const isInTime = ({ outcome, startMs, endMs }: Call): boolean => outcome === 'ok' && endMs - startMs <= timeoutMs

/** Opens one channel for each address. */
function once(open: (address: string) => RpcChannel): (address: string) => RpcChannel {
  const channels = new Map<string, RpcChannel>()
  return address => channels.get(address) ?? channels.set(address, open(address)).get(address)!
}
