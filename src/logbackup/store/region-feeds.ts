import { AssertionError } from '../../common/assert.js'
import type { Region } from '../../common/cluster/region.js'
import { reportException } from '../../common/containment.js'
import { compareBytes, equalBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { type KeyRange, intersection, overlaps } from '../../common/keys/key-range.js'
import {
  destructionsAfter,
  exactDestructions,
  ingestedRanges,
  isDestruction,
  isIngestedAfter,
  lastBeginningOf,
  mayHaveDestruction,
  type IngestedRange,
} from '../../meta/files/ingest-history.js'
import { physicalOf, type RegionId, type Ts } from '../../common/ids.js'
import { laterTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import type { RegionStore } from '../../store/api.js'
import { without } from '../../txn/ingest/followed-keys.js'
import type { ChangeSession, ChangeStream, StreamError, Subscription } from '../../txn/stream/api.js'
import type { CheckpointSpan } from '../../wire/log-backup-messages.js'
import type { LoggedChange } from '../format/entries.js'
import { coalesced, coveredTs, reachAbove, spansOutside } from '../spans.js'
import { sleep } from './api.js'
import { FeedPosition } from './feed-position.js'
import { InexactSpans, type InexactSpan } from './inexact-spans.js'
import { imageKnobs, rangeImage, type ImageRequest } from './range-image.js'
import type { TaskKeys } from './task-keys.js'

/** Takes the changes of all regions. Keys are engine keys. */
export interface ChangeSink {
  add(regionId: RegionId, change: LoggedChange): void
  /** Absent if the log cannot express that the versions before `ts` are gone. */
  readonly destroy: ((range: KeyRange, ts: Ts) => void) | undefined
  /** Absent if the log cannot express that some points are inexact. */
  readonly markInexact: ((span: InexactSpan) => void) | undefined
  /** The sink takes no more until it calls `RegionFeeds.resume`. */
  readonly isFull: () => boolean
}

export interface FeedPorts {
  readonly env: Env
  readonly store: RegionStore
  readonly changes: ChangeStream
  readonly keys: TaskKeys
  readonly sink: ChangeSink
  /** The regions that the store leads. */
  readonly led: ReadonlyMap<RegionId, Region>
  /** The global checkpoint, or the start of the task. */
  readonly checkpointTs: () => Ts
  /** The changes after the timestamp cannot be read any more. */
  readonly onGap: (ts: Ts, gap: StreamError & { readonly kind: 'gap' }) => void
}

/** The subscription of one region. */
export interface RegionFeed {
  readonly region: Region
  readonly position: Pick<FeedPosition, 'loggedTs' | 'flushedTs'>
}

interface Feed extends RegionFeed {
  readonly position: FeedPosition
  readonly range: KeyRange
  /** If `range` is only the rest of an interrupted scan: how far the log has come in the keys before it. Otherwise `tsMax`. */
  readonly limitTs: Ts
  subscription: Subscription<Feed> | undefined
  resolvedTs: Ts
  /** The pauses before its last resolved timestamp. Until the next, it sees each ingest under the leader that performs it. */
  pausesSeen: number | undefined
  /** The bulk writes whose rows the sink still lacks. They hold the position back. */
  readonly bulkWrites: (IngestedRange & { readonly isPrompt: boolean })[]
  readonly inexact: InexactSpans
}

/** How far the log has come in keys that have no subscription any more. `isScan`: the part that an interrupted scan has finished. */
type EndedSpan = CheckpointSpan & { readonly isScan?: true }

const feedKnobs = {
  /** The spans that are remembered of regions that the store no longer leads. Without one, the changes are read again. */
  endedMax: knob('logbackup.ended-spans', { usual: 1_024, least: 0 }),
  imagesAtOnceMax: knob('logbackup.images-at-once', { usual: 2, least: 1 }),
  ...imageKnobs,
}
/** A feed with more pending bulk writes starts again, and gets them from the region's history. A whole history must fit. */
const bulkWritesMax = ingestedRanges.usual + exactDestructions.countMax
/** An ingest responds before the timestamp of its end only after this long, or after a leader change (txn/ingest/ingest-recorder.ts). */
const promptMs = 2_000
const retryMs = 500

const spanOf = ({ region }: Feed, ts: Ts): CheckpointSpan => ({ start: region.startKey, end: region.endKey, ts })

/** The history may have coalesced the ingests that the feed has received, so it serves only for the later ones. */
function unloggedIngests({ bulkWrites }: Feed, history: readonly IngestedRange[]): IngestedRange[] {
  const { ingestedTs } = bulkWrites.at(-1)!
  return [...bulkWrites, ...history.filter(one => one.ingestedTs > ingestedTs)]
}

function advance({ position, limitTs }: Feed, ts: Ts): void {
  position.advance(ts < limitTs ? ts : limitTs)
}

/**
 * Follows the changes of the regions that a store leads, and tracks how far each has come.
 *
 * A region's position is usually its resolved timestamp. An ingest or a range destruction brings no changes, so its rows have to be read
 * from the engine, which takes a while. The position waits for that, while the region's commits keep flowing into the batch.
 *
 * A scan may take longer than a leadership lasts. The keys that it has finished then count like a region that has left, and when the store
 * leads the region again, it scans only the rest before it subscribes to the whole region.
 */
export class RegionFeeds {
  readonly #ports: FeedPorts
  readonly #limits: KnobValues<typeof feedKnobs>
  readonly #session: ChangeSession<Feed>
  readonly #feeds = new Map<RegionId, Feed>()
  /** The feeds that have a bulk write, except those whose rows are being read. */
  readonly #awaitingImage = new Set<Feed>()
  #ended: EndedSpan[] = []
  #imageReaders = 0
  #pauses = 0
  #isClosed = false
  /** The last bulk write whose rows could not be read, until its region succeeds. */
  #failure: { readonly regionId: RegionId; readonly doneTs: Ts; readonly reason: string } | undefined
  /** An interrupted scan has made progress that no flush has reported. */
  hasScanProgress = false

  constructor(ports: FeedPorts) {
    this.#ports = ports
    this.#limits = knobValues(feedKnobs, ports.env.knobs)
    const { store, sink } = ports
    this.#session = ports.changes.open<Feed>('log backup', 'backup', {
      onChanges: ({ tag: feed }, changes) => {
        const history = store.ingestHistory(feed.region.regionId)
        for (const { engineKey, startTs, commitTs, isDelete, value } of changes) {
          // A scan also finds ingested versions. Their bulk write logs them, at the time of the ingest.
          if (startTs === commitTs && isIngestedAfter(history, engineKey, commitTs, commitTs)) continue
          const change = { key: engineKey, startTs, commitTs, isDelete, value }
          if (feed.pausesSeen !== this.#pauses)
            this.#markInexact(feed, history.ranges, change, commitTs, feed.position.loggedTs)
          this.#add(feed, change)
        }
        if (!sink.isFull()) return
        this.#session.pause()
        // The histories may coalesce the ingests that happen meanwhile.
        this.#pauses++
      },
      onCaughtUp: () => {},
      onResolved: (ts, subscriptions) => {
        for (const { tag: feed } of subscriptions) {
          feed.resolvedTs = ts
          feed.pausesSeen = this.#pauses
          if (feed.bulkWrites.length === 0) advance(feed, ts)
        }
      },
      onBulkWrite: ({ tag }, write) => {
        this.#onBulkWrite(tag, write)
      },
      onError: ({ tag }, error) => {
        this.#onError(tag, error)
      },
    })
  }

  /** Why the rows of a bulk write cannot be read, or empty. The checkpoint shows whether another region or store has logged them. */
  get problem(): string {
    return this.#failure !== undefined && this.#ports.checkpointTs() < this.#failure.doneTs ? this.#failure.reason : ''
  }

  get all(): Iterable<RegionFeed> {
    return this.#feeds.values()
  }
  get(regionId: RegionId): RegionFeed | undefined {
    return this.#feeds.get(regionId)
  }

  /** Whether this store has yet to log the changes of a region up to a timestamp. */
  lacks(regionId: RegionId, ts: Ts): boolean {
    const { led, keys, checkpointTs } = this.#ports
    const region = led.get(regionId)
    if (region === undefined || !overlaps({ start: region.startKey, end: region.endKey }, keys.hull)) return false
    return (this.#feeds.get(regionId)?.position.loggedTs ?? checkpointTs()) < ts
  }

  resume(): void {
    this.#session.resume()
  }

  /** Subscribes to the regions that have no subscription, and starts reading the rows of bulk writes. */
  update(): void {
    const { store, led, keys } = this.#ports
    for (const feed of [...this.#feeds.values()]) {
      if (feed.position.loggedTs < feed.limitTs) continue
      this.#end(feed)
      // Older interrupted scans must not each cost another one.
      this.#subscribe(feed.region, [])
    }
    for (const [regionId, { startKey, endKey }] of led) {
      if (this.#feeds.has(regionId) || !overlaps({ start: startKey, end: endKey }, keys.hull)) continue
      // No observer hears of the versions that a merge goes through, so look the region up.
      const region = store.regionAt(startKey)
      if (region?.regionId === regionId)
        this.#subscribe(
          region,
          this.#ended.filter(({ isScan }) => isScan),
        )
    }
    for (let free = this.#limits.imagesAtOnceMax - this.#imageReaders; free > 0; free--) void this.#readImages()
  }

  /** Takes one feed after the other. A destruction of many regions holds the checkpoint back until the last one is logged. */
  async #readImages(): Promise<void> {
    this.#imageReaders++
    for (const feed of this.#awaitingImage)
      if (feed.resolvedTs >= feed.bulkWrites[0]!.ingestedTs) await this.#logBulkWrites(feed)
    this.#imageReaders--
  }

  /** @param scans  the interrupted scans whose keys it may leave out at first */
  #subscribe(region: Region, scans: readonly EndedSpan[]): void {
    const whole = intersection({ start: region.startKey, end: region.endKey }, this.#ports.keys.hull)
    if (whole === undefined) return
    const flushedTs = this.#ports.checkpointTs()
    // After a split or a merge, continue from this store's own position.
    const ts = laterTs(flushedTs, coveredTs(this.#ended, whole))
    const ahead = { start: whole.start, end: reachAbove(scans, whole.start, ts) }
    const range = { start: ahead.end, end: whole.end }
    const feed: Feed = {
      region,
      range,
      limitTs: equalBytes(ahead.start, ahead.end) ? tsMax : coveredTs(this.#ended, ahead),
      position: new FeedPosition(ts, flushedTs),
      resolvedTs: ts,
      pausesSeen: undefined,
      subscription: undefined,
      bulkWrites: [],
      inexact: new InexactSpans(),
    }
    this.#feeds.set(region.regionId, feed)
    const request = {
      regionId: region.regionId,
      version: region.epoch.version,
      checkpointTs: ts,
      wantsOldValues: false,
    }
    feed.subscription = this.#session.subscribe({ ...request, ...range }, feed)
  }

  #add(feed: Feed, change: LoggedChange): void {
    feed.position.addRow(change.commitTs)
    this.#ports.sink.add(feed.region.regionId, change)
  }

  /** Call it before the version is added, so that no flush has the version without its spans. */
  #markInexact(feed: Feed, ingests: readonly IngestedRange[], version: LoggedChange, ts: Ts, sinceTs: Ts): void {
    const { sink } = this.#ports
    if (sink.markInexact === undefined) return
    for (const span of feed.inexact.of(ingests, version, ts, sinceTs)) {
      feed.position.addRow(span.fromTs)
      sink.markInexact(span)
    }
  }

  #end(feed: Feed): void {
    if (!this.#isLive(feed)) return
    feed.subscription?.close()
    this.#feeds.delete(feed.region.regionId)
    this.#awaitingImage.delete(feed)
    if (this.#remember(spanOf(feed, feed.position.loggedTs)) && feed.limitTs < tsMax) this.hasScanProgress = true
  }

  /** @returns whether the span is news */
  #remember(span: EndedSpan): boolean {
    if (span.ts <= laterTs(this.#ports.checkpointTs(), coveredTs(this.#ended, span))) return false
    if (this.#ended.push(span) > this.#limits.endedMax) this.#ended.shift()
    return true
  }

  #isLive(feed: Feed): boolean {
    return !this.#isClosed && this.#feeds.get(feed.region.regionId) === feed
  }

  #onError(feed: Feed, error: StreamError): void {
    const scanned = error.kind === 'region' && feed.bulkWrites.length === 0 ? feed.subscription?.scanned : undefined
    const done = scanned && intersection(feed.range, { start: feed.range.start, end: scanned.end })
    if (scanned && done && this.#remember({ ...done, ts: scanned.ts, isScan: true })) this.hasScanProgress = true
    this.#end(feed)
    if (error.kind === 'gap') this.#ports.onGap(feed.position.loggedTs, error)
  }

  #onBulkWrite(feed: Feed, write: IngestedRange): void {
    if (isDestruction(write) && this.#ports.sink.destroy === undefined) return
    const isCoalesced = write.bounds?.lastBeganTs !== undefined
    const isPrompt =
      !isCoalesced &&
      feed.pausesSeen === this.#pauses &&
      physicalOf(write.ingestedTs) - physicalOf(feed.resolvedTs) < promptMs
    if (feed.bulkWrites.push({ ...write, isPrompt }) > bulkWritesMax) this.#end(feed)
    else if (feed.bulkWrites.length === 1) this.#awaitingImage.add(feed)
  }

  async #logBulkWrites(feed: Feed): Promise<void> {
    this.#awaitingImage.delete(feed)
    const { bulkWrites } = feed
    const { regionId } = feed.region
    try {
      while (this.#isLive(feed) && bulkWrites.length > 0 && feed.resolvedTs >= bulkWrites[0]!.ingestedTs) {
        await this.#logBulkWrite(feed, bulkWrites[0]!)
        const { ingestedTs: doneTs } = bulkWrites.shift()!
        if (bulkWrites.length === 0) advance(feed, feed.resolvedTs)
        else if (bulkWrites.every(next => next.ingestedTs > doneTs && next.isPrompt)) advance(feed, doneTs)
      }
      if (this.#failure?.regionId === regionId) this.#failure = undefined
    } catch (error) {
      if (error instanceof AssertionError) reportException(this.#ports.env, error)
      await sleep(this.#ports.env, retryMs)
      const reason = `cannot read the rows of an ingest in region ${regionId}: ${(error as Error).message}`
      if (this.#isLive(feed)) this.#failure = { regionId, doneTs: bulkWrites[0]?.ingestedTs ?? feed.resolvedTs, reason }
      this.#end(feed)
    }
    if (this.#isLive(feed) && bulkWrites.length > 0) this.#awaitingImage.add(feed)
  }

  /**
   * Logs the rows of an ingest as changes at `doneTs`, because their own timestamps may be before the checkpoint or a base backup. If the
   * client may have got its response before `doneTs`, they are also logged at the ingest's beginning, as far as that is known and
   * still open.
   */
  async #logBulkWrite(feed: Feed, write: Feed['bulkWrites'][number]): Promise<void> {
    const { store, sink } = this.#ports
    const { ingestedTs: doneTs, oldestTs, isStamped = false, isPrompt } = write
    const firstTs = laterTs(feed.position.loggedTs, write.bounds?.beganTs ?? tsZero)
    const ownAfterTs = isPrompt ? tsMax : firstTs
    const range = intersection(write, feed.range)
    if (range === undefined) return
    if (!isPrompt && oldestTs <= firstTs) await this.#logImage(feed, { range, ts: firstTs, oldestTs, isStamped }, tsMax)
    // GC may have removed an ingested delete. Then only the range's whole contents show what has changed.
    const needsAll = (): boolean =>
      sink.destroy !== undefined && (mayHaveDestruction(write) || oldestTs <= store.safePoint)
    if (!needsAll()) await this.#logImage(feed, { range, ts: doneTs, oldestTs, isStamped }, ownAfterTs)
    if (!needsAll()) return
    await this.#logImage(feed, { range, ts: doneTs, oldestTs: tsZero }, ownAfterTs)
    // This comes last, so that no flush has a destruction without the rows that have survived it.
    if (!this.#isLive(feed)) return
    // A destruction that the log lacks has its exact range. Any other range may have been coalesced.
    const pieces = oldestTs === tsMax ? [range] : this.#undestroyed(feed, range, doneTs)
    for (const piece of pieces) {
      feed.position.addRow(doneTs)
      sink.destroy!(piece, doneTs)
    }
  }

  /**
   * The parts of an ingest's range that were not destroyed after it. The image lacks the rows that the other parts had at `doneTs`. The
   * ingest has not touched those, or their destruction would have waited for the log.
   */
  #undestroyed({ region }: Feed, range: KeyRange, doneTs: Ts): KeyRange[] {
    const { store } = this.#ports
    const current = store.regionAt(region.startKey)
    if (current?.regionId !== region.regionId || current.epoch.version !== region.epoch.version)
      throw new Error('the region has changed')
    const later = destructionsAfter(store.ingestHistory(region.regionId), doneTs)
    const pieces = without(
      range,
      later.filter(one => overlaps(one, range)),
    )
    return pieces.filter(({ start, end }) => compareBytes(start, end) < 0)
  }

  /** @param ownAfterTs  a version above it is also logged at its own timestamp */
  async #logImage(feed: Feed, request: Omit<ImageRequest, 'store' | 'region'>, ownAfterTs: Ts): Promise<void> {
    const { env, store, sink } = this.#ports
    const { region } = feed
    for await (const page of rangeImage({ store, region, ...request }, this.#limits)) {
      while (this.#isLive(feed) && sink.isFull()) await sleep(env, 100)
      if (!this.#isLive(feed)) throw new Error('the subscription has ended')
      const { ranges } = store.ingestHistory(region.regionId)
      const later = (feed.bulkWrites[0]!.isPrompt ? unloggedIngests(feed, ranges) : ranges).filter(
        one => lastBeginningOf(one) > request.ts && overlaps(one, request.range),
      )
      for (const change of page) {
        const isAtOwnTs = change.commitTs > ownAfterTs
        if (isAtOwnTs) this.#markInexact(feed, ranges, change, change.commitTs, ownAfterTs)
        else if (later.length > 0) this.#markInexact(feed, later, change, request.ts, request.ts)
        this.#add(feed, { ...change, commitTs: request.ts })
        if (isAtOwnTs) this.#add(feed, change)
      }
    }
  }

  /** The current positions, for a flush of all that the sink has got so far. `commit` records that the flush has succeeded. */
  snapshot(): { readonly spans: readonly CheckpointSpan[]; readonly commit: () => void } {
    const checkpointTs = this.#ports.checkpointTs()
    this.#ended = this.#ended.filter(({ ts }) => ts > checkpointTs)
    this.hasScanProgress = false
    const feeds = [...this.#feeds.values()]
    const spans = feeds.map(feed => spanOf(feed, feed.position.beginFlush()))
    return {
      spans: coalesced([...spans, ...this.#ended, ...spansOutside(this.#ports.keys.hull)]),
      commit: () => {
        for (const [at, feed] of feeds.entries()) feed.position.endFlush(spans[at]!.ts)
      },
    }
  }

  close(): void {
    this.#isClosed = true
    this.#session.close()
  }
}
