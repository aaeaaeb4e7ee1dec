/**
 * The memory that the store's thread shares with one worker. A small task and its result pass through it as bytes, which costs a
 * fraction of a structured clone. Each task has a slot, which belongs to the worker from `post` until the store's thread has taken the
 * slot from `takeFinished`, or has received the task's outcome as a message.
 */
import { ResponseSlabs } from '../../common/encoding/byte-slab.js'
import type { Ts } from '../../common/ids.js'
import type { TaskData, TaskSpec } from './messages.js'

/** A worker interleaves up to this many tasks. */
export const slotsPerWorker = 16
/** Stands for a slot in `post`: a message is waiting at the worker's port. */
export const portSlot = slotsPerWorker

/** A slot's capacity for a plan with its ranges, and for a response with its resume key. */
export const requestBytesMax = 12 << 10
export const responseBytesMax = 32 << 10

/** The words at the start of the memory. `posted` and `finished` have a bit for each slot. `running` is 1 + a slot, or 0. */
const Word = { posted: 0, finished: 1, running: 2 } as const
const flagsAt = 16
const slotsAt = 64
/** A slot starts with numbers: those of the task, and later those of its result. */
const numbersMax = 24
const slotBytes = 8 * numbersMax + requestBytesMax + responseBytesMax

const slab = new ResponseSlabs()

const formats = ['tipb', 'query'] as const
const isolations = ['SI', 'RC', 'RcCheckTs'] as const
const layouts = ['unprefixed', 'keyspace', 'v1'] as const

/** V8 copies to and from shared memory a word at a time only if both sides are aligned alike. */
const aligned = (at: number): number => (at + 7) & ~7

// Hot path: measure changes with bench sql.
class Slot {
  readonly #numbers: Float64Array
  readonly #timestamps: BigUint64Array
  readonly #request: Buffer
  readonly response: Buffer
  /** One byte, which the store's thread sets to 1 to cancel the task. */
  readonly cancelled: Uint8Array

  constructor(memory: SharedArrayBuffer, index: number) {
    const at = slotsAt + index * slotBytes
    const requestAt = at + 8 * numbersMax
    this.#numbers = new Float64Array(memory, at, numbersMax)
    this.#timestamps = new BigUint64Array(memory, requestAt, requestBytesMax / 8)
    this.#request = Buffer.from(memory, requestAt, requestBytesMax)
    this.response = Buffer.from(memory, requestAt + requestBytesMax, responseBytesMax)
    this.cancelled = new Uint8Array(memory, flagsAt + index, 1)
  }

