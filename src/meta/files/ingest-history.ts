/**
 * A region's replicated record of where versions were ingested (docs/design/resolved-ts.md). An ingest adds versions at timestamps
 * that a change stream may already have passed, and this record lets the stream find out. All functions are pure.
 */
import { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import { compareBytes, concatBytes, equalBytes, utf8 } from '../../common/encoding/bytes.js'
import { ts, type Ts } from '../../common/ids.js'
import { afterKey, containsKey, overlaps, type KeyRange } from '../../common/keys/key-range.js'
import { laterTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import { knob } from '../../common/knobs.js'
import { changedFloors, readFloors, writeFloors, type RaisedFloors } from './raised-floors.js'
import { changedSeals, readSeal, sealsWithin, writeSeal, type Seal } from './range-seals.js'
import { coalescedDeletes, readDeletes, writeDeletes, type ReplayedDeletes } from './replayed-deletes.js'

/** What a log backup needs to tell an ingest from the others in its range, long after it (docs/design/log-backup.md#ingests). */
export interface IngestBounds {
  /** A timestamp that PD issued after the request had arrived, and before any of its versions became visible. */
  readonly beganTs: Ts
  /** Only in a coalesced range, whose `beganTs` is that of its first ingest: that of its last one. */
  readonly lastBeganTs?: Ts
  /** No ingested version has a later commit timestamp. */
  readonly newestTs: Ts
}

/** Contains the keys of one ingest, or of several that were coalesced, and perhaps many others. `end` is never empty. */
export interface IngestedRange extends KeyRange {
  /** No ingested version has an earlier commit timestamp. */
  readonly oldestTs: Ts
  /** A timestamp that PD issued after the versions became visible. It is `tsMax` while the range is *open*: they may still arrive. */
  readonly ingestedTs: Ts
  /** Each ingested version has equal start and commit timestamps, which tells it from those of transactions. */
  readonly isStamped?: true
  /** Only ingests of files and of rows have them, once the feature `ingestBounds` is enabled. */
  readonly bounds?: IngestBounds
}

/** Immutable: every change makes a new object. */
export interface IngestHistory {
  /** Ordered by start key. They may overlap. */
  readonly ranges: readonly IngestedRange[]
  /** A GC safe point. Ranges that were ingested up to it may have been dropped, so no stream may continue from below it. */
  readonly floorTs: Ts
  /**
   * Set while a log is being replayed into the region: the timestamp of the GC pause (gc-pause.ts) that it runs under.
   * Versions then arrive in any order, so no replica may collect a Delete or a long value of the region.
   */
  readonly gcPauseTs?: Ts
  /** Where BR has replayed Deletes. It outlives the pause, and is never empty. */
  readonly deletes?: readonly ReplayedDeletes[]
  /** The raised floors of guarded locks, which must follow splits, merges and snapshots as the ranges do. It is never empty. */
  readonly floors?: RaisedFloors
  /** The ranges that clients are destroying. It is never empty. */
  readonly seals?: readonly Seal[]
}

export const noIngests: IngestHistory = { ranges: [], floorTs: tsZero }

/** The limits of one region's history. Beyond them, ranges are coalesced, but one of each kind is always allowed. */
export const ingestedRanges = knob('store.ingest-history.ranges', { usual: 64, least: 1, scope: 'cluster' })
export const ingestedKeyBytesMax = 64 << 10
/**
 * The newest destructions are never coalesced, up to these limits, and do not count as ranges above. A log backup needs the exact range
 * and time of each one that it has not logged, and so lets a region have only about half as many of those (`mayAddDestruction`).
 */
export const exactDestructions = { countMax: 192, keyBytesMax: 32 << 10 } as const

// --- queries ---------------------------------------------------------------------------------------------------------

/** A region with such a history stores no record of it. */
export const isEmptyHistory = ({ ranges, floorTs, gcPauseTs, deletes, floors, seals }: IngestHistory): boolean =>
  ranges.length === 0 && floorTs === tsZero && (gcPauseTs ?? deletes ?? floors ?? seals) === undefined

export const isOpen = ({ ingestedTs }: IngestedRange): boolean => ingestedTs === tsMax

/** A range destruction is recorded as an ingest without versions. It ends watches, but no change feed. */
export const isDestruction = ({ oldestTs }: IngestedRange): boolean => oldestTs === tsMax

/** The `oldestTs` that marks an unsafe recovery. */
export const recoveryTs = ts(1n)

/** An unsafe recovery may have removed versions of any age from the range, so no stream can continue from before `ingestedTs`. */
export const isRecovery = ({ oldestTs }: IngestedRange): boolean => oldestTs === recoveryTs

/** A destruction that is coalesced with an ingest makes `oldestTs` 0. */
export const mayHaveDestruction = (range: IngestedRange): boolean => isDestruction(range) || range.oldestTs === tsZero

/** The ranges that overlap the span, whose `end` may be empty for no bound. */
export const ingestsIn = ({ ranges }: IngestHistory, span: KeyRange): IngestedRange[] =>
  ranges.filter(one => overlaps(one, span))

/** The destructions that are in progress, or that ended after the timestamp. */
export const destructionsAfter = ({ ranges }: IngestHistory, afterTs: Ts): IngestedRange[] =>
  ranges.filter(one => isDestruction(one) && one.ingestedTs > afterTs)

/** Whether all destructions after `loggedTs` stay exact if another one is added, whose keys may have any allowed length. */
export function mayAddDestruction(history: IngestHistory, loggedTs: Ts): boolean {
  const unlogged = destructionsAfter(history, loggedTs)
  return unlogged.length < exactDestructions.countMax / 2 && keyBytesOf(unlogged) <= exactDestructions.keyBytesMax / 4
}

/** The length of the prefix that two keys share. The shorter it is, the wider is the gap between them. */
export function sharedBytes(left: Uint8Array, right: Uint8Array): number {
  let length = 0
  while (length < left.length && left[length] === right[length]) length++
  return length
}

/** The time of the latest of these ingests: 0 if there is none, and `tsMax` if one is open. */
export const lastIngestTs = (ranges: readonly IngestedRange[]): Ts =>
  ranges.reduce((latest, { ingestedTs }) => laterTs(latest, ingestedTs), tsZero)

/**
 * Whether a stream may have passed versions of this range before they arrived.
 * @param position  the commit timestamp that the stream has reached
 * @param seenTs  the stream got there by reading after all ingests up to this time; 0 if that is unknown
 */
export const isMissed = ({ oldestTs, ingestedTs }: IngestedRange, position: Ts, seenTs: Ts): boolean =>
  oldestTs <= position && laterTs(position, seenTs) < ingestedTs

/** Whether a version with equal start and commit timestamps is known to come from an ingest that began after `afterTs`. */
export function isIngestedAfter(history: IngestHistory, key: Uint8Array, commitTs: Ts, afterTs: Ts): boolean {
  const { ranges, floorTs } = history
  // The range of its own ingest may have been dropped.
  if (commitTs <= floorTs) return false
  const mayHaveIt = (one: IngestedRange): boolean =>
    one.oldestTs <= commitTs && commitTs <= (one.bounds?.newestTs ?? one.ingestedTs) && containsKey(one, key)
  const isLater = ({ bounds }: IngestedRange): boolean => bounds !== undefined && bounds.beganTs > afterTs
  return ranges.some(one => isLater(one) && mayHaveIt(one)) && ranges.every(one => isLater(one) || !mayHaveIt(one))
}

const lastBeganTsOf = ({ beganTs, lastBeganTs }: IngestBounds): Ts => lastBeganTs ?? beganTs

/** When the range's last ingest began. Without bounds, that may be as late as its end; 0 if it has no end yet. */
export const lastBeginningOf = (range: IngestedRange): Ts =>
  range.bounds ? lastBeganTsOf(range.bounds) : isOpen(range) || isRecovery(range) ? tsZero : range.ingestedTs

/** The ranges with an ingest that may have begun after `afterTs`, and added the version. */
export const laterIngestsOf = (
  ranges: readonly IngestedRange[],
  { key, startTs, commitTs }: { readonly key: Uint8Array; readonly startTs: Ts; readonly commitTs: Ts },
  afterTs: Ts,
): IngestedRange[] =>
  ranges.filter(
    one =>
      lastBeginningOf(one) > afterTs &&
      one.oldestTs <= commitTs &&
      commitTs <= (one.bounds?.newestTs ?? one.ingestedTs) &&
      (startTs === commitTs || !one.isStamped) &&
      containsKey(one, key),
  )

// --- changes ---------------------------------------------------------------------------------------------------------

/**
 * A change that a leader proposes. `open` names the ranges of running watches, which coalescing avoids. `close` ends
 * all open ranges, and drops those that were ingested up to `safePoint`. `pause` comes in one entry with replayed
 * versions, of which none is older than `oldestTs`. `resume` ends a pause, unless the region has a later one by then.
 * `floors` is for `changedFloors`, and `seal` for `changedSeals`.
 */
export type IngestNote =
  | (KeyRange & {
      readonly kind: 'open'
      readonly oldestTs: Ts
      readonly isStamped?: boolean
      readonly bounds?: IngestBounds | undefined
      readonly watched?: readonly KeyRange[]
    })
  | { readonly kind: 'close'; readonly ingestedTs: Ts; readonly safePoint: Ts }
  | { readonly kind: 'floors'; readonly floors: RaisedFloors }
  | { readonly kind: 'seal'; readonly seal: Seal }
  | PauseNote

type PauseNote =
  | {
      readonly kind: 'pause'
      readonly pauseTs: Ts
      readonly oldestTs: Ts
      readonly deletes?: ReplayedDeletes | undefined
    }
  | { readonly kind: 'resume'; readonly pauseTs: Ts }

const withPause = (history: IngestHistory, gcPauseTs = tsZero): IngestHistory =>
  gcPauseTs > (history.gcPauseTs ?? tsZero) ? { ...history, gcPauseTs } : history

const withDeletes = (history: IngestHistory, more: readonly ReplayedDeletes[] = []): IngestHistory =>
  more.length === 0 ? history : { ...history, deletes: coalescedDeletes([...(history.deletes ?? []), ...more]) }

function withFloors(history: IngestHistory, changes: RaisedFloors | undefined): IngestHistory {
  if (changes === undefined) return history
  const { floors: before, ...rest } = history
  const floors = changedFloors(before, changes)
  return floors === undefined ? rest : { ...rest, floors }
}

function withSeals(history: IngestHistory, seals: readonly Seal[]): IngestHistory {
  const { seals: before, ...rest } = history
  return seals.length > 0 ? { ...rest, seals } : before === undefined ? history : rest
}

export function withNote(history: IngestHistory, note: IngestNote, rangesMax = ingestedRanges.usual): IngestHistory {
  const { gcPauseTs, ...unpaused } = history
  if (note.kind === 'floors') return withFloors(history, note.floors)
  if (note.kind === 'seal') return withSeals(history, changedSeals(history.seals ?? [], note.seal))
  if (note.kind === 'pause') return withDeletes(withPause(history, note.pauseTs), note.deletes && [note.deletes])
  if (note.kind === 'resume') return gcPauseTs !== undefined && gcPauseTs <= note.pauseTs ? unpaused : history
  return { ...history, ...withRangeNote(history, note, rangesMax) }
}

function withRangeNote(
  { ranges, floorTs }: IngestHistory,
  note: Extract<IngestNote, { kind: 'open' | 'close' }>,
  rangesMax: number,
): IngestHistory {
  if (note.kind === 'open') {
    const { start, end, oldestTs, bounds, watched } = note
    const opened = { start, end, oldestTs, ingestedTs: tsMax, ...stampOf(note.isStamped), ...(bounds && { bounds }) }
    return { ranges: bounded([...ranges, opened], rangesMax, watched), floorTs }
  }
  const { ingestedTs, safePoint } = note
  const kept = ranges.map(one => (isOpen(one) ? { ...one, ingestedTs } : one)).filter(one => one.ingestedTs > safePoint)
  return { ranges: kept, floorTs: kept.length < ranges.length ? laterTs(floorTs, safePoint) : floorTs }
}

/** The history of a part of a region, after a split or an unsafe recovery. */
export function historyWithin(
  history: IngestHistory,
  { startKey, endKey }: { readonly startKey: Uint8Array; readonly endKey: Uint8Array },
): IngestHistory {
  if (history === noIngests) return noIngests
  // The ranges are not clipped: a region's boundary may be longer than their keys, which would break the size limit.
  const [{ deletes, ...rest }, span] = [history, { start: startKey, end: endKey }]
  return withDeletes(
    withSeals({ ...rest, ranges: ingestsIn(history, span) }, sealsWithin(history.seals ?? [], span)),
    deletes?.filter(one => overlaps(one, span)),
  )
}

/** Stands for the end of the last region. It is above every transactional key. */
const afterTxnKeys = new Uint8Array(16).fill(0xff)

/** The history of a region that an unsafe recovery creates at `now`. The record of that supersedes those of all earlier ingests. */
export function recoveredHistory(
  history: IngestHistory,
  region: { readonly startKey: Uint8Array; readonly endKey: Uint8Array },
  now: Ts,
): IngestHistory {
  const end = region.endKey.length === 0 ? afterTxnKeys : region.endKey
  const recovery = { start: region.startKey, end, oldestTs: recoveryTs, ingestedTs: now }
  return { ...historyWithin(history, region), ranges: [recovery] }
}

/** The history of two merged regions. */
export function joinedHistory(
  one: IngestHistory,
  other: IngestHistory,
  rangesMax = ingestedRanges.usual,
): IngestHistory {
  if (one === noIngests && other === noIngests) return noIngests
  const joined: IngestHistory = {
    ranges: bounded([...one.ranges, ...other.ranges], rangesMax),
    floorTs: laterTs(one.floorTs, other.floorTs),
  }
  return [one, other].reduce(
    (all, part) => withFloors(withDeletes(withPause(all, part.gcPauseTs), part.deletes), part.floors),
    withSeals(joined, [...(one.seals ?? []), ...(other.seals ?? [])]),
  )
}

const keyBytesOf = (ranges: readonly IngestedRange[]): number =>
  ranges.reduce((sum, { start, end }) => sum + start.length + end.length, 0)

const stampOf = (isStamped = false): Pick<IngestedRange, 'isStamped'> => (isStamped ? { isStamped } : {})

const byStart = (left: IngestedRange, right: IngestedRange): number =>
  compareBytes(left.start, right.start) || Number(left.isStamped ?? false) - Number(right.isStamped ?? false)

function kindOf(range: IngestedRange): string {
  if (range.isStamped) return isOpen(range) ? 'stamped, open' : 'stamped'
  return isRecovery(range) ? 'recovery' : isDestruction(range) ? 'destruction' : 'ingest'
}

function newestDestructions(ranges: readonly IngestedRange[]): IngestedRange[] {
  const newest = ranges
    .filter(isDestruction)
    .sort((one, other) => Number(other.ingestedTs - one.ingestedTs))
    .slice(0, exactDestructions.countMax)
  while (keyBytesOf(newest) > exactDestructions.keyBytesMax) newest.pop()
  return newest
}

/**
 * Sorts the ranges and coalesces them until they fit the limits. Different kinds are mixed only for the limit on bytes, because the result
 * is as imprecise as the worse of them. A recovery never is: with a later ingest, it would stop the streams that began after it.
 */
function bounded(ranges: IngestedRange[], rangesMax: number, watched: readonly KeyRange[] = []): IngestedRange[] {
  const exact = new Set(newestDestructions(ranges))
  for (;;) {
    ranges.sort(byStart)
    const isTooLarge = keyBytesOf(ranges) > ingestedKeyBytesMax
    if (ranges.length - exact.size <= rangesMax && !isTooLarge) return ranges
    const others = ranges.filter(one => !exact.has(one))
    const alike = [...new Set(others.map(kindOf))]
      .map(kind => others.filter(one => kindOf(one) === kind))
      .reduce((most, some) => (some.length > most.length ? some : most), [])
    const some = alike.length === 1 && isTooLarge ? others.filter(one => !isRecovery(one)) : alike
    if (some.length < 2) return ranges
    const pair = some.every(one => one.isStamped) ? nearestInTime(some) : oldestNeighbours(some, watched)
    for (const one of pair) ranges.splice(ranges.indexOf(one), 1)
    ranges.push(coalesced(pair))
  }
}

type Pair = readonly [IngestedRange, IngestedRange]

const neighboursOf = (ranges: readonly IngestedRange[]): Pair[] =>
  ranges.slice(1).map((right, at) => [ranges[at]!, right])

/** A search finds the keys of stamped versions, but not when they arrived. So their ranges give up space, and keep their times. */
function nearestInTime(ranges: readonly IngestedRange[]): Pair {
  const distance = (one: Ts, other: Ts): bigint => (one < other ? other - one : one - other)
  const cost = ([one, other]: Pair): bigint =>
    distance(one.ingestedTs, other.ingestedTs) + distance(one.oldestTs, other.oldestTs)
  const inTime = ranges.toSorted((one, other) =>
    Number(one.ingestedTs - other.ingestedTs || one.oldestTs - other.oldestTs),
  )
  return neighboursOf(inTime).reduce((best, pair) => (cost(pair) < cost(best) ? pair : best))
}

/**
 * Any other coalesced range can stop the streams between its parts that are behind its time. So the pair that was ingested longest ago
 * goes first, and a pair that touches a watched range goes last. But a wide gap may hold another table, whose feed is paused. So two
 * pieces of one round go before that pair if they are closer together.
 */
function oldestNeighbours(ranges: readonly IngestedRange[], watched: readonly KeyRange[]): Pair {
  const pairs = neighboursOf(ranges).map(pair => ({ pair, joined: coalesced(pair) }))
  const unwatched = pairs.filter(({ joined }) => !watched.some(span => overlaps(joined, span)))
  const candidates = unwatched.length > 0 ? unwatched : pairs
  const oldest = candidates.reduce((best, one) => (one.joined.ingestedTs < best.joined.ingestedTs ? one : best)).pair
  const closeness = ([left, right]: Pair): number =>
    compareBytes(left.end, right.start) >= 0 ? Infinity : sharedBytes(left.end, right.start)
  return candidates
    .map(({ pair }) => pair)
    .filter(([left, right]) => left.ingestedTs === right.ingestedTs)
    .reduce((best, pair) => (closeness(pair) > closeness(best) ? pair : best), oldest)
}

const joinedBounds = (left: IngestBounds, right: IngestBounds): IngestBounds => ({
  beganTs: left.beganTs < right.beganTs ? left.beganTs : right.beganTs,
  lastBeganTs: laterTs(lastBeganTsOf(left), lastBeganTsOf(right)),
  newestTs: laterTs(left.newestTs, right.newestTs),
})

const coalesced = ([left, right]: Pair): IngestedRange => ({
  start: compareBytes(left.start, right.start) < 0 ? left.start : right.start,
  end: compareBytes(left.end, right.end) > 0 ? left.end : right.end,
  oldestTs:
    isDestruction(left) !== isDestruction(right)
      ? tsZero
      : left.oldestTs < right.oldestTs
        ? left.oldestTs
        : right.oldestTs,
  ingestedTs: laterTs(left.ingestedTs, right.ingestedTs),
  ...stampOf(left.isStamped && right.isStamped),
  ...(left.bounds && right.bounds && { bounds: joinedBounds(left.bounds, right.bounds) }),
})

// --- encoding (native/LAYOUT.md) -------------------------------------------------------------------------------------

/** A record of version 1 has no floors. */
const recordVersion = 2
/** Only a history with seals has this version, so that a store without the feature `rangeSeals` reads all others. */
const sealsVersion = 3
/** Likewise for a history with bounds, and the feature `ingestBounds`. */
const boundsVersion = 4
const noteKinds = ['open', 'close', 'pause', 'resume', 'floors', 'seal', 'open with bounds'] as const

const writeBounds = (writer: ByteWriter, bounds: IngestBounds | undefined): ByteWriter =>
  writer
    .u64(bounds?.beganTs ?? tsZero)
    .u64(bounds?.newestTs ?? tsZero)
    .u64(bounds?.lastBeganTs ?? tsZero)

function readBounds(reader: ByteReader): Pick<IngestedRange, 'bounds'> {
  const bounds = { beganTs: ts(reader.u64()), newestTs: ts(reader.u64()) }
  const lastBeganTs = ts(reader.u64())
  return bounds.beganTs === tsZero ? {} : { bounds: lastBeganTs === tsZero ? bounds : { ...bounds, lastBeganTs } }
}

/*
 * A record has no field for `isStamped`, but has the flag in its order: the stamped ranges come last, and the first step back in key order
 * shows where they begin. A copy of the first one, with a slightly later start, ensures that step. Release 0.5.0 wrote all ranges in key
 * order, so none of those is stamped.
 */
function inStoredOrder(ranges: readonly IngestedRange[]): IngestedRange[] {
  const stamped = ranges.filter(one => one.isStamped)
  const separator = stamped.slice(0, 1).map(one => ({ ...one, start: afterKey(one.start) }))
  return [...ranges.filter(one => !one.isStamped), ...separator, ...stamped]
}

function fromStoredOrder(stored: readonly IngestedRange[]): IngestedRange[] {
  const steps = neighboursOf(stored).map(([left, right]) => compareBytes(left.start, right.start) > 0)
  if (!steps.includes(true)) return [...stored]
  const isSeparator = (one: IngestedRange, next: IngestedRange | undefined): boolean =>
    next !== undefined &&
    equalBytes(one.start, afterKey(next.start)) &&
    equalBytes(one.end, next.end) &&
    one.oldestTs === next.oldestTs &&
    one.ingestedTs === next.ingestedTs
  const first = steps.indexOf(true)
  const last = steps.lastIndexOf(true)
  return stored
    .map((one, at) => ({ ...one, ...stampOf(at > first) }))
    .filter((one, at) => at !== last || !isSeparator(one, stored[at + 1]))
    .sort(byStart)
}

/** A note has the flag as a watched range without keys. */
const stampedMark: KeyRange = { start: concatBytes(Uint8Array.of(0xff), utf8('stamped')), end: Uint8Array.of(0) }
const isStampedMark = ({ start, end }: KeyRange): boolean =>
  equalBytes(start, stampedMark.start) && equalBytes(end, stampedMark.end)

export function encodeIngestHistory(history: IngestHistory): Uint8Array {
  const [{ floorTs, gcPauseTs, deletes, floors, seals }, ranges] = [history, inStoredOrder(history.ranges)]
  const hasBounds = ranges.some(({ bounds }) => bounds !== undefined)
  const version = hasBounds ? boundsVersion : seals === undefined ? recordVersion : sealsVersion
  const writer = new ByteWriter('wide').u8(version)
  if (version >= sealsVersion) writer.uint(seals?.length ?? 0)
  for (const seal of seals ?? []) writeSeal(writer, seal)
  writeFloors(writer, floors ?? new Map())
  writer.u64(floorTs).uint(ranges.length)
  for (const { start, end, oldestTs, ingestedTs, bounds } of ranges) {
    writer.bytes(start).bytes(end).u64(oldestTs).u64(ingestedTs)
    if (hasBounds) writeBounds(writer, bounds)
  }
  if ((gcPauseTs ?? deletes) !== undefined) writer.u64(gcPauseTs ?? tsZero)
  for (const one of deletes ?? []) writeDeletes(writer, one)
  return writer.finish()
}

/** @param bytes  undefined for a region without the record @throws StorageError('corruption') */
export function decodeIngestHistory(bytes: Uint8Array | undefined): IngestHistory {
  if (bytes === undefined) return noIngests
  const reader = new ByteReader(bytes, 'ingest history', 'wide')
  const version = reader.version(boundsVersion)
  const seals: Seal[] = []
  for (let left = version >= sealsVersion ? reader.uint() : 0; left > 0; left--) seals.push(readSeal(reader))
  const floors = version >= recordVersion ? readFloors(reader) : undefined
  const floorTs = ts(reader.u64())
  const ranges: IngestedRange[] = []
  for (let left = reader.uint(); left > 0; left--)
    ranges.push({
      start: reader.bytes(),
      end: reader.bytes(),
      oldestTs: ts(reader.u64()),
      ingestedTs: ts(reader.u64()),
      ...(version >= boundsVersion && readBounds(reader)),
    })
  const gcPauseTs = reader.isAtEnd ? undefined : ts(reader.u64())
  const deletes: ReplayedDeletes[] = []
  while (!reader.isAtEnd) deletes.push(readDeletes(reader))
  const history = withSeals({ ranges: fromStoredOrder(ranges), floorTs }, seals)
  return withFloors(withDeletes(withPause(history, gcPauseTs), deletes), floors)
}

export function encodeIngestNote(note: IngestNote): Uint8Array {
  const bounds = note.kind === 'open' ? note.bounds : undefined
  const writer = new ByteWriter('wide').u8(noteKinds.indexOf(bounds === undefined ? note.kind : 'open with bounds'))
  if (bounds !== undefined) writeBounds(writer, bounds)
  if (note.kind === 'pause') {
    writer.u64(note.pauseTs).u64(note.oldestTs)
    if (note.deletes !== undefined) writeDeletes(writer, note.deletes)
    return writer.finish()
  }
  if (note.kind === 'floors') return writeFloors(writer, note.floors).finish()
  if (note.kind === 'seal') return writeSeal(writer, note.seal).finish()
  if (note.kind === 'resume') return writer.u64(note.pauseTs).finish()
  if (note.kind === 'close') return writer.u64(note.ingestedTs).u64(note.safePoint).finish()
  writer.bytes(note.start).bytes(note.end).u64(note.oldestTs)
  const watched = (note.watched ?? []).filter(span => !isStampedMark(span))
  for (const { start, end } of note.isStamped === true ? [stampedMark] : watched) writer.bytes(start).bytes(end)
  return writer.finish()
}

/** @throws StorageError('corruption') */
export function decodeIngestNote(bytes: Uint8Array): IngestNote {
  const reader = new ByteReader(bytes, 'ingest note', 'wide')
  const watched: KeyRange[] = []
  const kind = reader.choice(noteKinds)
  if (kind === 'pause') {
    const pauseTs = ts(reader.u64())
    const oldestTs = ts(reader.u64())
    return { kind, pauseTs, oldestTs, deletes: reader.isAtEnd ? undefined : readDeletes(reader) }
  }
  if (kind === 'floors') return { kind, floors: readFloors(reader) }
  if (kind === 'seal') return { kind, seal: readSeal(reader) }
  if (kind === 'resume') return { kind, pauseTs: ts(reader.u64()) }
  const bounds = kind === 'open with bounds' && readBounds(reader)
  const note: IngestNote =
    kind !== 'close'
      ? { kind: 'open', ...bounds, start: reader.bytes(), end: reader.bytes(), oldestTs: ts(reader.u64()), watched }
      : { kind: 'close', ingestedTs: ts(reader.u64()), safePoint: ts(reader.u64()) }
  while (note.kind === 'open' && !reader.isAtEnd) watched.push({ start: reader.bytes(), end: reader.bytes() })
  reader.end()
  return note.kind === 'open' && watched.some(isStampedMark) ? { ...note, watched: [], isStamped: true } : note
}
