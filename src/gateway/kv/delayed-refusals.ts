import type { Env, Timer } from '../../common/env.js'
import { admissionLimits } from '../../common/flow/admission/limits.js'
import { RefusalBatch } from './refusal-batch.js'

const { refusalDelayMs, delayedMax } = admissionLimits.deadlines
/** A batch collects refusals for this long, or until it has this many. */
const batchMax = { ms: 100, commands: 512 } as const
/** The most memory of a command's id. */
const idBytes = 8

/** The refusals of one stream that are sent late, for the reason in expired-deadlines.ts. */
export class DelayedRefusals {
  length = 0
  readonly #env: Env
  readonly #onDue: () => void
  readonly #batches: { readonly atMs: number; readonly batch: RefusalBatch }[] = []
  #timer: Timer | undefined

  /** @param onDue  is called when `hasDue` becomes true */
  constructor(env: Env, onDue: () => void) {
    this.#env = env
    this.#onDue = onDue
  }

  get bytes(): number {
    return this.length * idBytes
  }

  /** @param atMs  when the stream last had input @returns false: too many are delayed already */
  add(id: number, response: Uint8Array, atMs: number): boolean {
    if (this.length >= delayedMax) return false
    let last = this.#batches.at(-1)
    if (last === undefined || last.batch.length >= batchMax.commands || atMs - last.atMs >= batchMax.ms)
      this.#batches.push((last = { atMs, batch: new RefusalBatch() }))
    last.batch.add(id, response)
    if (++this.length === 1) this.#wait()
    return true
  }

  get hasDue(): boolean {
    return this.length > 0 && this.#timer === undefined
  }

  /** Call it while `hasDue`. A flood fills many batches in one event-loop iteration. @returns a BatchCommandsResponse */
  take(): Uint8Array {
    const { batch } = this.#batches.shift()!
    this.length -= batch.length
    if (this.length > 0 && this.#leftMs > 0) this.#wait()
    return batch.take()
  }

  get #leftMs(): number {
    return this.#batches[0]!.atMs + refusalDelayMs - this.#env.clock.monotonicMs()
  }

  #wait(): void {
    this.#timer = this.#env.setTimer(Math.max(0, this.#leftMs), () => {
      this.#timer = undefined
      this.#onDue()
    })
  }

  close(): void {
    this.#timer?.cancel()
    this.#batches.length = this.length = 0
  }
}
