import { assert } from '../../../common/assert.js'
import { ByteSlab, slabPieceBytesMax } from '../../../common/encoding/byte-slab.js'
import { concatBytes, emptyBytes } from '../../../common/encoding/bytes.js'
import type { Clock } from '../../../common/env.js'
import type { ServerError } from '../../../common/errors.js'
import type { LogIndex, Term } from '../../../common/ids.js'
import type { Epoch } from '../../../common/cluster/region.js'
import { Stage, type RequestTrace } from '../../../common/metrics/request-trace.js'
import { err, ok, type Result } from '../../../common/result.js'
import { knob, type KnobValues } from '../../../common/knobs.js'
import { Cf } from '../../../engine/api.js'
import { BatchWriter } from '../../../engine/batch-writer.js'
import { ApplyOp, recordsHeadroomBytes, type EntryPlace } from '../../api.js'
import type { Applied } from '../apply/applier.js'
import { storeLimits } from '../../config.js'
import type { QueuedWrite, WriteLedger } from './write-ledger.js'
import {
  EntryFlag,
  entryHeaderBytes,
  EntryKind,
  requestKind,
  writeEntryHeader,
  type RequestKind,
} from '../apply/entry.js'

assert(recordsHeadroomBytes === entryHeaderBytes, 'the room in front of records is for the header of an entry')

/** Receives an admin entry's outcome: applied, certainly not applied (StaleCommand), or unknown (Undetermined). */
export type AdminDone = (outcome: Result<Applied, ServerError>) => void

/** An entry that this leader proposed, with the requests that wait for its outcome. */
interface Proposal {
  readonly index: LogIndex
  readonly term: Term
  readonly proposedAtMs: number
  readonly writes: readonly QueuedWrite[]
  readonly admin: AdminDone | undefined
}

interface Pending extends Proposal {
  /** The stage that the traces of its writes have reached. */
  stage: Stage
  /** `onCommitted` has been called for its writes. */
  isCommitted: boolean
  /** The entry's requests have already got `Undetermined`. The real outcome only releases their resources. */
  hasResponded: boolean
}

/** The slab is small, because an idle region keeps its last entry, and so the slab, in the log's cache until the log is truncated. */
const slab = new ByteSlab(4 << 10)
const none: readonly Uint8Array[] = []
const stale: Result<never, ServerError> = err({ kind: 'StaleCommand' })
const noResults: Result<readonly Uint8Array[], ServerError> = ok(none)

/**
 * Packs the writes of one turn into one entry.
 * @param isShortLived  no follower lags, so the entry will soon leave the log's cache, and may share its memory with others
 */
export function encodeData(
  { writes, isConditional }: TakenEntry,
  epoch: Epoch,
  wallMs: number,
  isShortLived = false,
): Uint8Array {
  const header = {
    kind: EntryKind.Data,
    flags: isConditional ? EntryFlag.Conditional : 0,
    requests: writes.length,
    epoch,
    wallMs,
  }
  const data = isConditional ? withSections(writes) : plain(writes, isShortLived)
  writeEntryHeader(data, header)
  return data
}

function plain(writes: readonly QueuedWrite[], isShortLived: boolean): Uint8Array {
  let bytes = entryHeaderBytes
  for (const write of writes) bytes += write.records.length
  const only = writes.length === 1 && bytes > slabPieceBytesMax ? withHeadroom(writes[0]!.records) : undefined
  if (only !== undefined) return only
  const data = isShortLived ? slab.take(bytes) : new Uint8Array(bytes)
  let at = entryHeaderBytes
  for (const { records } of writes) {
    data.set(records, at)
    at += records.length
  }
  return data
}

/** If the records came from allocateRecords, which their offset reveals, returns their whole buffer including the headroom. */
function withHeadroom({ buffer, byteOffset, length }: Uint8Array): Uint8Array | undefined {
  const isOurs = byteOffset === recordsHeadroomBytes && buffer.byteLength === recordsHeadroomBytes + length
  return isOurs ? new Uint8Array(buffer, 0, buffer.byteLength) : undefined
}

function withSections(writes: readonly QueuedWrite[]): Uint8Array {
  const writer = new BatchWriter()
  writes.forEach(({ records }, ordinal) => {
    const value = new Uint8Array(4)
    new DataView(value.buffer).setUint32(0, ordinal, true)
    writer.add(ApplyOp.Section, Cf.Default, emptyBytes, value).append(records, 0)
  })
  return concatBytes(new Uint8Array(entryHeaderBytes), writer.finish())
}

