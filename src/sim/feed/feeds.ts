/** The change feeds of a run: the stores' `ChangeData` ports, and the consumers that follow the transactions through them. */
import { FeedConsumers, defaultFeedLimits } from '../../gateway/cdc/feed-consumers.js'
import { addFeedService } from '../../gateway/cdc/feed-service.js'
import { MethodTable } from '../../gateway/grpc/method-table.js'
import { ResponseBudget } from '../../gateway/grpc/response-budget.js'
import type { Port } from '../../gateway/keys/key-view.js'
import { V1Keys } from '../../gateway/keys/v1-keys.js'
import type { ChangeStream } from '../../txn/stream/api.js'
import type { StoredVersion } from '../../verify/isolation/stored-versions.js'
import type { FeedPlan } from '../cluster/plan.js'
import type { Feeds, Scene } from '../cluster/scene.js'
import { longestElectionMs } from '../cluster/timings.js'
import type { ClusterWorld } from '../cluster/world.js'
import { OracleFailure } from '../failure.js'
import { listenGrpc } from '../gateway/grpc-listener.js'
import { hasV1Txns } from '../gateway/stored-keys.js'
import type { SimEnv } from '../sim-env.js'
import { Consumer, type ConsumerOptions } from './consumer.js'
import { contains, feedRules, Versions } from './feed-history.js'
import { v1View, v2View } from './feed-view.js'

const file = 'sim/feed/feeds.ts'
/** How long a feed may take to reach a timestamp once the cluster is healed, besides the TTL of locks. */
const behindMsMax = 15_000
const stallMeanMs = 700
const ports = ['standard', 'extra'] as const
/** All keys of the transactions, and two parts of them. */
const ranges = [
  { start: 't', end: 'u' },
  { start: 't1', end: 'u' },
  { start: 't', end: 't2' },
]

/** The feed has ports of its own, so that it also runs in seeds whose other clients do not use the gateway. */
export const addressOf = (address: string, port: Port): string =>
  address.replace(/\d+$/, number => String(Number(number) + 1_000 * (3 + ports.indexOf(port))))

interface Served {
  readonly env: SimEnv
  readonly consumers: FeedConsumers
  readonly changes: ChangeStream
}

function drawConsumers(world: ClusterWorld, plan: FeedPlan): readonly ConsumerOptions[] {
  const random = world.random.fork('feeds')
  const view = hasV1Txns(world.plan) ? v1View : v2View
  const options = plan.consumers.map(
    (style, at): ConsumerOptions => ({
      style,
      view,
      range: at === 0 ? ranges[0]! : random.pick(ranges)!,
      meetsIngests: false,
      addressOf,
    }),
  )
  const range = world.watchedIngests?.range
  if (range !== undefined) options.push({ style: 'ticdc', view: v2View, range, meetsIngests: true, addressOf })
  return options
}

export class SimFeeds implements Feeds {
  readonly #world: ClusterWorld
  readonly #plan: FeedPlan
  readonly consumers: readonly Consumer[]
  readonly #served = new Map<string, Served>()

  constructor(world: ClusterWorld, plan: FeedPlan, options = drawConsumers(world, plan)) {
    this.#world = world
    this.#plan = plan
    this.consumers = options.map((one, at) => new Consumer(world as Scene, world.addGuest(`feed-${at + 1}`), one))
  }

  async serveStore(env: SimEnv, address: string, clusterId: bigint, changes: ChangeStream): Promise<void> {
    const { streamBytesMax, stallChance, settings } = this.#plan
    changes.configure(settings)
    const consumers = new FeedConsumers({
      ...defaultFeedLimits,
      streamBytesMax,
      connectionBytesMax: 4 * streamBytesMax,
    })
    this.#served.set(address, { env, consumers, changes })
    const v1Keys = new V1Keys('1')
    const random = env.random.fork('feed-stalls')
    const stallMs = (): number | undefined =>
      !this.#world.isHealed && random.chance(stallChance) ? Math.min(random.exponential(stallMeanMs), 4_000) : undefined
    for (const port of ports) {
      const methods = new MethodTable(env.clock)
      const view = port === 'standard' ? { v1Keys } : { hiddenKeys: () => v1Keys }
      addFeedService(methods, { env, clusterId: () => clusterId, ...view }, { changes: () => changes, consumers })
      await listenGrpc(env, addressOf(address, port), methods, new ResponseBudget(env), stallMs)
    }
  }

  start(): void {
    for (const consumer of this.consumers) consumer.start()
  }

  async catchUp(pass: () => Promise<void>): Promise<void> {
    const { scheduler, plan } = this.#world
    const untilMs = scheduler.now + behindMsMax + plan.transactions.lockTtlMs + 2 * longestElectionMs(plan)
    const goal: { ts?: bigint } = {}
    this.consumers[0]!.timestamp(ts => (goal.ts = ts))
    for (;;) {
      const { ts } = goal
      const lagging = ts === undefined ? 'PD' : this.consumers.map(one => one.lagging(ts)).find(Boolean)
      if (lagging === undefined) return
      if (scheduler.now > untilMs) throw new OracleFailure(feedRules.live, file, `${lagging}, and not at ${ts}`)
      await pass()
    }
  }

  async settle(pass: () => Promise<void>): Promise<void> {
    await this.catchUp(pass)
    for (const consumer of this.consumers) consumer.close()
  }

  checkIdle(): void {
    for (const [address, { env, consumers, changes }] of this.#served) {
      const { cdc_streams: streams, cdc_unread_bytes: bytes } = consumers.metrics()
      const subscriptions = consumers.subscriptions.total + changes.list().length
      if (env.isDead || (streams === 0 && bytes === 0 && subscriptions === 0)) continue
      const facts = `${address} has ${streams} streams, ${subscriptions} subscriptions and ${bytes} unread bytes`
      throw new OracleFailure(feedRules.idle, file, facts)
    }
  }

  check(all: readonly StoredVersion[]): void {
    const versions = new Versions(all)
    for (const consumer of this.consumers) {
      const histories = consumer.runs.flatMap(run => run.histories)
      for (const history of histories) history.checkRows(versions)
      if (consumer.options.meetsIngests) this.#checkIngests(consumer, all)
      else for (const history of histories) history.checkComplete(versions)
    }
  }

  /** An ingest may write below a resolved timestamp. The run that it falls into must then end before it passes the ingest. */
  #checkIngests({ runs, options }: Consumer, all: readonly StoredVersion[]): void {
    const acknowledged = this.#world.watchedIngests!.ingested
    for (const run of runs) {
      // The last run has passed every ingest, also those with an unknown outcome.
      const passed =
        run === runs.at(-1)
          ? all.filter(({ key }) => contains(options.range, key))
          : acknowledged.filter(({ afterTs }) => afterTs <= run.mark)
      const missed = passed.find(one => one.commitTs > run.fromTs && !run.histories.some(history => history.has(one)))
      if (missed === undefined) continue
      const facts = `${missed.key} was ingested at ${missed.commitTs}, and a feed went from ${run.fromTs} to ${run.mark} without it`
      throw new OracleFailure(feedRules.ingest, file, facts)
    }
  }

  get rows(): number {
    return this.consumers
      .flatMap(({ runs }) => runs.flatMap(run => run.histories))
      .reduce((sum, one) => sum + one.rowCount, 0)
  }
}
