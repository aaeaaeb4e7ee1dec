import { randomBytes } from 'node:crypto'
import { StorageError } from '../../common/errors.js'
import { Cf } from '../../engine/api.js'
import type { RocksEngine } from '../../engine/rocks-engine.js'
import type { Scan } from '../plan/scan.js'
import type { Task, TaskResult } from '../plan/task.js'
import type { BatchMemoryPool } from '../scan/batch-memory.js'
import { columnsOf, isDescending } from '../scan/column-list.js'
import { PageReader } from '../scan/page-reader.js'
import { splitKeysOf } from '../scan/range-split.js'
import { rangeAt, rangeCountOf } from '../scan/ranges.js'
import type { PageRequest, RowPage } from '../scan/row-pages.js'
import { BlockedError, ScanSource, type BatchReader } from '../scan/row-source.js'
import { ContinuingReader, LoggingReader } from '../scan/scan-log.js'
import { SnapshotReader } from '../scan/snapshot-reader.js'
import type { Context } from '../types/context.js'
import { DecodeError, MemoryLimitError, PlanError } from '../types/errors.js'
import type { WorkerLimits } from './limits.js'
import type { Mailbox } from './mailbox.js'
import type { LaneName, TaskOutcome, TaskSpec } from './messages.js'
import type { Programs } from './programs.js'
import { TimeBudget } from './time-budget.js'

/** A task's time in the short lane. Its scan steps normally run out first; this limit catches costly expressions and slow disks. */
const shortMsMax = 25

/** What the tasks of one worker share. */
export interface WorkerState {
  readonly lane: LaneName
  readonly limits: WorkerLimits
  readonly programs: Programs
  readonly mailbox: Mailbox
  readonly memory: BatchMemoryPool
  /** This thread's attachment to the engine in a folder. */
  engineAt(path: string): RocksEngine
  /** Has the store's thread read from the in-memory engine. */
  fetchPage(slot: number, request: PageRequest): Promise<RowPage>
  onCheckpoint(nowMs: number): void
}

/** There is one instance of each, because a stack trace is expensive. */
const cancelled = new Error('the task is cancelled')
const tooLong = new Error('the task is too long for the short lane')

const nowMs = (): number => performance.now()

/** One task inside a worker. */
export class TaskRun {
  /** The total duration of the task's finished time slices. */
  processMs = 0
  readonly #spec: TaskSpec
  readonly #worker: WorkerState
  readonly #cancelled: Uint8Array
  readonly #task: Task
  readonly #shortTime = new TimeBudget(shortMsMax)
  #source: ScanSource | undefined
  #sliceStartMs = 0

