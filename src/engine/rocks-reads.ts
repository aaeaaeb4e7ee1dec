import { InFlightMap } from '../common/flow/in-flight.js'
import { assert } from '../common/assert.js'
import { ByteSlab } from '../common/encoding/byte-slab.js'
import { StorageError } from '../common/errors.js'
import { PackedKeys } from '../common/encoding/packed-keys.js'
import { err, ok } from '../common/result.js'
import {
  Cf,
  wholeValue,
  type Hot,
  type PendingRead,
  type ReadDone,
  type RecordReader,
  type ScanOptions,
  type ScanPage,
  type ValuesPage,
} from './api.js'
import { addon, arenaFor, storageError, type ReadField } from './native.js'
import { copyOut, decodePage, decodeValues } from './pages.js'

const scanReverse = 1
const scanOnce = 2
const scanEmptyRanges = 4
const none = -1
const spilled = -2
const cold = -3
const now = 0
const bytesUnlimited = Number.MAX_SAFE_INTEGER
const rowsUnlimited = 0x7fffffff
const wholeValueNative = -1
/** The storage tiers that a read may use (Tier in native/engine/reads.h). */
const everywhere = 0
const persisted = 1
const cached = 2
type Tier = typeof everywhere | typeof persisted | typeof cached
const readOne = 0
const readMany = 1
const readPage = 2
const readRecords = 3
const readManyForApply = 7
const readIds = 2 ** 31
/** With a read's id, it must fit into a safe integer. */
const progressValues = 2 ** 22
/** The largest read result that is returned without a copy to a caller that only borrows it. */
const borrowedBytesMax = 1 << 20
/** The most deleted keys that one asynchronous page skips, which takes about 50 ms on a read thread. */
const hiddenKeysMax = 256 << 10

const scanFlags = ({ reverse, usesEmptyRanges }: ScanOptions): number =>
  (reverse === true ? scanReverse : 0) | (usesEmptyRanges === true ? scanEmptyRanges : 0)

/** Completes an asynchronous read by decoding its result. `answer` is undefined if the key does not exist. */
export type Settle = (
  answer: Uint8Array | undefined,
  error: StorageError | undefined,
  blocksRead?: number,
  wasResident?: boolean,
) => void

/** The fields of ColdRead in native/engine/cold_read.h. */
export interface BackgroundRead {
  readonly kind: number
  readonly cf: Cf
  readonly first: Uint8Array
  readonly second: Uint8Array
  readonly count: number
  readonly isOnce?: boolean
}

/** The reads of one RocksEngine, of the current state or a snapshot, on this thread or on a read thread. */
export class RocksReads {
  readonly #slab = new ByteSlab()
  readonly #handle: number
  readonly #pending = new InFlightMap<number, Settle>()
  #isWakeDue = false
  readonly #wake = (): void => {
    this.#isWakeDue = false
    addon.engineReadWake(this.#handle)
  }

  constructor(handle: number) {
    this.#handle = handle
  }

  /** The number of reads that have been sent to a read thread so far, without the background reads. */
  left = 0

  /** The number of asynchronous reads whose callback has not run yet. */
  get waiting(): number {
    return this.#pending.size
  }

