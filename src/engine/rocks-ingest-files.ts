import { createHash } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { open, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { ignore } from '../common/assert.js'
import { compareBytes, concatBytes, emptyBytes, toHex, utf8 } from '../common/encoding/bytes.js'
import { StorageError } from '../common/errors.js'
import type { Ts } from '../common/ids.js'
import { isObject, parseJson } from '../common/encoding/json.js'
import { afterKey } from '../common/keys/key-range.js'
import { err, ok } from '../common/result.js'
import type { StagedRowRules } from '../meta/files/staged-rows.js'
import { tikvFormats } from '../meta/files/tikv-file.js'
import type { ConversionStep, FileDone, IngestFailure, IngestFiles, StagedFile, StagedFileWriter } from './api.js'
import type { KeyRing } from './key-ring.js'
import { addon as wholeAddon, storageError } from './native.js'
import { realTime } from '../common/real-time.js'

/** The functions of native/ingest/ingest_binding.cc. */
const addon = wholeAddon as unknown as {
  /** @param onDone  gets the number of each completed job, and then its error or results */
  ingestOpen(path: string, onDone: (results: readonly (number | Error | Uint8Array[])[]) => void): object
  ingestRun(handle: object, thread: number, job: number, kind: number, fields: readonly Uint8Array[]): void
  ingestClose(handle: object): void
}

/** Mirrors Job::Kind in native/ingest/ingest_binding.cc. */
const Job = {
  Add: 0,
  Convert: 1,
  Seal: 2,
  Discard: 3,
  Read: 4,
  Ingest: 5,
  AddBatches: 6,
  AddBackup: 7,
  Check: 8,
} as const
/** `writers` has the threads for each priority of a staged file. Threads 0 and 1 are not niced. */
const Thread = { Ingest: 0, Read: 2, writers: [[3, 4], [5, 6], [1]] } as const
/** A check queues parts of about this size in all, and at most this many. */
const checkedBytes = 16 << 20
const checkedPartsMax = 128
/** Matches the names of staged files: the file's number, then a suffix for its description, a part or a download. */
const ownName = /^(\d+)(\.json|-\d-\d+|(\.values)?\.download)$/

/** The contents of `N.json`. Byte strings are in hex, and timestamps decimal. */
interface Description {
  readonly label: string
  readonly bytes: number
  readonly checksum: number
  readonly smallest: string
  readonly largest: string
  readonly oldestTs: string
  readonly newestTs: string
  /** The number of SST files for each kind of row. */
  readonly parts: readonly number[]
}

interface DiskFile extends StagedFile {
  readonly stem: string
  readonly parts: readonly { readonly kind: number; readonly path: string }[]
}

const numbers = (...values: readonly (number | bigint | boolean)[]): Uint8Array =>
  new Uint8Array(BigUint64Array.from(values, value => BigInt(value)).buffer)
const numbersOf = (field: Uint8Array): number[] => Array.from(new BigUint64Array(field.buffer), Number)
const withRules = (rules: StagedRowRules, ...more: readonly (number | bigint | boolean)[]): Uint8Array =>
  numbers(rules.keyBytesMax, rules.valueBytesMax, ...more)
const partField = ({ kind, path }: DiskFile['parts'][number]): Uint8Array =>
  concatBytes(Uint8Array.of(kind), utf8(path))

/** The staged files of one RocksEngine, in its folder `ingest`. A file exists once its description is durable (native/LAYOUT.md). */
export class RocksIngestFiles implements IngestFiles {
  readonly #enginePath: string
  readonly #folder: string
  readonly #keys: KeyRing | undefined
  readonly #waiting = new Map<number, FileDone<Uint8Array[]>>()
  #handle: object | undefined
  #lastJob = 0
  #lastFile = 0
  #isClosed = false

  constructor(enginePath: string, keys?: KeyRing) {
    this.#keys = keys
    this.#enginePath = enginePath
    this.#folder = join(enginePath, 'ingest')
  }

  list(): readonly StagedFile[] {
    mkdirSync(this.#folder, { recursive: true, mode: 0o700 })
    const names = readdirSync(this.#folder).filter(name => ownName.test(name))
    const files = new Map<number, DiskFile>()
    for (const name of names) {
      const number = parseInt(name)
      this.#lastFile = Math.max(this.#lastFile, number)
      const description = name.endsWith('.json') ? this.#readDescription(join(this.#folder, name)) : undefined
      if (description !== undefined) files.set(number, fileOf(join(this.#folder, String(number)), description))
    }
    for (const name of names)
      if (!files.has(parseInt(name)) || name.endsWith('.download')) rmSync(join(this.#folder, name))
    return [...files].sort(([left], [right]) => left - right).map(([, file]) => file)
  }

  #readDescription(path: string): Description | undefined {
    const bytes = readFileSync(path)
    return parseDescription((this.#keys?.decryptFile(bytes, path) ?? bytes).toString())
  }

  create(priority: 0 | 1 | 2 = 0): StagedFileWriter {
    const stem = join(this.#folder, String(++this.#lastFile))
    const threads = Thread.writers[priority]
    const thread = threads[this.#lastFile % threads.length]!
    const scratchPath = `${stem}.download`
    const valuesScratchPath = `${stem}.values.download`
    const run = (kind: number, fields: readonly Uint8Array[], done: FileDone<Uint8Array[]>): void => {
      this.#run(thread, kind, [utf8(stem), ...fields], done)
    }
    // The state of a conversion between its steps.
    let nextKey: Uint8Array | undefined
    let range = { start: emptyBytes, end: emptyBytes }
    const afterStep =
      <T>(done: FileDone<ConversionStep<T>>, valueOf: (fields: readonly Uint8Array[]) => T): FileDone<Uint8Array[]> =>
      result => {
        if (!result.ok) return done(result)
        const [fileBytes = 0, neededBytes = 0] = numbersOf(result.value.at(-1)!)
        const value = valueOf(result.value)
        nextKey = result.value.at(-2)
        if (neededBytes > 0) return done(ok({ isComplete: false, fileBytes, neededBytes }))
        this.#removeThen([scratchPath, valuesScratchPath], () => {
          done(ok({ isComplete: true, fileBytes, value }))
        })
      }
    return {
      scratchPath,
      valuesScratchPath,
      add: (batch, done) => {
        run(Job.Add, [batch], result => {
          done(result.ok ? ok(undefined) : result)
        })
      },
      convert: (file, bytesMax, done) => {
        const { format, hasPlainKeys, isEndExclusive, newTs, keyBytesMax, valueBytesMax } = file
        run(
          Job.Convert,
          [
            utf8(scratchPath),
            file.oldPrefix,
            file.newPrefix,
            file.start,
            file.end,
            file.storedPrefix,
            file.reservedPrefix,
            file.regionEnd,
            nextKey ?? emptyBytes,
            numbers(
              tikvFormats.indexOf(format),
              hasPlainKeys,
              isEndExclusive,
              newTs,
              keyBytesMax,
              valueBytesMax,
              bytesMax,
            ),
          ],
          afterStep(done, ([first, last]) => {
            if (last!.length > 0) range = { start: range.start.length > 0 ? range.start : first!, end: last! }
            return range
          }),
        )
      },
      addBatches: ({ batches, layout }, rules, bytesMax, done) => {
        run(Job.AddBatches, [withRules(rules, layout.isEncoded, bytesMax), layout.prefix, ...batches], result => {
          if (!result.ok) return done(result)
          const [rows = 0, bytes = 0, fileBytes = 0, neededBytes = 0] = numbersOf(result.value[0]!)
          done(
            ok(
              neededBytes > 0
                ? { isComplete: false, fileBytes, neededBytes }
                : { isComplete: true, fileBytes, value: { rows, bytes } },
            ),
          )
        })
      },
      addBackup: ({ hasValues, commitTs, start, end, toKeyspace = -1 }, rules, bytesMax, done) => {
        const paths = [scratchPath, hasValues ? valuesScratchPath : '']
        run(
          Job.AddBackup,
          [withRules(rules, commitTs, bytesMax, toKeyspace + 1), ...paths.map(utf8), nextKey ?? start, end],
          afterStep(done, ([beyond]) => (beyond!.length > 0 ? beyond : undefined)),
        )
      },
      seal: (label, done) => {
        run(Job.Seal, [], result => {
          if (result.ok) this.#describe(stem, descriptionOf(label, result.value), done)
          else done(result)
        })
      },
      discard: (onDeleted = () => {}) => {
        run(Job.Discard, [], () => {
          this.#removeThen([scratchPath, valuesScratchPath], onDeleted)
        })
      },
    }
  }

  #removeThen(paths: readonly string[], done: () => void): void {
    void removeAll(paths).then(() => {
      // Call `done` outside the promise chain, so that an exception in it is not swallowed.
      realTime.setImmediate(() => {
        if (!this.#isClosed) done()
      })
    })
  }

  #describe(stem: string, description: Description, done: FileDone<StagedFile>): void {
    const file = fileOf(stem, description)
    const cipher = this.#keys?.newFile()
    const finish: FileDone<StagedFile> = result => {
      cipher?.close()
      if (!result.ok) this.remove(file)
      // Call `done` outside the promise chain, so that an exception in it is not swallowed.
      realTime.setImmediate(() => {
        if (!this.#isClosed) done(result)
      })
    }
    const text = utf8(JSON.stringify({ description, sha256: hashOf(description) }))
    writeDurably(`${stem}.json`, cipher?.encrypt(text) ?? text).then(
      () => {
        finish(ok(file))
      },
      (error: unknown) => {
        const { code, message } = error as NodeJS.ErrnoException
        finish(
          err(new StorageError(code === 'ENOSPC' || code === 'EDQUOT' ? 'noSpace' : 'io', message, { cause: error })),
        )
      },
    )
  }

  /** A position is the index of a part (u16), and the key at which to continue in it. */
  read(...[file, position, bytesMax, done]: Parameters<IngestFiles['read']>): void {
    const { parts } = file as DiskFile
    const index = position.length < 2 ? 0 : position[0]! | (position[1]! << 8)
    const part = parts[index] ?? { kind: 0, path: '' }
    const at = (number: number, key: Uint8Array): Uint8Array => concatBytes(Uint8Array.of(number, number >> 8), key)
    this.#run(Thread.Read, Job.Read, [partField(part), position.subarray(2), numbers(bytesMax)], result => {
      if (!result.ok) return done(result)
      const [records, key] = result.value as [Uint8Array, Uint8Array]
      done(
        ok({
          records,
          next: key.length > 0 ? at(index, key) : index + 1 < parts.length ? at(index + 1, emptyBytes) : undefined,
        }),
      )
    })
  }

  /** Only a few parts are queued at a time, so that the pages which other stores fetch do not wait for a whole ingest. */
  check(...[files, done]: Parameters<IngestFiles['check']>): void {
    const bytes = files.reduce((sum, file) => sum + file.bytes, 0)
    const parts = (files as readonly DiskFile[]).flatMap(file => file.parts.map(part => ({ file, part })))
    let started = 0
    let pending = 0
    let failure: IngestFailure | undefined
    const next = (): void => {
      const { file, part } = parts[started++]!
      pending++
      this.#run(Thread.writers[1][0], Job.Check, [partField(part), numbers(bytes)], result => {
        pending--
        if (!result.ok) failure ??= { file, error: result.error }
        if (failure === undefined && started < parts.length) next()
        else if (pending === 0) done(failure)
      })
    }
    const queued = Math.min(parts.length, checkedPartsMax, Math.ceil((checkedBytes * parts.length) / bytes))
    while (started < queued) next()
  }

  ingest(files: readonly StagedFile[], done: FileDone<undefined>): void {
    const keys = files.flatMap(({ smallest, largest }) => [smallest, largest]).sort(compareBytes)
    const parts = (files as readonly DiskFile[]).flatMap(file => file.parts.map(partField))
    const fields = [
      keys[0]!,
      afterKey(keys.at(-1)!),
      numbers(files.reduce((sum, { bytes }) => sum + bytes, 0)),
      ...parts,
    ]
    this.#run(Thread.Ingest, Job.Ingest, fields, result => {
      done(result.ok ? ok(undefined) : result)
    })
  }

  remove(file: StagedFile): void {
    const { stem, parts } = file as DiskFile
    void removeAll([`${stem}.json`, ...parts.map(({ path }) => path)])
  }

  /** Call it before the engine closes. Pending callbacks never run. */
  close(): void {
    this.#isClosed = true
    this.#waiting.clear()
    if (this.#handle !== undefined) addon.ingestClose(this.#handle)
  }

  #run(thread: number, kind: number, fields: readonly Uint8Array[], done: FileDone<Uint8Array[]>): void {
    if (this.#isClosed) return
    this.#handle ??= addon.ingestOpen(this.#enginePath, results => {
      this.#onDone(results)
    })
    this.#lastJob = (this.#lastJob + 1) | 0
    this.#waiting.set(this.#lastJob, done)
    addon.ingestRun(this.#handle, thread, this.#lastJob, kind, fields)
  }

  #onDone(results: readonly (number | Error | Uint8Array[])[]): void {
    for (let at = 0; at < results.length; at += 2) {
      const job = results[at] as number
      const result = results[at + 1]
      const done = this.#waiting.get(job)
      this.#waiting.delete(job)
      done?.(Array.isArray(result) ? ok(result) : err(storageError(result) as StorageError))
    }
  }
}

const hashOf = (description: unknown): string =>
  createHash('sha256')
    .update(JSON.stringify([description]))
    .digest('hex')

/** @returns undefined if the description is torn or damaged. A wrong number of parts would lose rows on this replica alone. */
function parseDescription(text: string): Description | undefined {
  const parsed = parseJson(text)
  const { description, sha256 } = parsed.ok && isObject(parsed.value) ? parsed.value : ({} as Record<string, unknown>)
  return sha256 === hashOf(description) ? (description as Description) : undefined
}

function descriptionOf(label: Uint8Array, [smallest, largest, packed]: readonly Uint8Array[]): Description {
  const [bytes, checksum, oldestTs, newestTs, ...parts] = new BigUint64Array(packed!.buffer)
  return {
    label: toHex(label),
    bytes: Number(bytes),
    checksum: Number(checksum),
    smallest: toHex(smallest!),
    largest: toHex(largest!),
    oldestTs: String(oldestTs),
    newestTs: String(newestTs),
    parts: parts.map(Number),
  }
}

function fileOf(
  stem: string,
  { label, bytes, checksum, smallest, largest, oldestTs, newestTs, parts }: Description,
): DiskFile {
  const fromHex = (text: string): Uint8Array => Uint8Array.from(Buffer.from(text, 'hex'))
  return {
    stem,
    label: fromHex(label),
    bytes,
    checksum,
    smallest: fromHex(smallest),
    largest: fromHex(largest),
    oldestTs: BigInt(oldestTs) as Ts,
    newestTs: BigInt(newestTs) as Ts,
    parts: parts.flatMap((length, kind) =>
      Array.from({ length }, (_, number) => ({ kind, path: `${stem}-${kind}-${number}` })),
    ),
  }
}

/** Writes a file durably. It also syncs the folder, which holds the names of the parts, and the folder's own name. */
async function writeDurably(path: string, bytes: Uint8Array): Promise<void> {
  for (const target of [path, dirname(path), dirname(dirname(path))]) {
    const file = await open(target, target === path ? 'wx' : 'r', 0o600)
    try {
      if (target === path) await file.writeFile(bytes)
      await file.sync()
    } finally {
      await file.close()
    }
  }
}

/** Removes the files in order, so that a description is deleted before its parts. */
function removeAll(paths: readonly string[]): Promise<void> {
  return paths
    .reduce((before, path) => before.then(() => rm(path, { force: true })), Promise.resolve())
    .catch((error: unknown) => {
      ignore(error, 'the next start finds the file again')
    })
}
