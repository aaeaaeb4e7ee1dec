/** KvReplay: writes the versions of a backup's log through Raft, in any order. See docs/design/replay.md. */
import { compareBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import { wholeRegion, type RequestRange } from '../../common/keys/request-range.js'
import { notPausedReason, pauseEndedReason } from '../../meta/files/gc-pause.js'
import { isCommitKind } from '../../meta/files/replayed-rows.js'
import { limits } from '../../common/flow/limits.js'
import type { RegionId, Term, Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { err, ok, type Result } from '../../common/result.js'
import { Cf } from '../../engine/api.js'
import { engineKeyOfVersion } from '../../mvcc/keys.js'
import type { RegionStore } from '../../store/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { RequestContext } from '../../wire/messages.js'
import type { RegionBar } from '../range-deletes.js'
import type { IngestGuards } from './ingest-files.js'
import { erasePointers, type Erasure } from './last-changes.js'
import { PausedRegions, type PausedRegionsPorts } from './paused-regions.js'
import { checkReplayed, deletesOf, mayRevive, replayRecords, type Replayed } from './replay-records.js'

type Done = (result: Result<unknown, ServerError>) => void

export interface ReplayPorts extends IngestGuards, PausedRegionsPorts {
  readonly store: RegionStore & PausedRegionsPorts['store']
  /** Moves PD's timestamps above `ts`. @param done  gets PD's reason if it refuses */
  readonly advanceTso: (ts: Ts, done: (refusal: string | undefined) => void) => void
}

/** The size of the requests that a store holds at a time. One request is always admitted. */
const heldBytesMax = 64 << 20

const busy = (reason: string): Result<never, ServerError> => err({ kind: 'ServerIsBusy', reason, backoffMs: 50 })
const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })
const disturbed = busy('a range of rows is being deleted or ingested')

export function replayHandler(ports: ReplayPorts): RpcHandler<'KvReplay'> {
  const replays = new Replays(ports)
  let heldBytes = 0
  return ({ context, rows, isRangeUnused, isResumable }, respond) => {
    const done: Done = result => {
      // A replay may be repeated, so an unknown outcome only calls for a retry.
      respond(result.ok ? ok({}) : result.error.kind === 'Undetermined' ? busy(result.error.reason) : result)
    }
    if (rows.length === 0) return replays.whilePaused(context, wholeRegion, done, () => respond(ok({})))
    const bytes = rows.bytes.length
    if (heldBytes > 0 && heldBytes + bytes > heldBytesMax) return respond(busy('too many rows are being restored'))
    const replayed = checkReplayed(rows)
    if ('kind' in replayed) return respond(err(replayed))
    heldBytes += bytes
    let hasEnded = false
    replays.run({ context, replayed, isRangeUnused, isResumable }, result => {
      if (hasEnded) return
      hasEnded = true
      heldBytes -= bytes
      done(result)
    })
  }
}

interface Replay {
  readonly context: RequestContext
  readonly replayed: Replayed
  readonly isRangeUnused: boolean
  readonly isResumable: boolean
}

/** A replay that has found the GC pause. */
type PausedReplay = Replay & { readonly pauseTs: Ts }

class Replays {
  readonly #ports: ReplayPorts
  /** For each region whose transactions a replay has stopped, the replays that wait to do so. */
  readonly #queues = new Map<RegionId, (() => void)[]>()
  readonly #paused: PausedRegions