  /**
   * Identifies the oldest of them, and changes while it finishes slices or its queue moves. A read goes to the back of a queue
   * after each step, so it can take long on a good disk.
   */
  get oldest(): number | undefined {
    const id = this.#pending.oldestKey
    return id === undefined ? undefined : id + readIds * (addon.engineReadProgress(this.#handle, id) % progressValues)
  }

  getPersisted(cf: Cf, key: Uint8Array): Uint8Array | undefined {
    return hot(this.#get(now, cf, key, wholeValue, persisted))
  }
  getAt(snapshot: number, cf: Cf, key: Uint8Array): Uint8Array | undefined {
    return hot(this.#get(snapshot, cf, key, wholeValue, everywhere))
  }
  multiGetAt(snapshot: number, cf: Cf, keys: readonly Uint8Array[], bytesMax: number): ValuesPage {
    return hot(this.#multiGet(snapshot, cf, PackedKeys.of(keys), bytesMax, everywhere))
  }
  scanAt(snapshot: number, options: ScanOptions, cancelToken: number): ScanPage {
    return hot(this.#scan(snapshot, options, everywhere, cancelToken))
  }
  tryGetAt(snapshot: number, cf: Cf, key: Uint8Array, tailBytes: number): Hot<Uint8Array | undefined> {
    return this.#get(snapshot, cf, key, tailBytes, cached)
  }
  tryMultiGetAt(snapshot: number, cf: Cf, keys: PackedKeys, bytesMax: number): Hot<ValuesPage> {
    return this.#multiGet(snapshot, cf, keys, bytesMax, cached)
  }
  tryScanAt(snapshot: number, options: ScanOptions): Hot<ScanPage> {
    return this.#scan(snapshot, options, cached, 0)
  }

  getLaterAt(
    snapshot: number,
    cf: Cf,
    key: Uint8Array,
    tailBytes: number,
    done: ReadDone<Uint8Array | undefined>,
  ): PendingRead | undefined {
    arenaFor(key.length).set(key)
    return this.#later(
      snapshot,
      cf,
      [readOne, key.length, 0, 0, 0, 1, 0, nativeTail(tailBytes), 1],
      (answer, error, blocks, wasResident) => {
        done(error === undefined ? ok(answer) : err(error), blocks, wasResident)
      },
    )
  }

  multiGetLaterAt(
    snapshot: number,
    cf: Cf,
    keys: PackedKeys,
    bytesMax: number,
    done: ReadDone<ValuesPage>,
    isForApply = false,
  ): PendingRead | undefined {
    const requestBytes = keys.bytes.length
    arenaFor(requestBytes).set(keys.bytes)
    return this.#later(
      snapshot,
      cf,
      [
        isForApply ? readManyForApply : readMany,
        requestBytes,
        0,
        keys.length,
        0,
        1,
        Math.min(bytesMax, bytesUnlimited),
        -1,
        1,
      ],
      (answer, error, blocks, wasResident) => {
        done(error === undefined ? ok(decodeValues(answer!)) : err(error), blocks, wasResident)
      },
    )
  }

  scanLaterAt(snapshot: number, options: ScanOptions, done: ReadDone<ScanPage>): PendingRead | undefined {
    const { cf, start, end, rowsMax, bytesMax } = options
    assert(rowsMax >= 1, 'a scan asks for at least one row')
    const arena = arenaFor(start.length + end.length)
    arena.set(start)
    arena.set(end, start.length)
    const flags = scanFlags(options) | (options.isOnce === true ? scanOnce : 0)
    return this.#later(
      snapshot,
      cf,
      [
        readPage,
        start.length,
        end.length,
        0,
        flags,
        Math.min(rowsMax, rowsUnlimited),
        Math.min(bytesMax, bytesUnlimited),
        nativeTail(options.valueTailBytes),
        hiddenKeysMax,
      ],
      (answer, error, blocks, wasResident) => {
        done(error === undefined ? ok(decodePage(answer!)) : err(error), blocks, wasResident)
      },
    )
  }

  /** Starts a read of RocksBackgroundReader. Only a closed engine refuses it. @throws StorageError */
  startBackground({ kind, cf, first, second, count, isOnce }: BackgroundRead, settle: Settle): void {
    const arena = arenaFor(first.length + second.length)
    arena.set(first)
    arena.set(second, first.length)
    const flags = isOnce === true ? scanOnce : 0
    const request = [kind, first.length, second.length, count, flags, 1, bytesUnlimited, wholeValueNative, 1] as const
    if (this.#later(now, cf, request, settle) === undefined) throw new StorageError('closed', 'engine is closed')
  }

  recordsAt(snapshot: number): RecordReader {
    return {
      read: request => hot(this.#records(snapshot, request, everywhere)),
      tryRead: request => this.#records(snapshot, request, cached),
      readLater: (request, done) => {
        arenaFor(request.length).set(request)
        return this.#later(
          snapshot,
          Cf.Write,
          [readRecords, request.length, 0, 0, 0, 1, 0, 0, 1],
          (answer, error, blocks, wasResident) => {
            done(error === undefined ? ok(answer!) : err(error), blocks, wasResident)
          },
        )
      },
    }
  }

  // Hot path: measure changes with bench micro records.
  #records(snapshot: number, request: Uint8Array, tier: Tier): Hot<Uint8Array> {
    const arena = arenaFor(request.length)
    arena.set(request)
    let length: number
    try {
      length = addon.recordsRead(this.#handle, snapshot, request.length, tier)
    } catch (error) {
      throw storageError(error)
    }
    if (length === cold) return 'cold'
    return length === spilled
      ? addon.takeSpill()
      : this.#slab.copy(arena.subarray(request.length, request.length + length))
  }

  // Hot path: measure changes with bench micro engine.
  #get(snapshot: number, cf: Cf, key: Uint8Array, tailBytes: number, tier: Tier): Hot<Uint8Array | undefined> {
    const arena = arenaFor(key.length)
    arena.set(key)
    let length: number
    try {
      length = addon.engineGet(this.#handle, snapshot, cf, key.length, tier, nativeTail(tailBytes))
    } catch (error) {
      throw storageError(error)
    }
    // Values from the cached tier can use the slab, because only requests read that tier, and they do not keep the value.
    if (length >= 0) return tier === cached ? this.#slab.copy(arena.subarray(0, length)) : copyOut(arena, length)
    return length === none ? undefined : length === spilled ? addon.takeSpill() : 'cold'
  }

  #multiGet(snapshot: number, cf: Cf, keys: PackedKeys, bytesMax: number, tier: Tier): Hot<ValuesPage> {
    if (keys.length === 0) return { values: [], more: false }
    const requestBytes = keys.bytes.length
    const arena = arenaFor(requestBytes)
    arena.set(keys.bytes)
    try {
      const length = addon.engineMultiGet(
        this.#handle,
        snapshot,
        cf,
        keys.length,
        requestBytes,
        Math.min(bytesMax, bytesUnlimited),
        tier,
      )
      if (length === cold) return 'cold'
      return decodeValues(length === spilled ? addon.takeSpill() : copyOut(arena, length))
    } catch (error) {
      throw storageError(error)
    }
  }

  // Hot path: measure changes with bench scan.
  #scan(snapshot: number, options: ScanOptions, tier: Tier, cancelToken: number): Hot<ScanPage> {
    const { cf, start, end, rowsMax, bytesMax, isBorrowed = false } = options
    assert(rowsMax >= 1, 'a scan asks for at least one row')
    const rangeBytes = start.length + end.length
    const arena = arenaFor(isBorrowed ? Math.max(rangeBytes, Math.min(bytesMax, borrowedBytesMax)) : rangeBytes)
    arena.set(start)
    arena.set(end, start.length)
    try {
      const length = addon.scan(
        this.#handle,
        snapshot,
        cf,
        scanFlags(options),
        start.length,
        end.length,
        Math.min(rowsMax, rowsUnlimited),
        Math.min(bytesMax, bytesUnlimited),
        nativeTail(options.valueTailBytes),
        tier,
        cancelToken,
      )
      if (length === cold) return 'cold'
      if (length === spilled) return decodePage(addon.takeSpill())
      return decodePage(isBorrowed ? arena.subarray(0, length) : copyOut(arena, length))
    } catch (error) {
      throw storageError(error)
    }
  }

  #later(
    snapshot: number,
    cf: Cf,
    request: readonly [
      kind: number,
      firstBytes: number,
      secondBytes: number,
      count: number,
      flags: number,
      rowsMax: number,
      bytesMax: number,
      tailBytes: number,
      hiddenMax: number,
    ],
    settle: Settle,
  ): PendingRead | undefined {
    let id: number
    try {
      id = addon.engineReadLater(this.#handle, snapshot, cf, ...request)
    } catch (error) {
      throw storageError(error)
    }
    if (id === 0) return undefined
    // One wake-up serves all reads that the present event starts, such as those of a batch of commands.
    if (!this.#isWakeDue) void Promise.resolve().then(this.#wake)
    this.#isWakeDue = true
    if (request[0] <= readRecords || request[0] === readManyForApply) this.left++
    this.#pending.set(id, settle)
    return {
      cancel: () => {
        if (this.#pending.get(id) === settle && this.#pending.delete(id)) addon.engineReadCancel(this.#handle, id)
      },
    }
  }

  /** Delivers completed reads. The addon calls it in a later event-loop iteration than the one that started them. */
  onRead(fields: readonly ReadField[]): void {
    for (let i = 0; i < fields.length; i += 5) {
      const id = fields[i] as number
      const settle = this.#pending.get(id)
      if (settle === undefined) continue
      this.#pending.delete(id)
      const error = fields[i + 2] as Error | undefined
      settle(
        fields[i + 1] as Uint8Array | undefined,
        error && (storageError(error) as StorageError),
        fields[i + 3] as number,
        fields[i + 4] === 1,
      )
    }
  }

  /** Fails all pending reads, because the read threads have stopped. */
  end(): void {
    const settles = [...this.#pending.values()]
    this.#pending.clear()
    for (const settle of settles) settle(undefined, new StorageError('closed', 'engine is closed'))
  }
}

const nativeTail = (tailBytes: number | undefined): number =>
  tailBytes === undefined || tailBytes >= wholeValue ? wholeValueNative : tailBytes

/** Unwraps the result of a read that may use the disk, and so is never cold. */
function hot<T>(answer: Hot<T>): T {
  assert(answer !== 'cold', 'a read that may use the disk is never cold')
  return answer
}
