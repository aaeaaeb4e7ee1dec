import { createPdClient } from '../../client/pd-client.js'
import { ignore } from '../../common/assert.js'
import type { Region } from '../../common/cluster/region.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import type { Ts } from '../../common/ids.js'
import type { Error as FeedError } from '../../kvproto/generated/cdcpb.js'
import type { Port } from '../../gateway/keys/key-view.js'
import type { PdClient } from '../../pd/api.js'
import { channelsFrom } from '../cluster/connect-from.js'
import type { ConsumerStyle } from '../cluster/plan.js'
import type { Scene } from '../cluster/scene.js'
import { GrpcConnection } from '../gateway/grpc-client.js'
import type { SimRandom } from '../random.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import { FeedHistory, feedRules, type TextRange } from './feed-history.js'
import { FeedStream, type StreamOwner } from './feed-stream.js'
import type { FeedView } from './feed-view.js'

const versions: Readonly<Record<ConsumerStyle, string>> = { ticdc: '8.5.1', java: '5.0.0', old: '4.0.0' }
const retryMeanMs = 100
/** The mean time for which a consumer follows its range, and for which it then stays away. */
const followMeanMs = 5_000
const awayMeanMs = 800
const tickMs = 500
const barrierTtlMs = 7_000

export interface ConsumerOptions {
  readonly style: ConsumerStyle
  readonly view: FeedView
  readonly range: TextRange
  /** Files are ingested into the range, so a gap may come at any time. */
  readonly meetsIngests: boolean
  readonly addressOf: (storeAddress: string, port: Port) => string
  /** Whether a disaster justifies any final error of a subscription at this position. */
  readonly mayFail?: (position: bigint) => boolean
  /** The consumer stays paused while this holds. */
  readonly isAway?: () => boolean
}

/** A changefeed from its start to a gap, with all its subscriptions. */
export interface FeedRun {
  readonly fromTs: bigint
  readonly histories: FeedHistory[]
  /** Everything up to this timestamp has been received. */
  mark: bigint
}

/** A part of the range, which one subscription at a time follows. */
interface Span {
  range: TextRange
  readonly checkpointTs: bigint
  history?: FeedHistory
}

/** The spans of a run between two pauses. */
interface Attempt {
  readonly run: FeedRun
  readonly spans: Span[]
  end: 'pause' | 'gap' | undefined
}

interface Link {
  readonly connection: GrpcConnection
  readonly storeEnv: SimEnv | undefined
  readonly streams: Set<FeedStream>
}

const positionOf = ({ history, checkpointTs }: Span): bigint => history?.position ?? checkpointTs

/**
 * Follows a range as TiCDC does: it subscribes to each region at its leader, and after an error again from the last resolved timestamp.
 * It has no timeout, so a subscription that the store silently forgets stops it. It sometimes pauses and resumes.
 */
export class Consumer implements StreamOwner {
  readonly runs: FeedRun[] = []
  readonly style: ConsumerStyle
  readonly #env: SimEnv
  readonly #random: SimRandom
  readonly #pd: PdClient
  readonly #links = new Map<string, Link>()
  readonly #holdsGc: boolean
  #attempt: Attempt | undefined
  #isClosed = false

  constructor(
    readonly world: Scene,
    node: SimNode,
    readonly options: ConsumerOptions,
  ) {
    const env = (this.#env = node.boot())
    this.style = options.style
    this.#random = world.random.fork(node.name)
    this.#holdsGc = this.#random.chance(0.3)
    this.#pd = createPdClient({ env, addresses: world.pdAddresses, channelFor: channelsFrom(env), deadlineMs: 3_000 })
  }

  textOf(key: Uint8Array): string {
    return this.options.view.textOf(key)
  }
  guarded(run: () => void): void {
    this.world.guarded(run)
  }

  start(): void {
    this.#spawn(() => this.#follow())
  }

  /** Brings the `mark` of the current run up to date. */
  saveMark(): void {
    if (this.#attempt !== undefined) this.#attempt.run.mark = markOf(this.#attempt)
  }

  /** Saves the checkpoint as a copy of PD does. @returns a function that continues from it, and keeps what was received since */
  copyCheckpoint(): () => void {
    this.saveMark()
    const run = this.runs.at(-1)
    const mark = run?.mark ?? 0n
    return () => {
      if (run === undefined || run !== this.runs.at(-1)) return
      this.#env.node.enter(this.#env, () => {
        if (this.#attempt !== undefined) this.#end(this.#attempt, 'pause')
        run.mark = mark
      })
    }
  }

  /** Calls `done` with a new timestamp. */
  timestamp(done: (ts: bigint) => void): void {
    this.#spawn(async () => {
      done(await this.#now())
    })
  }

