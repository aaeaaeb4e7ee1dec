import type { TaskEnvironment } from '../plan/task.js'
import { Context } from '../types/context.js'
import type { Session } from '../types/context.js'
import { MemoryLimitError } from '../types/errors.js'
import { arrayOf } from '../types/values.js'

/** An estimate of the memory that one task holds. */
export class TaskMemory {
  #batchBytes = 0
  #retainedBytes = 0

  constructor(readonly bytesMax: number) {}

  /** Time to end the page or to flush. The margin covers one more batch and the copies that encoding makes. */
  get isLow(): boolean { return this.#retainedBytes > this.bytesMax / 4 }

  startBatch(): void { this.#batchBytes = 0 }

  /** Accounts for bytes until the next batch starts. */
  allocate(bytes: number): void {
    this.#batchBytes += bytes
    this.#check()
  }

  /** Accounts for bytes until they are released. */
  retain(bytes: number): void {
    this.#retainedBytes += bytes
    this.#check()
  }

  release(bytes: number): void { this.#retainedBytes -= bytes }

  #check(): void {
    const bytes = this.#batchBytes + this.#retainedBytes
    if (bytes <= this.bytesMax) return
    throw new MemoryLimitError(
      `a coprocessor task needs at least ${bytes} bytes of memory, over its limit of ${this.bytesMax}: enable paging or read less data`)
  }
}

export function newContext(session: Session, { host }: TaskEnvironment, memory: TaskMemory): Context {
  const { checkpoint, wallMs, randomBytes } = host
  return new Context(session, { checkpoint, wallMs, randomBytes, allocate: bytes => memory.allocate(bytes) })
}

/** V8 represents a substring of at least this length as a view, which keeps the whole batch's string alive. */
const viewLengthMin = 13

/** A copy of a value that can outlive its batch. */
export const detached = <T>(value: T): T =>
  typeof value === 'string' && value.length >= viewLengthMin ? arrayOf(value).toString('latin1') as T : value