export const entryKnobs = {
  /** An entry takes no more requests at this size. A single request may be larger (limits.entryBytesMax). */
  entryBytesAim: knob('store.entry.bytes', { usual: 1 << 20, least: 0 }),
  loneWriteBytesMin: knob('store.entry.lone-write-bytes', { usual: 16 << 10, least: 0 }),
  /** Requests per conditional entry. They read the engine at apply, and one entry should take only a few ms. */
  conditionalSectionsMax: knob('store.entry.conditional-requests', { usual: 1_024, least: 1 }),
  /** Bytes that one region proposes per turn, because they are copied to the log and to each follower. The rest waits. */
  proposeTurnBytes: knob('store.propose.turn-bytes', { usual: 256 << 10, least: 1 }),
  /** Committed bytes per region that Raft has handed out and that are not applied yet. */
  applyingBytesMax: knob('store.apply.region-bytes', { usual: 8 << 20, least: 1 }),
}
export type EntryLimits = KnobValues<typeof entryKnobs>

export interface TakenEntry {
  readonly writes: QueuedWrite[]
  readonly isConditional: boolean
}

/** Removes from the queue the leading writes that can share one entry. */
export function takeEntry(queue: QueuedWrite[], limits: EntryLimits): TakenEntry {
  const { entryBytesAim, loneWriteBytesMin, conditionalSectionsMax } = limits
  let bytes = 0
  let count = 0
  let has: RequestKind = 'plain'
  let countMax: number = storeLimits.entrySectionsMax
  while (count < queue.length && count < countMax) {
    const { records } = queue[count]!
    const { length } = records
    bytes += length
    // A large write gets an entry of its own, which avoids copying it.
    if (count > 0 && (bytes > entryBytesAim || length >= loneWriteBytesMin)) break
    const kind = requestKind(records)
    if (kind !== 'plain') {
      if (has !== 'plain' && kind !== has) break
      if (kind === 'conditional' && count >= conditionalSectionsMax) break
      if (kind === 'conditional') countMax = conditionalSectionsMax
      has = kind
    }
    count++
    if (length >= loneWriteBytesMin) break
  }
  return { writes: queue.splice(0, count), isConditional: has === 'conditional' }
}

/**
 * Tracks the entries that this peer proposed until they are applied. An entry is identified by index and term: if another
 * term's entry is applied at that index, the proposal will never be applied, and its requests fail.
 */
export class PendingProposals {
  #list: Pending[] = []
  /** The proposals of each entry that is applied, until the engine has written it. Oldest first. */
  readonly #invisible: Pending[][] = []
  #isWatched = false
  readonly #ledger: WriteLedger

  constructor(ledger: WriteLedger) {
    this.#ledger = ledger
  }

  get isEmpty(): boolean {
    return this.#list.length === 0
  }
  /** Whether any pending write may have an `onCommitted` callback. */
  get isWatched(): boolean {
    return this.#isWatched
  }