  /** @returns a description of a span whose subscription has not resolved `ts`; undefined if all have */
  lagging(ts: bigint): string | undefined {
    if (this.#attempt === undefined) return `${this.#env.node.name} is not subscribed`
    const span = this.#attempt.spans.find(one => one.history?.isInitialized !== true || positionOf(one) < ts)
    if (span === undefined) return undefined
    const { range, history } = span
    const state = history?.isInitialized === true ? 'is' : 'is not initialized, and'
    return `${this.#env.node.name}: [${range.start}, ${range.end}) in region ${history?.regionId} ${state} at ${positionOf(span)}`
  }

  close(): void {
    this.#spawn(async () => {
      this.#isClosed = true
      if (this.#attempt !== undefined) this.#end(this.#attempt, 'pause')
      for (const { connection } of this.#links.values()) connection.close('the consumer is done')
      if (this.#holdsGc) await this.#pd.dropGcBarrier(this.#env.node.name).catch(mayFail)
      this.#pd.close()
    })
  }

  #spawn(work: () => Promise<void>): void {
    const env = this.#env
    env.node.enter(env, () => {
      work().catch((error: unknown) => {
        this.guarded(() => {
          throw error
        })
      })
    })
  }

  #sleep(ms: number): Promise<void> {
    return new Promise(resolve => {
      this.#env.setTimer(ms, resolve)
    })
  }

  async #now(): Promise<bigint> {
    for (;;) {
      const ts = await this.#pd.tso(1).catch(mayFail)
      if (ts !== undefined || this.#isClosed) return ts ?? 0n
      await this.#sleep(retryMeanMs)
    }
  }

  async #follow(): Promise<void> {
    let run: FeedRun | undefined
    while (!this.#isClosed) {
      if (run === undefined) {
        const fromTs = await this.#now()
        this.runs.push((run = { fromTs, mark: fromTs, histories: [] }))
      }
      const attempt = (this.#attempt = { run, spans: [], end: undefined } as Attempt)
      this.#addSpan(attempt, { range: this.options.range, checkpointTs: run.mark })
      await this.#supervise(attempt)
      if (attempt.end === 'gap') run = undefined
      if (!this.world.isHealed) await this.#sleep(Math.min(this.#random.exponential(awayMeanMs), 3 * awayMeanMs))
      while (this.options.isAway?.() === true) await this.#sleep(tickMs)
    }
  }

  /** Does the periodic work until the attempt ends. */
  async #supervise(attempt: Attempt): Promise<void> {
    const pauseAtMs = this.world.scheduler.now + this.#random.exponential(followMeanMs)
    while (attempt.end === undefined && !this.#isClosed) {
      if (this.#holdsGc) {
        const barrier = { owner: this.#env.node.name, ts: markOf(attempt) as Ts, ttlMs: barrierTtlMs, reason: 'a feed' }
        void this.#pd.setGcBarrier(barrier).catch(mayFail)
      }
      await this.#sleep(tickMs)
      // In place of gRPC's keep-alive, which notices a machine that has lost its power.
      for (const { connection, storeEnv } of this.#links.values())
        if (storeEnv?.isDead === true) connection.close('no response to a ping')
      const isDue = !this.world.isHealed && this.world.scheduler.now > pauseAtMs
      if (isDue || this.options.isAway?.() === true) this.#end(attempt, 'pause')
    }
  }

  #end(attempt: Attempt, why: 'pause' | 'gap'): void {
    if (attempt.end !== undefined) return
    attempt.end = why
    attempt.run.mark = markOf(attempt)
    this.#attempt = undefined
    for (const stream of [...this.#links.values()].flatMap(({ streams }) => [...streams])) {
      if (this.style === 'java' || this.#random.chance(0.3)) stream.halfClose()
      else if (!stream.isEnded) stream.deregister(this.#random.chance(0.5))
    }
  }

  #addSpan(attempt: Attempt, span: Span): void {
    attempt.spans.push(span)
    this.#spawn(async () => {
      while (attempt.end === undefined) {
        const error = await this.#subscribe(attempt, span)
        if (error !== undefined) this.#onError(attempt, span.history!, error)
        await this.#sleep(this.#random.exponential(retryMeanMs))
      }
    })
  }

