import { newVector, setValue, type Vector } from '../expr/vector.js'
import { Json } from '../types/json.js'
import { arrayOf } from '../types/values.js'
import type { TaskMemory } from './memory.js'

/** V8 represents a substring of at least this length as a view, which keeps the whole batch's string alive. */
const viewLengthMin = 13

const copied = (text: string): string => (text.length < viewLengthMin ? text : arrayOf(text).toString('latin1'))

/** Estimates the memory of a value, including the reference to it. */
export function bytesHeldBy(value: unknown): number {
  if (typeof value === 'string') return 32 + value.length
  if (typeof value !== 'object' || value === null) return 16
  return 96 + (value instanceof Json ? value.size : value instanceof Float32Array ? value.byteLength : 0)
}

/** Accounts for the state of one executor, so that all of it can be released at once. */
export class HeldValues {
  #bytes = 0

  constructor(readonly memory: TaskMemory) {}

  add(bytes: number): void {
    this.#bytes += bytes
    this.memory.retain(bytes)
  }

  /** @returns a copy that can outlive its batch */
  hold<T>(value: T): T {
    this.add(bytesHeldBy(value))
    return (
      typeof value === 'string'
        ? copied(value)
        : value instanceof Json
          ? new Json(value.type, copied(value.body))
          : value
    ) as T
  }

  drop(value: unknown): void {
    this.add(-bytesHeldBy(value))
  }
  clear(): void {
    this.add(-this.#bytes)
  }
}

/** Builds a column of an executor's output. */
export function vectorOf(count: number, valueOf: (row: number) => unknown): Vector<unknown> {
  const vector = count > 64 ? newVector() : { values: new Array<unknown>(count), nulls: new Uint8Array(count) }
  for (let row = 0; row < count; row++) setValue(vector, row, valueOf(row))
  return vector
}
