import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { Timer } from '../../common/env.js'
import type { RegionId, Ts } from '../../common/ids.js'
import { limits } from '../../common/flow/limits.js'
import { msAtMinimumRate } from '../../common/flow/minimum-rate.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { readU64, tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import { engineKeyOf, wirePrefixBytes } from '../../rawkv/codec.js'
import type { Responses } from '../../wire/messages.js'
import type { Backoff } from '../flow/backoff.js'
import { AbortedError, ClosedError, MissedIngestError, PdUnreachableError, TimeoutError } from '../errors.js'
import { outcomeError } from '../raw-scan.js'
import type { TxnCalls } from './calls.js'
import type { WatchBlockers } from './watch-blockers.js'

/** A committed change of one key. */
export interface Change<V = Uint8Array, K = Uint8Array> {
  readonly key: K
  /** undefined if the key was deleted. */
  readonly value: V | undefined
  /** The commit timestamp, which all changes of one transaction share. */
  readonly commitTs: bigint
  /** Only with the option `withOldValues`: the value before this change, or undefined if the key did not exist. */
  readonly oldValue?: V | undefined
}

/** A position in the changes, ordered by timestamp and then by engine key. An empty key means after all changes at `ts`. */
export interface Cursor {
  readonly ts: Ts
  readonly key: Uint8Array
}

/** Changes in order. No more will come at or below `resolvedTs`. */
export interface Batch {
  readonly changes: readonly Change[]
  readonly resolvedTs: Ts
}

interface Found {
  readonly change: Change
  readonly ts: Ts
  readonly key: Uint8Array
}

/** A part of the range that lies in one region, as far as the client knows. */
interface Stretch {
  readonly start: Uint8Array
  end: Uint8Array
  cursor: Cursor
  /** Changes received but not delivered, because other stretches are still behind. */
  found: Found[]
  bytes: number
  poll: { readonly wanted: Ts; readonly abort: AbortController } | undefined
  backoff: Backoff | undefined
  /** The timer for retrying a failed poll. */
  pause: Timer | undefined
  /** The bounds to send with the next poll. */
  bounds: readonly Ts[] | undefined
}

/** How long a store may hold a poll that has nothing to return. */
const waitMs = 1_000
const responseMs = 5_000
/** A poll that makes progress has the time for the largest response. */
const pollMsMax = Math.ceil(waitMs + msAtMinimumRate(limits.responseBytesMax))
/** A stretch is not polled while it buffers this many bytes ahead of the others. */
const aheadBytesMax = 4 << 20
const changeHeaderBytes = 9

const markOf = ({ cursor: { ts, key } }: Stretch): Ts => (key.length === 0 ? ts : tsPrevious(ts))

/**
 * The changes committed in a range after a cursor, in timestamp order across regions. Each region is polled separately, and resumes
 * from its own cursor after a leader change or a split. Its changes are held until the other regions catch up.
 */
export class WatchFeed {
  readonly #calls: TxnCalls
  readonly #blockers: WatchBlockers
  readonly #withOldValues: boolean
  /** Aborts the resolution of locks that block the feed. Created on first use. */
  #clearing: AbortController | undefined
  /** The parts of the watched range, in key order. */
  #stretches: Stretch[]
  #deliveredTs: Ts
  #failure: Error | undefined
  #isClosed = false
  /** Set for a feed whose watches began at different times. It ends at any ingest after its cursor, which some may have passed. */
  isShared = false
  /** Gets the bytes that the feed buffers, before they grow and after they shrink. */
  onHeld: ((bytes: number) => void) | undefined
  #wake: (() => void) | undefined

  /** @param range  wire keys */
  constructor(
    calls: TxnCalls,
    blockers: WatchBlockers,
    range: { readonly start: Uint8Array; readonly end: Uint8Array },
    cursor: Cursor,
    withOldValues: boolean,
  ) {
    this.#withOldValues = withOldValues
    this.#calls = calls
    this.#blockers = blockers
    this.#deliveredTs = tsZero
    this.#stretches = [newStretch(engineKeyOf(range.start), engineKeyOf(range.end), cursor)]
  }