  /** Follows the span's first region until that fails. The rest of the span becomes a span of its own. */
  async #subscribe(attempt: Attempt, span: Span): Promise<FeedError | undefined> {
    const { view, range } = this.options
    const route = await this.#pd.getRegion(view.engineKeyOf(span.range.start)).catch(mayFail)
    if (route === undefined) return undefined
    const { region } = route
    const peer =
      route.leader === undefined || this.#random.chance(0.05) ? this.#random.pick(region.peers)! : route.leader
    const host = this.world.storeHosts.find(one => one.identity?.storeId === peer.storeId)
    if (host === undefined || attempt.end !== undefined) return undefined
    const link = this.#linkTo(host)
    await link.connection.dialled
    if (link.connection.state !== 'open' || this.#attempt !== attempt) return undefined
    this.#cut(attempt, span, region)
    // The Java clients send their whole range for each region, unencoded.
    const requested = this.style === 'java' ? range : span.range
    const bound = (text: string): Uint8Array =>
      this.style === 'java' ? view.keyOf(text) : encodeBytes(view.keyOf(text))
    const history = new FeedHistory(this.#env.node.name, region.regionId, requested, span.range, positionOf(span))
    attempt.run.histories.push((span.history = history))
    const stream = this.#streamOn(link)
    const error = await stream.subscribe(
      {
        header: {
          ticdcVersion: versions[this.style],
          clusterId: this.style === 'ticdc' ? host.identity!.clusterId : 0n,
        },
        regionEpoch: { version: BigInt(region.epoch.version) },
        checkpointTs: history.checkpointTs,
        startKey: bound(requested.start),
        endKey: bound(requested.end),
      },
      history,
    )
    if (this.style === 'java') stream.halfClose()
    return error
  }

  #cut(attempt: Attempt, span: Span, { endKey }: Region): void {
    const { view } = this.options
    const { start, end } = span.range
    if (endKey.length === 0 || compareBytes(endKey, view.engineKeyOf(end)) >= 0) return
    const cut = view.textAt(endKey)
    if (cut >= end) return
    span.range = { start, end: cut }
    this.#addSpan(attempt, { range: { start: cut, end }, checkpointTs: positionOf(span) })
  }

  #linkTo({ address, node }: Scene['storeHosts'][number]): Link {
    const known = this.#links.get(address)
    if (known !== undefined && known.connection.state !== 'closed') return known
    const connection = new GrpcConnection(this.#env, this.options.addressOf(address, this.options.view.port))
    const link = { connection, storeEnv: node.env, streams: new Set<FeedStream>() }
    this.#links.set(address, link)
    return link
  }

  #streamOn({ connection, streams }: Link): FeedStream {
    for (const stream of streams) if (stream.isEnded) streams.delete(stream)
    const [open] = this.style === 'java' ? [] : streams
    const stream = open ?? new FeedStream(this, connection)
    streams.add(stream)
    return stream
  }

  #onError(attempt: Attempt, history: FeedHistory, error: FeedError): void {
    const { notLeader, epochNotMatch, regionNotFound, serverIsBusy, compatibility } = error
    if ((notLeader ?? epochNotMatch ?? regionNotFound ?? serverIsBusy) !== undefined) return
    const safePoint = this.world.latestSafePoint()
    const reason = compatibility?.requiredVersion ?? Object.keys(error).join()
    const isJustified = reason.includes('GC safe point')
      ? history.position < safePoint
      : this.options.meetsIngests && reason.includes('import')
    if (!isJustified && this.options.mayFail?.(history.position) !== true)
      throw history.failure(feedRules.gap, `it is at ${history.position}, the safe point at ${safePoint}: ${reason}`)
    this.#end(attempt, 'gap')
  }
}

const markOf = ({ spans }: Attempt): bigint => spans.map(positionOf).reduce((least, ts) => (ts < least ? ts : least))

function mayFail(error: unknown): undefined {
  ignore(error, 'PD may be down')
  return undefined
}
