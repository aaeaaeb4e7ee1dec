import type { Clock } from '../../common/env.js'
import { admissionLimits } from '../../common/flow/admission-queue.js'
import type { Placement } from '../../common/flow/waiting-request.js'
import type { Command } from '../methods.js'
import { HeldCommands } from './held-commands.js'
import type { BlockMemory } from './held-commands.js'
import { earlyRefusalOf } from './refusal-responses.js'

/** The commands of one lane in the admission queue. They are few, so that their objects die young. */
export const queuedMax = 128
/** A lane may always have this many commands, so that a light client is not refused, and a slow lane can show that it got faster. */
const commandsMin = 16
/** The part of the longest wait in an overloaded share that the bound aims for. The rest allows for changes of the rate. */
const waitFraction = 0.6
/** In an overload, a lane's raw writes in progress may take twice as long as its fastest timed one, plus this. */
const writeDelayMs = 100
/** It may always have this many. Fewer would make Raft's batches small. */
const writesMin = 256
/** Rates are averages over one to two times this long. */
const averageMs = 500

/**
 * The waiting commands of one stream that have the same kind, share and priority. The oldest are in the admission queue, and the others
 * are held. The lane measures how fast they start, and so knows how long one more would wait. Only time in which some command waits
 * counts: otherwise a small bound would leave the store idle, lower the measured rate, and shrink itself further.
 *
 * Starting a raw write is the smaller part of its work, so writes could queue behind admission, where none can be refused. An overloaded
 * lane bounds those too. That bound never falls during an overload: on a slow disk, fewer writes would finish no sooner.
 */
export class CommandLane {
  readonly held: HeldCommands
  /** The response to a command beyond the bound. */
  readonly refusal: Uint8Array
  /** Its commands in the admission queue. */
  queued = 0
  /** Where admission has put the latest of them. */
  placement: Placement | undefined
  /** Whether that share was overloaded at the last check. */
  isOverloaded = false
  /** What admission has not been told yet. See `BacklogCounts`. */
  heldChange = 0
  refused = 0
  repeated = 0
  readonly #isRawWrite: boolean
  readonly #clock: Clock
  /** A raw write is timed if no other of the lane is in progress. */
  #timedFromMs: number | undefined
  #fastestMs: number | undefined
  #running = 0
  #runningMax = writesMin
  #lengthMax = commandsMin
  #isFull = false
  /** The recent time in which commands waited, and those that started and finished during it. */
  #busyMs = 0
  #started = 0
  #finished = 0
  #measuredAtMs = 0

  /** @param isStarted  its commands belong to transactions that have been served before */
  constructor(
    clock: Clock,
    memory: BlockMemory,
    row: Command,
    readonly isStarted: boolean,
  ) {
    this.#clock = clock
    this.held = new HeldCommands(memory)
    this.refusal = earlyRefusalOf(row)
    this.#isRawWrite = row.api === 'raw' && row.writes
  }

  get length(): number {
    return this.queued + this.held.length
  }

  /** How many more commands could start in time if the share is overloaded. Negative if the lane has too many. */
  get space(): number {
    return this.#lengthMax - this.length
  }

  /**
   * Whether an arriving command must be refused. A full lane stays closed until a quarter of it is free. It therefore takes and refuses
   * mostly whole messages, which is much cheaper than picking a few commands from each.
   */
  refuses(): boolean {
    return (this.#isFull = this.isOverloaded && this.space <= (this.#isFull ? this.#lengthMax / 4 : 0))
  }

  /** Whether one more command may enter the admission queue. */
  get mayQueue(): boolean {
    if (this.queued >= queuedMax) return false
    return !(this.isOverloaded && this.#isRawWrite) || this.queued + this.#running < this.#runningMax
  }

  onStarted(): void {
    this.#started++
    if (this.#running++ === 0 && this.#isRawWrite) this.#timedFromMs = this.#clock.monotonicMs()
  }

  onFinished(): void {
    if (this.length > 0) this.#finished++
    this.#running--
    if (this.#timedFromMs === undefined) return
    this.#fastestMs = Math.min(this.#fastestMs ?? Infinity, this.#clock.monotonicMs() - this.#timedFromMs)
    this.#timedFromMs = undefined
  }

  /** Updates the bounds. Call it at least before the first command enters, and before the last one leaves. */
  measure(nowMs: number): void {
    if (nowMs <= this.#measuredAtMs) return
    if (this.length > 0) this.#busyMs += nowMs - this.#measuredAtMs
    this.#measuredAtMs = nowMs
    if (this.#busyMs > 2 * averageMs) {
      this.#started *= averageMs / this.#busyMs
      this.#finished *= averageMs / this.#busyMs
      this.#busyMs = averageMs
    }
    const waitMs = waitFraction * admissionLimits.overloadedWaitMs[this.placement?.priority ?? 'new']
    this.#lengthMax = Math.max(commandsMin, Math.floor((waitMs * this.#started) / Math.max(1, this.#busyMs)))
    const writeMs = 2 * (this.#fastestMs ?? 0) + writeDelayMs
    const runningMax = Math.floor((writeMs * this.#finished) / Math.max(averageMs, this.#busyMs))
    this.#runningMax = Math.max(runningMax, this.isOverloaded ? this.#runningMax : writesMin)
  }
}