  constructor(
    spec: TaskSpec,
    readonly slot: number,
    worker: WorkerState,
  ) {
    const { program, memoryBytesMax, pagingSize } = spec
    const shared = worker.mailbox.slots[slot]!
    this.#spec = spec
    this.#worker = worker
    this.#cancelled = shared.cancelled
    this.#task = worker.programs[program.format](program.type, program.bytes, {
      openSource: (scan, context) => this.#open(scan, context),
      host: { checkpoint: this.#checkpoint, wallMs: Date.now, randomBytes },
      limits: worker.limits,
      nowMs,
      memoryBytesMax,
      pagingSize,
      responseMemory: shared.response,
      splitKeys: partsMax => this.#splitKeys(partsMax),
      expectLongScan: () => {
        if (worker.lane === 'short') throw tooLong
      },
    })
  }

  get isCancelled(): boolean {
    return Atomics.load(this.#cancelled, 0) !== 0
  }
  /** The task cannot run until its rows have arrived. */
  get isWaiting(): boolean {
    return this.#source?.reader.pending !== undefined
  }

  /** @returns undefined if the task needs another slice */
  runSlice(): TaskOutcome | undefined {
    this.#worker.mailbox.running = this.slot
    this.#sliceStartMs = performance.now()
    try {
      if (this.isCancelled) return { kind: 'cancelled' }
      do {
        const step = this.#task.next()
        if (step.done === true) return this.#finished(step.value)
      } while (!this.isWaiting && this.#sliceMs < this.#worker.limits.sliceMs)
      return undefined
    } catch (thrown) {
      if (thrown !== tooLong) return thrown === cancelled ? { kind: 'cancelled' } : outcomeOf(thrown)
      const reader = this.#source?.reader
      return { kind: 'tooLong', scanned: reader instanceof LoggingReader ? reader.take() : [] }
    } finally {
      this.processMs += this.#sliceMs
      this.#worker.mailbox.running = -1
    }
  }

  close(): void {
    this.#source?.close()
  }

  get #sliceMs(): number {
    return performance.now() - this.#sliceStartMs
  }

  readonly #checkpoint = (): void => {
    if (this.isCancelled) throw cancelled
    if (this.#worker.lane !== 'short') return
    const source = this.#source
    const now = performance.now()
    this.#worker.onCheckpoint(now)
    const hasReadMuch =
      source !== undefined &&
      source.statistics.steps >= this.#worker.limits.shortStepsMax &&
      source.reader.resume !== undefined
    if (hasReadMuch || this.#shortTime.isSpent(this.processMs + now - this.#sliceStartMs)) throw tooLong
  }

  #open(scan: Scan, context: Context): ScanSource {
    return (this.#source = new ScanSource(scan, context, this.#spec.layout, this.#readerOf(scan), this.#worker.memory))
  }

  #splitKeys(wanted: number): Uint8Array[] {
    const { snapshot, ranges, partsMax = 1 } = this.#spec
    if (snapshot === undefined || rangeCountOf(ranges) !== 1) return []
    const engine = this.#worker.engineAt(snapshot.path)
    return splitKeysOf(
      rangeAt(ranges, 0),
      Math.min(wanted, partsMax),
      ({ start, end }) => engine.approximateBytes(Cf.Write, start, end),
      this.#worker.limits.partBytesMin,
    )
  }

  #readerOf(scan: Scan): BatchReader {
    const { snapshot, at, ranges, cache, scanned } = this.#spec
    const descending = isDescending(scan)
    if (snapshot === undefined)
      return new PageReader(ranges, descending, request => this.#worker.fetchPage(this.slot, request))
    const engine = this.#worker.engineAt(snapshot.path).handle
    const { limits } = this.#worker
    const stepsMax = limits.batchSteps
    const read = { engine, snapshot: snapshot.id, at, ranges, descending, cancelled: this.#cancelled, cache, stepsMax }
    const reader = new SnapshotReader(read)
    const columns = columnsOf(scan).length
    if (this.#worker.lane === 'short') return new LoggingReader(reader, columns, limits)
    return scanned === undefined ? reader : new ContinuingReader(reader, columns, scanned)
  }

  #finished({ data, isComplete, isCacheable }: TaskResult): TaskOutcome {
    const source = this.#source
    const key = isComplete ? undefined : source?.reader.resume
    const { rows = 0, bytes = 0, versions = 0, hasMetNewer = false } = source?.statistics ?? {}
    return {
      kind: 'data',
      data,
      resume: key && { key: new Uint8Array(key), descending: isDescending(source!.scan) },
      // Results from the in-memory engine are not cacheable, because its pages do not report newer versions.
      isCacheable: isCacheable && !hasMetNewer && this.#spec.snapshot !== undefined,
      rows,
      bytes,
      versions,
      processMs: this.processMs + this.#sliceMs,
    }
  }
}

function outcomeOf(thrown: unknown): TaskOutcome {
  if (thrown instanceof BlockedError) return { kind: 'blocked', error: thrown.keyError }
  if (thrown instanceof PlanError) return { kind: 'invalid', reason: thrown.message }
  if (thrown instanceof DecodeError) return { kind: 'failed', reason: thrown.message }
  if (thrown instanceof MemoryLimitError) return { kind: 'tooLarge', reason: thrown.message }
  if (thrown instanceof StorageError) return { kind: 'storageError', code: thrown.code, reason: thrown.message }
  return {
    kind: 'exception',
    reason: String(thrown),
    stack: (thrown instanceof Error ? thrown.stack : undefined) ?? '',
  }
}
