import { emptyBytes } from '../common/encoding/bytes.js'
import { PackedKeys } from '../common/encoding/packed-keys.js'
import { err, ok } from '../common/result.js'
import {
  Cf,
  type FamilyRange,
  type HiddenSize,
  type LookupAllowance,
  type RangeSize,
  type ReadDone,
  type BackgroundReader,
} from './api.js'
import { decodeValues } from './pages.js'
import type { RocksReads, BackgroundRead } from './rocks-reads.js'

/** Mirrors ColdRead::Kind in native/engine/cold_read.h. */
const Kind = { Sizes: 4, Middle: 5, Persisted: 6, Hidden: 8 } as const
/** A longer list of ranges takes turns with the other reads. */
const rangesPerRead = 64
const rangeSizeBytes = 24
const hiddenSizeBytes = 24

/** Queues the background reads of one RocksEngine, and passes them to the read pool one at a time. */
export class RocksBackgroundReader implements BackgroundReader {
  readonly #reads: RocksReads
  /** The first is running. */
  readonly #queue: { readonly read: BackgroundRead; readonly done: ReadDone<Uint8Array> }[] = []

  constructor(reads: RocksReads) {
    this.#reads = reads
  }

  estimateLater(ranges: readonly FamilyRange[], done: ReadDone<readonly RangeSize[]>): void {
    const sizes: RangeSize[] = []
    const next = (): void => {
      const part = ranges.slice(sizes.length, sizes.length + rangesPerRead)
      const keys = part.flatMap(({ cf, start, end }) => [Uint8Array.of(cf), start, end])
      this.#add(readOfKeys(Kind.Sizes, Cf.Default, keys), result => {
        if (!result.ok) return done(result)
        const view = new DataView(result.value.buffer, result.value.byteOffset, result.value.length)
        for (let at = 0; at < view.byteLength; at += rangeSizeBytes)
          sizes.push({
            bytes: view.getFloat64(at, true),
            rows: view.getFloat64(at + 8, true),
            rawBytes: view.getFloat64(at + 16, true),
          })
        if (sizes.length < ranges.length) next()
        else done(ok(sizes))
      })
    }
    next()
  }

  estimateHiddenLater(batch: Uint8Array, allowance: LookupAllowance, done: ReadDone<readonly HiddenSize[]>): void {
    const sizes: HiddenSize[] = []
    const next = (from: number): void => {
      const second = new Uint8Array(Float64Array.of(allowance.left).buffer)
      this.#add({ kind: Kind.Hidden, cf: Cf.Default, first: batch, second, count: from }, result => {
        if (!result.ok) return done(result)
        const view = new DataView(result.value.buffer, result.value.byteOffset, result.value.length)
        allowance.left += view.getFloat64(8, true)
        for (let at = 16; at < view.byteLength; at += hiddenSizeBytes)
          sizes.push({
            index: view.getFloat64(at, true),
            bytes: view.getFloat64(at + 8, true),
            rows: view.getFloat64(at + 16, true),
          })
        const resumeAt = view.getFloat64(0, true)
        if (resumeAt > 0) next(resumeAt)
        else done(ok(sizes))
      })
    }
    next(0)
  }

  middleKeyLater({ cf, start, end }: FamilyRange, done: ReadDone<Uint8Array | undefined>): void {
    this.#add({ kind: Kind.Middle, cf, first: start, second: end, count: 0, isOnce: true }, result => {
      done(result.ok && result.value.length === 0 ? ok(undefined) : result)
    })
  }

  getPersistedLater(cf: Cf, keys: readonly Uint8Array[], done: ReadDone<readonly (Uint8Array | undefined)[]>): void {
    this.#add(readOfKeys(Kind.Persisted, cf, keys), result => {
      done(result.ok ? ok(decodeValues(result.value).values) : result)
    })
  }

  /** @throws StorageError if the engine is closed */
  #add(read: BackgroundRead, done: ReadDone<Uint8Array>): void {
    if (this.#queue.length === 0) this.#start(read)
    this.#queue.push({ read, done })
  }

  #start(read: BackgroundRead): void {
    this.#reads.startBackground(read, (answer, error) => {
      // A closed engine starts no further read.
      const ended = this.#queue.splice(0, error?.code === 'closed' ? Infinity : 1)
      const [next] = this.#queue
      if (next !== undefined) this.#start(next.read)
      for (const { done } of ended) done(error === undefined ? ok(answer!) : err(error))
    })
  }
}

function readOfKeys(kind: number, cf: Cf, keys: readonly Uint8Array[]): BackgroundRead {
  return { kind, cf, first: PackedKeys.of(keys).bytes, second: emptyBytes, count: keys.length }
}
