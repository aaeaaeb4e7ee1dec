/**
 * The memory that the store's thread shares with one worker. A small task and its result pass through it as bytes, which costs a
 * fraction of a structured clone. Each task has a slot, which belongs to the worker from `post` until the store's thread has taken the
 * slot from `takeFinished`, or has received the task's outcome as a message.
 */
import { ResponseSlabs } from '../../common/encoding/byte-slab.js'
import { usualClaim } from '../../common/flow/claim.js'
import type { Ts } from '../../common/ids.js'
import { workerKnobs, type WorkerLimits } from './limits.js'
import type { TaskData, TaskSpec } from './messages.js'

/** Stands for a slot in `post`: a message is waiting at the worker's port. */
export const portSlot = workerKnobs.slots.usual

/** The words at the start of the memory. `posted` and `finished` have a bit for each slot. `running` is 1 + a slot, or 0. */
const Word = { posted: 0, finished: 1, running: 2 } as const
const flagsAt = 16
const slotsAt = 64
/** A slot starts with numbers: those of the task, and later those of its result. */
const numbersMax = 24
/** The positions of a task's numbers. `resolvedLocks` and `committedLocks` are counts, and `snapshot` is an id, or -1 for none. */
const TaskField = {
  format: 0,
  type: 1,
  planBytes: 2,
  isolation: 3,
  resolvedLocks: 4,
  committedLocks: 5,
  isReplicaRead: 6,
  needCommitTs: 7,
  layout: 8,
  prefixBytes: 9,
  isEncoded: 10,
  rangesBytes: 11,
  snapshot: 12,
  pagingSize: 13,
  partsMax: 14,
  memoryBytesMax: 15,
  cache: 16,
  share: 17,
  weight: 18,
  urgency: 19,
  isOnce: 20,
} as const
/** The positions of a result's numbers. `resumeBytes` is -1 if there is no resume key. */
const ResultField = {
  dataBytes: 0,
  resumeBytes: 1,
  isDescending: 2,
  isCacheable: 3,
  rows: 4,
  bytes: 5,
  versions: 6,
  processMs: 7,
} as const

const slab = new ResponseSlabs()

const formats = ['tipb', 'query'] as const
const isolations = ['SI', 'RC', 'RcCheckTs'] as const
const urgencies = ['low', 'normal', 'high'] as const
const layouts = ['unprefixed', 'keyspace', 'v1'] as const

/** V8 copies to and from shared memory a word at a time only if both sides are aligned alike. */
const aligned = (at: number): number => (at + 7) & ~7

const slotBytesOf = (limits: WorkerLimits): number =>
  8 * numbersMax + aligned(limits.slotRequestBytes) + aligned(limits.slotResponseBytes)

// Hot path: measure changes with bench sql.
class Slot {
  readonly #numbers: Float64Array
  readonly #timestamps: BigUint64Array
  readonly #request: Buffer
  readonly response: Buffer
  /** One byte, which the store's thread sets to 1 to cancel the task. */
  readonly cancelled: Uint8Array

  constructor(memory: SharedArrayBuffer, index: number, limits: WorkerLimits) {
    const requestBytes = aligned(limits.slotRequestBytes)
    const at = slotsAt + index * slotBytesOf(limits)
    const requestAt = at + 8 * numbersMax
    this.#numbers = new Float64Array(memory, at, numbersMax)
    this.#timestamps = new BigUint64Array(memory, requestAt, requestBytes / 8)
    this.#request = Buffer.from(memory, requestAt, requestBytes)
    this.response = Buffer.from(memory, requestAt + requestBytes, limits.slotResponseBytes)
    this.cancelled = new Uint8Array(memory, flagsAt + index, 1)
  }

