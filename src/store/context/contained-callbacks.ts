import { contain, failed, logging } from '../../common/containment.js'
import type { Env } from '../../common/env.js'
import type { StorageError } from '../../common/errors.js'
import type { PackedKeys } from '../../common/encoding/packed-keys.js'
import type {
  Cf,
  EngineReader,
  Hot,
  PendingRead,
  ReadDone,
  RecordReader,
  ScanOptions,
  ScanPage,
  ValuesPage,
} from '../../engine/api.js'
import { RefusedReadError, type WriteOptions } from '../api.js'

const callbackFailed = (reason: string): StorageError => new RefusedReadError(failed(reason))

/** Wraps the callback of an asynchronous read: if it throws, it is called again with a read error. */
export const containRead = <T>(env: Env, done: ReadDone<T>): ReadDone<T> => contain(env, done, callbackFailed)

/** Wraps a write's callbacks to log their exceptions. They run inside the store's turn, where an exception would stop the store. */
// Hot path: measure changes with bench txn.
export function containOptions(env: Env, options: WriteOptions): WriteOptions {
  const { onProposed, onCommitted, onSettled, term, noTxnWriteAfter, mayUseReserve } = options
  // No spread: adding fields to one makes V8 create a hidden class for every write.
  return {
    term,
    noTxnWriteAfter,
    mayUseReserve,
    onProposed: onProposed && logging(env, onProposed),
    onCommitted: onCommitted && logging(env, onCommitted),
    onSettled: onSettled && logging(env, onSettled),
  } satisfies Record<keyof WriteOptions, unknown> as WriteOptions
}

export type StartRead<T> = (reader: EngineReader, done: ReadDone<T>) => PendingRead | undefined

/** Passes reads on to another reader. The callbacks of asynchronous reads cannot throw into the engine's completion loop. */
// Hot path: measure changes with bench get.
export class ContainedReader implements EngineReader {
  protected readonly env: Env
  readonly #reader: EngineReader
  #records: RecordReader | undefined

  constructor(env: Env, reader: EngineReader) {
    this.env = env
    this.#reader = reader
  }

  protected get reader(): EngineReader {
    return this.#reader
  }

  protected later<T>(start: StartRead<T>, done: ReadDone<T>): PendingRead | undefined {
    return start(this.#reader, containRead(this.env, done))
  }

  get records(): RecordReader | undefined {
    if (this.reader.records === undefined) return undefined
    return (this.#records ??= {
      read: request => this.reader.records!.read(request),
      tryRead: request => this.reader.records!.tryRead(request),
      readLater: (request, done) => this.later((reader, respond) => reader.records!.readLater(request, respond), done),
    })
  }

  get(cf: Cf, key: Uint8Array): Uint8Array | undefined {
    return this.reader.get(cf, key)
  }
  multiGet(cf: Cf, keys: readonly Uint8Array[], bytesMax: number): ValuesPage {
    return this.reader.multiGet(cf, keys, bytesMax)
  }
  scan(options: ScanOptions): ScanPage {
    return this.reader.scan(options)
  }
  tryGet(cf: Cf, key: Uint8Array, tailBytes?: number): Hot<Uint8Array | undefined> {
    return this.reader.tryGet(cf, key, tailBytes)
  }
  tryMultiGet(cf: Cf, keys: PackedKeys, bytesMax: number): Hot<ValuesPage> {
    return this.reader.tryMultiGet(cf, keys, bytesMax)
  }
  tryScan(options: ScanOptions): Hot<ScanPage> {
    return this.reader.tryScan(options)
  }
  getLater(
    cf: Cf,
    key: Uint8Array,
    tailBytes: number,
    done: ReadDone<Uint8Array | undefined>,
  ): PendingRead | undefined {
    return this.later((reader, respond) => reader.getLater(cf, key, tailBytes, respond), done)
  }
  multiGetLater(cf: Cf, keys: PackedKeys, bytesMax: number, done: ReadDone<ValuesPage>): PendingRead | undefined {
    return this.later((reader, respond) => reader.multiGetLater(cf, keys, bytesMax, respond), done)
  }
  scanLater(options: ScanOptions, done: ReadDone<ScanPage>): PendingRead | undefined {
    return this.later((reader, respond) => reader.scanLater(options, respond), done)
  }
}
