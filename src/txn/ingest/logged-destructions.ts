/**
 * Destroys a range only if a log backup has all that was committed in it.
 *
 * The log reads changes from the engine some time after their commit, and again after a leader change. A destruction would take that
 * chance away from the keys in its range, while the log still gets the transaction's other keys. So the leader stops the region's commands
 * for a moment, and checks that the range has no version above the log's checkpoint and no lock that may become one.
 *
 * An earlier destruction may have been recorded and then have failed. The log reads the rows that have survived it from the engine too,
 * whatever their age. So where a destruction is above the checkpoint, the range must have no version at all.
 */
import { endWithin } from '../../common/cluster/region.js'
import type { Env } from '../../common/env.js'
import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import { type KeyRange, afterKey, intersection, isBeforeEnd, overlaps } from '../../common/keys/key-range.js'
import { singleKey } from '../../common/keys/request-range.js'
import {
  destructionsAfter,
  ingestsIn,
  isDestruction,
  mayAddDestruction,
  type IngestHistory,
} from '../../meta/files/ingest-history.js'
import type { Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { err, ok, type Result } from '../../common/result.js'
import { Cf } from '../../engine/api.js'
import { hasData } from '../../mvcc/lock-index.js'
import type { RecordSource } from '../../mvcc/source.js'
import type { RegionStore, RegionView } from '../../store/api.js'
import type { Requests } from '../../wire/messages.js'
import { readRecords } from '../records.js'
import type { Scheduler } from '../scheduler.js'
import { readNewer } from '../stream/stored-changes.js'

type Request = Requests['KvDeleteRange']
type Done<T> = (result: Result<T, ServerError>) => void

/**
 * - `unlogged`: the range has changes after the checkpoint, so wait for a later one.
 * - `backlogged`: the region has too many destructions after the checkpoint, or one with survivors, so wait for a later one.
 * - `occupied`: another destruction or an ingest is under way in the region.
 */
export type DestructionOutcome = 'destroyed' | 'unlogged' | 'backlogged' | 'occupied'

interface Ports {
  readonly env: Env
  readonly store: RegionStore
  readonly scheduler: Pick<Scheduler, 'bar' | 'fence'>
  /** @param isVoid  asked just before the deletion, which it cancels */
  readonly destroy: (request: Request, done: Done<unknown>, isVoid: () => boolean) => void
}

/** What one page of a range has shown. */
interface Page {
  readonly isFound: boolean
  readonly resume: Uint8Array | undefined
}
type ReadPage = (view: RegionView, span: KeyRange, done: Done<Page>) => void

const pageRows = 1_024
const pageBytes = 1 << 20

const lockPage: ReadPage = (view, span, done) => {
  const read = (source: RecordSource): Page => {
    const { rows, more } = source.scan({ cf: Cf.Lock, ...span, rowsMax: pageRows, bytesMax: pageBytes })
    return { isFound: rows.some(({ value }) => hasData(value)), resume: more ? afterKey(rows.at(-1)!.key) : undefined }
  }
  readRecords(view, true, read, done)
}

const versionPage =
  (afterTs: Ts): ReadPage =>
  (view, span, done) =>
    readNewer(view, { ...span, afterTs, rowsMax: pageRows }, page =>
      done(page.ok ? ok({ isFound: page.value.changes.length > 0, resume: page.value.resume }) : page),
    )

export class LoggedDestructions {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Keeps the transactions that start after `ts` out of the range, so that the log can catch up with it. @returns ends that */
  fence(span: KeyRange, ts: Ts): () => void {
    return this.#ports.scheduler.fence(span, ts)
  }

  /** @param loggedTs  the log's checkpoint */
  destroy(request: Request, loggedTs: Ts, done: Done<DestructionOutcome>): void {
    const { store, scheduler, destroy } = this.#ports
    const { context, start } = request
    // The first check spares the region's other keys a pause in vain.
    this.#whenLogged(request, loggedTs, done, () => {
      const bar = scheduler.bar(context.regionId)
      if (bar === undefined) return done(ok('occupied'))
      let isLifted = false
      const end: Done<DestructionOutcome> = result => {
        if (!isLifted) bar.lift()
        isLifted = true
        done(result)
      }
      // Once an empty write is visible, so are all commands that were proposed before it.
      const onSettled: Done<unknown> = written => {
        if (!written.ok) return end(written.error.kind === 'Undetermined' ? ok('occupied') : written)
        this.#whenLogged(request, loggedTs, end, () => {
          let isVoid = false
          destroy(
            request,
            result => end(isVoid ? ok('occupied') : result.ok ? ok('destroyed') : result),
            () => (isVoid = bar.isDisturbed() || this.#hasIngest(request, loggedTs)),
          )
        })
      }
      store.write(context, singleKey(start), emptyBytes, onSettled, { mayUseReserve: true })
    })
  }

  #historyOf({ context }: Request): IngestHistory {
    return this.#ports.store.ingestHistory(context.regionId)
  }

  #hasIngest(request: Request, afterTs: Ts): boolean {
    return ingestsIn(this.#historyOf(request), request).some(one => !isDestruction(one) && one.ingestedTs > afterTs)
  }

  #whenLogged(request: Request, loggedTs: Ts, fail: Done<DestructionOutcome>, then: () => void): void {
    const { env, store } = this.#ports
    const search = (read: ReadPage, span: KeyRange, ifFound: DestructionOutcome, onNone: () => void): void =>
      store.read(request.context, singleKey(request.start), viewed => {
        if (!viewed.ok) return fail(err(viewed.error))
        const end = endWithin(span.end, viewed.value.region)
        if (!isBeforeEnd(span.start, end)) return onNone()
        read(viewed.value, { start: span.start, end }, page => {
          if (!page.ok) return fail(page)
          const { isFound, resume } = page.value
          if (isFound) fail(ok(ifFound))
          else if (resume === undefined) onNone()
          else env.defer(() => search(read, { start: resume, end: span.end }, ifFound, onNone))
        })
      })
    const history = this.#historyOf(request)
    const unlogged = destructionsAfter(history, loggedTs).filter(one => overlaps(one, request))
    const searchSurvivors = (from: Uint8Array): void => {
      const next = unlogged.find(({ end }) => compareBytes(from, end) < 0)
      const span = next && intersection(next, { start: from, end: request.end })
      if (next === undefined || span === undefined) then()
      else search(versionPage(tsZero), span, 'backlogged', () => searchSurvivors(next.end))
    }
    if (this.#hasIngest(request, loggedTs)) return fail(ok('unlogged'))
    if (!mayAddDestruction(history, loggedTs)) return fail(ok('backlogged'))
    search(lockPage, request, 'unlogged', () =>
      search(versionPage(loggedTs), request, 'unlogged', () => searchSurvivors(request.start)),
    )
  }
}
