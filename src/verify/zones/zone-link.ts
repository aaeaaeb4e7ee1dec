import type { Env, Timer } from '../../common/env.js'

export interface LinkShape {
  /** The round-trip time of an idle link. */
  readonly rttMs: number
}

/** One direction of one connection. */
export interface Sender {
  /** Removes up to `bytesMax` of waiting data. @returns undefined if it has nothing that it may send now */
  take(bytesMax: number): Packet | undefined
}

export interface Packet {
  readonly size: number
  deliver(): void
}

export type LinkTime = Pick<Env, 'setTimer'> & { nowMs(): number }

const packetBytesMax = 65_536

/** One direction of the path between two zones: a wire with a delay, which keeps the order of its packets. */
export class ZoneLink {
  shape: LinkShape = { rttMs: 0 }
  /** Bytes delivered so far. */
  bytes = 0
  readonly #time: LinkTime
  /** The senders, in the order in which they may next send a packet. */
  readonly #senders = new Set<Sender>()
  readonly #inFlight: { readonly atMs: number; readonly packet: Packet }[] = []
  #droppingSinceMs: number | undefined
  #timer: { readonly atMs: number; readonly timer: Timer } | undefined
  #isRunning = false

  constructor(time: LinkTime) {
    this.#time = time
  }

  get isDropping(): boolean {
    return this.#droppingSinceMs !== undefined
  }

  /** TCP retransmits what is dropped, so the data waits, and crosses the link when the dropping ends. */
  set isDropping(isDropping: boolean) {
    const sinceMs = this.#droppingSinceMs
    if (isDropping === this.isDropping) return
    this.#droppingSinceMs = isDropping ? this.#time.nowMs() : undefined
    if (sinceMs !== undefined) {
      const lostMs = this.#time.nowMs() - sinceMs
      this.#inFlight.forEach(({ atMs, packet }, at) => {
        this.#inFlight[at] = { atMs: atMs + lostMs, packet }
      })
    }
    this.#run()
  }

  /** Announces that a sender has data. It is asked for packets until it has none. */
  offer(sender: Sender): void {
    this.#senders.add(sender)
    this.#run()
  }

  close(): void {
    this.isDropping = true
    this.#senders.clear()
    this.#inFlight.length = 0
  }

  #run(): void {
    if (this.#isRunning) return
    this.#isRunning = true
    const nowMs = this.#time.nowMs()
    while (!this.isDropping) {
      this.#admit(nowMs)
      const due = this.#inFlight.findIndex(({ atMs }) => atMs > nowMs)
      const arrived = this.#inFlight.splice(0, due < 0 ? this.#inFlight.length : due)
      if (arrived.length === 0) break
      for (const { packet } of arrived) {
        this.bytes += packet.size
        packet.deliver()
      }
    }
    this.#isRunning = false
    this.#schedule(nowMs)
  }

  /** Takes one packet from each sender in turn, until none has any. */
  #admit(nowMs: number): void {
    for (const sender of this.#senders) {
      this.#senders.delete(sender)
      const packet = sender.take(packetBytesMax)
      if (packet === undefined) continue
      this.#senders.add(sender)
      this.#inFlight.push({ atMs: nowMs + this.shape.rttMs / 2, packet })
    }
  }

  #schedule(nowMs: number): void {
    const atMs = this.isDropping ? Infinity : (this.#inFlight[0]?.atMs ?? Infinity)
    if (atMs === this.#timer?.atMs) return
    this.#timer?.timer.cancel()
    this.#timer =
      atMs === Infinity
        ? undefined
        : {
            atMs,
            timer: this.#time.setTimer(Math.max(0, atMs - nowMs), () => {
              this.#timer = undefined
              this.#run()
            }),
          }
  }
}
