import { assert } from '../../common/assert.js'
import { compareBytes, copyBytes, emptyBytes, textKey } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import type { Requests } from '../../wire/messages.js'
import { LimitExceededError } from '../errors.js'
import { KeyExistsError, userKey } from './errors.js'
import { withRun, type Run } from './own-writes.js'
import { ScanStarts } from './scan-starts.js'

export type Mutation = Requests['KvPrewrite']['mutations'][number]

/** A transaction's state for one key: its pending write, and what its lock returned. */
export interface Entry {
  readonly key: Uint8Array
  /** Undefined if the key only has a pessimistic lock. */
  readonly op: Mutation['op'] | undefined
  /** True if the transaction reads `value` here (undefined for absent). Otherwise it reads the snapshot. */
  readonly isKnown: boolean
  readonly value: Uint8Array | undefined
  /** Set if the key has a pessimistic lock. */
  readonly forUpdateTs: Ts | undefined
  /** The key had a committed value when the pessimistic lock was taken. */
  readonly existed: boolean
  /** The transaction relies on the key's committed state: it guards the key, or a lock returned its value or checked its absence. */
  readonly isReliedOn: boolean
}

/** A pessimistic lock that a store has granted. */
export interface TakenLock {
  readonly key: Uint8Array
  readonly forUpdateTs: Ts
  readonly existed: boolean
  /** The value was requested with the lock. */
  readonly isKnown: boolean
  readonly value: Uint8Array | undefined
}

/** The write of a wire key that the transaction has not read. */
export interface BlindWrite {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** The commit fails with KeyExistsError if the key exists. */
  readonly isInsert: boolean
}

/** The size limit of one transaction, both in memory and on the wire. */
export const txnBytesMax = 256 << 20
/** The approximate overhead of a record beyond its key and value. */
export const entryOverheadBytes = 64

/** A transaction's buffered writes and locks, which reads see on top of the snapshot. */
export class WriteBuffer {
  readonly #entries = new Map<string, Entry>()
  /** The sorted index for scans. The first scan builds it. */
  #runs: readonly Run[] | undefined
  /** Entries that were set since the index was last updated. */
  readonly #unindexed = new Map<string, Entry>()
  #scanStarts: ScanStarts | undefined
  #bytes = 0
  #loaded: readonly Entry[] | undefined

  get isLoaded(): boolean {
    return this.#loaded !== undefined
  }
  get scanStarts(): ScanStarts {
    return (this.#scanStarts ??= new ScanStarts())
  }
  get(key: Uint8Array): Entry | undefined {
    assert(!this.isLoaded, 'a transaction neither reads nor writes after a load')
    return this.isEmpty ? undefined : this.#entries.get(textKey(key))
  }
  /** All entries, in insertion order. */
  all(): Entry[] {
    return [...(this.#loaded ?? this.#entries.values())]
  }
  /** The keys that the commit writes or guards, or those with a pessimistic lock. */
  keysWith(field: 'op' | 'forUpdateTs'): Uint8Array[] {
    return this.all().flatMap(entry => (entry[field] === undefined ? [] : [entry.key]))
  }
  /** The latest for-update timestamp of its pessimistic locks; 0 if it has none. */
  latestLockTs(): Ts {
    return this.all().reduce((latest, { forUpdateTs = tsZero }) => laterTs(latest, forUpdateTs), tsZero)
  }
  get isEmpty(): boolean {
    return this.#entries.size === 0 && !this.isLoaded
  }
  get bytes(): number {
    return this.#bytes
  }

  put(key: Uint8Array, value: Uint8Array): void {
    const before = this.get(key)
    this.#write(key, requiresAbsence(before) ? 'Insert' : 'Put', value, before)
  }

  /** @throws KeyExistsError if the key is already known to exist; otherwise the commit reports it */
  insert(key: Uint8Array, value: Uint8Array): void {
    const before = this.get(key)
    if (before?.isKnown && before.value !== undefined) throw new KeyExistsError(userKey(key))
    const isAbsent = before?.isKnown === true && before.op !== 'CheckNotExists'
    this.#write(key, isAbsent ? 'Put' : 'Insert', value, before)
  }

  /**
   * Fills an empty buffer with guarded writes of distinct keys, which the caller keeps far below `txnBytesMax`. They are not indexed,
   * so the transaction can only commit or roll back afterwards.
   */
  load(writes: readonly BlindWrite[]): void {
    assert(this.isEmpty, 'a load is the only write of its transaction')
    this.#loaded = writes.map(({ key, value, isInsert }) => ({
      key,
      op: isInsert ? 'Insert' : 'Put',
      isKnown: true,
      value,
      forUpdateTs: undefined,
      existed: false,
      isReliedOn: true,
    }))
  }

