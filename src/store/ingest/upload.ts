import type { ServerError, StorageError } from '../../common/errors.js'
import { err, ok } from '../../common/result.js'
import {
  restoredValueBytesMax,
  stagedRowLimits,
  type BackupFile,
  type WriteBatches,
  type WrittenRows,
} from '../../meta/files/staged-rows.js'
import type { TikvFile, TikvRange } from '../../meta/files/tikv-file.js'
import type { ConversionStep, FileDone, StagedFile, StagedFileWriter } from '../../engine/api.js'
import type { SpaceClaim } from '../health/disk-monitor.js'
import type { StoreShared } from '../context/shared.js'
import type { Done, FileUpload } from '../ingest-api.js'
import type { IngestPace } from './ingest-pace.js'
import { ingestLimits, invalid, startAgain, type Priority } from './limits.js'
import type { StagedFiles } from './staged-files.js'
import type { SpaceHolder, StagingSpace } from './staging-space.js'

type Shared = Pick<StoreShared, 'config' | 'deps' | 'engine' | 'env' | 'guarded'>

export interface UploadPorts {
  readonly shared: Shared
  readonly files: StagedFiles
  readonly pace: IngestPace
  readonly space: StagingSpace
  readonly onClosed: (upload: Upload) => void
}

type Step<T> = (bytesMax: number, finish: FileDone<ConversionStep<T>>) => void

const goneReason = 'the file was idle for too long, or an earlier write to it failed: write it again'
const gone = startAgain(goneReason)

/** A file that is being staged. Each step reserves its space, writes, and then waits for the rate limit. */
export class Upload implements FileUpload, SpaceHolder {
  readonly #ports: UploadPorts
  readonly #label: Uint8Array
  readonly #writer: StagedFileWriter
  /** The size of the rows, and of the downloaded files. */
  #rowBytes = 0
  #scratchBytes = 0
  #isSealing = false
  /** See `PreparedIngest`. */
  #isStamped = true
  /** Why the upload ended; undefined while it is open. */
  #end: ServerError | undefined
  /** The callback of the call in progress. */
  #pending: Done<never> | undefined
  /** Infinity during a call, because waiting for the store is not idleness. */
  touchedAtMs: number

  constructor(
    ports: UploadPorts,
    label: Uint8Array,
    readonly claim: SpaceClaim,
    public priority: Priority,
  ) {
    this.#ports = ports
    this.#label = label
    this.#writer = ports.shared.engine.ingestFiles.create(priority)
    this.touchedAtMs = ports.shared.env.clock.monotonicMs()
  }

  get isOpen(): boolean {
    return this.#end === undefined
  }
  get scratchPath(): string | undefined {
    return this.#writer.scratchPath
  }
  get valuesScratchPath(): string | undefined {
    return this.#writer.valuesScratchPath
  }

  touch(): string | undefined {
    if (this.#pending === undefined) this.touchedAtMs = this.#ports.shared.env.clock.monotonicMs()
    if (this.#end === undefined) return this.#ports.space.lowSpaceRefusal()?.reason
    return 'reason' in this.#end ? this.#end.reason : goneReason
  }

  discard(): void {
    this.abort(gone)
  }

  abort(error: ServerError): void {
    if (!this.isOpen) return
    const { shared, space } = this.#ports
    const pending = this.#pending
    this.#close(error)
    // A file that is being sealed is removed once that is done.
    if (!this.#isSealing)
      this.#writer.discard(() => {
        shared.guarded(() => {
          space.release(this)
        })
      })
    pending?.(err(error))
    space.serve()
  }

  /** Reserves the space for rows whose size is known in advance. */
  reserveRows(bytes: number, done: Done<undefined>): void {
    if (!this.#begin(done)) return
    this.#reserve(bytes, bytes, () => {
      this.#finish(done, undefined)
    })
  }

