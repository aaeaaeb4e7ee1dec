import type { ServerError, StorageError } from '../../common/errors.js'
import { err, ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import { stagedRowLimits } from '../../common/staged-rows.js'
import type { FileDone, StagedFile } from '../../engine/api.js'
import type { DiskWatch } from '../health/disk-watch.js'
import type { StoreShared } from '../shared.js'
import type { Done, FileTarget, FileUpload } from './api.js'
import type { IngestPace } from './ingest-pace.js'
import { busy, ingestLimits, invalid } from './limits.js'
import { encodeLabel } from './staged-files.js'
import type { StagedFiles } from './staged-files.js'

interface Open {
  readonly upload: FileUpload
  bytes: number
  touchedAtMs: number
}

/** A ServerIsBusy error whose backoff is too long for the gateway to retry by itself, because the client has to restart the file. */
const later = (reason: string): ServerError => busy(reason, 3_000)
const goneReason = 'the file was idle for too long, or an earlier write to it failed: write it again'
const gone = later(goneReason)

/** The files that a store is writing, and the limits on all staged data. */
export class Uploads {
  readonly #shared: StoreShared
  readonly #files: StagedFiles
  readonly #pace: IngestPace
  readonly #disk: DiskWatch
  readonly #open = new Set<Open>()

  constructor(shared: StoreShared, files: StagedFiles, pace: IngestPace, disk: DiskWatch) {
    this.#shared = shared
    this.#files = files
    this.#pace = pace
    this.#disk = disk
  }

  get count(): number {
    return this.#open.size
  }
  /** The total size of the open and sealed files. */
  get bytes(): number {
    return [...this.#open].reduce((sum, { bytes }) => sum + bytes, this.#files.bytes)
  }

  /** @param isCommitted  a committed entry needs the file, so only a full disk refuses it */
  open(id: Uint8Array, target: FileTarget, isCommitted = false): Result<FileUpload, ServerError> {
    const refusal = isCommitted ? undefined : (this.#countRefusal() ?? this.#spaceRefusal(0))
    if (refusal !== undefined) return err(refusal)
    const { engine, env } = this.#shared
    const writer = engine.ingestFiles.create()
    const label = encodeLabel(id, target)
    const all = this.#open
    const fail = (done: Done<never>, error: ServerError): void => {
      upload.discard()
      done(err(error))
    }
    const step = <T>(done: Done<never>, start: (finish: FileDone<T>) => void, then: (value: T) => void): void => {
      if (!upload.isOpen) return done(err(gone))
      // Suspend the upload's idle timeout while it waits for the disk or for the rate limit.
      open.touchedAtMs = Infinity
      start(result => {
        this.#shared.guarded(() => {
          if (result.ok) then(result.value)
          else fail(done, this.#errorOf(result.error))
        })
      })
    }
    const answer = <T>(done: Done<T>, value: T): void => {
      upload.touch()
      done(ok(value))
    }
    const plain = <T>(done: Done<T>, start: (finish: FileDone<T>) => void): void => {
      step<T>(done, start, value => {
        answer(done, value)
      })
    }
    const rules = { ...stagedRowLimits, hasKilobyteValues: this.#shared.supports('kilobyteValues') }
    const upload: FileUpload = {
      get isOpen() {
        return all.has(open)
      },
      scratchPath: writer.scratchPath,
      valuesScratchPath: writer.valuesScratchPath,
      touch: () => {
        open.touchedAtMs = env.clock.monotonicMs()
        return upload.isOpen ? this.#diskRefusal(0)?.reason : goneReason
      },
      discard: () => {
        if (all.delete(open)) writer.discard()
      },
      add: (records, done) => {
        const full = isCommitted ? undefined : this.#spaceRefusal(records.length)
        if (full !== undefined) return fail(done, full)
        open.bytes += records.length
        step<undefined>(
          done,
          finish => {
            writer.add(records, finish)
          },
          () => {
            this.#pace.take(records.length, () => {
              answer(done, undefined)
            })
          },
        )
      },
      addBatches: (input, done) => {
        const full = this.#spaceRefusal(input.batches.reduce((sum, { length }) => sum + length, 0))
        if (full !== undefined) return fail(done, full)
        step(
          done,
          (finish: Parameters<typeof writer.addBatches>[2]) => {
            writer.addBatches(input, rules, finish)
          },
          written => {
            const added = written.fileBytes - open.bytes
            open.bytes += added
            this.#pace.take(added, () => {
              answer(done, written)
            })
          },
        )
      },
      convert: (file, done) => {
        plain(done, finish => {
          writer.convert(file, this.#convertedBytesMax, finish)
        })
      },
      addBackup: (file, done) => {
        plain(done, finish => {
          writer.addBackup(file, rules, this.#convertedBytesMax, finish)
        })
      },
      seal: done => {
        step<StagedFile>(
          done,
          finish => {
            writer.seal(label, finish)
          },
          file => {
            this.#keep(open, file, done)
          },
        )
      },
    }
    const open: Open = { upload, bytes: 0, touchedAtMs: env.clock.monotonicMs() }
    all.add(open)
    return ok(upload)
  }

  /** Adds a sealed file to the staged ones, once the limits allow it. */
  #keep(open: Open, file: StagedFile, done: Done<StagedFile>): void {
    const { engine, env } = this.#shared
    // The size of converted rows is known only now, so check the disk space for the bytes that were not counted yet.
    const unpaid = file.bytes - open.bytes
    const error = !this.#open.delete(open) ? gone : unpaid > 0 ? this.#spaceRefusal(file.bytes) : undefined
    env.failpoint('ingest.staged')
    if (error !== undefined || file.bytes === 0) {
      engine.ingestFiles.remove(file)
      return done(error === undefined ? ok(file) : err(error))
    }
    open.bytes = file.bytes
    this.#open.add(open)
    const add = (): void => {
      this.#open.delete(open)
      this.#files.add(file)
      done(ok(file))
    }
    if (unpaid > 0) this.#pace.take(unpaid, add)
    else add()
  }

  #countRefusal(): ServerError | undefined {
    const { uploadsMax, filesMax } = ingestLimits
    if (this.#open.size >= uploadsMax)
      return later(`${uploadsMax} files are being staged, which is the limit; try again later`)
    return this.#files.count >= filesMax
      ? later(`${filesMax} files are staged, which is the limit; ingest some first`)
      : undefined
  }

  #spaceRefusal(moreBytes: number): ServerError | undefined {
    const { stagedBytesMax } = this.#shared.config
    const total = this.bytes + moreBytes
    if (total > stagedBytesMax) {
      return later(
        `staged files would hold ${total} bytes, at most ${stagedBytesMax}: ingest some first, or raise import.max-staged-size`,
      )
    }
    return this.#diskRefusal(moreBytes)
  }

  #diskRefusal(moreBytes: number): Extract<ServerError, { kind: 'DiskFull' }> | undefined {
    if (!this.#disk.isFull && this.#spareBytes >= moreBytes) return undefined
    const { availableBytes } = this.#disk.space
    const reason = `cannot stage a file: ${availableBytes} bytes are free, and ${this.#keptBytes} must stay free; add space`
    return { kind: 'DiskFull', storeIds: [this.#shared.deps.storeId], reason }
  }

  get #keptBytes(): number {
    return Math.ceil(
      this.#shared.config.reserveDiskBytes + Math.min(ingestLimits.freeBytesMin, this.#disk.space.capacityBytes / 10),
    )
  }

  /** The free space that staging may use. */
  get #spareBytes(): number {
    const { capacityBytes, availableBytes } = this.#disk.space
    return capacityBytes === 0 ? Infinity : availableBytes - this.#keptBytes
  }

  /** The size limit for the rows converted from one SST file, because a small compressed file can expand to any size. */
  get #convertedBytesMax(): number {
    return Math.max(0, Math.floor(Math.min(this.#shared.config.stagedBytesMax, this.#spareBytes)))
  }

  #errorOf({ code, message }: StorageError): ServerError {
    if (code === 'noSpace')
      return { kind: 'DiskFull', storeIds: [this.#shared.deps.storeId], reason: `cannot stage a file: ${message}` }
    return code === 'invalid' || code === 'corruption' ? invalid(message) : later(`cannot stage a file: ${message}`)
  }

  patrol(nowMs: number): void {
    for (const { upload, touchedAtMs } of this.#open)
      if (nowMs - touchedAtMs >= this.#shared.config.ingestIdleMs) upload.discard()
  }
}