  delete(key: Uint8Array): void {
    const before = this.get(key)
    this.#write(key, requiresAbsence(before) ? 'CheckNotExists' : 'Del', undefined, before)
  }

  /** An optimistic lock: the commit fails if the key has changed. A pessimistic lock on the key stays. */
  guard(key: Uint8Array): void {
    const before = this.get(key)
    if (before?.op !== undefined) return
    this.#set(
      {
        key,
        isKnown: false,
        value: undefined,
        forUpdateTs: undefined,
        existed: false,
        ...before,
        op: 'Lock',
        isReliedOn: true,
      },
      before,
    )
  }

  /** Records a pessimistic lock and the value under it. An own write of the key takes precedence over that value. */
  locked({ key, forUpdateTs, existed, isKnown, value }: TakenLock): void {
    const before = this.get(key)
    if (before?.op === undefined)
      this.#set({ key, op: undefined, isKnown, value, forUpdateTs, existed, isReliedOn: isKnown }, before)
    else
      this.#set({ ...before, forUpdateTs, existed, isReliedOn: before.isReliedOn || requiresAbsence(before) }, before)
  }

  /** @throws LimitExceededError if recording these locks would exceed txnBytesMax */
  checkCapacity(locks: readonly TakenLock[]): void {
    const bytes = locks.reduce(
      (sum, lock) => (this.get(lock.key) === undefined ? sum + bytesOf(lock) : sum),
      this.#bytes,
    )
    if (bytes > txnBytesMax) throw new LimitExceededError('txnBytesMax', bytes, txnBytesMax)
  }

  #write(key: Uint8Array, op: Mutation['op'], value: Uint8Array | undefined, before: Entry | undefined): void {
    this.#set(
      {
        key,
        op,
        isKnown: true,
        value,
        forUpdateTs: before?.forUpdateTs,
        existed: before?.existed ?? false,
        isReliedOn: before?.isReliedOn ?? false,
      },
      before,
    )
  }

  #set(entry: Entry, before: Entry | undefined): void {
    const bytes = this.#bytes + bytesOf(entry) - (before === undefined ? 0 : bytesOf(before))
    if (bytes > txnBytesMax) throw new LimitExceededError('txnBytesMax', bytes, txnBytesMax, userKey(entry.key))
    this.#bytes = bytes
    const name = textKey(entry.key)
    this.#entries.set(name, entry)
    if (this.#runs !== undefined) this.#unindexed.set(name, entry)
    if (entry.value !== undefined) this.#scanStarts?.onRow(entry.key)
  }

  /** What a scan shows instead of the snapshot, as of now. */
  runs(): readonly Run[] {
    const added = [...(this.#runs === undefined ? this.#entries : this.#unindexed).values()].filter(
      ({ isKnown }) => isKnown,
    )
    this.#unindexed.clear()
    this.#runs ??= []
    if (added.length > 0)
      this.#runs = withRun(
        this.#runs,
        added.sort((left, right) => compareBytes(left.key, right.key)),
      )
    return this.#runs
  }
}

const bytesOf = ({ key, value }: Pick<Entry, 'key' | 'value'>): number =>
  key.length + (value?.length ?? 0) + entryOverheadBytes

export const requiresAbsence = (entry: Entry | undefined): boolean =>
  entry?.op === 'Insert' || entry?.op === 'CheckNotExists'

/** A copy for the caller: changing it must not change what is committed. */
export const valueOf = ({ value }: Entry): Uint8Array | undefined => value && copyBytes(value)

/** The prewrite operation for a key with a pessimistic lock. It omits the existence check, which was made when the key was locked. */
const lockedOps = { Put: 'Put', Insert: 'Put', Del: 'Del', Lock: 'Lock', CheckNotExists: 'Lock' } as const

/** @param wasRead  the transaction has read the key from its snapshot */
export function mutationOf({ key, op = 'Lock', value, forUpdateTs, isReliedOn }: Entry, wasRead = false): Mutation {
  const isWritten = value !== undefined && (op === 'Put' || op === 'Insert')
  return {
    key,
    op: forUpdateTs === undefined ? op : lockedOps[op],
    value: isWritten ? value : emptyBytes,
    assertion: 'None',
    expectedForUpdateTs: forUpdateTs,
    pessimisticAction: forUpdateTs === undefined ? 'SkipPessimisticCheck' : 'DoPessimisticCheck',
    wasRead: wasRead || isReliedOn,
  }
}
