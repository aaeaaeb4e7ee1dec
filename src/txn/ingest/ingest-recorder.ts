import { logging } from '../../common/containment.js'
import { emptyBytes, textKey } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { RegionId, Term, Ts } from '../../common/ids.js'
import { type KeyRange, afterKey, overlaps } from '../../common/keys/key-range.js'
import { rangeOfKeys, singleKey, type RequestRange } from '../../common/keys/request-range.js'
import {
  encodeIngestNote,
  isOpen,
  recoveryTs,
  type IngestBounds,
  type IngestNote,
} from '../../meta/files/ingest-history.js'
import { laterTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import { regionContains, type Region } from '../../common/cluster/region.js'
import { err, ok, type Result } from '../../common/result.js'
import { Cf } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { Change } from '../../mvcc/changes.js'
import { ApplyOp, beforeBulkWrite, type RegionObserver, type RegionStore } from '../../store/api.js'
import type { RequestContext } from '../../wire/messages.js'
import type { LedRegion, ResolvedTs } from '../resolved-ts/resolved-ts.js'
import { contextOf } from '../stream/followed-regions.js'
import { justStarted } from '../stream/history-breaks.js'
import type { Timestamps } from '../timestamps.js'
import { rangeFinder, refusals, WidestGaps, without, type FollowedRange } from './followed-keys.js'
import { IngestRound } from './ingest-round.js'

/** An ingest of committed versions into one region. Exactly one of its functions is called. */
export interface RecordedIngest {
  readonly context: RequestContext
  /** From the smallest to the largest engine key, without timestamps. */
  readonly range: RequestRange
  readonly oldestTs: Ts
  /** See `IngestBounds`. Absent for a destruction, and for commits that are already visible. */
  readonly newestTs?: Ts
  /** See `IngestedRange`. */
  readonly isStamped?: boolean
  /** Finds out whether it has an engine key that matches. Absent if no stream can refuse it. */
  readonly hasKey?: (
    matches: (engineKey: Uint8Array) => boolean,
    done: (isFound: Result<boolean, ServerError>) => void,
  ) => void
  /** Its keys are worth reading only for a more precise record: they are few, or other rows may lie between them. */
  readonly findsGaps?: boolean
  /** Set for a range destruction, whose `oldestTs` is `tsMax`: the end of its range. */
  readonly destroyedEnd?: Uint8Array
  /** Whether to give up before the range is opened. The log backup takes the record of a destruction for a fact. */
  readonly isVoid?: (() => boolean) | undefined
  /**
   * Writes the versions, in this term or not at all. It calls `ended` once it will propose nothing more, with the function that responds
   * to the client. If `isClosed` is false, some of the range may still be open, and so get a timestamp that is after the response.
   */
  readonly write: (term: Term, ended: (respond: (isClosed: boolean) => void) => void) => void
  /** Nothing was ingested. */
  readonly refuse: (refusal: { readonly ok: false; readonly error: ServerError }) => void
}

interface RecorderPorts {
  readonly env: Env
  readonly store: RegionStore
  readonly timestamps: Timestamps
  readonly resolved: ResolvedTs
  /** Whether PD has responded since the store started. Until then, the store's safe point may be far behind the cluster's. */
  readonly hasPdResponded: () => boolean
  /** Whether PD has enabled the feature `ingestBounds`. */
  readonly hasBounds: () => boolean
  readonly subscriptions: {
    /** The ranges of a region's change feeds. */
    feedRanges(regionId: RegionId): readonly KeyRange[]
    /** Ranges of the region have been closed. The next ingest may coalesce them. */
    onBulkWrites(regionId: RegionId): void
  }
  readonly watchedRanges: (regionId: RegionId) => readonly KeyRange[]
}

/** An ingest, and ranges within its span that have none of its keys. */
type CheckedIngest = RecordedIngest & { readonly avoided: readonly KeyRange[]; readonly bounds?: IngestBounds }

type Round = IngestRound<CheckedIngest>

/** The number of a region's ingests that may wait for the next round. */
const waitingMax = 1_024
/** The limits of the watched ranges that an entry names. */
const watchedMax = 64
const watchedKeyBytesMax = 16 << 10
/** The gaps between its keys that the record of an ingest leaves out. */
const gapsMax = 7
const againMs = 50
/** How long the responses of a round wait for its ranges to be closed. */
const closeMsMax = 2_000
const timeoutMs = 10_000

const busy = (reason: string): ServerError => ({ kind: 'ServerIsBusy', reason, backoffMs: 100 })

function recordsOf(...notes: readonly IngestNote[]): Uint8Array {
  const writer = new BatchWriter()
  for (const note of notes) writer.add(ApplyOp.NoteIngest, Cf.Default, emptyBytes, encodeIngestNote(note))
  return writer.finish()
}

const nameOf = ({ start, end }: KeyRange): string => `${start.length}:${textKey(start)}${textKey(end)}`

/** As many different ranges as an entry may name. */
function fewOf(ranges: readonly KeyRange[]): KeyRange[] {
  const found = new Map<string, KeyRange>()
  let bytes = 0
  for (const { start, end } of ranges) {
    const name = nameOf({ start, end })
    if (found.has(name)) continue
    bytes += start.length + end.length
    if (found.size === watchedMax || bytes > watchedKeyBytesMax) break
    found.set(name, { start, end })
  }
  return [...found.values()]
}

/**
 * The only writer of the regions' ingest histories (meta/files/ingest-history.ts). A region's ingests run in rounds:
 *
 *   open their ranges ─► write the versions ─► all are visible ─► get a timestamp from PD ─► close the ranges ─► respond
 *
 * So the versions are never visible without their range, and a client that takes a timestamp after the response is past the ingest.
 * Ranges that a leader change, a split or a merge leaves open are closed by the next leader. One entry closes all of a region's
 * open ranges, so a region has one round at a time, and later ingests wait for the next. ingest-round.ts has the states of a round.
 */
export class IngestRecorder implements RegionObserver {
  readonly #ports: RecorderPorts
  /** The rounds that have not ended. */
  readonly #rounds = new Map<RegionId, Round>()

  constructor(ports: RecorderPorts) {
    this.#ports = ports
  }

  /**
   * Records commits that arrived below a resolved timestamp as an ingest of their keys. Every stream that has passed
   * them then fails, also one that resumes later or on another store.
   * @param onRecorded  must end the feeds that have subscribed meanwhile, which have not found the record
   */
  recordLate(led: LedRegion, late: readonly Change[], onRecorded: () => void): void {
    const { env, resolved } = this.#ports
    const range = rangeOfKeys(late.map(({ engineKey }) => engineKey))
    const oldestTs = late.reduce((oldest, { commitTs }) => (commitTs < oldest ? commitTs : oldest), tsMax)
    const record = (): void => {
      if (!resolved.isLed(led)) return
      const context = contextOf(led, timeoutMs)
      const refuse = ({ error }: { error: ServerError }): void => {
        if (error.kind !== 'KeyNotInRegion') env.setTimer(againMs, record)
      }
      const write: RecordedIngest['write'] = (_term, ended) => {
        onRecorded()
        ended(() => {})
      }
      this.run({ context, range, oldestTs, refuse, write })
    }
    env.defer(record)
  }

  run(given: RecordedIngest): void {
    if (!this.#ports.hasPdResponded()) return given.refuse({ ok: false, error: busy(justStarted) })
    // Below the safe point no search is conclusive. Without one, only a precise record spares the streams between the keys.
    const isStamped = given.isStamped === true && given.oldestTs > laterTs(this.#ports.store.safePoint, recoveryTs)
    const { hasKey, findsGaps = false, refuse } = given
    this.#check(given, [], checked => {
      if (!checked.ok) return refuse(checked)
      const gaps = new WidestGaps(gapsMax)
      const run = (read: Result<unknown, ServerError>): void =>
        read.ok
          ? this.#runWithBounds({ ...given, isStamped, avoided: [...gaps.spans(), ...checked.value] })
          : refuse(read)
      if (isStamped || !findsGaps || hasKey === undefined) return run(checked)
      hasKey(engineKey => {
        gaps.add(engineKey)
        return false
      }, run)
    })
  }

  /**
   * Fails if a running stream follows one of the ingest's keys.
   * @param avoided  the ranges that have been checked before
   * @param done  gets the other followed ranges within the ingest's span
   */
  #check(
    { context: { regionId }, range, hasKey }: RecordedIngest,
    avoided: readonly KeyRange[],
    done: (checked: Result<readonly KeyRange[], ServerError>) => void,
  ): void {
    if (hasKey === undefined) return done(ok([]))
    const { start, last = start } = range
    const span = { start, end: afterKey(last) }
    const known = new Set(avoided.map(nameOf))
    const within = (ranges: readonly KeyRange[], by: FollowedRange['by']): FollowedRange[] =>
      ranges
        .filter(one => overlaps(span, one) && !known.has(nameOf(one)))
        .map(one => ({ start: one.start, end: one.end, by }))
    const followed = [
      ...within(this.#ports.subscriptions.feedRanges(regionId), 'feed'),
      ...within(this.#ports.watchedRanges(regionId), 'watch'),
    ]
    if (followed.length === 0) return done(ok([]))
    const find = rangeFinder(followed)
    let hit = find(start) ?? find(last)
    const end = (read: Result<unknown, ServerError>): void =>
      done(!read.ok ? read : hit === undefined ? ok(followed) : err(refusals[hit.by]))
    if (hit !== undefined) end(ok(true))
    else hasKey(engineKey => (hit = find(engineKey)) !== undefined, end)
  }

  #runWithBounds(ingest: CheckedIngest): void {
    const { newestTs, refuse } = ingest
    if (newestTs === undefined || !this.#ports.hasBounds()) return this.#run(ingest)
    this.#ports.timestamps.fresh(beganTs => {
      if (beganTs === undefined) refuse({ ok: false, error: busy('PD did not issue a timestamp for the ingest') })
      else this.#run({ ...ingest, bounds: { beganTs, newestTs } })
    })
  }

  #run(ingest: CheckedIngest): void {
    const { context, refuse } = ingest
    const waiting = this.#rounds.get(context.regionId)?.waiting
    if (waiting === undefined) this.#begin(context.regionId, [ingest])
    else if (waiting.length < waitingMax) waiting.push(ingest)
    else refuse({ ok: false, error: busy(`${waitingMax} ingests are waiting in this region`) })
  }

  onLeading({ regionId }: Region): void {
    if (this.#hasOpenRange(regionId)) this.#closeLater(regionId, 0)
  }

  #hasOpenRange(regionId: RegionId): boolean {
    return this.#ports.store.ingestHistory(regionId).ranges.some(isOpen)
  }

  /** Starts a round without ingests. A round in progress closes all ranges itself. */
  #closeLater(regionId: RegionId, delayMs: number): void {
    this.#ports.env.setTimer(delayMs, () => {
      if (!this.#rounds.has(regionId)) this.#begin(regionId, [])
    })
  }

  #begin(regionId: RegionId, ingests: readonly CheckedIngest[]): void {
    const round = new IngestRound(regionId, ingests)
    this.#rounds.set(regionId, round)
    if (round.status === 'written') this.#close(round)
    for (const ingest of ingests) this.#open(round, ingest)
  }

  /** @param isClosed  false if this store still leads the region, and could not close its ranges in time */
  #end(round: Round, isClosed: boolean): void {
    const { regionId, waiting } = round
    const responses = round.end()
    this.#rounds.delete(regionId)
    if (waiting.length > 0) this.#begin(regionId, waiting)
    else if (!isClosed) this.#closeLater(regionId, againMs)
    // An exception would make the store call the round's last callback again, after the round has ended.
    for (const respond of responses) logging(this.#ports.env, respond)()
  }

  #open(round: Round, ingest: CheckedIngest): void {
    const { store } = this.#ports
    const { context, range, oldestTs, isStamped = false, destroyedEnd, write, refuse } = ingest
    const ended = (respond: (isClosed: boolean) => void): void => {
      // After a split, the round closes only the part that this region has kept.
      if (round.finish(ingest, () => respond(round.closedInVersion === context.epoch.version))) this.#close(round)
    }
    const fail = (error: ServerError): void => {
      ended(() => {
        refuse({ ok: false, error: error.kind === 'Undetermined' ? busy(error.reason) : error })
      })
    }
    store.readAt(context, range, beforeBulkWrite, viewed => {
      if (!viewed.ok) return fail(viewed.error)
      if (ingest.isVoid?.() === true) return fail({ kind: 'StaleCommand' })
      const { term, region } = viewed.value
      const { start, last = start } = range
      const opened = (written: Result<unknown, ServerError>): void => {
        if (!written.ok) return fail(written.error)
        // A feed searches the history only when it subscribes. One that did so before the range was open relies on this check.
        this.#check(ingest, ingest.avoided, checked => {
          if (!checked.ok) return fail(checked.error)
          round.assertMayWrite(ingest)
          write(term, ended)
        })
      }
      const span = { start, end: destroyedEnd ?? afterKey(last) }
      const note = {
        kind: 'open',
        oldestTs: oldestTs === recoveryTs ? tsZero : oldestTs,
        isStamped,
        bounds: ingest.bounds,
        watched: isStamped ? [] : this.#watchedIn(region),
      } as const
      const notes = without(span, isStamped ? [] : fewOf(ingest.avoided)).map(piece => ({ ...note, ...piece }))
      store.write(context, range, recordsOf(...notes), opened, { term, mayUseReserve: destroyedEnd !== undefined })
    })
  }

  #watchedIn(region: Region): KeyRange[] {
    const { subscriptions, watchedRanges } = this.#ports
    const all = [...subscriptions.feedRanges(region.regionId), ...watchedRanges(region.regionId)]
    return fewOf(all.filter(({ start }) => regionContains(region, start)))
  }

  /** Makes attempts to close the ranges of a round that is `written`, and then ends it. */
  #close(round: Round, untilMs = this.#ports.env.clock.monotonicMs() + closeMsMax): void {
    const { env, store, timestamps, resolved } = this.#ports
    const { regionId } = round
    const led = resolved.get(regionId)
    if (led === undefined) return this.#end(round, true)
    const { term, region } = led
    const context = contextOf(led, timeoutMs)
    const again = (): void => {
      round.failAttempt()
      if (env.clock.monotonicMs() >= untilMs) return this.#end(round, false)
      env.setTimer(againMs, () => {
        this.#close(round, untilMs)
      })
    }
    const write = (records: Uint8Array, then: () => void): void => {
      const written = (result: Result<unknown, ServerError>): void => {
        if (result.ok) then()
        else again()
      }
      store.write(context, singleKey(region.startKey), records, written, { term, mayUseReserve: true })
    }
    // Once an empty write is visible, so is every earlier proposal, including those that ended with `Undetermined`.
    round.beginSettling()
    write(emptyBytes, () => {
      if (!this.#hasOpenRange(regionId)) return this.#end(round, true)
      round.beginStamping()
      timestamps.fresh(ingestedTs => {
        if (ingestedTs === undefined) return again()
        round.beginClosing()
        write(recordsOf({ kind: 'close', ingestedTs, safePoint: store.safePoint }), () => {
          round.closedInVersion = region.epoch.version
          this.#ports.subscriptions.onBulkWrites(regionId)
          // A merge may have added open ranges since.
          this.#end(round, !this.#hasOpenRange(regionId))
        })
      })
    })
  }
}
