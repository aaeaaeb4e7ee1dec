/** The client of the log backup drill. It starts the task, and writes what the other workloads lack. */
import type { KarstClient } from '../../client/client.js'
import { KarstError } from '../../client/errors.js'
import { regionContains } from '../../common/cluster/region.js'
import { utf8 } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { PackedRows } from '../../common/encoding/rows.js'
import type { Ts } from '../../common/ids.js'
import { encodeContinuousTask } from '../../logbackup/task-info.js'
import { PdRefusedError, PdUnavailableError } from '../../pd/api.js'
import { channelsFrom, connectFrom } from '../cluster/connect-from.js'
import { pause } from '../cluster/drill.js'
import type { ClusterWorld } from '../cluster/world.js'
import type { SimRandom } from '../random.js'
import type { SimEnv } from '../sim-env.js'

export const logFolder = 'log-20000101-000000-000'
const keyspace = 7
const timeoutMs = 4_000
/** On both sides of TiKV's limit for a value in its commit record, and of karst's. */
const valueSizes = [1, 255, 256, 1_024, 1_025, 3_000]

const wireKeyOf = (key: string): Uint8Array => utf8(`x\0\0${String.fromCharCode(keyspace)}${key}`)
export const engineKeyOf = (key: string): Uint8Array => encodeBytes(wireKeyOf(key))

/** The keys that are ingested or destroyed start with this. The history of versions does not say what they hold at a timestamp. */
export const bulkPrefix = wireKeyOf('bulk')

/** What a restore to a timestamp must hold under one of those keys. */
export interface Fact {
  readonly key: string
  readonly value: string | undefined
  readonly ts: Ts
  /** It also holds for all later timestamps. */
  readonly lasts: boolean
}

export class LogWorkload {
  readonly env: SimEnv
  readonly facts: Fact[] = []
  /** While it is true, `facts` and `destroyed` may still grow. */
  isBulkWriting = false
  readonly #client: KarstClient
  readonly #channel: ReturnType<typeof channelsFrom>

  constructor(
    readonly world: ClusterWorld,
    readonly random: SimRandom,
  ) {
    this.env = world.addGuest('log-client').boot()
    this.#client = connectFrom(this.env, world.pdAddresses, { keyspace, timeoutMs, pdTimeoutMs: timeoutMs })
    this.#channel = channelsFrom(this.env)
  }

  /** @returns undefined if the cluster could not serve it */
  async #attempt<T>(run: () => Promise<T>): Promise<T | undefined> {
    try {
      return await run()
    } catch (error) {
      if (!(error instanceof KarstError || error instanceof PdUnavailableError || error instanceof PdRefusedError))
        throw error
      await pause(this.env, 200)
      return undefined
    }
  }

  async #persist<T>(run: () => Promise<T | undefined>): Promise<T> {
    for (;;) {
      const result = await this.#attempt(run)
      if (result !== undefined) return result
    }
  }

  now(): Promise<Ts> {
    return this.#persist(() => this.#client.pd.tso(1))
  }

  async startTask(): Promise<void> {
    await this.#persist(async () => {
      const startTs = await this.#client.pd.tso(1)
      const info = encodeContinuousTask({ noop: {} }, startTs, logFolder)
      const isWriteOnce = this.random.fork('layout').chance(0.75)
      return await this.#client.pd.controlLogBackup({ action: 'start', info, startTs, isWriteOnce })
    })
  }

  /** Writes and deletes values of all sizes until the faults end. */
  async write(): Promise<void> {
    const { random, world } = this
    while (!world.isHealed) {
      await this.#attempt(() =>
        this.#client.transact(txn => {
          for (let left = 1 + random.below(3); left > 0; left--) {
            const key = `k${random.below(12)}`
            if (random.chance(0.2)) txn.delete(key)
            else txn.put(key, String(world.nextValue()).padEnd(random.pick(valueSizes)!, '.'))
          }
          return Promise.resolve()
        }),
      )
      await pause(this.env, random.exponential(150))
    }
  }

  /** Ingests rows at old timestamps and destroys ranges, each in keys of its own. */
  async bulkWrite(roundsMax: number): Promise<void> {
    this.isBulkWriting = true
    for (let round = 0; round < roundsMax && !this.world.isHealed; round++) {
      const oldTs = await this.now()
      await pause(this.env, this.random.exponential(1_500))
      await (this.random.chance(0.5) ? this.#ingest(`bulk${round}/`, oldTs) : this.#destroy(`bulk${round}/`))
    }
    this.isBulkWriting = false
  }

  async #ingest(key: string, commitTs: Ts): Promise<void> {
    const value = key.padEnd(this.random.pick(valueSizes)!, '.')
    const leader = this.world
      .infos()
      .find(({ info }) => info.role === 'leader' && regionContains(info.region, engineKeyOf(key)))
    if (leader === undefined) return
    const { region, peerId } = leader.info
    const context = { regionId: region.regionId, epoch: region.epoch, peerId, timeoutMs }
    const rows = PackedRows.of([{ key: wireKeyOf(key), value: utf8(value) }])
    const call = await this.#channel(leader.host.address).call(
      'KvIngest',
      { context, commitTs, rows, deletes: [] },
      { timeoutMs },
    )
    if (call.answered && call.result.ok && call.result.value.errors.length === 0)
      this.facts.push({ key, value, ts: await this.now(), lasts: true })
  }

  async #destroy(prefix: string): Promise<void> {
    const inside = `${prefix}a`
    const outside = `${prefix}z`
    const isWritten = await this.#attempt(() =>
      this.#client.transact(txn => {
        for (const key of [inside, outside]) txn.put(key, key)
        return Promise.resolve(true)
      }),
    )
    if (isWritten === undefined) return
    const ts = await this.now()
    this.facts.push({ key: inside, value: inside, ts, lasts: false }, { key: outside, value: outside, ts, lasts: true })
    const range = { start: engineKeyOf(prefix), end: engineKeyOf(outside) }
    if (await this.#attempt(() => this.#client.destroyRange(range).then(() => true))) this.destroyed.push(inside)
  }

  /** The keys whose destruction was acknowledged. */
  readonly destroyed: string[] = []
}
