import { batchRowsMax } from '../expr/vector.js'
import type { TaskEnvironment } from '../plan/task.js'
import { Context, type Session } from '../types/context.js'
import { MemoryLimitError } from '../types/errors.js'

export interface PlanSize {
  /** The most rows in a batch. */
  readonly batchRows: number
  /** An estimate of the compiled plan's memory. */
  readonly bytes: number
}

/** An estimate of the memory that one task holds. */
export class TaskMemory {
  readonly batchRows: number
  readonly #planBytes: number
  #batchBytes = 0
  #retainedBytes = 0

  /** @throws MemoryLimitError */
  constructor(
    readonly bytesMax: number,
    plan: PlanSize = { batchRows: batchRowsMax, bytes: 0 },
  ) {
    this.batchRows = plan.batchRows
    this.#planBytes = plan.bytes
    this.#check()
  }

  /**
   * Whether the task should end its page or flush, to free memory. The margin covers one more batch and the copies that encoding makes.
   */
  get isLow(): boolean {
    return this.#retainedBytes > this.bytesMax / 4
  }

  startBatch(): void {
    this.#batchBytes = 0
  }

  /** Accounts for bytes until the next batch starts. */
  allocate(bytes: number): void {
    this.#batchBytes += bytes
    this.#check()
  }

  /** Accounts for bytes until a call with a negative number releases them. */
  retain(bytes: number): void {
    this.#retainedBytes += bytes
    this.#check()
  }

  #check(): void {
    const bytes = this.#planBytes + this.#batchBytes + this.#retainedBytes
    if (bytes <= this.bytesMax) return
    throw new MemoryLimitError(
      `a coprocessor task needs at least ${bytes} bytes of memory, over its limit of ${this.bytesMax}: enable paging or read less data`,
    )
  }
}

export function newContext(session: Session, { host }: TaskEnvironment, memory: TaskMemory): Context {
  const { checkpoint, wallMs, randomBytes } = host
  return new Context(
    session,
    { checkpoint, wallMs, randomBytes, allocate: bytes => memory.allocate(bytes) },
    memory.batchRows,
  )
}
