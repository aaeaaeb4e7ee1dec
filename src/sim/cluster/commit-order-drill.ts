/**
 * Commits a pessimistic transaction over a version whose calculated commit timestamp PD has not reached. That state normally lasts
 * about a millisecond, so random faults rarely hit it. The drill stalls PD's disk: PD then cannot extend its window of timestamps, and
 * only their logical part advances.
 */
import type { KarstClient } from '../../client/client.js'
import { fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import { physicalOf, ts, type Ts } from '../../common/ids.js'
import { laterTs, tsNext, tsZero } from '../../common/keys/ts-codec.js'
import { wireKeyOf } from '../../verify/transactions/txn-keys.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { OracleFailure } from '../failure.js'
import type { Outcome } from '../outcome.js'
import type { RunOptions } from '../raft-level/run.js'
import type { SimEnv } from '../sim-env.js'
import { channelsFrom, connectFrom } from './connect-from.js'
import { pause, runDrill, sendTo } from './drill.js'
import type { ClusterWorld } from './world.js'

const file = 'sim/cluster/commit-order-drill.ts'
const title = 'the drill of commit order'
const rule = 'a commit is above the versions that it replaces'
const drillMsMax = 30_000
/** How far a read at a timestamp that PD has not issued moves max_ts ahead. With 0 the two commit timestamps can be equal. */
const leads = [0n, 5n]

/** Commits `second` to the key. It calls `interfere` once, after it has its start timestamp and before it touches the key. */
type Writer = (key: string, interfere: () => Promise<void>) => Promise<Ts>
type Mode = 'two phases' | 'fallback' | 'async commit' | 'one phase'

export const runCommitOrderDrill = (options: RunOptions): Promise<Outcome> =>
  runDrill(
    { stream: 'commit-order-drill', title, file, msMax: drillMsMax, run: world => new Drill(world).run() },
    options,
  )

class Drill {
  readonly #world: ClusterWorld
  readonly #env: SimEnv
  readonly #client: KarstClient
  readonly #channel: ReturnType<typeof channelsFrom>

  constructor(world: ClusterWorld) {
    this.#world = world
    this.#env = world.addGuest('client').boot()
    this.#client = connectFrom(this.#env, world.pdAddresses, { pdTimeoutMs: 10_000 })
    this.#channel = channelsFrom(this.#env)
  }

  async run(): Promise<void> {
    const writers = new Map<string, Writer>()
    for (const isLocked of [false, true])
      for (const mode of ['two phases', 'fallback', 'async commit', 'one phase'] satisfies Mode[])
        writers.set(`${isLocked ? 'a fair lock' : 'no lock'}, ${mode}`, this.#likeClientGo(isLocked, mode))
    writers.set("karst's client, two phases", this.#ownClient)
    const stalledAtMs = await this.#stallPd()
    for (const [name, writer] of writers)
      for (const lead of leads) await this.#race(`${name}, lead ${lead}`, writer, lead)
    if (physicalOf(await this.#now()) !== stalledAtMs)
      throw new Error("PD's timestamps did not stay in one millisecond")
  }

  /** @returns the physical part of all further timestamps */
  async #stallPd(): Promise<number> {
    this.#world.pdHosts[0]!.disk.stuckUntil = this.#world.scheduler.now + drillMsMax
    for (let beforeMs = 0; ;) {
      const physicalMs = physicalOf(await this.#now())
      if (physicalMs === beforeMs) return physicalMs
      beforeMs = physicalMs
      await pause(this.#env, 100)
    }
  }

  /** Another transaction commits the key in one phase while the writer is open. Both versions must be readable afterwards. */
  async #race(key: string, writer: Writer, lead: bigint): Promise<void> {
    let firstTs = tsZero
    const secondTs = await writer(key, async () => {
      const txn = this.#client.begin()
      await txn.get(key)
      if (lead > 0n) await this.#readAhead(key, lead)
      txn.put(key, 'first')
      firstTs = ts(await txn.commit())
    })
    // Move PD past this race's timestamps.
    await this.#client.pd.tso(100)
    const valueAt = async (at: Ts): Promise<string> => fromUtf8((await this.#client.snapshot(at).get(key))!)
    const earlier = await valueAt(firstTs)
    const latest = await valueAt(ts(firstTs + 50n))
    if (earlier === 'first' && latest === 'second') return
    const text = `${key}: "first" was committed at ${firstTs}, then "second" at ${secondTs}`
    throw new OracleFailure(rule, file, `${text}; the key is "${earlier}" at ${firstTs}, and "${latest}" in the end`)
  }

  /** The store takes the timestamp on trust, as it does from TiKV's clients. */
  async #readAhead(key: string, lead: bigint): Promise<void> {
    const how = {
      isolation: 'SI',
      resolvedLocks: [],
      committedLocks: [],
      isReplicaRead: false,
      needCommitTs: false,
    } as const
    const at = { ...how, ts: ts((await this.#now()) + lead), isIssued: true }
    await this.#send('KvGet', { at, keys: [wireKeyOf(key)] })
  }

  /** The client locks the key over the newer version, and takes that version's timestamp as its for-update timestamp. */
  readonly #ownClient: Writer = async (key, interfere) => {
    const txn = this.#client.begin({ pessimistic: true, asyncCommit: false, onePc: false })
    await txn.lock([`${key}, primary`])
    await interfere()
    await txn.getForUpdate(key)
    txn.put(key, 'second')
    return ts(await txn.commit())
  }

  /**
   * Sends what client-go does, which karst's client does not: it may write a key without a lock, and its for-update timestamp may stay
   * below that of a fair lock. The key is a secondary one, whose commit cannot be refused. In a fallback, the key gets an async-commit
   * lock and the primary key an ordinary one.
   */
  #likeClientGo(isLocked: boolean, mode: Mode): Writer {
    return async (name, interfere) => {
      const primary = wireKeyOf(`${name}, primary`)
      const key = wireKeyOf(name)
      const startTs = await this.#now()
      const txn = { primary, startTs, forUpdateTs: startTs, minCommitTs: tsNext(startTs), lockTtl: 20_000n }
      const lock = async (locked: Uint8Array): Promise<Ts> => {
        const how = { returnValues: false, checkExistence: false, lockOnlyIfExists: false, allowLockWithConflict: true }
        const keys = [{ key: locked, shouldNotExist: false }]
        const response = await this.#send('KvPessimisticLock', { ...txn, ...how, keys, waitMs: 0 })
        return response.locked[0]!.lockedWithConflictTs
      }
      const prewrite = (
        mutations: Mutations,
        more: Partial<Requests['KvPrewrite']>,
      ): Promise<Responses['KvPrewrite']> => this.#send('KvPrewrite', { ...plainPrewrite, ...txn, mutations, ...more })
      await lock(primary)
      await interfere()
      const ofPrimary = put(primary, startTs)
      const ofKey = put(key, isLocked ? await lock(key) : undefined)
      if (mode === 'one phase') return (await prewrite([ofPrimary, ofKey], { tryOnePc: true })).onePcCommitTs
      const isAsync = mode === 'async commit'
      const first = await prewrite([ofPrimary], { secondaries: isAsync ? [key] : undefined })
      const second = await prewrite([ofKey], { secondaries: mode === 'two phases' ? undefined : [] })
      const commitTs = isAsync ? laterTs(first.minCommitTs, second.minCommitTs) : await this.#now()
      for (const one of [primary, key]) await this.#send('KvCommit', { keys: [one], startTs, commitTs })
      return commitTs
    }
  }

  #now(): Promise<Ts> {
    return this.#client.pd.tso(1)
  }

  /** Sends a request to the leader of the only region. Any error fails the drill. */
  async #send<N extends 'KvGet' | 'KvPessimisticLock' | 'KvPrewrite' | 'KvCommit'>(
    name: N,
    request: Omit<Requests[N], 'context'>,
  ): Promise<Responses[N]> {
    const leader = this.#world.infos().find(({ info }) => info.role === 'leader')!
    const response = await sendTo(this.#channel, leader, name, request)
    const [error] = response.errors
    if (error !== undefined) throw new Error(`${name} failed with ${error.kind}`)
    return response
  }
}

type Mutations = Requests['KvPrewrite']['mutations']

const plainPrewrite = {
  tryOnePc: false,
  skipConstraintCheck: false,
  isRetryRequest: false,
  assertionLevel: 'Off',
  generation: 0n,
  txnSize: 2n,
  maxCommitTs: tsZero,
  txnSource: 0n,
  secondaries: undefined,
} as const

/** @param lockedAt  the for-update timestamp of the key's lock, if it has one */
const put = (key: Uint8Array, lockedAt: Ts | undefined): Mutations[number] => ({
  op: 'Put',
  key,
  value: utf8('second'),
  pessimisticAction: lockedAt === undefined ? 'SkipPessimisticCheck' : 'DoPessimisticCheck',
  assertion: 'None',
  expectedForUpdateTs: lockedAt,
})