  /**
   * Inserts in index order. A re-elected leader may propose below its earlier proposals, which stay pending until their index
   * is applied, because another replica may still restore them.
   */
  add({ index, term, proposedAtMs, writes, admin }: Proposal): void {
    const pending: Pending = {
      index,
      term,
      proposedAtMs,
      writes,
      admin,
      stage: Stage.propose,
      isCommitted: false,
      hasResponded: false,
    }
    enter(pending, Stage.append, pending.proposedAtMs)
    if (!this.#isWatched) this.#isWatched = pending.writes.some(({ options }) => options.onCommitted !== undefined)
    let at = this.#list.length
    while (at > 0 && this.#list[at - 1]!.index > pending.index) at--
    if (at === this.#list.length) this.#list.push(pending)
    else this.#list.splice(at, 0, pending)
  }

  /** Reports that an entry is committed and certain to take effect. */
  committed({ index, term }: EntryPlace): void {
    const pending = this.#list.find(one => one.index === index && one.term === term)
    if (pending !== undefined) notifyCommitted(pending)
  }

  /** Advances the traces of the entries up to `index` to `stage`, unless they are past it. */
  reach(stage: Stage, index: LogIndex, clock: Pick<Clock, 'monotonicMs'>): void {
    let nowMs: number | undefined
    for (const pending of this.#list) {
      if (pending.index > index) break
      if (pending.stage < stage) enter(pending, stage, (nowMs ??= clock.monotonicMs()))
    }
  }

  /** The proposal time of the newest pending entry of `term` at or below `index`, for renewing the lease. */
  proposedAt(index: LogIndex, term: Term): number | undefined {
    let found: number | undefined
    for (const pending of this.#list) {
      if (pending.index > index) break
      if (pending.term === term) found = pending.proposedAtMs
    }
    return found
  }

  /**
   * Resolves the proposals up to an applied entry.
   * @param refusal  the error to return if the entry had no effect because the epoch changed
   * @returns a function to call when the entry is visible, or undefined if no request waits for it
   */
  applied(index: LogIndex, term: Term, applied: Applied, refusal: ServerError): (() => void) | undefined {
    let due = 0
    while (due < this.#list.length && this.#list[due]!.index <= index) due++
    if (due === 0) return undefined
    const done = this.#list.splice(0, due)
    if (this.#isWatched) {
      if (applied.kind === 'data')
        for (const one of done) if (one.index === index && one.term === term) notifyCommitted(one)
      this.#isWatched = this.#list.length > 0
    }
    this.#invisible.push(done)
    return () => {
      this.#invisible.shift()
      for (const pending of done) {
        this.#respond(pending, pending.index === index && pending.term === term ? applied : undefined, refusal)
      }
    }
  }

  #respond(pending: Pending, applied: Applied | undefined, refusal: ServerError): void {
    if (pending.hasResponded) return this.#settle(pending)
    pending.admin?.(applied === undefined ? stale : ok(applied))
    const { writes } = pending
    if (applied?.kind === 'data') {
      const { results } = applied
      for (let at = 0; at < writes.length; at++) {
        this.#ledger.end(writes[at]!, results === undefined ? noResults : ok(results[at] ?? none))
      }
      return
    }
    const result = applied?.kind === 'stale' ? err(refusal) : stale
    for (const write of writes) this.#ledger.end(write, result)
  }

  #settle({ writes }: Pending): void {
    for (const write of writes) this.#ledger.settle(write)
  }

  /** Fails all proposals with `Undetermined` when their outcome will never be known: after a Raft snapshot, removal or shutdown. */
  giveUp(reason: string, callbacks: (() => void)[]): void {
    this.#giveUp(this.#list, reason, callbacks)
  }

  #giveUp(list: Pending[], reason: string, callbacks: (() => void)[]): void {
    const error: ServerError = { kind: 'Undetermined', reason }
    for (const pending of list.splice(0)) {
      callbacks.push(() => {
        if (!pending.hasResponded) notifyUndetermined(pending, error)
        this.#settle(pending)
      })
    }
  }

  /** Fails old proposals with `Undetermined`. They may still be applied, so they are not settled yet. */
  timeOut(reason: string, callbacks: (() => void)[], proposedBeforeMs: number): void {
    const error: ServerError = { kind: 'Undetermined', reason }
    for (const pending of this.#list) {
      if (pending.hasResponded || pending.proposedAtMs >= proposedBeforeMs) continue
      pending.hasResponded = true
      callbacks.push(() => {
        notifyUndetermined(pending, error)
      })
    }
  }

  /**
   * Like `giveUp`, for old proposals that are applied but wait for a stalled engine. Only a former leader may call it, because it
   * releases their latches. If that peer leads again, it serves nothing until all earlier entries are visible.
   */
  giveUpInvisible(reason: string, callbacks: (() => void)[], proposedBeforeMs: number): void {
    for (const list of this.#invisible)
      if (list.every(pending => pending.proposedAtMs < proposedBeforeMs)) this.#giveUp(list, reason, callbacks)
  }

  /** Settles the timed-out proposals of terms that this peer no longer leads. Their outcome is up to the current leader. */
  forget(leadingTerm: Term | undefined): void {
    const isOver = (pending: Pending): boolean => pending.hasResponded && pending.term !== leadingTerm
    const over = this.#list.filter(isOver)
    if (over.length === 0) return
    this.#list = this.#list.filter(pending => !isOver(pending))
    for (const pending of over) this.#settle(pending)
  }
}

function enter(pending: Pending, stage: Stage, nowMs: number): void {
  pending.stage = stage
  const { writes } = pending
  let last: RequestTrace | undefined
  for (let at = 0; at < writes.length; at++) {
    // Adjacent writes often share a trace.
    const { trace } = writes[at]!
    if (trace !== last) trace?.enter(stage, nowMs)
    last = trace
  }
}

function notifyCommitted(pending: Pending): void {
  if (pending.isCommitted || pending.hasResponded) return
  pending.isCommitted = true
  for (const { options } of pending.writes) options.onCommitted?.({ index: pending.index, term: pending.term })
}

function notifyUndetermined({ writes, admin }: Pending, error: ServerError): void {
  for (const write of writes) write.done(err(error))
  admin?.(err(error))
}
