/** The watches and feeds of the drill, and the checks of what they have received. */
import type { KarstClient } from '../../client/client.js'
import { KarstError, TooOldError } from '../../client/errors.js'
import type { Watch } from '../../client/txn/watch.js'
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { pause } from '../cluster/drill.js'
import type { FeedPlan } from '../cluster/plan.js'
import { OracleFailure } from '../failure.js'
import { contains, type TextRange } from '../feed/feed-history.js'
import { v2View } from '../feed/feed-view.js'
import { addressOf, SimFeeds } from '../feed/feeds.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import { describeVersion, difference, withVersions, type Timeline, type Timelines, type Version } from './timelines.js'
import { isUnavailable, keys, type DisasterWorld } from './world.js'

const file = 'sim/disaster/consumers.ts'
const rules = {
  complete: 'a consumer sees every change or an error',
  falseAlarm: 'only a disaster fails a consumer',
  live: 'a consumer catches up after a disaster',
} as const
const behindMsMax = 30_000
const stepMs = 250
const ranges: readonly TextRange[] = [
  { start: 't', end: 'u' },
  { start: 't', end: 't3' },
  { start: 't6', end: 'u' },
]

/** What a consumer has received from its start to its first error, over all pauses. */
interface Run {
  readonly fromTs: bigint
  /** It was told that it has all changes up to this timestamp. */
  mark: bigint
  received: Version[]
}

/** Watches a range, and starts from a new timestamp after an error. */
class RangeWatcher {
  readonly runs: Run[] = []
  #run: Run | undefined
  #watch: Watch | undefined

  constructor(
    readonly world: DisasterWorld,
    readonly node: SimNode,
    readonly range: TextRange,
    readonly mayFail: (position: bigint) => boolean,
  ) {}

  get mark(): bigint {
    const known = this.#run?.mark ?? 0n
    const resolved = this.#watch?.resolvedTs ?? 0n
    return resolved > known ? resolved : known
  }

  start(): void {
    if (!this.node.isAlive) this.world.spawn(this.node, (client, env) => this.#follow(client, env))
  }

  /** Kills the process. The next one resumes from the resolved timestamp. */
  stop(): void {
    this.#saveMark()
    this.node.kill('stopped')
  }

  #saveMark(): void {
    const run = this.#run
    if (run === undefined) return
    run.mark = this.mark
    run.received = run.received.filter(({ commitTs }) => commitTs <= run.mark)
    this.#watch = undefined
  }