  reserveScratch(bytes: number, writtenBytes: number, done: Done<undefined>): void {
    if (!this.#begin(done) || this.#exceedsLimit(bytes)) return
    this.#scratchBytes = Math.max(this.#scratchBytes, bytes)
    this.claim.set(this.claim.bytes, Math.min(this.claim.bytes, Math.max(this.claim.writtenBytes, writtenBytes)))
    // The rows will probably take at least as much as the file that they come from.
    this.#reserve(bytes, 2 * bytes, () => {
      this.#finish(done, undefined)
    })
  }

  add(records: Uint8Array, done: Done<undefined>, isStamped = false): void {
    this.#isStamped &&= isStamped
    if (!this.#begin(done)) return
    const bytes = this.#rowBytes + records.length
    this.#reserve(bytes, bytes, () => {
      const onWritten = (): void => {
        this.#pay(bytes, () => {
          this.#finish(done, undefined)
        })
      }
      this.#writer.add(records, this.#then(onWritten))
    })
  }

  addBatches(input: WriteBatches, done: Done<WrittenRows>): void {
    if (!this.#begin(done)) return
    const inputBytes = input.batches.reduce((sum, { length }) => sum + length, 0)
    const write: Step<WrittenRows> = (bytesMax, finish) =>
      this.#writer.addBatches(input, stagedRowLimits, bytesMax, finish)
    // Index entries, which grow the most, take about twice their encoded size.
    this.#runSteps(write, this.#rowBytes + inputBytes, 3 * inputBytes, done)
  }

  convert(file: TikvFile, done: Done<TikvRange>): void {
    this.#isStamped &&= file.newTs !== 0n
    this.#convert((bytesMax, finish) => this.#writer.convert(file, bytesMax, finish), done)
  }

  addBackup(file: BackupFile, done: Done<Uint8Array | undefined>): void {
    const rules = { ...stagedRowLimits, valueBytesMax: restoredValueBytesMax }
    this.#convert((bytesMax, finish) => this.#writer.addBackup(file, rules, bytesMax, finish), done)
  }

  seal(done: Done<StagedFile>): void {
    if (!this.#begin(done)) return
    const { shared, files, space } = this.#ports
    this.#isSealing = true
    this.#writer.seal(this.#label, result => {
      shared.guarded(() => {
        if (!result.ok) this.abort(this.#errorOf(result.error))
        else shared.env.failpoint('ingest.staged')
        const { isOpen } = this
        if (isOpen) this.#close(gone)
        if (result.ok && isOpen && result.value.bytes > 0) files.add(result.value, { isStamped: this.#isStamped })
        else if (result.ok) shared.engine.ingestFiles.remove(result.value)
        space.release(this)
        if (result.ok && isOpen) done(result)
      })
    })
  }

  #convert<T>(step: Step<T>, done: Done<T>): void {
    if (this.#begin(done)) this.#runSteps(step, 0, ingestLimits.conversionStepBytes, done)
  }

  /**
   * Writes rows whose size is not known in advance, such as those of a compressed file. Each step stays within the
   * claim.
   * @param neededBytes  the least size that the rows must be allowed to reach
   * @param stepBytes  how much a step should add
   */
  #runSteps<T>(step: Step<T>, neededBytes: number, stepBytes: number, done: Done<T>): void {
    const scratchBytes = this.#scratchBytes
    const stepEnd = Math.max(neededBytes, this.#rowBytes + stepBytes)
    const onStep = (result: ConversionStep<T>): void => {
      if (result.isComplete) {
        this.#scratchBytes = 0
        this.#shrink(result.fileBytes)
      }
      this.#pay(result.fileBytes, () => {
        if (result.isComplete) this.#finish(done, result.value)
        else this.#runSteps(step, result.neededBytes, stepBytes, done)
      })
    }
    if (scratchBytes > 0 && this.#exceedsLimit(scratchBytes + neededBytes)) return
    this.#reserve(scratchBytes + neededBytes, scratchBytes + stepEnd, () => {
      step(Math.min(stepEnd, this.claim.bytes - scratchBytes), this.#then(onStep))
    })
  }

  /** Fails a download that no retry could stage. */
  #exceedsLimit(bytes: number): boolean {
    const { stagedBytesMax } = this.#ports.shared.config
    if (bytes <= stagedBytesMax) return false
    this.abort(
      invalid(`it and its rows take more than ${stagedBytesMax} bytes, the limit: raise import.max-staged-size`),
    )
    return true
  }

  #begin(done: Done<never>): boolean {
    if (this.#end !== undefined) {
      done(err(this.#end))
      return false
    }
    this.#pending = done
    this.touchedAtMs = Infinity
    return true
  }

  #finish<T>(done: Done<T>, value: T): void {
    this.#pending = undefined
    this.touchedAtMs = this.#ports.shared.env.clock.monotonicMs()
    done(ok(value))
  }

  #close(reason: ServerError): void {
    this.#end = reason
    this.#pending = undefined
    this.#ports.onClosed(this)
  }

  #reserve(leastBytes: number, wantedBytes: number, onGranted: () => void): void {
    this.#ports.space.request(this, { leastBytes, wantedBytes }, onGranted)
  }

  /** Returns the part of the claim that an estimate took in excess. */
  #shrink(bytes: number): void {
    this.claim.set(bytes, bytes)
    this.#ports.space.serve()
  }

  /** Records that the rows have grown to `rowBytes`, and waits for the rate limit. */
  #pay(rowBytes: number, go: () => void): void {
    const addedBytes = rowBytes - this.#rowBytes
    this.#rowBytes = rowBytes
    this.claim.set(this.claim.bytes, Math.min(this.claim.bytes, rowBytes + this.#scratchBytes))
    this.#ports.pace.take(addedBytes, this, () => {
      if (this.isOpen) go()
    })
  }

  /** Makes the callback of a write. */
  #then<T>(onWritten: (value: T) => void): FileDone<T> {
    return result => {
      this.#ports.shared.guarded(() => {
        if (!result.ok) this.abort(this.#errorOf(result.error))
        else if (this.isOpen) onWritten(result.value)
      })
    }
  }

  #errorOf({ code, message }: StorageError): ServerError {
    const reason = `cannot stage a file: ${message}`
    if (code === 'noSpace') return { kind: 'DiskFull', storeIds: [this.#ports.shared.deps.storeId], reason }
    return code === 'invalid' || code === 'corruption' ? invalid(message) : startAgain(reason)
  }
}
