import { emptyBytes } from '../common/bytes.js'
import type { StorageError } from '../common/errors.js'
import type { StagedRows, StageDone } from './api.js'
import { addon, storageError } from './native.js'

/** native/engine/stager.h, Job::Kind. */
const Job = { Begin: 0, Add: 1, Seal: 2, Ingest: 3, Discard: 4 } as const

/** The staged rows of one opener of a RocksDB. One thread does their jobs, and answers in their order. */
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
