import { emptyBytes } from '../common/encoding/bytes.js'
import type { PackedKeys } from '../common/encoding/packed-keys.js'
import type { StorageError } from '../common/errors.js'
import type { Cf, StagedRows, StageDone } from './api.js'
import { addon, storageError } from './native.js'

/** Mirrors Job::Kind in native/engine/stager.h. */
const Job = {
  Begin: 0,
  Add: 1,
  Seal: 2,
  Ingest: 3,
  Discard: 4,
  DropFiles: 5,
  Borders: 6,
  BaseLevel: 7,
  DropDamaged: 8,
} as const

/** The staged rows of one RocksEngine. One native thread runs their jobs and completes them in order. */
export class RocksStaging {
  readonly #handle: number
  readonly #waiting: (StageDone | undefined)[] = []
  #lastId = 0

  constructor(handle: number) {
    this.#handle = handle
  }

  stage(start: Uint8Array, end: Uint8Array): StagedRows {
    const id = ++this.#lastId
    this.#queue(Job.Begin, id, undefined, start, end)
    return {
      add: (batch, done) => {
        this.#queue(Job.Add, id, done, batch)
      },
      seal: done => {
        this.#queue(Job.Seal, id, done)
      },
      ingest: done => {
        this.#queue(Job.Ingest, id, done)
      },
      discard: () => {
        this.#queue(Job.Discard, id)
      },
    }
  }

  dropFiles(start: Uint8Array, end: Uint8Array, done: StageDone): void {
    this.#queue(Job.DropFiles, 0, done, start, end)
  }

  setBorders(keys: PackedKeys): void {
    this.#queue(Job.Borders, keys.length, undefined, keys.bytes)
  }

  setBaseLevel(bytes: number, done: StageDone): void {
    this.#queue(Job.BaseLevel, bytes, done)
  }

  dropDamaged(cf: Cf, first: Uint8Array, last: Uint8Array, done: StageDone): void {
    this.#queue(Job.DropDamaged, cf, done, first, last)
  }

  #queue(
    kind: number,
    id: number,
    done?: StageDone,
    first: Uint8Array = emptyBytes,
    second: Uint8Array = emptyBytes,
  ): void {
    try {
      addon.engineStage(this.#handle, kind, id, first, second)
    } catch (error) {
      throw storageError(error)
    }
    this.#waiting.push(done)
  }

  onDone(errors: readonly (Error | undefined)[]): void {
    for (const error of errors) this.#waiting.shift()?.(error && (storageError(error) as StorageError))
  }
}
