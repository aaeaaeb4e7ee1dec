/** A connection that has sent the beginning of a frame. */
export interface Unfinished {
  /** Proven: what it sends are frames of ours, and few. */
  readonly isPeer: boolean
  /** Its certificate is below admin. */
  readonly isLimited?: boolean
  /** Nobody waits for the rest any more. */
  giveUp(reason: string): void
}

export interface UnfinishedLimits {
  /** Of all connections together. */
  readonly bytesMax: number
  /** From the beginning of a frame to its end. */
  readonly msMax: number
}

/**
 * What all clients and strangers of a server hold of frames whose end has not come. When it is too much, the one that has
 * been at it for longest goes: who is busy sending is done soon.
 */
export class UnfinishedFrames {
  readonly #limits: UnfinishedLimits
  /** When each began, the oldest first. */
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

  /** Ends connections until the others have room, first those of certificates below admin. */
  makeRoom(): void {
    while (this.#bytes > this.#limits.bytesMax) {
      const all = [...this.#sinceMs.keys()]
      const oldest = all.find(one => one.isLimited === true) ?? all[0]
      if (oldest === undefined) return
      oldest.giveUp('too many frames are incomplete, and this connection has the oldest')
    }
  }

  /** To be called once a second while there are any. */
  expire(nowMs: number): void {
    for (const [one, sinceMs] of this.#sinceMs) {
      if (nowMs - sinceMs < this.#limits.msMax) return
      one.giveUp(`a frame is still incomplete ${this.#limits.msMax / 1_000} s after its beginning`)
    }
  }
}
