import type { Env, Timer } from '../../common/env.js'

export interface LinkShape {
  /** The round-trip time of an idle link. */
  readonly rttMs: number
  /** The rate of each direction, shared by all connections. Default: unlimited. */
  readonly mbitPerS?: number | undefined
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

/** The longest that a packet waits for the packets before it. Senders are paused beyond that. */
export const queueMsMax = 100
/** A packet takes at most this long to transmit, unless it would be smaller than a TCP segment. */
const packetMs = 4
const packetBytesMin = 1_460
const packetBytesMax = 65_536

/** One direction of the path between two zones: a first-in, first-out queue in front of a wire with a rate and a delay. */
export class ZoneLink {
  shape: LinkShape = { rttMs: 0 }
  /** Bytes delivered so far. */
  bytes = 0
  readonly #time: LinkTime
  /** The senders, in the order in which they may next send a packet. */
  readonly #senders = new Set<Sender>()
  readonly #inFlight: { readonly atMs: number; readonly packet: Packet }[] = []
  #busyUntilMs = 0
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
      this.#busyUntilMs += lostMs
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

  /** Takes one packet from each sender in turn, until the queue is full. */
  #admit(nowMs: number): void {
    const bytesPerMs = (this.shape.mbitPerS ?? Infinity) * 125
    const bytesMax = Math.floor(Math.min(packetBytesMax, Math.max(packetBytesMin, bytesPerMs * packetMs)))
    for (const sender of this.#senders) {
      if (this.#busyUntilMs - nowMs > queueMsMax - 2 * packetMs) return
      this.#senders.delete(sender)
      const packet = sender.take(bytesMax)
      if (packet === undefined) continue
      this.#senders.add(sender)
      this.#busyUntilMs = Math.max(this.#busyUntilMs, nowMs) + packet.size / bytesPerMs
      this.#inFlight.push({ atMs: this.#busyUntilMs + this.shape.rttMs / 2, packet })
    }
  }

  #schedule(nowMs: number): void {
    const admitAtMs = this.#senders.size > 0 ? this.#busyUntilMs - queueMsMax + 3 * packetMs : Infinity
    const atMs = this.isDropping ? Infinity : Math.min(this.#inFlight[0]?.atMs ?? Infinity, admitAtMs)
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
