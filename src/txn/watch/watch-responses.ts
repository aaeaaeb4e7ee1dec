import type { Env } from '../../common/env.js'
import { emptyBytes, textKey } from '../../common/encoding/bytes.js'
import { PackedRows, type Row } from '../../common/encoding/rows.js'
import { composeTs, peerId, type Ts } from '../../common/ids.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import type { Epoch } from '../../common/cluster/region.js'
import { wholeRegion } from '../../common/keys/request-range.js'
import { gapAt } from '../../meta/tso-gaps.js'
import { err, ok, type Result } from '../../common/result.js'
import type { ServerError } from '../../common/errors.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { Cf } from '../../engine/api.js'
import {
  changeBytes,
  changeOf,
  neededTs,
  packChanges,
  type Change,
  type Cursor,
  type Part,
} from '../../mvcc/changes.js'
import { versionKey } from '../../mvcc/keys.js'
import type { ChangeValues } from '../../mvcc/packed-changes.js'
import { PastChanges, type Backlog } from '../../mvcc/past-changes.js'
import type { RegionStore, RegionView } from '../../store/api.js'
import type { Responses, RpcResult } from '../../wire/messages.js'
import { checkLostValues } from '../read/lost-values.js'
import { readValues } from '../records.js'
import type { LedRegion } from '../resolved-ts/resolved-ts.js'
import type { KnownRewinds } from '../stream/history-breaks.js'
import { readChangeValues, readNewer } from '../stream/stored-changes.js'
import { WatchBacklogs } from './watch-backlogs.js'
import { watchMemory } from './watch-memory.js'

export const watchKnobs = {
  /** The size limit of one response. Its last value may exceed it. */
  responseBytesMax: knob('txn.watch.response-bytes', { usual: 1 << 20, least: 1 }),
  /** Building a response with fewer changes is cheaper than looking it up in the cache. */
  fewChanges: knob('txn.watch.uncached-changes', { usual: 8, least: 1 }),
  /** The number of concurrent scans of old versions. Others wait. */
  searchesMax: knob('txn.watch.searches', { usual: 4, least: 1 }),
  /** The records that such a scan reads in one event-loop iteration. */
  searchRows: knob('txn.watch.search-rows', { usual: 4_096, least: 1 }),
  /** The size limit of one backlog: about 200,000 changes with short keys. */
  backlogBytesMax: knob('txn.watch.backlog-bytes', { usual: 16 << 20, least: 1 }),
  /** Values requested from the engine for one response. */
  valuesMax: knob('txn.watch.values', { usual: 4_096, least: 1 }),
}
/** The lifetime of the cache of recent responses, which other watchers are likely to request too. */
const recentMs = 100
const timeoutMs = 10_000

export type WatchResponse = RpcResult<'KvWatch'>
export type RespondToWatch = (response: WatchResponse) => void

/** A watched range and its cursor. */
export interface Watched {
  readonly led: LedRegion
  /** An epoch in which the region contained the whole range. */
  readonly epoch: Epoch
  readonly start: Uint8Array
  /** The end key, clipped to the region. */
  readonly end: Uint8Array
  readonly cursor: Cursor
  /** The time of the last ingest into the range. Responses and backlogs that were read before it are not used. */
  readonly ingestedTs: Ts
  readonly withOldValues: boolean
}

interface Search {
  readonly watched: Watched
  readonly upTo: Ts
  readonly done: RespondToWatch
}

/** @param blockers  a lock of each transaction that holds the watch back */
export const watchResponse = ({ changes, next }: Part, blockers: readonly LockInfo[] = []): WatchResponse =>
  ok<Responses['KvWatch']>({
    changes: packChanges(changes),
    next: next.ts,
    nextKey: next.key,
    heldBy: blockers[0],
    alsoHeldBy: blockers.slice(1),
  })

const present = Uint8Array.of(1)

/** @param values  those of the part's first changes */
function responseWithOldValues(
  part: Part,
  values: readonly (ChangeValues | undefined)[],
  bytesMax: number,
): WatchResponse {
  const [changes, oldValues]: [Change[], Row[]] = [[], []]
  let taken = 0
  for (const found of values) {
    // Two values of the largest size fill a frame, so a large change starts a response.
    if (taken > 0 && (found?.value.length ?? 0) + (found?.oldValue?.length ?? 0) > bytesMax) break
    const change = part.changes[taken++]!
    if (found === undefined) continue
    changes.push({ ...change, value: found.value })
    oldValues.push({ key: found.oldValue === undefined ? emptyBytes : present, value: found.oldValue ?? emptyBytes })
  }
  const last = part.changes[taken - 1]!
  const next = taken === part.changes.length ? part.next : { ts: last.commitTs, key: last.engineKey }
  const response = watchResponse({ changes, next })
  return response.ok ? ok({ ...response.value, oldValues: PackedRows.of(oldValues) }) : response
}

