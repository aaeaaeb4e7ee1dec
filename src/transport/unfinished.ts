/** A connection that has sent part of a frame. */
export interface Unfinished {
  /** Whether it is an authenticated node, whose frames are trusted and not counted. */
  readonly isPeer: boolean
  /** Its certificate is below admin. */
  readonly isLimited?: boolean
  /** Closes the connection, without waiting for the rest of the frame. */
  giveUp(reason: string): void
}

export interface UnfinishedLimits {
  /** The limit for all connections together. */
  readonly bytesMax: number
  /** The time allowed between the start and the end of a frame. */
  readonly msMax: number
}

/**
 * Limits the memory that a server's clients hold in incomplete frames. Above the limit, the connection with the oldest one is
 * closed, because a client that is really sending finishes quickly.
 */
export class UnfinishedFrames {
  readonly #limits: UnfinishedLimits
  /** When each incomplete frame began, oldest first. */
  readonly #sinceMs = new Map<Unfinished, number>()
  #bytes = 0

  constructor(limits: UnfinishedLimits) { this.#limits = limits }

  get bytes(): number { return this.#bytes }
  get count(): number { return this.#sinceMs.size }

  begin(one: Unfinished, nowMs: number): void { this.#sinceMs.set(one, nowMs) }

  change(bytes: number): void { this.#bytes += bytes }

  end(one: Unfinished, bytes: number): void {
    this.#sinceMs.delete(one)
    this.#bytes -= bytes
  }

  /** Closes connections until usage is within the limit, starting with those of non-admin certificates. */
  makeRoom(): void {
    while (this.#bytes > this.#limits.bytesMax) {
      const all = [...this.#sinceMs.keys()]
      const oldest = all.find(one => one.isLimited === true) ?? all[0]
      if (oldest === undefined) return
      oldest.giveUp('too many frames are incomplete, and this connection has the oldest')
    }
  }

  /** Closes the connections whose frame has timed out. Call it once a second while any is incomplete. */
  expire(nowMs: number): void {
    for (const [one, sinceMs] of this.#sinceMs) {
      if (nowMs - sinceMs < this.#limits.msMax) return
      one.giveUp(`a frame is still incomplete ${this.#limits.msMax / 1_000} s after its beginning`)
    }
  }
}
