import { assert } from '../../assert.js'
import type { Clock } from '../../env.js'
import type { BacklogCounts, Placement } from '../waiting-request.js'
import { admissionLimits } from './limits.js'

const { queuedMax, commandsMin, waitFraction, writeDelayMs, writesMin, averageMs, pausedWaitMsMax } =
  admissionLimits.lane

/** The commands of a lane that its stream holds as bytes. */
interface Held {
  readonly length: number
  readonly oldestAtMs: number
}

/**
 * Decides how many commands a lane of a BatchCommands stream takes. The oldest are in the admission queue, and the others are held. It
 * measures how fast they start, and so knows how long one more would wait. Only time in which some command waits counts: otherwise a
 * small bound would leave the store idle, lower the measured rate, and shrink itself further.
 *
 * Starting a raw write is the smaller part of its work, so writes could queue behind admission, where none can be refused. An overloaded
 * lane bounds those too. That bound never falls during an overload: on a slow disk, fewer writes would finish no sooner.
 */
export class LaneBounds implements BacklogCounts {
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
  readonly #held: Held
  readonly #isRawWrite: boolean
  readonly #clock: Clock
  /** A raw write is timed if no other of the lane is in progress. */
  #timedFromMs: number | undefined
  #fastestMs: number | undefined
  #running = 0
  #runningMax: number = writesMin
  #lengthMax: number = commandsMin
  #isFull = false
  /** The recent time in which commands waited, and those that started and finished during it. */
  #busyMs = 0
  #started = 0
  #finished = 0
  #measuredAtMs = 0

  constructor(clock: Clock, held: Held, command: { readonly api?: string; readonly writes: boolean }) {
    this.#clock = clock
    this.#held = held
    this.#isRawWrite = command.api === 'raw' && command.writes
  }

  get length(): number {
    return this.queued + this.#held.length
  }

  /** Whether the oldest held command must be refused. When an overload begins, the lane has far more than can start in time. */
  get hasExcess(): boolean {
    return this.isOverloaded && this.length > this.#lengthMax && this.#held.length > 0
  }

  /**
   * When the lane's memory is full, whether its stream may be paused, instead of having commands refused. A pause would delay commits,
   * and a long one would hide whether the client is a closed loop or sends a flood.
   */
  mayPause(hasTransactions: boolean, nowMs: number): boolean {
    return !hasTransactions && nowMs - this.#held.oldestAtMs <= pausedWaitMsMax
  }

  /** @param heldFraction  how much of the memory for held commands is used. Above half, lanes may have just overflowed. */
  onRetry(heldFraction: number): void {
    if (!this.isOverloaded && heldFraction > 1 / 2) this.repeated++
  }

  /**
   * Whether an arriving command must be refused. A full lane stays closed until a quarter of it is free. It therefore takes and refuses
   * mostly whole messages, which is much cheaper than picking a few commands from each.
   */
  refuses(): boolean {
    const space = this.#lengthMax - this.length
    return (this.#isFull = this.isOverloaded && space <= (this.#isFull ? this.#lengthMax / 4 : 0))
  }

  /** Whether one more command may enter the admission queue. */
  get mayQueue(): boolean {
    if (this.queued >= queuedMax) return false
    return !(this.isOverloaded && this.#isRawWrite) || this.queued + this.#running < this.#runningMax
  }

  /** A command has left the admission queue. @returns whether it is time to add held ones */
  onLeft(): boolean {
    assert(this.queued > 0, 'a command leaves the queue once')
    if (this.length === 1) this.measure(this.#clock.monotonicMs())
    this.queued--
    return this.#held.length > 0 && 2 * this.queued <= queuedMax
  }

  onStarted(): void {
    this.#started++
    if (this.#running++ === 0 && this.#isRawWrite) this.#timedFromMs = this.#clock.monotonicMs()
  }

  onFinished(): void {
    assert(this.#running > 0, 'a command finishes once')
    if (this.length > 0) this.#finished++
    this.#running--
    if (this.#timedFromMs === undefined) return
    this.#fastestMs = Math.min(this.#fastestMs ?? Infinity, this.#clock.monotonicMs() - this.#timedFromMs)
    this.#timedFromMs = undefined
  }

  /** Updates the bounds. Call it at least before the first command enters. */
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
