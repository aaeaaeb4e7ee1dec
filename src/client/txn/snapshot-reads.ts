import { compareBytes } from '../../common/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/key-error.js'
import { rowHeaderBytes } from '../../common/rows.js'
import type { PackedRows, Row } from '../../common/rows.js'
import { readU32 } from '../../common/u32.js'
import { engineKeyOf, wirePrefixBytes } from '../../rawkv/codec.js'
import type { Requests } from '../../wire/messages.js'
import type { ReadFrom } from '../arguments.js'
import type { Backoff } from '../backoff.js'
import { explaining } from '../explain.js'
import type { Explained } from '../explain.js'
import { outcomeError, ownValue } from '../raw-scan.js'
import type { ReadOptions } from '../raw-client.js'
import type { CallSettings } from '../region-call.js'
import type { Route } from '../region-cache.js'
import type { Deadline, TxnCalls } from './calls.js'
import type { LockResolver, Passes } from './lock-resolver.js'
import type { OwnWrite } from './own-writes.js'

export interface PageRange {
  /** Engine keys; `end` is never empty. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly isReverse: boolean
  readonly keysOnly: boolean
  readonly pageRows: number
}

export interface SnapshotSource {
  /** `ts` is the start timestamp of a large transaction, whose flushed writes are read too. */
  readonly isOwn?: boolean
  readonly readFrom?: ReadFrom | undefined
}

/** What tables need from a transaction or a snapshot. */
export interface ReadAccess {
  readonly keyspace: number
  reads(options: ReadOptions): Promise<SnapshotReads>
  deadline(options: ReadOptions): Deadline
  /** What a transaction reads in a range of wire keys instead of the snapshot, in key order. */
  ownWrites(start: Uint8Array, end: Uint8Array): readonly OwnWrite[]
  bufferedBytes(): number
  /** Keeps a transaction from counting as idle while a page is fetched. */
  pages<T>(pages: AsyncGenerator<T, void>): AsyncIterable<T>
}

type ReadAt = Requests['KvGet']['at']

/** Reads the data committed at a timestamp, resolving the locks in the way. It takes wire keys. */
export class SnapshotReads implements Passes {
  readonly calls: TxnCalls
  readonly #resolver: LockResolver
  readonly ts: Ts
  resolved: readonly Ts[] = []
  committed: readonly Ts[] = []

  readonly #own: readonly Ts[]
  readonly #from: ReadFrom | undefined

  constructor(calls: TxnCalls, resolver: LockResolver, ts: Ts, { isOwn = false, readFrom }: SnapshotSource = {}) {
    this.#own = isOwn ? [ts] : []
    this.#from = readFrom
    this.calls = calls
    this.#resolver = resolver
    this.ts = ts
  }

  // hot path: bench txn
  async get(key: Uint8Array, deadline: Deadline, isExplained = false): Promise<Explained<Uint8Array | undefined>> {
    for (let backoff: Backoff | undefined; ; backoff ??= this.calls.backoff()) {
      const { errors, rows, waterfall } = await this.calls.ask('KvGet', key,
        context => ({ context: isExplained ? explaining(context) : context, at: this.readAt(), keys: [key] }), deadline, this.#from)
      if (errors.length === 0) return { value: rows.length === 0 ? undefined : ownValue(rows.unpack()[0]!.value), waterfall }
      await this.#resolver.pass(errors, this, deadline, backoff ?? this.calls.backoff())
    }
  }

  /** @returns the values in the order of `keys`, with undefined for each missing key */
  async batchGet(keys: readonly Uint8Array[], deadline: Deadline, backoff?: Backoff): Promise<(Uint8Array | undefined)[]> {
    const values = new Array<Uint8Array | undefined>(keys.length).fill(undefined)
    const errors: KeyError[] = []
    const blocked: number[] = []
    await this.calls.batch({
      name: 'KvGet', keys, valueBytes: noBytes,
      request: (context, part) => ({ context, at: this.readAt(), keys: part.map(at => keys[at]!) }),
      take: (part, answer) => {
        if (answer.errors.length === 0) {
          fill(values, keys, part, answer.rows)
          return answer.keysRead
        }
        errors.push(...answer.errors)
        blocked.push(...part)
        return part.length
      },
    }, deadline, this.#from)
    if (errors.length === 0) return values
    await this.#resolver.pass(errors, this, deadline, backoff ??= this.calls.backoff())
    const again = await this.batchGet(blocked.map(at => keys[at]!), deadline, backoff)
    for (const [position, at] of blocked.entries()) values[at] = again[position]
    return values
  }

  /** Rows of a range, page by page; keys without their prefix. No page is empty. */
  async* pages(range: PageRange, deadline: () => Deadline): AsyncGenerator<Row[], void, undefined> {
    let { start, end } = range
    while (compareBytes(start, end) < 0) {
      const { rows, resume, route } = await this.#page({ ...range, start, end }, deadline())
      const { startKey, endKey } = route.region
      if (range.isReverse) end = resume ?? (compareBytes(startKey, start) > 0 ? startKey : start)
      else start = resume ?? (endKey.length > 0 && compareBytes(endKey, end) < 0 ? endKey : end)
      if (rows.length > 0) yield rows
    }
  }

  async #page(
    { start, end, isReverse, keysOnly, pageRows }: PageRange, deadline: Deadline,
  ): Promise<{ readonly rows: Row[]; readonly resume: Uint8Array | undefined; readonly route: Route }> {
    const place = { key: isReverse ? end : start, isBefore: isReverse }
    const startIn = ({ region }: Route): Uint8Array => isReverse && compareBytes(region.startKey, start) > 0 ? region.startKey : start
    for (const backoff = this.calls.backoff(); ;) {
      const outcome = await this.calls.router.call('KvScan', place, (context, route) => ({
        context, at: this.readAt(), start: startIn(route), end, isReverse, rowsMax: pageRows, keysOnly, sampleStep: 0,
      }), this.calls.reading(deadline, this.#from))
      if (outcome.kind !== 'done') throw outcomeError(outcome)
      const { errors, rows, resume } = outcome.value
      if (errors.length === 0) return { rows: rows.unpack(wirePrefixBytes), resume, route: outcome.route }
      await this.#resolver.pass(errors, this, deadline, backoff)
    }
  }

  /** The settings of a read that another module sends. */
  reading(deadline: Deadline): CallSettings { return this.calls.reading(deadline, this.#from) }

  /** Handles the locks that such a read met. Send it again afterwards, with a new `readAt`. */
  pass(errors: readonly KeyError[], deadline: Deadline, backoff: Backoff): Promise<void> {
    return this.#resolver.pass(errors, this, deadline, backoff)
  }

  readAt(): ReadAt {
    const committedLocks = this.#own.length === 0 ? this.committed : [...this.#own, ...this.committed]
    return {
      ts: this.ts, isolation: 'SI', resolvedLocks: this.resolved, committedLocks, isReplicaRead: false, needCommitTs: false,
    }
  }
}

const noBytes = (): number => 0

/** Matches rows to keys. The rows are in request order, without the absent keys. */
function fill(values: (Uint8Array | undefined)[], keys: readonly Uint8Array[], asked: readonly number[], { bytes }: PackedRows): void {
  const { buffer, byteOffset } = bytes
  let row = 0
  for (const at of asked) {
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
  { start, end }: { readonly start: Uint8Array; readonly end: Uint8Array }, isReverse: boolean, keysOnly: boolean, pageRows: number,
): PageRange => ({ start: engineKeyOf(start), end: engineKeyOf(end), isReverse, keysOnly, pageRows })
