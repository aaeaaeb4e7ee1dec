import type { Env, Timer } from '../../common/env.js'
import type { TtlClock } from '../../store/api.js'

/** Another node's wall clock. `read` yields undefined when the node does not respond within `timeoutMs`. */
export interface ClockSource {
  readonly name: string
  read(timeoutMs: number, done: (wallMs: number | undefined) => void): void
}

/** Clocks that differ by no more than this agree. PD's health check warns from the same difference on. */
const toleranceMs = 2_000
/** A reading is off by at most half of its round trip. */
const roundTripMsMax = 2_000
/** The pause between clock readings: `incomplete` after a source was silent, and `least` while clocks disagree or none has responded. */
const pauseMs = { usual: 30_000, incomplete: 5_000, least: 1_000 } as const

/**
 * The time by which TTLs begin and end. It compares the local wall clock with those of PD and other stores, so that one wrong clock
 * cannot end a TTL early.
 *
 * Rows expire by the lower median of the clocks: a majority says that it is at least that late. New TTLs count from the upper median.
 * The two differ only when an even number of clocks is evenly split. Rows then live longer than their TTL.
 */
export class ClusterClock implements TtlClock {
  readonly #env: Env
  readonly #sources: () => readonly ClockSource[]
  /** Each source's wall clock minus our monotonic clock, so that a step of our wall clock does not move them. */
  readonly #offsets = new Map<string, number>()
  #sorted: number[] = []
  #timer: Timer | undefined
  #isReading = false
  #isRefreshDue = false
  #isClosed = false
  #roundAtMs = -Infinity
  #wasComplete = false
  #didDisagree = false

  /** @param sources  called for each round */
  constructor(env: Env, sources: () => readonly ClockSource[]) {
    this.#env = env
    this.#sources = sources
  }

  get isConfirmed(): boolean {
    return this.#sorted.length > 0
  }

  // Hot path: measure changes with bench get, bench put.
  nowMs(): number {
    const { clock } = this.#env
    const wallMs = clock.wallMs()
    const monotonicMs = clock.monotonicMs()
    const own = wallMs - monotonicMs
    if (this.#agrees(own)) return wallMs
    // The clocks disagree. Read them again, because the readings may be out of date, as when all clocks were set together.
    this.refresh()
    return Math.floor(this.#median(own, Math.floor) + monotonicMs)
  }

  paddingSeconds(): number {
    const own = this.#ownOffset
    const doubtMs = this.#median(own, Math.ceil) - this.#median(own, Math.floor)
    return this.#agrees(own) || doubtMs <= toleranceMs ? 0 : Math.ceil(doubtMs / 1_000)
  }

  /** Reads the other clocks as soon as the last round is a second old. The first call starts the periodic rounds. */
  refresh(): void {
    if (this.#isRefreshDue) return
    this.#isRefreshDue = true
    if (!this.#isReading) this.#plan()
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }

  get #ownOffset(): number {
    return this.#env.clock.wallMs() - this.#env.clock.monotonicMs()
  }

  /** The lower or upper median of `own` and the readings. */
  #median(own: number, round: (position: number) => number): number {
    const sorted = this.#sorted
    const at = round(sorted.length / 2)
    return Math.min(at < sorted.length ? sorted[at]! : Infinity, Math.max(own, at > 0 ? sorted[at - 1]! : -Infinity))
  }

  #agrees(own: number): boolean {
    return (
      Math.abs(own - this.#median(own, Math.floor)) <= toleranceMs &&
      Math.abs(own - this.#median(own, Math.ceil)) <= toleranceMs
    )
  }

  #plan(): void {
    this.#timer?.cancel()
    if (this.#isClosed) return
    const pause = this.#isRefreshDue || !this.isConfirmed ? 'least' : this.#wasComplete ? 'usual' : 'incomplete'
    const dueMs = this.#roundAtMs + pauseMs[pause]
    this.#timer = this.#env.setTimer(
      Math.max(0, dueMs - this.#env.clock.monotonicMs()),
      () => {
        this.#round()
      },
      true,
    )
  }

  #round(): void {
    const { clock } = this.#env
    const sources = this.#sources()
    const sentMs = (this.#roundAtMs = clock.monotonicMs())
    const responded = new Set<string>()
    let waiting = sources.length
    this.#isReading = true
    this.#isRefreshDue = false
    for (const source of sources) {
      source.read(roundTripMsMax, wallMs => {
        const receivedMs = clock.monotonicMs()
        if (wallMs !== undefined && receivedMs - sentMs <= roundTripMsMax) {
          responded.add(source.name)
          this.#offsets.set(source.name, wallMs - (sentMs + receivedMs) / 2)
          this.#sort()
        }
        if (--waiting > 0) return
        this.#wasComplete = responded.size === sources.length
        this.#endRound(responded)
      })
    }
  }

  /** A store that is cut off from all others keeps its last readings. */
  #endRound(responded: ReadonlySet<string>): void {
    if (responded.size > 0)
      for (const name of this.#offsets.keys()) if (!responded.has(name)) this.#offsets.delete(name)
    this.#sort()
    const own = this.#ownOffset
    const disagrees = !this.#agrees(own)
    if (disagrees && !this.#didDisagree) {
      const secondsAhead = [...this.#offsets]
        .map(([name, offset]) => `${name}: ${Math.round((offset - own) / 1_000)}`)
        .join(', ')
      const advice =
        'TTLs follow the majority of clocks, or last longer if there is none; check the time synchronisation'
      this.#env.log('warn', 'store.clocks-disagree', { secondsAhead, advice })
    }
    this.#didDisagree = disagrees
    this.#isReading = false
    this.#plan()
  }

  #sort(): void {
    this.#sorted = [...this.#offsets.values()].sort((left, right) => left - right)
  }
}
