import type { Env } from '../common/env.js'
import { emptyBytes, textKey } from '../common/bytes.js'
import { peerId } from '../common/ids.js'
import type { Ts } from '../common/ids.js'
import type { LockInfo } from '../common/key-error.js'
import { wholeRegion } from '../common/key-range.js'
import type { Epoch } from '../common/region.js'
import { err, ok } from '../common/result.js'
import type { Result } from '../common/result.js'
import type { ServerError } from '../common/errors.js'
import { Cf } from '../engine/api.js'
import { changeBytes, neededTs, packChanges } from '../mvcc/changes.js'
import type { Change, Cursor, Part } from '../mvcc/changes.js'
import { versionKey } from '../mvcc/keys.js'
import { PastChanges } from '../mvcc/past-changes.js'
import type { RecordSource } from '../mvcc/source.js'
import type { RegionStore } from '../store/api.js'
import type { Responses, RpcResult } from '../wire/messages.js'
import { readRecords } from './records.js'
import type { LedRegion } from './resolved-ts.js'

/** Of one answer, without values that are longer than the rest. */
export const answerBytesMax = 1 << 20
/** Answers that others are about to ask for, too, and for how long that is likely. */
const recentBytesMax = 16 << 20
const recentMs = 100
/** To put together so few costs less than to know them again. */
const fewChanges = 8
/** Searches among old versions at a time; others wait. */
const searchesMax = 4
const timeoutMs = 10_000

export type WatchAnswer = RpcResult<'KvWatch'>
export type AnswerWatch = (answer: WatchAnswer) => void

/** What somebody watches, and how far he has come. */
export interface Watched {
  readonly led: LedRegion
  /** In which the region had all of the range. */
  readonly epoch: Epoch
  readonly start: Uint8Array
  /** Within the region. */
  readonly end: Uint8Array
  readonly cursor: Cursor
}

interface Search {
  readonly watched: Watched
  readonly upTo: Ts
  readonly done: AnswerWatch
}

export const watchAnswer = ({ changes, next }: Part, heldBy?: LockInfo): WatchAnswer => ok<Responses['KvWatch']>({
  changes: packChanges(changes), next: next.ts, nextKey: next.key, heldBy,
})

/**
 * Answers to watchers, each put together once: all who have come as far on the same range are sent the same bytes, also those who ask
 * while it is being read, or a moment later.
 */
export class WatchAnswers {
  readonly #env: Env
  readonly #store: RegionStore
  readonly #reading = new Map<string, AnswerWatch[]>()
  readonly #recent = new Map<string, WatchAnswer>()
  #recentBytes = 0
  readonly #searches: Search[] = []
  #searching = 0

  constructor(env: Env, store: RegionStore) {
    this.#env = env
    this.#store = store
  }

  /** Changes that are known but for their long values. */
  tell(watched: Watched, part: Part, done: AnswerWatch): void {
    if (part.changes.length < fewChanges && part.changes.every(({ value }) => value !== undefined)) return done(watchAnswer(part))
    this.#once(watched, done, all => { this.#withValues(watched, part, all) })
  }

  /** Changes that nobody remembers, up to a timestamp at or below which nothing is committed any more. */
  search(watched: Watched, upTo: Ts, done: AnswerWatch): void {
    this.#once(watched, done, all => {
      this.#searches.push({ watched, upTo, done: all })
      this.#searchNext()
    })
  }

  #once({ led, start, end, cursor }: Watched, done: AnswerWatch, read: (done: AnswerWatch) => void): void {
    const name = `${led.region.regionId}/${cursor.ts}/${textKey(cursor.key)}/${textKey(start)}/${textKey(end)}`
    const recent = this.#recent.get(name)
    if (recent !== undefined) return done(recent)
    const waiting = this.#reading.get(name)
    if (waiting !== undefined) {
      waiting.push(done)
      return
    }
    const all = [done]
    this.#reading.set(name, all)
    read(answer => {
      this.#reading.delete(name)
      this.#remember(name, answer)
      for (const one of all) one(answer)
    })
  }

  /** What comes behind a place stays true: whoever hears only a part of it goes on from there. */
  #remember(name: string, answer: WatchAnswer): void {
    if (!answer.ok || answer.value.changes.length === 0) return
    const { length: bytes } = answer.value.changes.bytes
    if (this.#recentBytes + bytes > recentBytesMax) this.#forget()
    if (this.#recent.size === 0) this.#env.setTimer(recentMs, this.#forget)
    this.#recent.set(name, answer)
    this.#recentBytes += bytes
  }

  readonly #forget = (): void => {
    this.#recent.clear()
    this.#recentBytes = 0
  }

  #searchNext(): void {
    if (this.#searching >= searchesMax) return
    const search = this.#searches.shift()
    if (search === undefined) return
    this.#searching++
    const { watched: { start, end, cursor }, upTo, done } = search
    this.#look(search.watched, new PastChanges(cursor, upTo, start, end, answerBytesMax), found => {
      this.#searching--
      // In a turn of its own: thousands may wait, and each may end at once.
      if (this.#searches.length > 0) this.#env.defer(() => { this.#searchNext() })
      if (!found.ok) done(found)
      else this.#withValues(search.watched, found.value.result, done)
    })
  }

  /** May something be gone that is behind the cursor? To be asked after it was read, too. */
  tooOld(cursor: Cursor): Result<never, ServerError> | undefined {
    const { safePoint } = this.#store
    return neededTs(cursor) < safePoint ? err({ kind: 'BelowSafePoint', safeTs: safePoint }) : undefined
  }

  #look(watched: Watched, past: PastChanges, done: (found: Result<PastChanges, ServerError>) => void): void {
    this.#see(watched, source => past.look(source), found => {
      if (!found.ok) return done(found)
      past.take(found.value)
      if (past.isDone) done(ok(past))
      else this.#env.defer(() => { this.#look(watched, past, done) })
    })
  }

  /** As many as fit: a value may be as large as an answer. */
  #withValues(watched: Watched, part: Part, done: AnswerWatch): void {
    const { cursor } = watched
    if (part.changes.every(({ value }) => value !== undefined)) return done(this.tooOld(cursor) ?? watchAnswer(part))
    this.#see(watched, source => {
      const changes: Change[] = []
      let bytes = 0
      for (const change of part.changes) {
        const value = change.value ?? source.get(Cf.Default, versionKey(change.engineKey, change.startTs)) ?? emptyBytes
        changes.push({ ...change, value })
        bytes += changeBytes(change) + value.length
        if (bytes >= answerBytesMax) break
      }
      const last = changes.at(-1)!
      return changes.length === part.changes.length ? { ...part, changes } : { changes, next: { ts: last.commitTs, key: last.engineKey } }
    }, found => { done(found.ok ? this.tooOld(cursor) ?? watchAnswer(found.value) : found) })
  }

  #see<T>({ led, epoch }: Watched, read: (source: RecordSource) => T, done: (found: Result<T, ServerError>) => void): void {
    const { region: { regionId }, index } = led
    this.#store.readReplica({ regionId, epoch, peerId: peerId(0), timeoutMs }, wholeRegion, index, viewed => {
      if (viewed.ok) readRecords(viewed.value, true, read, done)
      else done(err(viewed.error))
    })
  }
}