  /** Writes a task, without its snapshot's path. @returns false if it does not fit */
  writeTask(spec: TaskSpec): boolean {
    const { program, at, layout, ranges, claim = usualClaim } = spec
    const { resolvedLocks, committedLocks } = at
    const rangesAt = 8 * (1 + resolvedLocks.length + committedLocks.length)
    const planAt = aligned(rangesAt + ranges.length)
    const prefixAt = planAt + program.bytes.length
    if (prefixAt + layout.prefix.length > this.#request.length || spec.scanned !== undefined) return false
    const numbers = this.#numbers
    const timestamps = this.#timestamps
    const request = this.#request
    numbers[TaskField.format] = formats.indexOf(program.format)
    numbers[TaskField.type] = program.type
    numbers[TaskField.planBytes] = program.bytes.length
    numbers[TaskField.isolation] = isolations.indexOf(at.isolation)
    numbers[TaskField.resolvedLocks] = resolvedLocks.length
    numbers[TaskField.committedLocks] = committedLocks.length
    numbers[TaskField.isReplicaRead] = +at.isReplicaRead
    numbers[TaskField.needCommitTs] = +at.needCommitTs
    numbers[TaskField.isOnce] = +(at.isOnce === true)
    numbers[TaskField.layout] = layouts.indexOf(layout.kind)
    numbers[TaskField.prefixBytes] = layout.prefix.length
    numbers[TaskField.isEncoded] = +layout.isEncoded
    numbers[TaskField.rangesBytes] = ranges.length
    numbers[TaskField.snapshot] = spec.snapshot?.id ?? -1
    numbers[TaskField.pagingSize] = spec.pagingSize
    numbers[TaskField.partsMax] = spec.partsMax ?? 1
    numbers[TaskField.memoryBytesMax] = spec.memoryBytesMax
    numbers[TaskField.cache] = spec.cache ?? 0
    numbers[TaskField.share] = claim.share
    numbers[TaskField.weight] = claim.weight
    numbers[TaskField.urgency] = urgencies.indexOf(claim.urgency)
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
    const numbers = this.#numbers
    const request = this.#request
    const committedAt = 1 + numbers[TaskField.resolvedLocks]!
    const rangesAt = 8 * (committedAt + numbers[TaskField.committedLocks]!)
    const planAt = aligned(rangesAt + numbers[TaskField.rangesBytes]!)
    const prefixAt = planAt + numbers[TaskField.planBytes]!
    return {
      program: {
        format: formats[numbers[TaskField.format]!]!,
        type: numbers[TaskField.type]!,
        bytes: request.subarray(planAt, prefixAt),
      },
      at: {
        ts: this.#timestamps[0] as Ts,
        isolation: isolations[numbers[TaskField.isolation]!]!,
        resolvedLocks: this.#readTimestamps(1, committedAt),
        committedLocks: this.#readTimestamps(committedAt, rangesAt / 8),
        isReplicaRead: numbers[TaskField.isReplicaRead] === 1,
        needCommitTs: numbers[TaskField.needCommitTs] === 1,
        ...(numbers[TaskField.isOnce] === 1 && { isOnce: true }),
      },
      layout: {
        kind: layouts[numbers[TaskField.layout]!]!,
        prefix: this.#view(prefixAt, numbers[TaskField.prefixBytes]!),
        isEncoded: numbers[TaskField.isEncoded] === 1,
      },
      ranges: this.#view(rangesAt, numbers[TaskField.rangesBytes]!),
      snapshot: numbers[TaskField.snapshot] === -1 ? undefined : { path, id: numbers[TaskField.snapshot]! },
      cache: numbers[TaskField.cache]!,
      pagingSize: numbers[TaskField.pagingSize]!,
      partsMax: numbers[TaskField.partsMax]!,
      memoryBytesMax: numbers[TaskField.memoryBytesMax]!,
      claim: {
        share: numbers[TaskField.share]!,
        weight: numbers[TaskField.weight]!,
        urgency: urgencies[numbers[TaskField.urgency]!]!,
      },
    }
  }

  /** @param result  its data may be the start of `response` @returns false if it does not fit */
  writeResult(result: TaskData): boolean {
    const { data, resume } = result
    const { response } = this
    if (data.length + (resume?.key.length ?? 0) > response.length) return false
    if (data.buffer !== response.buffer) response.set(data)
    if (resume !== undefined) response.set(resume.key, data.length)
    const numbers = this.#numbers
    numbers[ResultField.dataBytes] = data.length
    numbers[ResultField.resumeBytes] = resume?.key.length ?? -1
    numbers[ResultField.isDescending] = +(resume?.descending === true)
    numbers[ResultField.isCacheable] = +result.isCacheable
    numbers[ResultField.rows] = result.rows
    numbers[ResultField.bytes] = result.bytes
    numbers[ResultField.versions] = result.versions
    numbers[ResultField.processMs] = result.processMs
    return true
  }

  /** @returns a copy */
  readResult(): TaskData {
    const numbers = this.#numbers
    const length = numbers[ResultField.dataBytes]!
    const keyLength = numbers[ResultField.resumeBytes]!
    return {
      kind: 'data',
      data: this.#copy(0, length),
      resume:
        keyLength < 0
          ? undefined
          : { key: this.#copy(length, keyLength), descending: numbers[ResultField.isDescending] === 1 },
      isCacheable: numbers[ResultField.isCacheable] === 1,
      rows: numbers[ResultField.rows]!,
      bytes: numbers[ResultField.bytes]!,
      versions: numbers[ResultField.versions]!,
      processMs: numbers[ResultField.processMs]!,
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

  constructor(
    limits: WorkerLimits,
    readonly memory = new SharedArrayBuffer(slotsAt + limits.slots * slotBytesOf(limits)),
  ) {
    this.#words = new Int32Array(memory, 0, flagsAt / 4)
    this.slots = Array.from({ length: limits.slots }, (_, index) => new Slot(memory, index, limits))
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
