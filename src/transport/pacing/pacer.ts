import type { Env, Timer } from '../../common/env.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { segmentBytesMax } from '../../wire/segments.js'
import { SendWindow } from './send-window.js'

export const pacerKnobs = {
  /**
   * The bytes that are sent, and perhaps compressed, in one event-loop iteration. This caps the bandwidth of a node with a slow loop. The
   * least value must carry the appends that a leader repeats with every heartbeat, or its queue grows and nothing commits.
   */
  turnBytesMax: knob('transport.pacer.turn-bytes', { usual: 256 << 10, least: 4 << 10 }),
  /** The largest segment that this node sends. */
  segmentBytes: knob('transport.segment-bytes', { usual: segmentBytesMax, least: 128 }),
}

/** A segment is an eighth of the window, so that an urgent message waits for little on a slow path. */
const segmentsPerWindow = 8
const segmentBytesMin = 1 << 10
const timerSlackMs = 10

export interface PacedStream {
  readonly isUrgent: boolean
  readonly hasSegment: boolean
  /** @returns the bytes sent, before compression */
  sendSegment(bytesMax: number): number
}

/** Shares one send window among the streams of all connections to a node. They take turns, one segment each. */
export class Pacer {
  readonly #limits: KnobValues<typeof pacerKnobs>
  readonly window = new SendWindow()
  readonly #env: Env
  readonly #ready = new Set<PacedStream>()
  #timer: Timer | undefined
  #timerAtMs = 0
  #isResting = false

  constructor(env: Env) {
    this.#limits = knobValues(pacerKnobs, env.knobs)
    this.#env = env
  }

  /** Adds a stream, which is served from the next `pump` until it has no segment left. */
  add(stream: PacedStream): void {
    this.#ready.add(stream)
  }

  remove(stream: PacedStream): void {
    this.#ready.delete(stream)
    if (this.#ready.size > 0) return
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /** Sends what the window allows, and arranges to send the rest. */
  pump(): void {
    if (this.#isResting || this.#ready.size === 0) return
    const { window } = this
    const nowMs = this.#env.clock.monotonicMs()
    let waitMs = Infinity
    let leftBytes = this.#limits.turnBytesMax
    // A stream that is added again moves to the end, where this loop finds it once more.
    for (const stream of this.#ready) {
      if (leftBytes <= 0) return this.#rest()
      if (stream.hasSegment) {
        const streamWaitMs = window.waitMs(stream.isUrgent, nowMs)
        if (streamWaitMs > 0) {
          waitMs = Math.min(waitMs, streamWaitMs)
          continue
        }
        const bytes = stream.sendSegment(this.#segmentBytes)
        if (stream.isUrgent) window.spendUrgent(bytes)
        leftBytes -= bytes
      }
      this.#ready.delete(stream)
      if (stream.hasSegment) this.#ready.add(stream)
    }
    // A small window waits for long, so its timer is replaced when the window has grown.
    if (waitMs === Infinity || (this.#timer !== undefined && this.#timerAtMs < nowMs + waitMs + timerSlackMs)) return
    this.#timer?.cancel()
    this.#timerAtMs = nowMs + waitMs
    this.#timer = this.#env.setTimer(waitMs, () => {
      this.#timer = undefined
      this.pump()
    })
  }

  get #segmentBytes(): number {
    return Math.min(
      Math.max(Math.floor(this.window.bytes / segmentsPerWindow), segmentBytesMin),
      this.#limits.segmentBytes,
    )
  }

  #rest(): void {
    this.#isResting = true
    this.#env.defer(() => {
      this.#isResting = false
      this.pump()
    })
  }
}
