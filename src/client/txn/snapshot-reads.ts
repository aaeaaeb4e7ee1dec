import { compareBytes } from '../../common/encoding/bytes.js'
import { tsLogicalBits, type Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { rowHeaderBytes, type PackedRows, type Row } from '../../common/encoding/rows.js'
import { readU32 } from '../../common/encoding/u32.js'
import type { WallSample } from '../../pd/api.js'
import { engineKeyOf, wirePrefixBytes } from '../../rawkv/codec.js'
import type { RequestContext, Requests, Responses } from '../../wire/messages.js'
import type { ReadFrom } from '../arguments.js'
import type { BatchShape } from '../batch.js'
import { TimeoutError } from '../errors.js'
import type { Backoff } from '../flow/backoff.js'
import { explaining } from '../explain.js'
import { outcomeError, ownValue } from '../raw-scan.js'
import type { ReadOptions } from '../raw-client.js'
import type { CallSettings, ReadSource } from '../routing/region-call.js'
import type { Route } from '../routing/route.js'
import type { Place } from '../routing/route-finder.js'
import { wallTimeOf } from '../wall-time.js'
import type { Warnings } from '../warnings.js'
import type { AbsentKeys } from './absent-keys.js'
import type { Deadline, TxnCalls } from './calls.js'
import { lockOf } from './errors.js'
import { valueOnly, type Extras, type Found } from './get-options.js'
import type { LockResolver, Passes } from './lock-resolver.js'
import type { OwnWrite } from './own-writes.js'
import type { PlainReads } from './plain-reads.js'
import type { ReadSet } from './read-set.js'
import type { ScanHold, ScanOwner } from './scan-holds.js'
import { staleMsMin } from './stale-time.js'

export interface PageRange {
  /** The range's bounds, as engine keys. `end` is never empty. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly isReverse: boolean
  readonly keysOnly: boolean
  readonly pageRows: number
  /** Holds back GC for a scan that the program reads at its own pace. */
  readonly hold?: ScanHold | undefined
}

export interface SnapshotSource {
  /** `ts` is the start timestamp of a large transaction, whose flushed writes are read too. */
  readonly isOwn?: boolean
  /** `ts` was chosen without PD. */
  readonly isEstimated?: boolean
  readonly readFrom?: ReadFrom | undefined
}

/** What tables need from a transaction or a snapshot. */
export interface ReadAccess {
  readonly keyspace: number
  readonly warnings: Warnings
  /** Records the reads that `readSet` does not. Undefined in a snapshot, and with read committed. */
  readonly plainReads: PlainReads | undefined
  /** Undefined except in a serializable transaction. A read through `reads` must add what it depends on. */
  readonly readSet: ReadSet | undefined
  readonly isPessimistic: boolean
  /** Undefined in a snapshot. */
  readonly owner?: ScanOwner
  reads(options: ReadOptions): Promise<SnapshotReads>
  deadline(options: ReadOptions): Deadline
  /** What a transaction reads in a range of wire keys instead of the snapshot, in key order. */
  ownWrites(start: Uint8Array, end: Uint8Array): readonly OwnWrite[]
  bufferedBytes(): number
  /** Keeps a transaction from counting as idle while a page is fetched. */
  pages<T>(pages: AsyncGenerator<T, void>): AsyncIterable<T>
}

/** Reads at a transaction's commit timestamp, and throws to roll the transaction back. */
export interface CommitCheck {
  (reads: SnapshotReads, deadline: Deadline): Promise<void>
  /** The check passes if this wire key has not changed since `readTs`. A leader can verify that, so one phase stays possible. */
  readonly premise?: { readonly key: Uint8Array; readonly readTs: Ts }
}

const noTimeOfDay =
  "rows expire by the cluster's time of day, which PD has not sent: it has not heard from a second host, or is older than 0.9.0"

type ReadAt = Requests['KvGet']['at']

/** A get that waits to be sent together with others. */
export interface PendingGet {
  readonly key: Uint8Array
  readonly resolve: (found: Found | Promise<Found>) => void
  readonly reject: (error: unknown) => void
}

const withTs: Extras = { isExplained: false, withCommitTs: true }

export type Reads = Pick<SnapshotReads, 'get' | 'batchGet' | 'pages'>

interface Page {
  readonly rows: Row[]
  readonly resume: Uint8Array | undefined
  readonly route: Route
}

/** Reads the data committed at a timestamp, resolving the locks in the way. It takes wire keys. */
export class SnapshotReads implements Passes {
  readonly calls: TxnCalls
  readonly #resolver: LockResolver
  readonly ts: Ts
  resolved: readonly Ts[] = []
  committed: readonly Ts[] = []
  /** What a table has read ahead. `batchGet` requests none of these keys. */
  absent: AbsentKeys | undefined
  /** Gets the size of each response to `batchGet`, and throws to end the call. */
  onFetched: ((bytes: number) => void) | undefined

  readonly #own: readonly Ts[]
  readonly #readFrom: ReadFrom | undefined
  readonly #isEstimated: true | undefined
  /** PD's lead changes, so the sample from the snapshot's beginning is kept. */
  readonly #wallSample: WallSample | undefined
  #wallTimeMs: number | undefined

  constructor(calls: TxnCalls, resolver: LockResolver, ts: Ts, source: SnapshotSource = {}) {
    const { isOwn = false, isEstimated = false, readFrom } = source
    this.#isEstimated = isEstimated || undefined
    this.#own = isOwn ? [ts] : []
    this.#readFrom = readFrom
    this.calls = calls
    this.#resolver = resolver
    this.ts = ts
    this.#wallSample = calls.wallSample
  }

  /** The time of day of the snapshot, by which rows expire. Undefined while PD has not sent one. */
  get wallTimeMs(): number | undefined {
    const sample = this.#wallSample ?? this.calls.wallSample
    return (this.#wallTimeMs ??= sample && wallTimeOf(this.ts, sample, this.calls.nowMs))
  }

  /** Waits for `wallTimeMs`. This machine's clock cannot stand in, because it may be the one that has put PD's timestamps ahead. */
  async timeOfDay(deadline: Deadline): Promise<number> {
    for (let backoff: Backoff | undefined; this.wallTimeMs === undefined; backoff ??= this.calls.backoff()) {
      if (backoff !== undefined) await this.calls.pause(backoff.nextMs('pd'), deadline, noTimeOfDay)
      await this.calls.timestamp(deadline)
    }
    return this.wallTimeMs
  }

  /** The replica to read from. A client that has no timestamp from PD yet may be partitioned from it, so it also reads locally. */
  get #from(): ReadSource | undefined {
    if (this.#readFrom !== 'nearest') return this.#readFrom
    const { about, sampleAgeMs } = this.calls
    return sampleAgeMs === Infinity || Number((about - this.ts) >> tsLogicalBits) >= staleMsMin ? 'local' : 'nearest'
  }

  // Hot path: measure changes with bench txn.
  async get(key: Uint8Array, deadline: Deadline, { isExplained, withCommitTs }: Extras = valueOnly): Promise<Found> {
    for (let backoff: Backoff | undefined; ; backoff ??= this.calls.backoff()) {
      const response = await this.calls.ask(
        'KvGet',
        key,
        context => ({
          context: isExplained ? explaining(context) : context,
          at: this.readAt(withCommitTs),
          keys: [key],
        }),
        deadline,
        this.#from,
      )
      if (response.errors.length === 0) return foundIn(response, withCommitTs)
      const lock = withCommitTs ? lockOf(response.errors[0]!) : undefined
      // A lock has no commit timestamp, so such a read cannot go through the lock of a committed transaction.
      if (lock !== undefined && this.committed.includes(lock.lockVersion))
        await this.#resolver.clear([lock], deadline, backoff ?? this.calls.backoff())
      else await this.#resolver.pass(response.errors, this, deadline, backoff ?? this.calls.backoff())
    }
  }

  /**
   * Like a `get` with the commit timestamp for each key, in one request for each region. The gets may be of unrelated callers, so none
   * waits for another's region or lock, or fails with another's error: after any trouble, each goes on alone.
   */
  // Hot path: measure changes with bench api.
  getEach(gets: readonly PendingGet[], deadline: Deadline): void {
    const isSettled = new Array<boolean>(gets.length).fill(false)
    const settle = (at: number, found?: Found): void => {
      isSettled[at] = true
      gets[at]!.resolve(found ?? this.get(gets[at]!.key, deadline, withTs))
    }
    if (gets.length === 1) return settle(0)
    const keys = gets.map(({ key }) => key)
    const values = new Array<Uint8Array | undefined>(keys.length)
    const shape: BatchShape<'KvGet'> = {
      name: 'KvGet',
      keys,
      valueBytes: noBytes,
      request: (context, part) => ({ context, at: this.readAt(true), keys: part.map(at => keys[at]!) }),
      take: (part, { errors, rows, commitTs, keysRead }) => {
        if (errors.length > 0) {
          for (const at of part) settle(at)
          return part.length
        }
        fill(values, keys, part, rows)
        let row = 0
        for (const at of part.slice(0, keysRead)) {
          const value = values[at]
          values[at] = undefined
          settle(at, { value, waterfall: undefined, commitTs: value && commitTs[row++] })
        }
        return keysRead
      },
      onUnrouted: settle,
    }
    this.calls.batch(shape, deadline, this.#from).catch((error: unknown) => {
      for (const [at, { reject }] of gets.entries()) {
        if (isSettled[at]) continue
        if (error instanceof TimeoutError) reject(error)
        else settle(at)
      }
    })
  }

  /** Reads from the leaders at a new timestamp. */
  async renewed(deadline: Deadline): Promise<SnapshotReads> {
    return new SnapshotReads(this.calls, this.#resolver, await this.calls.timestamp(deadline))
  }

  /** @returns the values in the order of `keys`, with undefined for each missing key */
  async batchGet(keys: readonly Uint8Array[], deadline: Deadline): Promise<(Uint8Array | undefined)[]> {
    const { absent } = this
    if (absent === undefined) return await this.#batchGet(keys, deadline)
    const isUnknown = keys.map(key => !absent.has(key))
    const unknown = keys.filter((_, at) => isUnknown[at])
    const values = (unknown.length === 0 ? [] : await this.#batchGet(unknown, deadline)).values()
    return isUnknown.map(isRead => (isRead ? values.next().value : undefined))
  }

  async #batchGet(
    keys: readonly Uint8Array[],
    deadline: Deadline,
    backoff?: Backoff,
  ): Promise<(Uint8Array | undefined)[]> {
    const values = new Array<Uint8Array | undefined>(keys.length).fill(undefined)
    const errors: KeyError[] = []
    const blocked: number[] = []
    await this.calls.batch(
      {
        name: 'KvGet',
        keys,
        valueBytes: noBytes,
        request: (context, part) => ({ context, at: this.readAt(), keys: part.map(at => keys[at]!) }),
        take: (part, response) => {
          if (response.errors.length === 0) {
            this.onFetched?.(response.rows.bytes.length)
            fill(values, keys, part, response.rows)
            return response.keysRead
          }
          errors.push(...response.errors)
          blocked.push(...part)
          return part.length
        },
      },
      deadline,
      this.#from,
    )
    if (errors.length === 0) return values
    await this.#resolver.pass(errors, this, deadline, (backoff ??= this.calls.backoff()))
    const again = await this.#batchGet(
      blocked.map(at => keys[at]!),
      deadline,
      backoff,
    )
    for (const [position, at] of blocked.entries()) values[at] = again[position]
    return values
  }

  /** Rows of a range, page by page; keys without their prefix. No page is empty. @param first  if it has been read already */
  async *pages(range: PageRange, deadline: () => Deadline, first?: Page): AsyncGenerator<Row[], void, undefined> {
    let { start, end } = range
    range.hold?.begin(this)
    for (let page = first; compareBytes(start, end) < 0; page = undefined) {
      const { rows, resume, route } = page ?? (await this.#page({ ...range, start, end }, deadline()))
      range.hold?.touch()
      const { startKey, endKey } = route.region
      if (range.isReverse) end = resume ?? (compareBytes(startKey, start) > 0 ? startKey : start)
      else start = resume ?? (endKey.length > 0 && compareBytes(endKey, end) < 0 ? endKey : end)
      if (rows.length > 0) yield rows
    }
  }

  async #page(range: PageRange, deadline: Deadline): Promise<Page> {
    for (const backoff = this.calls.backoff(); ;) {
      const outcome = await this.calls.router.call(
        'KvScan',
        placeOf(range),
        (context, route) => scanRequest(context, route, this.readAt(), range),
        this.calls.reading(deadline, this.#from),
      )
      if (outcome.kind !== 'done') throw outcomeError(outcome)
      const { errors } = outcome.value
      if (errors.length === 0) return pageOf(outcome.value, outcome.route)
      await this.#resolver.pass(errors, this, deadline, backoff)
    }
  }

  /** The settings of a read that another module sends. */
  reading(deadline: Deadline): CallSettings {
    return this.calls.reading(deadline, this.#from)
  }

  /** Resolves the locks that blocked a read sent by another module. Resend the read afterwards, with a new `readAt`. */
  pass(errors: readonly KeyError[], deadline: Deadline, backoff: Backoff): Promise<void> {
    return this.#resolver.pass(errors, this, deadline, backoff)
  }

  readAt(needCommitTs = false): ReadAt {
    const committedLocks = this.#own.length === 0 ? this.committed : [...this.#own, ...this.committed]
    return {
      ts: this.ts,
      isolation: 'SI',
      resolvedLocks: this.resolved,
      committedLocks,
      isReplicaRead: false,
      needCommitTs,
      isEstimated: this.#isEstimated,
      isIssued: this.calls.hasReceived(this.ts),
      checksDestructions: true,
    }
  }
}

const noBytes = (): number => 0

export function foundIn({ rows, waterfall, commitTs }: Responses['KvGet'], withCommitTs: boolean): Found {
  const value = rows.length === 0 ? undefined : ownValue(rows.unpack()[0]!.value)
  if (!withCommitTs || value === undefined) return { value, waterfall }
  return { value, waterfall, commitTs: commitTs[0]! }
}

/** The values of the first keys, as many as the response covers. */
export function valuesIn(
  { rows, keysRead }: Responses['KvGet'],
  keys: readonly Uint8Array[],
): (Uint8Array | undefined)[] {
  const values = new Array<Uint8Array | undefined>(keysRead).fill(undefined)
  fill(values, keys, [...values.keys()], rows)
  return values
}

export const placeOf = ({ start, end, isReverse }: PageRange): Place => ({
  key: isReverse ? end : start,
  isBefore: isReverse,
})

export function scanRequest(
  context: RequestContext,
  { region }: Route,
  at: ReadAt,
  range: PageRange,
): Requests['KvScan'] {
  const { end, isReverse, keysOnly, pageRows: rowsMax } = range
  const start = isReverse && compareBytes(region.startKey, range.start) > 0 ? region.startKey : range.start
  return { context, at, start, end, isReverse, rowsMax, keysOnly, sampleStep: 0 }
}

export const pageOf = ({ rows, resume }: Responses['KvScan'], route: Route): Page => ({
  rows: rows.unpack(wirePrefixBytes),
  resume,
  route,
})

/** Matches rows to keys. The rows are in request order, without the absent keys. */
function fill(
  values: (Uint8Array | undefined)[],
  keys: readonly Uint8Array[],
  requested: readonly number[],
  { bytes }: PackedRows,
): void {
  const { buffer, byteOffset } = bytes
  let row = 0
  for (const at of requested) {
    if (row === bytes.length) return
    const key = keys[at]!
    const keyAt = row + rowHeaderBytes
    if (readU32(bytes, row) !== key.length || !isAt(bytes, keyAt, key)) continue
    const valueBytes = readU32(bytes, row + 4)
    values[at] = new Uint8Array(buffer, byteOffset + keyAt + key.length, valueBytes)
    row = keyAt + key.length + valueBytes
  }
}

function isAt(bytes: Uint8Array, at: number, key: Uint8Array): boolean {
  for (let i = 0; i < key.length; i++) if (bytes[at + i] !== key[i]) return false
  return true
}

export const pageRange = (
  { start, end }: { readonly start: Uint8Array; readonly end: Uint8Array },
  isReverse: boolean,
  keysOnly: boolean,
  pageRows: number,
  hold?: ScanHold,
): PageRange => ({ start: engineKeyOf(start), end: engineKeyOf(end), isReverse, keysOnly, pageRows, hold })
