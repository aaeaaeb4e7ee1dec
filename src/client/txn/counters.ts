/**
 * The atomic adds of one transaction.
 *
 * An add takes a pessimistic lock on its key, also in an optimistic transaction, and adds to the value that comes with the lock. So
 * concurrent adds wait in the store's lock queue and do not conflict, and the stores see an ordinary transaction.
 *
 * That lock is taken at the key's latest version, which may be newer than the snapshot. A sum does not depend on the snapshot, but a
 * later `put` or `delete` of the key might. It then fails the commit with a write conflict, as it would have without the add.
 */
import { textKey } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { Bytes } from '../arguments.js'
import { InvalidArgumentError, InvalidValueError } from '../errors.js'
import { encodeValue } from '../typed/typed-values.js'
import { codecs, type ValueCodec } from '../values/value-codecs.js'
import { familyOf, ValueFamily } from '../values/value-keys.js'
import type { Deadline, TxnCalls } from './calls.js'
import { userKey, WriteConflictError } from './errors.js'
import { otherCallWaits, type Timestamps } from './timestamps.js'
import type { WriteBuffer } from './write-buffer.js'

/** What adds need from their transaction. Keys are wire keys. */
export interface CounterParts {
  readonly calls: TxnCalls
  readonly buffer: WriteBuffer
  readonly timestamps: Timestamps
  readonly isPessimistic: boolean
  /** Takes a pessimistic lock with the key's value. */
  lock(key: Uint8Array): Promise<void>
  get(key: Uint8Array): Promise<Uint8Array | undefined>
  put(key: Uint8Array, value: Uint8Array): void
}

const plainFamily = (codec: unknown): ValueFamily =>
  new ValueFamily(codec as ValueCodec<unknown>, new Uint8Array(0), new Uint8Array(0))
const plainFamilies = { number: plainFamily(codecs.integer), bigint: plainFamily(codecs.bigInteger) }

export class Counters {
  /** Adds run one after the other, so that two of them on one key both count. */
  #last: Promise<unknown> = Promise.resolve()
  /** The keys that may have changed between the snapshot and their lock, and the timestamps of those locks. */
  readonly #newer = new Map<string, Ts>()
  /** The error with which the commit must fail. */
  conflict: WriteConflictError | undefined

  /** @param input  the caller's key, whose wire key is `key` */
  add(txn: CounterParts, input: Bytes, key: Uint8Array, amount: unknown, deadline: Deadline): Promise<number | bigint> {
    if (typeof amount !== 'bigint' && !Number.isSafeInteger(amount)) {
      const given = typeof amount === 'number' ? amount : typeof amount
      throw new InvalidArgumentError(`the amount of add must be a bigint or a whole number below 2^53, not ${given}`)
    }
    const family = familyOf(input) ?? plainFamilies[typeof amount as 'number' | 'bigint']
    const before = this.#last
    const added = txn.calls
      .within(before, deadline, otherCallWaits)
      .then(() => this.#add(txn, family, key, amount as number | bigint))
    this.#last = Promise.allSettled([before, added]).then(() => undefined)
    return added
  }

  async #add(
    txn: CounterParts,
    family: ValueFamily,
    key: Uint8Array,
    amount: number | bigint,
  ): Promise<number | bigint> {
    const { buffer, timestamps } = txn
    // A key that the transaction has written or locked is already protected.
    if (buffer.get(key) === undefined) {
      await txn.lock(key)
      timestamps.hasLocked = true
      const lockTs = buffer.get(key)?.forUpdateTs
      const { readTs, hasRead } = timestamps
      if (!txn.isPessimistic && lockTs !== undefined && (readTs === undefined ? hasRead : lockTs > readTs))
        this.#newer.set(textKey(key), lockTs)
      // The program has written the key while the add waited for its lock.
      if (buffer.get(key)?.op !== undefined) this.onWrite(key, timestamps.startTs)
    }
    const own = family.attach(userKey(key))
    const stored = await txn.get(key)
    const sum = sumOf(own, stored === undefined ? undefined : { value: await family.decode(own, stored) }, amount)
    const { bytes, checking } = encodeValue(own, sum)!
    // A codec of a fixed width may wrap around, and a schema may transform what it reads.
    if ((await (checking ?? family.decode(own, bytes, 'write'))) !== sum)
      throw new InvalidValueError(userKey(key), 'write', 'its codec would read the sum back as another value')
    txn.put(key, bytes)
    return sum
  }

  /** Called for each `put`, `insert` and `delete`. */
  onWrite(key: Uint8Array, startTs: Ts | undefined): void {
    const lockTs = this.#newer.get(textKey(key))
    if (lockTs !== undefined) this.conflict ??= new WriteConflictError(userKey(key), startTs ?? 0n, lockTs)
  }
}

function sumOf(key: Uint8Array, stored: { value: unknown } | undefined, amount: number | bigint): number | bigint {
  if (stored === undefined) return amount
  const { value } = stored
  if (typeof amount === 'bigint' && typeof value === 'bigint') return value + amount
  if (typeof amount === 'bigint' || !Number.isSafeInteger(value)) {
    const wanted = typeof amount === 'bigint' ? 'a bigint' : 'a whole number'
    throw new InvalidValueError(Uint8Array.from(key), 'read', `add needs ${wanted} there, like its amount`)
  }
  const sum = (value as number) + amount
  if (Number.isSafeInteger(sum)) return sum
  throw new InvalidValueError(Uint8Array.from(key), 'write', 'the sum is beyond 2^53 - 1: use a bigint counter')
}
