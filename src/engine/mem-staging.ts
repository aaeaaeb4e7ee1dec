import { compareBytes, copyBytes } from '../common/encoding/bytes.js'
import { StorageError } from '../common/errors.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import { BatchOp, Cf, type StagedRows, type StageDone } from './api.js'
import { isBatch, readBatch, type BatchRecord } from './batch-writer.js'

export interface StagingPort {
  /** Runs `run` in a later event-loop iteration, unless the engine has crashed or closed. */
  readonly later: (run: () => void) => void
  readonly ingest: (rows: readonly BatchRecord[]) => void
  readonly onGone: () => void
}

/** The staged rows of a MemEngine. It mirrors native/engine/stager.cc. */
export class MemStagedRows implements StagedRows {
  readonly #port: StagingPort
  readonly #start: Uint8Array
  readonly #end: Uint8Array
  readonly #rows: BatchRecord[] = []
  readonly #jobs: (() => void)[] = []
  #mistake: string | undefined
  #isSealed = false

  constructor(port: StagingPort, start: Uint8Array, end: Uint8Array) {
    this.#port = port
    this.#start = copyBytes(start)
    this.#end = copyBytes(end)
  }

  add(batch: Uint8Array, done: StageDone): void {
    const own = copyBytes(batch)
    this.#queue(done, () => (this.#isSealed ? 'the rows are sealed' : (this.#mistake = this.#take(own))))
  }

  seal(done: StageDone): void {
    this.#queue(done, () => {
      this.#isSealed = true
      return undefined
    })
  }

  ingest(done: StageDone): void {
    this.#queue(done, () => {
      if (!this.#isSealed) return 'the rows are not sealed'
      this.#port.ingest(this.#rows)
      this.#go()
      return undefined
    })
  }

  discard(): void {
    this.#queue(
      () => {
        this.#go()
      },
      () => undefined,
    )
  }

  #go(): void {
    this.#mistake = 'the rows are gone'
    this.#port.onGone()
  }

  /** Runs jobs in call order, whatever the order of the deferred runs. @param job  returns an error message, or undefined */
  #queue(done: StageDone, job: () => string | undefined): void {
    this.#jobs.push(() => {
      const mistake = this.#mistake ?? job()
      done(mistake === undefined ? undefined : new StorageError('invalid', mistake))
    })
    this.#port.later(() => {
      this.#jobs.shift()?.()
    })
  }

  #take(batch: Uint8Array): string | undefined {
    if (!isBatch(batch)) return 'rows are not a packed batch'
    for (const row of readBatch(batch)) {
      const { op, cf, key } = row
      const last = this.#rows.at(-1)
      if (op !== BatchOp.Put || cf === Cf.Raft) return 'an operation that is not a row'
      const isBehind = !isBeforeEnd(key, this.#end)
      if (isBehind || compareBytes(key, this.#start) < 0) return 'a row outside the range'
      if (last !== undefined && (cf - last.cf || compareBytes(key, last.key)) <= 0) return 'rows out of order'
      this.#rows.push(row)
    }
    return undefined
  }
}
