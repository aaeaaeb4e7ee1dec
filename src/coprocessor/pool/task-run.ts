import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { StorageError } from '../../common/errors.js'
import { Cf } from '../../engine/api.js'
import type { RocksEngine } from '../../engine/rocks-engine.js'
import type { Scan } from '../plan/scan.js'
import type { Task, TaskResult } from '../plan/task.js'
import type { BatchMemoryPool } from '../scan/batch-memory.js'
import { isDescending } from '../scan/column-list.js'
import { PageReader } from '../scan/page-reader.js'
import { splitKeysOf } from '../scan/range-split.js'
import { rangeAt, rangeCountOf } from '../scan/ranges.js'
import type { RowPage } from '../scan/row-pages.js'
import { BlockedError, ScanSource } from '../scan/row-source.js'
import type { BatchReader } from '../scan/row-source.js'
import { SnapshotReader } from '../scan/snapshot-reader.js'
import type { Context } from '../types/context.js'
import { DecodeError, MemoryLimitError, PlanError } from '../types/errors.js'
import { runningFlag } from './messages.js'
import type { TaskMessage, TaskOutcome, WorkerData } from './messages.js'
import type { Programs } from './programs.js'
import { TimeBudget } from './time-budget.js'

const sliceMs = 4
/** A task's budget in the short lane. The scan steps normally run out first; the time limit catches costly expressions and slow disks. */
const shortStepsMax = 4_096
const shortMsMax = 25

/** What the tasks of one worker share. */
export interface WorkerState extends WorkerData {
  readonly programs: Programs
  readonly memory: BatchMemoryPool
  /** This thread's attachment to the engine in a folder. */
  readonly engineAt: (path: string) => RocksEngine
}

class Interrupted extends Error {
  constructor(readonly kind: 'cancelled' | 'tooLong') {
    super(kind)
  }
}

/** One task inside a worker. */
export class TaskRun {
  /** The total duration of the task's finished time slices. */
  processMs = 0
  readonly #message: TaskMessage
  readonly #worker: WorkerState
  readonly #task: Task
  readonly #shortTime = new TimeBudget(shortMsMax)
  #source: ScanSource | undefined
  #sliceStartMs = 0

  constructor(message: TaskMessage, worker: WorkerState) {
    const { program, memoryBytesMax, pagingSize } = message.spec
    this.#message = message
    this.#worker = worker
    this.#task = worker.programs[program.format](program.type, program.bytes, {
      openSource: (scan, context) => this.#open(scan, context),
      host: { checkpoint: this.#checkpoint, wallMs: Date.now, randomBytes },
      nowMs: () => performance.now(),
      memoryBytesMax,
      pagingSize,
      splitKeys: partsMax => this.#splitKeys(partsMax),
      expectLongScan: () => {
        if (worker.lane === 'short') throw new Interrupted('tooLong')
      },
    })
  }

  get isCancelled(): boolean {
    return Atomics.load(this.#worker.flags, this.#message.slot) !== 0
  }
  /** Set while the task waits for rows. Await it before running the next time slice. */
  get pending(): Promise<void> | undefined {
    return this.#source?.reader.pending
  }

  /** @returns undefined if the task needs another slice */
  runSlice(): TaskOutcome | undefined {
    Atomics.store(this.#worker.flags, runningFlag, this.#message.slot + 1)
    this.#sliceStartMs = performance.now()
    try {
      if (this.isCancelled) return { kind: 'cancelled' }
      do {
        const step = this.#task.next()
        if (step.done === true) return this.#finished(step.value)
      } while (this.pending === undefined && this.#sliceMs < sliceMs)
      return undefined
    } catch (thrown) {
      return outcomeOf(thrown)
    } finally {
      this.processMs += this.#sliceMs
      Atomics.store(this.#worker.flags, runningFlag, 0)
    }
  }

  close(): void {
    this.#source?.close()
  }

  get #sliceMs(): number {
    return performance.now() - this.#sliceStartMs
  }

  readonly #checkpoint = (): void => {
    if (this.isCancelled) throw new Interrupted('cancelled')
    if (this.#worker.lane !== 'short') return
    const source = this.#source
    const hasReadMuch =
      source !== undefined && source.statistics.steps >= shortStepsMax && source.reader.resume !== undefined
    if (hasReadMuch || this.#shortTime.isSpent(this.processMs + this.#sliceMs)) throw new Interrupted('tooLong')
  }

  #open(scan: Scan, context: Context): ScanSource {
    return (this.#source = new ScanSource(
      scan,
      context,
      this.#message.spec.layout,
      this.#readerOf(isDescending(scan)),
      this.#worker.memory,
    ))
  }

  #splitKeys(wanted: number): Uint8Array[] {
    const { snapshot, ranges, partsMax = 1 } = this.#message.spec
    if (snapshot === undefined || rangeCountOf(ranges) !== 1) return []
    const engine = this.#worker.engineAt(snapshot.path)
    return splitKeysOf(rangeAt(ranges, 0), Math.min(wanted, partsMax), ({ start, end }) =>
      engine.approximateBytes(Cf.Write, start, end),
    )
  }

  #readerOf(descending: boolean): BatchReader {
    const {
      spec: { snapshot, at, ranges, cached },
      slot,
      pages,
    } = this.#message
    if (snapshot !== undefined) {
      const cancelled = this.#worker.flags.subarray(slot, slot + 1)
      const engine = this.#worker.engineAt(snapshot.path).handle
      return new SnapshotReader({ engine, snapshot: snapshot.id, at, ranges, descending, cancelled, cached })
    }
    return new PageReader(ranges, descending, async request => {
      pages!.postMessage(request)
      return (await once(pages!, 'message'))[0] as RowPage
    })
  }

  #finished({ data, isComplete, isCacheable }: TaskResult): TaskOutcome {
    const source = this.#source
    const key = isComplete ? undefined : source?.reader.resume
    const statistics = source?.statistics ?? { rows: 0, bytes: 0, versions: 0, steps: 0, hasMetNewer: false }
    return {
      kind: 'data',
      data,
      resume: key && { key: new Uint8Array(key), descending: isDescending(source!.scan) },
      statistics,
      // Results from the in-memory engine are not cacheable, because its pages do not report newer versions.
      isCacheable: isCacheable && !statistics.hasMetNewer && this.#message.spec.snapshot !== undefined,
      processMs: this.processMs + this.#sliceMs,
    }
  }
}

function outcomeOf(thrown: unknown): TaskOutcome {
  if (thrown instanceof Interrupted) return { kind: thrown.kind }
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