  constructor(ports: ReplayPorts) {
    this.#ports = ports
    this.#paused = new PausedRegions(ports)
    ports.store.observe(this.#paused)
  }

  /** Continues if this store leads the region, and PD has the GC pause. */
  whilePaused(context: RequestContext, range: RequestRange, fail: Done, then: (pauseTs: Ts) => void): void {
    const { store, gcPauseTs } = this.#ports
    store.read(context, range, viewed => {
      if (!viewed.ok) return fail(viewed)
      gcPauseTs(pauseTs => {
        if (pauseTs === undefined) fail(busy('PD does not respond'))
        else if (pauseTs === tsZero)
          fail(err({ kind: 'InvalidArgument', reason: notPausedReason, code: 'GcNotPaused' }))
        else then(pauseTs)
      })
    })
  }

  run(request: Replay, done: Done): void {
    const { context, replayed, isRangeUnused, isResumable } = request
    this.whilePaused(context, replayed.span, done, pauseTs => {
      const replay = { ...request, pauseTs }
      this.#passTs(replayed.newestTs, done, () => {
        const deletes = isResumable ? deletesOf(replayed, pauseTs) : undefined
        const records = replayRecords(replayed, { pauseTs, deletes })
        const [{ regionId }, limitBytes] = [context, limits.entryBytesMax]
        if (records.length > limitBytes)
          return done(err({ kind: 'RaftEntryTooLarge', regionId, entryBytes: records.length, limitBytes }))
        if (!isRangeUnused) return this.#writeAlone(replay, records, done)
        this.#record(replay, done, (term, ended) => this.#propose(replay, records, term, ended))
      })
    })
  }

  #propose(
    { context, replayed, isResumable, pauseTs }: PausedReplay,
    records: Uint8Array,
    term: Term,
    done: Done,
  ): void {
    const { store } = this.#ports
    if (isResumable && mayRevive(replayed, pauseTs, store.ingestHistory(context.regionId)))
      return done(invalid(pauseEndedReason))
    store.write(context, replayed.span, records, done, { term, onSettled: this.#paused.watch })
  }

  /** Continues once PD has issued a timestamp. The source's clock may be ahead, so it moves PD's if necessary. */
  #passTs(ts: Ts, fail: Done, then: () => void): void {
    this.#ports.checkTs(ts, checked => {
      if (checked.ok) return then()
      if (checked.error.kind !== 'InvalidArgument') return fail(checked)
      this.#ports.advanceTso(ts, refusal => {
        fail(refusal === undefined ? busy("PD's timestamps are being moved past the log's") : invalid(refusal))
      })
    })
  }

  /** Runs `write` once the region's ingest history has the range, so that no change stream misses the versions unawares. */
  #record({ context, replayed }: Replay, done: Done, write: (term: Term, ended: Done) => void): void {
    const { rows, span, oldestTs } = replayed
    this.#ports.record({
      context,
      range: span,
      oldestTs,
      findsGaps: true,
      hasKey: (matches, then) => then(ok(rows.some(({ key }) => matches(engineKeyOfVersion(key))))),
      refuse: done,
      write: (term, ended) => write(term, result => ended(() => done(result))),
    })
  }

  /** Stops the region's transactional commands, erases the last-change pointers of the keys, and writes the records. */
  #writeAlone(replay: PausedReplay, records: Uint8Array, done: Done): void {
    const { context, replayed } = replay
    this.#inTurn(context.regionId, leave => {
      const bar = this.#ports.bar(context.regionId, replayed.span)
      let isLifted = false
      const lifting =
        (then: Done): Done =>
        result => {
          if (!isLifted) {
            isLifted = true
            bar?.lift()
            leave()
          }
          then(result)
        }
      if (bar === undefined) return lifting(done)(disturbed)
      // Once the write that opens the range is visible, so are all commands that were proposed before it.
      this.#record(replay, lifting(done), (term, ended) =>
        this.#eraseAndWrite(replay, records, { term, bar }, lifting(ended)),
      )
    })
  }

  #inTurn(regionId: RegionId, run: (leave: () => void) => void): void {
    const leave = (): void => {
      const next = this.#queues.get(regionId)!.shift()
      if (next === undefined) this.#queues.delete(regionId)
      // Deferred, so that a long queue of replays that fail at once does not overflow the stack.
      else this.#ports.env.defer(next)
    }
    const queue = this.#queues.get(regionId)
    if (queue !== undefined) return void queue.push(() => run(leave))
    this.#queues.set(regionId, [])
    run(leave)
  }

  #eraseAndWrite(
    replay: PausedReplay,
    records: Uint8Array,
    { term, bar }: { readonly term: Term; readonly bar: RegionBar },
    done: Done,
  ): void {
    const { store } = this.#ports
    const { context } = replay
    const { rows, span, oldestTs } = replay.replayed
    const propose = (batch: Uint8Array, then: Done): void =>
      bar.isDisturbed() ? then(disturbed) : this.#propose(replay, batch, term, then)
    const keys = rows
      .filter(({ value }) => isCommitKind(value[0]!))
      .map(({ key }) => engineKeyOfVersion(key))
      .sort(compareBytes)
      .filter((key, at, all) => at === 0 || compareBytes(all[at - 1]!, key) !== 0)
    if (keys.length === 0) return propose(records, done)
    store.read(context, span, viewed => {
      if (!viewed.ok) return done(viewed)
      const pinned = viewed.value.pin({ range: span })
      if (!pinned.ok) return done(pinned)
      const reader = pinned.value
      const fail: Done = result => {
        reader.release()
        done(result)
      }
      const write: Erasure['write'] = (batch, then) => propose(batch, written => (written.ok ? then() : fail(written)))
      const erasure = { view: viewed.value, reader, keys, oldestTs, write, fail }
      erasePointers(erasure, Cf.Lock, () =>
        erasePointers(erasure, Cf.Write, () => {
          reader.release()
          propose(records, done)
        }),
      )
    })
  }
}