const rangeOf = ({ led, start, end, ingestedTs }: Watched): string =>
  `${led.region.regionId}/${ingestedTs}/${start.length}/${textKey(start)}${textKey(end)}`
const isUnread = ({ value }: Change): boolean => value === undefined
const isLong = (change: Change): boolean => isUnread(change) && change.shortValueBytes === undefined

/**
 * Builds each watch response once. Watchers with the same range and cursor share its bytes, including those that poll while it
 * is being read or shortly after.
 */
export class WatchResponses {
  readonly #env: Env
  readonly #store: RegionStore
  readonly #rewinds: KnownRewinds
  readonly #reading = new Map<string, RespondToWatch[]>()
  readonly #recent = new Map<string, WatchResponse>()
  #recentBytes = 0
  readonly #recentBytesMax: number
  readonly #searches: Search[] = []
  #searching = 0
  readonly backlogs: WatchBacklogs
  readonly limits: KnobValues<typeof watchKnobs>

  constructor(env: Env, store: RegionStore, rewinds: KnownRewinds, memoryBytes?: number) {
    const { backlogs, recent } = watchMemory(memoryBytes)
    this.#recentBytesMax = recent
    this.#env = env
    this.limits = knobValues(watchKnobs, env.knobs)
    this.#store = store
    this.#rewinds = rewinds
    this.backlogs = new WatchBacklogs(env, backlogs)
  }

