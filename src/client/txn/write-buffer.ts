import { compareBytes, emptyBytes, textKey } from '../../common/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { Row } from '../../common/rows.js'
import type { Requests } from '../../wire/messages.js'
import { LimitExceededError } from '../errors.js'
import { KeyExistsError, userKey } from './errors.js'

export type Mutation = Requests['KvPrewrite']['mutations'][number]

/** What a transaction knows of a key: what it will write there, and what its lock has shown. */
export interface Entry {
  readonly key: Uint8Array
  /** undefined: only locked, or only looked at */
  readonly op: Mutation['op'] | undefined
  /** `value` is what the transaction reads here, undefined: absent. Else the snapshot says. */
  readonly isKnown: boolean
  readonly value: Uint8Array | undefined
  /** Of its pessimistic lock. */
  readonly forUpdateTs: Ts | undefined
}

/** Of one transaction, in this process and on the wire. */
export const txnBytesMax = 256 << 20
/** A record has more than its key and value. */
const entryOverheadBytes = 64

/** The transaction's own writes, over which the snapshot is read. */
export class WriteBuffer {
  readonly #entries = new Map<string, Entry>()
  #sorted: readonly Entry[] | undefined
  #bytes = 0

  get(key: Uint8Array): Entry | undefined { return this.isEmpty ? undefined : this.#entries.get(textKey(key)) }
  /** In the order in which they came. */
  all(): Entry[] { return [...this.#entries.values()] }
  get isEmpty(): boolean { return this.#entries.size === 0 }
  get bytes(): number { return this.#bytes }

  put(key: Uint8Array, value: Uint8Array): void {
    const before = this.get(key)
    const isInsert = before?.op === 'Insert' || before?.op === 'CheckNotExists'
    this.#write(key, isInsert ? 'Insert' : 'Put', value, before)
  }

  /** @throws KeyExistsError when that is known already; else the commit says so */
  insert(key: Uint8Array, value: Uint8Array): void {
    const before = this.get(key)
    if (before?.isKnown && before.value !== undefined) throw new KeyExistsError(userKey(key))
    const isAbsent = before?.isKnown === true && before.op !== 'CheckNotExists'
    this.#write(key, isAbsent ? 'Put' : 'Insert', value, before)
  }

  delete(key: Uint8Array): void {
    const before = this.get(key)
    const isInsert = before?.op === 'Insert' || before?.op === 'CheckNotExists'
    this.#write(key, isInsert ? 'CheckNotExists' : 'Del', undefined, before)
  }

  /** An optimistic lock: the commit fails if the key has changed. */
  guard(key: Uint8Array): void {
    const before = this.get(key)
    if (before?.op === undefined) this.#set({ key, op: 'Lock', isKnown: false, value: undefined, forUpdateTs: undefined }, before)
  }

  /** A pessimistic lock, and what is under it. Own writes stay above. */
  locked(key: Uint8Array, value: Uint8Array | undefined, forUpdateTs: Ts): void {
    const before = this.get(key)
    if (before?.op === undefined) this.#set({ key, op: undefined, isKnown: true, value, forUpdateTs }, before)
    else this.#set({ ...before, forUpdateTs }, before)
  }

  #write(key: Uint8Array, op: Mutation['op'], value: Uint8Array | undefined, before: Entry | undefined): void {
    this.#set({ key, op, isKnown: true, value, forUpdateTs: before?.forUpdateTs }, before)
  }

  #set(entry: Entry, before: Entry | undefined): void {
    const bytesOf = ({ key, value }: Entry): number => key.length + (value?.length ?? 0) + entryOverheadBytes
    const bytes = this.#bytes + bytesOf(entry) - (before === undefined ? 0 : bytesOf(before))
    if (bytes > txnBytesMax) throw new LimitExceededError('txnBytesMax', bytes, txnBytesMax, userKey(entry.key))
    this.#bytes = bytes
    this.#entries.set(textKey(entry.key), entry)
    this.#sorted = undefined
  }

  /** Of [start, end), wire keys: what a scan has to show instead of the snapshot, in its order. */
  known(start: Uint8Array, end: Uint8Array, isReverse: boolean): Entry[] {
    this.#sorted ??= [...this.#entries].sort(([left], [right]) => left < right ? -1 : 1).map(([, entry]) => entry)
    const found = this.#sorted.filter(({ key, isKnown }) => isKnown && compareBytes(key, start) >= 0 && compareBytes(key, end) < 0)
    return isReverse ? found.reverse() : found
  }
}

/** Pages of a snapshot with what the transaction knows laid over them. `known` is in the order of the scan. */
export async function* overlaid(
  pages: AsyncIterable<Row[]>, known: readonly Entry[],
  { isReverse, keysOnly }: { readonly isReverse: boolean; readonly keysOnly: boolean },
): AsyncGenerator<Row[], void, undefined> {
  const own = known.map(({ key, value }) => ({ key: userKey(key), value: keysOnly && value !== undefined ? emptyBytes : value }))
  let next = 0
  const isBefore = (left: Uint8Array, right: Uint8Array): boolean => (isReverse ? compareBytes(right, left) : compareBytes(left, right)) < 0
  for await (const rows of pages) {
    const merged: Row[] = []
    for (const row of rows) {
      while (next < own.length && isBefore(own[next]!.key, row.key)) show(own[next++]!, merged)
      if (next < own.length && compareBytes(own[next]!.key, row.key) === 0) show(own[next++]!, merged)
      else merged.push(row)
    }
    if (merged.length > 0) yield merged
  }
  const rest: Row[] = []
  for (; next < own.length; next++) show(own[next]!, rest)
  if (rest.length > 0) yield rest
}

function show({ key, value }: { readonly key: Uint8Array; readonly value: Uint8Array | undefined }, rows: Row[]): void {
  if (value !== undefined) rows.push({ key, value })
}

