import { emptyBytes } from '../common/bytes.js'
import type { StorageError } from '../common/errors.js'
import type { StagedRows, StageDone } from './api.js'
import { addon, storageError } from './native.js'

/** Mirrors Job::Kind in native/engine/stager.h. */
const Job = { Begin: 0, Add: 1, Seal: 2, Ingest: 3, Discard: 4 } as const

/** The staged rows of one RocksEngine. One native thread runs their jobs and completes them in order. */
export class RocksStaging {
  readonly #handle: number
  readonly #waiting: (StageDone | undefined)[] = []
  #lastId = 0

  constructor(handle: number) { this.#handle = handle }

  stage(start: Uint8Array, end: Uint8Array): StagedRows {
    const id = ++this.#lastId
    const queue = (kind: number, done?: StageDone, first: Uint8Array = emptyBytes, second: Uint8Array = emptyBytes): void => {
      try {
        addon.engineStage(this.#handle, kind, id, first, second)
      } catch (error) {
        throw storageError(error)
      }
      this.#waiting.push(done)
    }
    queue(Job.Begin, undefined, start, end)
    return {
      add: (batch, done) => { queue(Job.Add, done, batch) },
      seal: done => { queue(Job.Seal, done) },
      ingest: done => { queue(Job.Ingest, done) },
      discard: () => { queue(Job.Discard) },
    }
  }

  onDone(errors: readonly (Error | undefined)[]): void {
    for (const error of errors) this.#waiting.shift()?.(error && storageError(error) as StorageError)
  }
}