  /** Responds with changes from the region's change log, after reading any long values. */
  send(watched: Watched, part: Part, done: RespondToWatch): void {
    const isComplete = !watched.withOldValues && !part.changes.some(isUnread)
    if (part.changes.length < this.limits.fewChanges && isComplete) return done(watchResponse(part))
    this.#once(watched, done, all => {
      this.#withValues(watched, part, all)
    })
  }

  /** Responds with changes that are older than the region's change log. @param upTo  the resolved timestamp */
  search(watched: Watched, upTo: Ts, done: RespondToWatch): void {
    this.#once(watched, done, all => {
      if (this.#fromBacklog(watched, all)) return
      this.#searches.push({ watched, upTo, done: all })
      this.#searchNext()
    })
  }

  #fromBacklog(watched: Watched, done: RespondToWatch): boolean {
    const backlog = this.backlogs.find(rangeOf(watched), watched.cursor)
    if (backlog !== undefined)
      this.#withValues(watched, backlog.after(watched.cursor, this.limits.responseBytesMax), done)
    return backlog !== undefined
  }

  #once(watched: Watched, done: RespondToWatch, read: (done: RespondToWatch) => void): void {
    const { ts, key } = watched.cursor
    const name = `${watched.withOldValues}/${ts}/${key.length}/${textKey(key)}${rangeOf(watched)}`
    const recent = this.#recent.get(name)
    if (recent !== undefined) return done(recent)
    const waiting = this.#reading.get(name)
    if (waiting !== undefined) {
      waiting.push(done)
      return
    }
    const all = [done]
    this.#reading.set(name, all)
    read(response => {
      this.#reading.delete(name)
      this.#remember(name, response)
      for (const one of all) one(response)
    })
  }

  /** Caches a response. It stays valid for its cursor even if newer changes exist, because the watcher continues from its end. */
  #remember(name: string, response: WatchResponse): void {
    if (!response.ok || response.value.changes.length === 0) return
    const { length: bytes } = response.value.changes.bytes
    if (this.#recentBytes + bytes > this.#recentBytesMax) this.#forget()
    if (this.#recent.size === 0) this.#env.setTimer(recentMs, this.#forget)
    this.#recent.set(name, response)
    this.#recentBytes += bytes
  }

  readonly #forget = (): void => {
    this.#recent.clear()
    this.#recentBytes = 0
  }

  #searchNext(): void {
    if (this.#searching >= this.limits.searchesMax) return
    const search = this.#searches.shift()
    if (search === undefined) return
    this.#searching++
    const { watched, upTo, done } = search
    const { start, end, cursor } = watched
    const finish = (): void => {
      this.#searching--
      // Deferred: thousands may wait, and each may finish at once.
      if (this.#searches.length > 0)
        this.#env.defer(() => {
          this.#searchNext()
        })
    }
    if (this.#fromBacklog(watched, done)) return finish()
    this.#scan(watched, new PastChanges(cursor, upTo, start, end, this.limits.backlogBytesMax), found => {
      finish()
      if (!found.ok) return done(found)
      const backlog = found.value
      const part = backlog.after(cursor, this.limits.responseBytesMax)
      const mayTakeMorePolls =
        watched.withOldValues ||
        backlog.covers(part.next) ||
        part.changes.length > this.limits.valuesMax ||
        part.changes.some(isLong)
      if (mayTakeMorePolls) this.backlogs.add(rangeOf(watched), backlog)
      this.#withValues(watched, part, done)
    })
  }

  /** The error if GC may have deleted changes after the cursor. Check it again after reading. */
  tooOld(cursor: Cursor): Result<never, ServerError> | undefined {
    const { safePoint } = this.#store
    if (neededTs(cursor) >= safePoint) return undefined
    // The safe point is computed from a clock, so it can lie in a TSO gap, from which the watch could not restart.
    const gap = gapAt(this.#rewinds()?.tsoGaps ?? [], safePoint)
    return err({ kind: 'BelowSafePoint', safeTs: gap === undefined ? safePoint : composeTs(gap.toMs, 0) })
  }

  #scan(watched: Watched, past: PastChanges, done: (found: Result<Backlog, ServerError>) => void): void {
    this.#view(watched, done, view => {
      readNewer(view, past.nextScan(this.limits.searchRows), found => {
        if (!found.ok) return done(found)
        past.take(found.value)
        if (past.isDone) done(ok(past.result))
        else
          this.#env.defer(() => {
            this.#scan(watched, past, done)
          })
      })
    })
  }

  /** Responds with as many of the changes as fit once their values are read. */
  #withValues(watched: Watched, part: Part, done: RespondToWatch): void {
    if (watched.withOldValues && part.changes.length > 0) return this.#withOldValues(watched, part, done)
    const respond = (read: Part): void => {
      done(this.tooOld(watched.cursor) ?? watchResponse(read))
    }
    this.#fill(watched, part, Cf.Write, done, withShort => {
      this.#fill(watched, withShort, Cf.Default, done, respond)
    })
  }

  #withOldValues(watched: Watched, part: Part, done: RespondToWatch): void {
    this.#view(watched, done, view => {
      const tooOld = this.tooOld(watched.cursor)
      if (tooOld !== undefined) return done(tooOld)
      const { valuesMax, responseBytesMax } = this.limits
      readChangeValues(view, part.changes.slice(0, valuesMax), true, responseBytesMax, found => {
        done(
          this.tooOld(watched.cursor) ??
            (found.ok ? responseWithOldValues(part, found.value, responseBytesMax) : found),
        )
      })
    })
  }

  /** Reads the changes' values from one column family. The result ends before the first change whose value was not read. */
  #fill(watched: Watched, part: Part, cf: Cf, fail: RespondToWatch, done: (part: Part) => void): void {
    const isWanted = (change: Change): boolean => isUnread(change) && isLong(change) === (cf === Cf.Default)
    const keys = part.changes
      .filter(isWanted)
      .slice(0, this.limits.valuesMax)
      .map(({ engineKey, startTs, commitTs }) => versionKey(engineKey, cf === Cf.Default ? startTs : commitTs))
    if (keys.length === 0) return done(part)
    this.#view(watched, fail, view => {
      readValues(view, cf, keys, this.limits.responseBytesMax, found => {
        if (!found.ok) return fail(found)
        const { values } = found.value
        const changes: Change[] = []
        const lost: Change[] = []
        let taken = 0
        let read = 0
        let bytes = 0
        for (const change of part.changes) {
          if (bytes >= this.limits.responseBytesMax || (isWanted(change) && read === values.length)) break
          taken++
          let { value } = change
          if (isWanted(change)) {
            const stored = values[read]
            value = stored && cf === Cf.Write ? changeOf(keys[read]!, stored)?.value : stored
            read++
            // Skip a change whose range was destroyed after the commit, instead of sending an empty value.
            if (value === undefined && cf === Cf.Default) lost.push(change)
            if (value === undefined) continue
          }
          changes.push({ ...change, value })
          bytes += changeBytes(changes.at(-1)!)
        }
        const last = part.changes[taken - 1]!
        const next = taken === part.changes.length ? part.next : { ts: last.commitTs, key: last.engineKey }
        checkLostValues(view, lost, error => (error === undefined ? done({ changes, next }) : fail(err(error))))
      })
    })
  }

  #view(
    { led, epoch }: Watched,
    fail: (error: Result<never, ServerError>) => void,
    then: (view: RegionView) => void,
  ): void {
    const {
      region: { regionId },
      index,
    } = led
    this.#store.readReplica({ regionId, epoch, peerId: peerId(0), timeoutMs }, wholeRegion, index, viewed => {
      if (viewed.ok) then(viewed.value)
      else fail(err(viewed.error))
    })
  }
}