  /** Resolves with new changes or a later resolved timestamp. Rejects with the error that ended the feed. */
  async next(): Promise<Batch> {
    for (;;) {
      if (this.#isClosed) throw new ClosedError()
      const batch = this.#take()
      if (batch.changes.length > 0 || batch.resolvedTs > this.#deliveredTs) {
        this.#deliveredTs = batch.resolvedTs
        return batch
      }
      if (this.#failure !== undefined) throw this.#failure
      this.#pollAll()
      await new Promise<void>(resolve => {
        this.#wake = resolve
      })
    }
  }

  close(): void {
    this.#isClosed = true
    for (const { poll, pause } of this.#stretches) {
      poll?.abort.abort()
      pause?.cancel()
    }
    this.#clearing?.abort()
    this.#awake()
  }

  #awake(): void {
    const wake = this.#wake
    this.#wake = undefined
    wake?.()
  }

  // --- delivery ----------------------------------------------------------------------------------------------------

  get #heldBytes(): number {
    return this.#stretches.reduce((sum, { bytes }) => sum + bytes, 0)
  }

  #take(): Batch {
    let resolvedTs = markOf(this.#stretches[0]!)
    for (const stretch of this.#stretches) if (markOf(stretch) < resolvedTs) resolvedTs = markOf(stretch)
    const due: Found[] = []
    for (const stretch of this.#stretches) take(stretch, resolvedTs, due)
    due.sort((left, right) => (left.ts === right.ts ? compareBytes(left.key, right.key) : left.ts < right.ts ? -1 : 1))
    // A transaction that exceeds one response is delivered in key order, as far as its keys have been received.
    for (const stretch of this.#stretches) {
      take(stretch, (resolvedTs + 1n) as Ts, due)
      if (markOf(stretch) === resolvedTs) break
    }
    this.onHeld?.(this.#heldBytes)
    return { changes: due.map(({ change }) => change), resolvedTs }
  }

  // --- polling -----------------------------------------------------------------------------------------------------

  #pollAll(): void {
    // Stretches that are behind are asked to confirm the timestamp that buffered changes are waiting for.
    const wanted = this.#stretches.reduce(
      (latest, { found }) => (found.length > 0 && found[0]!.ts > latest ? found[0]!.ts : latest),
      tsZero,
    )
    for (const stretch of this.#stretches) {
      if (stretch.pause !== undefined) continue
      const isLate = markOf(stretch) < wanted
      if (stretch.poll === undefined) {
        // The stretch that holds up the delivery has nothing buffered, so a full one can wait even if it is late.
        if (stretch.bytes < aheadBytesMax || stretch.found.length === 0) this.#poll(stretch, isLate ? wanted : tsZero)
      } else if ((isLate && stretch.poll.wanted === tsZero) || stretch.bounds !== undefined) {
        const { abort } = stretch.poll
        this.#poll(stretch, isLate ? wanted : tsZero)
        abort.abort()
      }
    }
  }

  #poll(stretch: Stretch, wanted: Ts): void {
    const poll = (stretch.poll = { wanted, abort: new AbortController() })
    const { start, end, cursor, bounds } = stretch
    stretch.bounds = undefined
    const isOurs = (): boolean => stretch.poll === poll && !this.#isClosed
    let regionEnd: Uint8Array = emptyBytes
    const settings = {
      kind: 'read',
      timeoutMs: pollMsMax,
      attemptMs: waitMs + responseMs / 2,
      signal: poll.abort.signal,
    } as const
    this.#calls.router.request(
      'KvWatch',
      { key: start, isBefore: false },
      (context, { region: { endKey } }) => {
        regionEnd = endKey
        if (endKey.length > 0 && compareBytes(endKey, end) < 0) return undefined
        const withOldValues = this.#withOldValues || undefined
        return { context, start, end, after: cursor.ts, afterKey: cursor.key, wanted, waitMs, bounds, withOldValues }
      },
      settings,
      outcome => {
        if (!isOurs()) return
        stretch.poll = undefined
        if (outcome.kind === 'done') this.#learn(stretch, outcome.route.region.regionId, outcome.value)
        else if (outcome.kind === 'reroute') this.#cut(stretch, regionEnd)
        else this.#trouble(stretch, outcomeError(outcome))
      },
    )
  }

  #learn(
    stretch: Stretch,
    regionId: RegionId,
    { changes, next, nextKey, heldBy, alsoHeldBy = [], ingestedTs, oldValues }: Responses['KvWatch'],
  ): void {
    if (this.isShared && ingestedTs !== undefined)
      return this.#fail(new MissedIngestError(`versions were ingested into the watched range at ${ingestedTs}`))
    const bytes = changes.bytes.length + (oldValues?.bytes.length ?? 0)
    if (bytes > 0) this.onHeld?.(this.#heldBytes + bytes)
    if (this.#isClosed) return
    stretch.backoff = undefined
    const oldRows = oldValues?.unpack().values()
    for (const { key, value } of changes.unpack()) {
      const ts = readU64(value, 1) as Ts
      const isDelete = value[0] === 2
      const change = {
        key: key.subarray(wirePrefixBytes),
        value: isDelete ? undefined : value.subarray(changeHeaderBytes),
        commitTs: ts,
      }
      const old = oldRows?.next().value
      const whole = old === undefined ? change : { ...change, oldValue: old.key.length > 0 ? old.value : undefined }
      stretch.found.push({ change: whole, ts, key: engineKeyOf(key) })
    }
    stretch.bytes += bytes
    stretch.cursor = { ts: next, key: nextKey }
    if (heldBy !== undefined) this.#unblock(stretch, regionId, [heldBy, ...alsoHeldBy])
    this.#awake()
  }

  #unblock(stretch: Stretch, regionId: RegionId, locks: readonly LockInfo[]): void {
    this.#clearing ??= new AbortController()
    this.#blockers.clear(regionId, stretch.start, locks, this.#clearing.signal).then(
      bounds => {
        if (bounds.length === 0) return
        stretch.bounds = [...(stretch.bounds ?? []), ...bounds]
        this.#awake()
      },
      (error: unknown) => {
        this.#fail(error as Error)
      },
    )
  }

  /**
   * Splits a stretch that spans several regions.
   * @param endKey  from the route that the poll got. The cache may lack it: after a rewind it has newer epochs than the cluster.
   */
  #cut(stretch: Stretch, endKey: Uint8Array): void {
    if (endKey.length > 0 && compareBytes(endKey, stretch.end) < 0) {
      const rest = newStretch(endKey, stretch.end, stretch.cursor)
      // Divide the buffered changes between the two stretches.
      rest.found = stretch.found.filter(({ key }) => compareBytes(key, endKey) >= 0)
      stretch.found = stretch.found.filter(({ key }) => compareBytes(key, endKey) < 0)
      stretch.end = endKey
      this.#stretches.splice(this.#stretches.indexOf(stretch) + 1, 0, rest)
    }
    this.#awake()
  }

  /** Retries for as long as the cluster is unavailable. */
  #trouble(stretch: Stretch, error: Error): void {
    const isPassing =
      error instanceof TimeoutError || error instanceof PdUnreachableError || error instanceof AbortedError
    if (!isPassing) return this.#fail(error)
    stretch.backoff ??= this.#calls.backoff()
    stretch.pause = this.#calls.env.setTimer(stretch.backoff.nextMs('noLeader'), () => {
      stretch.pause = undefined
      this.#awake()
    })
  }

  #fail(error: Error): void {
    this.#failure ??= error
    this.#awake()
  }
}

const newStretch = (start: Uint8Array, end: Uint8Array, cursor: Cursor): Stretch => ({
  start,
  end,
  cursor,
  found: [],
  bytes: 0,
  poll: undefined,
  backoff: undefined,
  pause: undefined,
  bounds: undefined,
})

/** Moves the stretch's changes up to `ts` into `due`. */
function take(stretch: Stretch, ts: Ts, due: Found[]): void {
  const { found } = stretch
  let count = 0
  while (count < found.length && found[count]!.ts <= ts) due.push(found[count++]!)
  if (count === 0) return
  stretch.found = found.slice(count)
  if (stretch.found.length === 0) stretch.bytes = 0
}
