import { KarstClient } from '../../client/client.js'
import { KarstError, TooOldError } from '../../client/errors.js'
import { createPdClient } from '../../client/pd-client.js'
import type { Watch, WatchOptions } from '../../client/txn/watch.js'
import type { Change } from '../../client/txn/watch-feed.js'
import { fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import { decodeBytes, encodeBytes } from '../../common/encoding/memcomparable.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { watchKnobs } from '../../txn/watch/watch-responses.js'
import type { StoredVersion } from '../../verify/isolation/stored-versions.js'
import { checkWatch } from '../../verify/isolation/watch.js'
import { protocolVersion, type Hello } from '../../wire/messages.js'
import { OracleFailure } from '../failure.js'
import { hasV1Txns, v1Keyspace } from '../gateway/stored-keys.js'
import type { SimRandom } from '../random.js'
import type { SimNode } from '../sim-env.js'
import type { Scene } from './scene.js'

const file = 'sim/cluster/watcher.ts'
/** How far the watch may lag once the cluster is healed. */
const behindMsMax = 15_000
/** The transactions' keys. Others are ingested, and have their own watch (watched-ingests.ts). */
const prefix = 't'
/** The same keys in the V1 view, where karst's own client sees them encoded. */
const encodedRange = { start: encodeBytes(utf8('t')), end: encodeBytes(utf8('u')) }
const againMs = 200
/** The mean time of a scan step on a healed disk, rounded up. */
const scanStepMs = 1.2
/** A generous estimate of the size of one change in a backlog. */
const changeBytes = 256
/** The watch is closed and resumed after 1 to this many changes. */
const changesPerWatchMax = 60

/**
 * Watches all commits with the client library, starting before the first transaction. It sometimes stalls, and sometimes closes
 * the watch and resumes. The changes it receives are compared with the full version history.
 */
export class Watcher {
  readonly #client: KarstClient
  readonly #random: SimRandom
  #delivered: Change[] = []
  #received = 0
  /** The changes received before each forced restart. */
  readonly #earlier: { readonly delivered: readonly Change[]; readonly fromTs: bigint; readonly mark: bigint }[] = []
  #watch: Watch | undefined
  /** The start timestamp, and the timestamp up to which all changes have been received. */
  #fromTs = 0n
  #mark = 0n

  constructor(
    readonly world: Scene,
    readonly node: SimNode,
  ) {
    this.#random = world.random.fork('watcher')
    const env = node.boot()
    const hello = (): Hello => ({ protocolVersion, clusterId: 0n, role: 'client', nodeId: 0 })
    const open = (address: string): ReturnType<typeof openChannel> => openChannel({ env, address, hello })
    const pd = createPdClient({ env, addresses: world.pdAddresses, channelFor: open, deadlineMs: 3_000 })
    // Most runs disable the watch's GC barrier. It advances only three times a minute, so almost nothing would be collected.
    if (this.#random.chance(0.75)) pd.setGcBarrier = () => Promise.reject(new Error('this watcher holds nothing back'))
    this.#client = new KarstClient(
      { env, pd, openChannel: open },
      { keyspace: hasV1Txns(world.plan) ? v1Keyspace : 0, allowV1Keys: true },
    )
  }

  /** @param begun  called once the watch is sure to receive all later commits */
  start(begun: () => void): void {
    const env = this.node.env!
    const follow = async (): Promise<void> => {
      while (this.#fromTs === 0n) await this.#begin()
      begun()
      for (;;) {
        try {
          await this.#follow()
        } catch (error) {
          if (!(error instanceof TooOldError)) throw error
          this.#beginAgain(error.safeTs)
        }
      }
    }
    this.node.enter(env, () => {
      this.world.watch(
        this.node,
        env,
        follow().catch((error: unknown) => {
          this.#end(error)
        }),
      )
    })
  }

  async #begin(): Promise<void> {
    try {
      this.#fromTs = this.#mark = await this.#client.pd.tso(1)
    } catch {
      await this.#pause(againMs)
    }
  }

  /** Restarts from the safe point after GC has overtaken the watch, which happens when its barrier could not be set. */
  #beginAgain(safeTs: bigint): void {
    if (safeTs <= this.#mark) {
      const text = `it is at ${this.#mark}, and old versions are collected up to ${safeTs}`
      this.world.guarded(() => {
        throw new OracleFailure('a watch is refused only what may be gone', file, text)
      })
    }
    const mark = this.#watch!.resolvedTs > this.#mark ? this.#watch!.resolvedTs : this.#mark
    this.#earlier.push({
      delivered: this.#delivered.filter(({ commitTs }) => commitTs <= mark),
      fromTs: this.#fromTs,
      mark,
    })
    this.#delivered = []
    this.#fromTs = this.#mark = safeTs
  }

  /** Consumes a random number of changes, and then closes the watch. */
  async #follow(): Promise<void> {
    const last = this.#delivered.at(-1)
    // Resume from the last change or the resolved timestamp, whichever is later.
    const from: WatchOptions['from'] = last !== undefined && last.commitTs > this.#mark ? last : this.#mark
    const range = hasV1Txns(this.world.plan) ? encodedRange : { prefix }
    const watch = (this.#watch = this.#client.watch({ ...range, from }))
    let left = this.#random.below(changesPerWatchMax)
    for await (const change of watch) {
      this.#onChange(change, watch)
      if (left-- === 0) return
      if (this.#random.chance(0.02)) await this.#pause(this.#random.exponential(400))
    }
  }

  #onChange(change: Change, { resolvedTs }: Watch): void {
    if (resolvedTs > this.#mark) this.#mark = resolvedTs
    if (change.commitTs <= this.#mark) {
      this.world.guarded(() => {
        const text = `${fromUtf8(change.key)} at ${change.commitTs}, after the resolved timestamp ${this.#mark}`
        throw new OracleFailure('nothing is committed below a mark', file, text)
      })
    }
    this.#delivered.push(change)
    this.#received++
  }

  #end(error: unknown): void {
    if (error instanceof KarstError && error.code === 'Closed') return
    const text = error instanceof Error ? (error.stack ?? error.message) : String(error)
    this.world.guarded(() => {
      throw new OracleFailure('a watch lives through all faults', file, text)
    })
  }

  #pause(ms: number): Promise<void> {
    return new Promise(resolve => {
      this.node.env!.setTimer(ms, resolve)
    })
  }

  /**
   * Waits until the watch has received every commit.
   *
   * @param pass  advances the simulation a little
   */
  async settle(versions: () => readonly StoredVersion[], pass: () => Promise<void>): Promise<void> {
    const untilMs = this.world.scheduler.now + behindMsMax
    const count = versions().length
    const receivedBefore = this.#received
    const changeMs = this.#searchMs(count)
    const last = versions().reduce((latest, { commitTs }) => (commitTs > latest ? commitTs : latest), 0n)
    while ((this.#watch?.resolvedTs ?? 0n) < last) {
      // A watch that repeats changes must not extend its limit for ever.
      if (this.world.scheduler.now > untilMs + changeMs * Math.min(count, this.#received - receivedBefore)) {
        const text = `it is at ${this.#watch?.resolvedTs}, the last commit at ${last}`
        throw new OracleFailure('a watch keeps up with a healthy cluster', file, text)
      }
      await pass()
    }
    void this.#client.close()
  }

  /**
   * The search time for each change on the store with the slowest knobs. A store searches all versions again when the watch has used up
   * a backlog or resumes. With drawn knobs, a backlog may hold one change, and a scan step may read one version.
   */
  #searchMs(versions: number): number {
    const { knobs } = this.world.plan
    if (knobs === undefined) return 0
    const onStore = (number: number): number => {
      const drawn = knobs.forNode(`store-${number}`)
      const changes = Math.min(changesPerWatchMax / 2, Math.ceil(drawn.of(watchKnobs.backlogBytesMax) / changeBytes))
      return (scanStepMs * Math.floor(versions / drawn.of(watchKnobs.searchRows))) / changes
    }
    return Math.max(...[1, 2, 3, 4, 5].map(onStore))
  }

  check(all: readonly StoredVersion[], regions: readonly number[]): void {
    const versions = all.filter(({ key }) => key.startsWith(prefix))
    const plain = (changes: readonly Change[]): readonly Change[] =>
      hasV1Txns(this.world.plan) ? changes.map(one => ({ ...one, key: decodeBytes(one.key)!.plain })) : changes
    const [finding] = [
      ...this.#earlier.flatMap(({ delivered, fromTs, mark }) =>
        checkWatch(
          plain(delivered),
          versions.filter(({ commitTs }) => commitTs <= mark),
          fromTs,
        ),
      ),
      ...checkWatch(plain(this.#delivered), versions, this.#fromTs),
    ]
    if (finding !== undefined)
      throw new OracleFailure('a watch is told each version once, in order', file, finding.text, regions)
  }
}