  /** Writes a task, without its snapshot's path. @returns false if it does not fit */
  writeTask(spec: TaskSpec): boolean {
    const { program, at, layout, ranges } = spec
    const { resolvedLocks, committedLocks } = at
    const rangesAt = 8 * (1 + resolvedLocks.length + committedLocks.length)
    const planAt = aligned(rangesAt + ranges.length)
    const prefixAt = planAt + program.bytes.length
    if (prefixAt + layout.prefix.length > requestBytesMax || spec.scanned !== undefined) return false
    const [numbers, timestamps, request] = [this.#numbers, this.#timestamps, this.#request]
    numbers[0] = formats.indexOf(program.format)
    numbers[1] = program.type
    numbers[2] = program.bytes.length
    numbers[3] = isolations.indexOf(at.isolation)
    numbers[4] = resolvedLocks.length
    numbers[5] = committedLocks.length
    numbers[6] = +at.isReplicaRead
    numbers[7] = +at.needCommitTs
    numbers[8] = layouts.indexOf(layout.kind)
    numbers[9] = layout.prefix.length
    numbers[10] = +layout.isEncoded
    numbers[11] = ranges.length
    numbers[12] = spec.snapshot?.id ?? -1
    numbers[13] = spec.pagingSize
    numbers[14] = spec.partsMax ?? 1
    numbers[15] = spec.memoryBytesMax
    numbers[16] = spec.cache ?? 0
    let count = 0
    timestamps[count++] = at.ts
    for (const ts of resolvedLocks) timestamps[count++] = ts
    for (const ts of committedLocks) timestamps[count++] = ts
    request.set(ranges, rangesAt)
    request.set(program.bytes, planAt)
    request.set(layout.prefix, prefixAt)
    return true
  }

  /** @param path  the engine's folder @returns a task whose byte arrays are views of this slot */
  readTask(path: string): TaskSpec {
    const [numbers, request] = [this.#numbers, this.#request]
    const committedAt = 1 + numbers[4]!
    const rangesAt = 8 * (committedAt + numbers[5]!)
    const planAt = aligned(rangesAt + numbers[11]!)
    const prefixAt = planAt + numbers[2]!
    return {
      program: { format: formats[numbers[0]!]!, type: numbers[1]!, bytes: request.subarray(planAt, prefixAt) },
      at: {
        ts: this.#timestamps[0] as Ts,
        isolation: isolations[numbers[3]!]!,
        resolvedLocks: this.#readTimestamps(1, committedAt),
        committedLocks: this.#readTimestamps(committedAt, rangesAt / 8),
        isReplicaRead: numbers[6] === 1,
        needCommitTs: numbers[7] === 1,
      },
      layout: {
        kind: layouts[numbers[8]!]!,
        prefix: this.#view(prefixAt, numbers[9]!),
        isEncoded: numbers[10] === 1,
      },
      ranges: this.#view(rangesAt, numbers[11]!),
      snapshot: numbers[12] === -1 ? undefined : { path, id: numbers[12]! },
      cache: numbers[16]!,
      pagingSize: numbers[13]!,
      partsMax: numbers[14]!,
      memoryBytesMax: numbers[15]!,
    }
  }

  /** @param result  its data may be the start of `response` @returns false if it does not fit */
  writeResult(result: TaskData): boolean {
    const { data, resume } = result
    const { response } = this
    if (data.length + (resume?.key.length ?? 0) > responseBytesMax) return false
    if (data.buffer !== response.buffer) response.set(data)
    if (resume !== undefined) response.set(resume.key, data.length)
    const numbers = this.#numbers
    numbers[0] = data.length
    numbers[1] = resume?.key.length ?? -1
    numbers[2] = +(resume?.descending === true)
    numbers[3] = +result.isCacheable
    numbers[4] = result.rows
    numbers[5] = result.bytes
    numbers[6] = result.versions
    numbers[7] = result.processMs
    return true
  }

  /** @returns a copy */
  readResult(): TaskData {
    const numbers = this.#numbers
    const [length, keyLength] = [numbers[0]!, numbers[1]!]
    return {
      kind: 'data',
      data: this.#copy(0, length),
      resume: keyLength < 0 ? undefined : { key: this.#copy(length, keyLength), descending: numbers[2] === 1 },
      isCacheable: numbers[3] === 1,
      rows: numbers[4]!,
      bytes: numbers[5]!,
      versions: numbers[6]!,
      processMs: numbers[7]!,
    }
  }

  #readTimestamps(start: number, end: number): Ts[] {
    const list: Ts[] = []
    for (let at = start; at < end; at++) list.push(this.#timestamps[at] as Ts)
    return list
  }

  #view(at: number, length: number): Uint8Array {
    return new Uint8Array(this.#request.buffer, this.#request.byteOffset + at, length)
  }

  #copy(at: number, length: number): Uint8Array {
    const bytes = slab.take(length)
    bytes.set(new Uint8Array(this.response.buffer, this.response.byteOffset + at, length))
    return bytes
  }
}

/** The lowest slot in a set of bits. */
export const firstSlotOf = (bits: number): number => 31 - Math.clz32(bits & -bits)

/** One thread's view of the shared memory. */
export class Mailbox {
  readonly slots: readonly Slot[]
  readonly #words: Int32Array

  constructor(readonly memory = new SharedArrayBuffer(slotsAt + slotsPerWorker * slotBytes)) {
    this.#words = new Int32Array(memory, 0, flagsAt / 4)
    this.slots = Array.from({ length: slotsPerWorker }, (_, index) => new Slot(memory, index))
  }

  /** The slot of the task that is executing, or -1. */
  get running(): number {
    return Atomics.load(this.#words, Word.running) - 1
  }
  set running(slot: number) {
    Atomics.store(this.#words, Word.running, slot + 1)
  }

  /** Hands a slot to the worker. @returns whether the worker may be asleep, so that `wake` must follow */
  post(slot: number): boolean {
    return Atomics.or(this.#words, Word.posted, 1 << slot) === 0
  }
  wake(): void {
    Atomics.notify(this.#words, Word.posted)
  }
  /** Blocks the worker until something is posted. @returns false if the time has passed first */
  sleep(ms: number): boolean {
    return Atomics.wait(this.#words, Word.posted, 0, ms) !== 'timed-out'
  }
  takePosted(): number {
    return Atomics.exchange(this.#words, Word.posted, 0)
  }

  /** Hands slots with results back. @returns whether the store's thread must be woken: it has taken all earlier ones */
  finish(slots: number): boolean {
    return Atomics.or(this.#words, Word.finished, slots) === 0
  }
  takeFinished(): number {
    return Atomics.exchange(this.#words, Word.finished, 0)
  }
}