  async #follow(client: KarstClient, env: SimEnv): Promise<void> {
    for (; ; await pause(env, stepMs)) {
      try {
        if (this.#run === undefined) {
          const fromTs = await client.pd.tso(1)
          this.runs.push((this.#run = { fromTs, mark: fromTs, received: [] }))
        }
        this.#watch = client.watch({ ...this.range, from: this.#run.mark })
        for await (const { key, value, commitTs } of this.#watch)
          this.#run.received.push({ key: fromUtf8(key), value: value && fromUtf8(value), commitTs })
      } catch (error) {
        if (this.#run !== undefined) this.#onError(error)
        else if (!isUnavailable(error)) throw error
      }
    }
  }

  #onError(error: unknown): void {
    const { mark, world } = this
    const isCollected = error instanceof TooOldError && mark < world.latestSafePoint()
    if (!(error instanceof KarstError && (isCollected || this.mayFail(mark))))
      throw new OracleFailure(rules.falseAlarm, file, `${this.node.name} is at ${mark}: ${String(error)}`)
    this.node.note('watch-failed', error.message)
    this.#saveMark()
    this.#run = undefined
  }
}

/** The first watch and the first feed stay open through a disaster. The second of each is away, and resumes afterwards. */
export class Consumers {
  readonly #watchers: readonly RangeWatcher[]
  readonly #feeds: SimFeeds
  /** The runs as they were when a copy was put back. */
  readonly #rewound = new Map<string, Run>()
  #areSomeAway = false
  /** A consumer whose position is below this timestamp may fail, because a disaster has happened since. */
  mayFailBelow = 0n

  constructor(
    readonly world: DisasterWorld,
    readonly timelines: Timelines,
    plan: FeedPlan,
  ) {
    const random = world.random.fork('consumers')
    const mayFail = (position: bigint): boolean => position < this.mayFailBelow
    this.#watchers = [1, 2].map(
      number => new RangeWatcher(world, world.addGuest(`watch-${number}`), random.pick(ranges)!, mayFail),
    )
    const options = plan.consumers.map((style, at) => ({
      style,
      view: v2View,
      range: random.pick(ranges)!,
      meetsIngests: false,
      addressOf,
      mayFail,
      isAway: () => at > 0 && this.#areSomeAway,
    }))
    world.feeds = this.#feeds = new SimFeeds(world, plan, options)
  }

  start(): void {
    this.#feeds.start()
    for (const watcher of this.#watchers) watcher.start()
  }

  pauseSome(): void {
    this.#areSomeAway = true
    this.#watchers[1]!.stop()
  }

  resume(): void {
    this.#areSomeAway = false
    this.#watchers[1]!.start()
  }

  /** Waits until every consumer has passed the present, which may take a new start after an error, and stops them. */
  async settle(): Promise<void> {
    const { world } = this
    const ts = await world.now()
    for (const untilMs = world.scheduler.now + behindMsMax; ; await world.pass(stepMs)) {
      const [lagging] = [
        ...this.#watchers.flatMap(({ node, mark }) => (mark < ts ? `${node.name} is at ${mark}` : [])),
        ...this.#feeds.consumers.flatMap(consumer => consumer.lagging(ts) ?? []),
      ]
      if (lagging === undefined) break
      if (world.scheduler.now > untilMs) throw new OracleFailure(rules.live, file, `${lagging}, and not at ${ts}`)
    }
    for (const watcher of this.#watchers) watcher.stop()
    for (const consumer of this.#feeds.consumers) consumer.close()
  }

  /** All runs as they are now, by the name of the consumer and the start of the run. */
  #runs(): Map<string, Run & { readonly range: TextRange; readonly hasFailed: boolean }> {
    for (const consumer of this.#feeds.consumers) consumer.saveMark()
    const ofWatches = this.#watchers.map(({ node, range, runs, mark }) => ({
      name: node.name,
      range,
      runs: runs.map(run => (run === runs.at(-1) && mark > run.mark ? { ...run, mark } : run)),
    }))
    const ofFeeds = this.#feeds.consumers.map(({ options: { range }, runs }, at) => ({
      name: `feed-${at + 1}`,
      range,
      runs: runs.map(({ fromTs, mark, histories }) => ({ fromTs, mark, received: histories.flatMap(one => one.rows) })),
    }))
    return new Map(
      [...ofWatches, ...ofFeeds].flatMap(({ name, range, runs }) =>
        runs.map((run, at) => [
          `${name} from ${run.fromTs}`,
          { ...run, received: [...run.received], range, hasFailed: at < runs.length - 1 },
        ]),
      ),
    )
  }

  /**
   * Called when the disks are copied.
   * @param isKeptInPd  the first feed keeps its checkpoint in PD, as TiCDC does, so that goes back with the copy
   * @returns a function to call when the copy has replaced the disks
   */
  onCopy(isKeptInPd: boolean): () => void {
    const rewind = this.#feeds.consumers[0]!.copyCheckpoint()
    return () => {
      for (const [name, run] of this.#runs()) if (!this.#rewound.has(name)) this.#rewound.set(name, run)
      if (isKeptInPd) rewind()
    }
  }

  /** @throws OracleFailure */
  check(): void {
    // A consumer may advance on a copy until the rewind is known.
    for (const [name, run] of this.#runs())
      this.#checkRun(name, run.range, run.hasFailed ? (this.#rewound.get(name) ?? run) : run)
  }

  #checkRun(name: string, range: TextRange, run: Run): void {
    const mistakes = this.timelines.all
      .filter(({ untilTs }) => run.mark <= untilTs)
      .map(timeline => this.#mistakeIn(timeline, range, run))
    if (mistakes.includes(undefined)) return
    const facts = `${name} followed [${range.start}, ${range.end}) to ${run.mark} without an error`
    throw new OracleFailure(rules.complete, file, `${facts}: ${mistakes[0]}`)
  }

  /** A consumer that copied the rows at its start, and has applied what it received, must have the rows of the timeline. */
  #mistakeIn(timeline: Timeline, range: TextRange, run: Run): string | undefined {
    const { fromTs, mark } = run
    const received = run.received.filter(({ commitTs }) => commitTs <= mark)
    const { timelines } = this
    const stored = timelines.stored(timeline, fromTs, mark).filter(({ key }) => contains(range, key))
    const owed = new Set(stored.map(describeVersion))
    const got = new Set(received.map(describeVersion))
    for (const text of owed) if (!got.has(text)) return `it missed ${text}`
    for (const text of got) if (!owed.has(text)) return `it has ${text}, which the cluster does not have`
    const first = timelines.all.find(({ untilTs }) => fromTs <= untilTs)!
    // Nobody knows the rows during an unsafe recovery.
    if (first === timeline || fromTs < first.start.ts || mark < timeline.start.ts) return undefined
    const copied = timelines.storedRowsAt(first, fromTs)
    const expected = timelines.storedRowsAt(timeline, mark)
    const inRange = keys.filter(key => contains(range, key))
    return difference(withVersions(copied, received), expected, inRange)
  }
}
