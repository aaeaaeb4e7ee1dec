import type { KarstClient } from '../../client/client.js'
import { KarstError, MissedIngestError, TooOldError } from '../../client/errors.js'
import type { Watch } from '../../client/txn/watch.js'
import { ignore } from '../../common/assert.js'
import { fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { regionContains } from '../../common/cluster/region.js'
import { PackedRows } from '../../common/encoding/rows.js'
import type { RpcChannel } from '../../transport/api.js'
import type { StoredVersion } from '../../verify/isolation/stored-versions.js'
import { engineKeyOf, wireKeyOf } from '../../verify/transactions/txn-keys.js'
import type { PeerInfo, RequestContext } from '../../wire/messages.js'
import { OracleFailure } from '../failure.js'
import type { SimRandom } from '../random.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import { channelsFrom, connectFrom } from './connect-from.js'
import type { Scene } from './scene.js'

const file = 'sim/cluster/watched-ingests.ts'
const rule = 'a watch delivers ingested versions or fails'
const timeoutMs = 3_000
const behindMsMax = 15_000
/** The share of the runs with transactions that have these ingests. */
const runsShare = 1 / 4
/** Few enough that no region coalesces its ranges, which may stop the watch of the transactions' keys between them. */
const ingestsMax = 60
/** One on each side of the transactions' keys, so that both the new and the old region of a split have ingests. */
const prefixes = ['s', 'u']

interface Ingested {
  readonly key: string
  readonly commitTs: bigint
  /** The run of the watch during which the ingest was sent. */
  readonly sentIn: Run | undefined
  /** A timestamp from after the ingest was acknowledged. */
  readonly afterTs: bigint
}

/** A watch with all its resumptions, until it fails. */
interface Run {
  readonly fromTs: bigint
  readonly delivered: Set<string>
  mark: bigint
}

/**
 * Ingests versions at timestamps that a watch of their keys may have passed, often just after a leader transfer or while the watch is
 * closed. The watch must deliver them or fail. The watch of the transactions' keys, in the same regions, must not fail.
 */
export class WatchedIngests {
  readonly #env: SimEnv
  readonly #random: SimRandom
  readonly #client: KarstClient
  readonly #channel: (address: string) => RpcChannel
  readonly #prefix: string
  readonly #ingested: Ingested[] = []
  #run: Run | undefined
  #watch: Watch | undefined
  #isOver = false

  /** @returns undefined in most runs */
  static draw(world: Scene, machine: () => SimNode): WatchedIngests | undefined {
    const random = world.random.fork('watched-ingests')
    return world.txnKeys.length > 0 && random.chance(runsShare)
      ? new WatchedIngests(world, machine(), random)
      : undefined
  }

  private constructor(
    readonly world: Scene,
    node: SimNode,
    random: SimRandom,
  ) {
    this.#env = node.boot()
    this.#random = random
    this.#prefix = random.pick(prefixes)!
    this.#channel = channelsFrom(this.#env)
    this.#client = connectFrom(this.#env, world.pdAddresses, { pdTimeoutMs: timeoutMs })
    // A GC barrier advances only three times a minute, so almost nothing would be collected.
    this.#client.pd.setGcBarrier = () => Promise.reject(new Error('this watcher sets no barrier'))
  }

  /** The keys that are ingested. */
  get range(): { readonly start: string; readonly end: string } {
    return { start: this.#prefix, end: `${this.#prefix}~` }
  }
  /** The acknowledged ingests. */
  get ingested(): readonly Omit<Ingested, 'sentIn'>[] {
    return this.#ingested
  }

  start(): void {
    const { node } = this.#env
    node.enter(this.#env, () => {
      const work = Promise.all([this.#ingestAll(), this.#follow()]).catch((error: unknown) => {
        if (this.#isOver && error instanceof KarstError) return
        this.world.guarded(() => {
          throw error
        })
      })
      this.world.watch(node, this.#env, work)
    })
  }

  #pause(meanMs: number, msMax = Infinity): Promise<void> {
    return new Promise(resolve => {
      this.#env.setTimer(Math.min(msMax, this.#random.exponential(meanMs)), resolve)
    })
  }

  async #now(): Promise<Ts> {
    for (;;) {
      try {
        return await this.#client.pd.tso(1)
      } catch (error) {
        if (this.#isOver) throw error
        ignore(error, 'PD may be down')
        await this.#pause(200)
      }
    }
  }

  // --- ingests -----------------------------------------------------------------------------------------------------

  async #ingestAll(): Promise<void> {
    const issued: Ts[] = []
    for (let count = 0; count < ingestsMax && !this.world.isHealed; count++) {
      const key = `${this.#prefix}${count}`
      issued.push(await this.#now())
      const commitTs = this.#random.pick(issued.slice(-8))!
      await this.#pause(300)
      if (this.#random.chance(0.3)) await this.#transfer(key)
      const sentIn = this.#run
      if (await this.#ingest(key, commitTs)) this.#ingested.push({ key, commitTs, sentIn, afterTs: await this.#now() })
    }
  }

  #leaderOf(key: string): ReturnType<Scene['infos']>[number] | undefined {
    const isLeader = ({ role, region }: PeerInfo): boolean =>
      role === 'leader' && regionContains(region, engineKeyOf(key))
    return this.world.isHealed ? undefined : this.#random.pick(this.world.infos().filter(({ info }) => isLeader(info)))
  }

  async #transfer(key: string): Promise<void> {
    const region = this.#leaderOf(key)?.info.region
    if (region === undefined) return
    const to = this.#random.pick(region.peers)!
    this.world.onLeaderOf(region.regionId, (store, info) => {
      store.transferLeader(contextOf(info), to.storeId, () => {})
    })
    await this.#pause(60)
  }

  /** Ingests a put or a delete, as a file or through the log. @returns whether it was acknowledged */
  async #ingest(key: string, commitTs: Ts): Promise<boolean> {
    const random = this.#random
    const leader = this.#leaderOf(key)
    if (leader === undefined) return false
    const channel = this.#channel(leader.host.address)
    const context = contextOf(leader.info)
    const isDelete = random.chance(0.2)
    const row = { key: wireKeyOf(key), value: utf8(isDelete ? '' : 'x'.repeat(random.pick([1, 2_000])!)) }
    if (random.chance(0.4)) {
      const [rows, deletes] = isDelete ? [PackedRows.of([]), [row.key]] : [PackedRows.of([row]), []]
      const request = { context, commitTs, rows, deletes, isRangeUnused: random.chance(0.5) }
      const call = await channel.call('KvIngest', request, { timeoutMs })
      return call.answered && call.result.ok && call.result.value.errors.length === 0
    }
    const fileId = Uint8Array.from({ length: 16 }, () => random.below(256))
    const rows = { rows: PackedRows.of([row]), isDelete: Uint8Array.of(Number(isDelete)), commitTs }
    await channel.call('StageRows', { context, fileId, sequence: 0, isLast: true, ...rows }, { timeoutMs })
    const call = await channel.call('IngestFiles', { context, fileIds: [fileId] }, { timeoutMs })
    return call.answered && call.result.ok
  }

  // --- the watch ---------------------------------------------------------------------------------------------------

  async #follow(): Promise<void> {
    let fromTs: bigint = await this.#now()
    for (;;) {
      const run = (this.#run = { fromTs, mark: fromTs, delivered: new Set<string>() })
      try {
        for (;;) await this.#resume(run)
      } catch (error) {
        if (!(error instanceof MissedIngestError || error instanceof TooOldError)) throw error
        this.#run = undefined
        // Half the time the next watch starts from before the ingested versions, and must deliver them.
        if (error instanceof TooOldError || this.#random.chance(0.5)) fromTs = await this.#now()
      }
    }
  }

  /** Watches for a while, and then stays away for a while. */
  async #resume(run: Run): Promise<void> {
    const stop = new AbortController()
    void this.#pause(600).then(() => {
      if (!this.world.isHealed) stop.abort()
    })
    const watch = (this.#watch = this.#client.watch({ prefix: this.#prefix, from: run.mark, signal: stop.signal }))
    try {
      for await (const { key } of watch) run.delivered.add(fromUtf8(key))
    } catch (error) {
      if (!stop.signal.aborted) throw error
    } finally {
      this.#watch = undefined
      this.#advance(run, watch)
    }
    if (!this.world.isHealed) await this.#pause(2_000, 2 * timeoutMs)
  }

  #advance(run: Run, { resolvedTs }: Watch): void {
    if (resolvedTs > run.mark) run.mark = resolvedTs
    for (const { key, commitTs, sentIn, afterTs } of this.#ingested) {
      const isOwed = afterTs <= run.mark && (commitTs > run.fromTs || sentIn === run)
      if (isOwed && !run.delivered.has(key)) throw missed(run, key, commitTs)
    }
  }

  /**
   * Waits until the watch is past the healing, and checks it against all versions, including those of ingests with an unknown outcome.
   * @param pass  advances the simulation a little
   */
  async settle(versions: () => readonly StoredVersion[], pass: () => Promise<void>): Promise<void> {
    const untilMs = this.world.scheduler.now + behindMsMax
    // Ingests that were sent before the healing may still be running.
    while (this.world.scheduler.now < untilMs - behindMsMax + 2 * timeoutMs) await pass()
    const end: { ts?: bigint } = {}
    this.#env.node.enter(this.#env, () => {
      void this.#now().then(ts => (end.ts = ts))
    })
    while (end.ts === undefined || (this.#watch?.resolvedTs ?? 0n) < end.ts) {
      if (this.world.scheduler.now > untilMs)
        throw new OracleFailure('a watch continues after ingests', file, `it is at ${this.#watch?.resolvedTs}`)
      await pass()
    }
    const run = this.#run!
    this.#advance(run, this.#watch!)
    const lost = versions().find(
      ({ key, commitTs }) => key.startsWith(this.#prefix) && commitTs > run.fromTs && !run.delivered.has(key),
    )
    if (lost !== undefined) throw missed(run, lost.key, lost.commitTs)
    this.#isOver = true
    void this.#client.close()
  }
}

const missed = ({ fromTs, mark }: Run, key: string, commitTs: bigint): OracleFailure =>
  new OracleFailure(
    rule,
    file,
    `${key} was ingested at ${commitTs}, and the watch went from ${fromTs} to ${mark} without it`,
  )

const contextOf = ({ region: { regionId, epoch }, peerId }: PeerInfo): RequestContext => ({
  regionId,
  epoch,
  peerId,
  timeoutMs,
})
