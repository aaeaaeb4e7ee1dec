import { compareBytes, concatBytes, copyBytes, emptyBytes } from '../common/encoding/bytes.js'
import { StorageError } from '../common/errors.js'
import { err, ok, type Result } from '../common/result.js'
import { readTs, tsBytes, tsZero } from '../common/keys/ts-codec.js'
import { readU32, writeU32 } from '../common/encoding/u32.js'
import { BatchOp, Cf, type FileDone, type IngestFiles, type StagedFile, type StagedFileWriter } from './api.js'
import { BatchWriter, isBatch, readBatch, type BatchRecord } from './batch-writer.js'

export interface IngestFilesPort {
  /** Runs `run` in a later event-loop iteration, unless the engine has crashed or closed. */
  readonly later: (run: () => void) => void
  readonly ingest: (rows: readonly BatchRecord[]) => void
}

const invalid = (reason: string): Result<never, StorageError> => err(new StorageError('invalid', reason))

/** The staged files of a MemEngine. It mirrors native/ingest/row_files.cc, and computes the same checksums. */
export class MemIngestFiles implements IngestFiles {
  readonly #port: IngestFilesPort
  readonly #sealed = new Map<StagedFile, readonly BatchRecord[]>()
  #jobs: (() => void)[] = []

  constructor(port: IngestFilesPort) {
    this.#port = port
  }

  /** Called when the engine crashes or closes. Sealed files stay. */
  dropJobs(): void {
    this.#jobs = []
  }

  list(): readonly StagedFile[] {
    return [...this.#sealed.keys()]
  }

  create(): StagedFileWriter {
    const kinds: BatchRecord[][] = [[], [], []]
    let problem: string | undefined
    const refuse = (done: FileDone<never>): void => {
      this.#queue(done, () => invalid('an in-memory store cannot convert files'))
    }
    return {
      scratchPath: undefined,
      valuesScratchPath: undefined,
      add: (batch, done) => {
        const own = copyBytes(batch)
        this.#queue(done, () => ((problem ??= take(kinds, own)) === undefined ? ok(undefined) : invalid(problem!)))
      },
      convert: (_file, _bytesMax, done) => {
        refuse(done)
      },
      addBatches: (_input, _rules, _bytesMax, done) => {
        refuse(done)
      },
      addBackup: (_file, _rules, _bytesMax, done) => {
        refuse(done)
      },
      seal: (label, done) => {
        this.#queue(done, () => {
          if (problem !== undefined) return invalid(problem)
          const file = summaryOf(kinds, copyBytes(label))
          this.#sealed.set(file, kinds.flat())
          return ok(file)
        })
      },
      discard: (onDeleted = () => {}) => {
        this.#queue(onDeleted, () => ok(undefined))
      },
    }
  }

  read(...[file, position, bytesMax, done]: Parameters<IngestFiles['read']>): void {
    let at = position.length === 4 ? readU32(position, 0) : 0
    this.#queue(done, () => {
      const rows = this.#sealed.get(file)
      if (rows === undefined) return invalid('a staged file is missing')
      const writer = new BatchWriter()
      for (; at < rows.length; at++) {
        const { op, cf, key, value } = rows[at]!
        if (writer.count > 0 && writer.bytes + key.length + value.length > bytesMax) break
        writer.add(op, cf, key, value)
      }
      return ok({ records: writer.finish(), next: at < rows.length ? u32(at) : undefined })
    })
  }

  check(...[files, done]: Parameters<IngestFiles['check']>): void {
    const lost = (): StagedFile | undefined => files.find(file => !this.#sealed.has(file))
    this.#queue(
      result => {
        done(result.ok ? undefined : { file: lost()!, error: result.error })
      },
      () => (lost() === undefined ? ok(undefined) : invalid('a staged file is missing')),
    )
  }

  ingest(files: readonly StagedFile[], done: FileDone<undefined>): void {
    this.#queue(done, () => {
      if (!files.every(file => this.#sealed.has(file))) return invalid('a staged file is missing')
      this.#port.ingest(files.flatMap(file => this.#sealed.get(file)!))
      return ok(undefined)
    })
  }

  remove(file: StagedFile): void {
    this.#sealed.delete(file)
  }

  /** Runs jobs in call order, whatever the order of the deferred runs. */
  #queue<T>(done: FileDone<T>, job: () => Result<T, StorageError>): void {
    this.#jobs.push(() => {
      done(job())
    })
    this.#port.later(() => {
      this.#jobs.shift()?.()
    })
  }
}

/** Sorts records into values, deletes and commit records. @returns why they cannot be staged */
function take(kinds: BatchRecord[][], batch: Uint8Array): string | undefined {
  if (!isBatch(batch)) return 'the rows are not a packed batch'
  for (const row of readBatch(batch)) {
    const { op, cf, key, value } = row
    const isPut = op === BatchOp.Put && (cf === Cf.Default || cf === Cf.Write)
    if (!isPut && (op !== BatchOp.Delete || cf !== Cf.Default || value.length > 0))
      return 'an operation cannot be staged'
    const rows = kinds[!isPut ? 1 : cf === Cf.Write ? 2 : 0]!
    if (compareBytes(key, rows.at(-1)?.key ?? emptyBytes) <= 0) return 'the keys are not ascending'
    if (cf === Cf.Write && key.length <= tsBytes) return 'a commit record has no timestamp'
    if (cf === Cf.Write && readTs(key, key.length - tsBytes) === tsZero) return 'a row has the commit timestamp 0'
    rows.push(row)
  }
  return undefined
}

function summaryOf(kinds: readonly (readonly BatchRecord[])[], label: Uint8Array): StagedFile {
  const batches = kinds.map(rows =>
    rows.reduce((to, { op, cf, key, value }) => to.add(op, cf, key, value), new BatchWriter()).finish(),
  )
  const ends = kinds.flatMap(rows => (rows.length === 0 ? [] : [rows[0]!.key, rows.at(-1)!.key])).sort(compareBytes)
  const timestamps = kinds[2]!
    .map(({ key }) => readTs(key, key.length - tsBytes))
    .sort((left, right) => Number(left - right))
  return {
    label,
    bytes: batches.reduce((sum, { length }) => sum + length, 0),
    checksum: crc32c(concatBytes(...batches.map(batch => u32(crc32c(batch))))),
    smallest: ends[0] ?? emptyBytes,
    largest: ends.at(-1) ?? emptyBytes,
    oldestTs: timestamps[0] ?? tsZero,
    newestTs: timestamps.at(-1) ?? tsZero,
  }
}

function u32(value: number): Uint8Array {
  const bytes = new Uint8Array(4)
  writeU32(bytes, 0, value)
  return bytes
}

/** Computes CRC-32C bit by bit, because this module may import neither the addon nor wire/crc32c.ts. */
function crc32c(bytes: Uint8Array): number {
  let crc = -1
  for (const byte of bytes) {
    crc ^= byte
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ ((crc & 1) * 0x82f63b78)
  }
  return ~crc >>> 0
}
