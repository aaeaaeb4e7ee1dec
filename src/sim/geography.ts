import type { SimRandom } from './random.js'
import type { Scheduler } from './scheduler.js'

/** The network between two zones. Each direction has its own bandwidth and queue, which all connections share. */
export interface PathQuality {
  readonly rttMs: number
  /** The path's bandwidth. Unlimited if undefined. */
  readonly mbitPerSecond?: number | undefined
  /** The longest wait in the bottleneck's queue; 100 ms by default. Senders are held back while the queue is full. */
  readonly queueMs?: number | undefined
  /** The probability that a packet is lost. Its retransmission delays all data behind it, but the sender does not slow down. */
  readonly loss?: number | undefined
}

export type ZonePath = readonly [zone: string, other: string, quality: PathQuality]

/** The zone of each store and each PD machine, in order. A short list is repeated. Zones without a path are as close as one zone. */
export interface GeoPlan {
  readonly stores: readonly string[]
  readonly members: readonly string[]
  readonly paths: readonly ZonePath[]
}

/** One direction of a connection, as a Pipe sees it. */
export interface Sender {
  /** The size of its next segment, at most `bytesMax`; undefined if it has nothing to send or its window is full. */
  nextBytes(bytesMax: number): number | undefined
  /** Called when that segment has entered the queue. */
  sent(bytes: number, arrivesAt: number): void
}

export const packetBytes = 1_460
const queueMsDefault = 100
/** A segment stands for the packets of this much time, which bounds the number of events. */
const segmentMs = 10
const segmentBytesMax = 64 << 10
/** Linux sizes a socket's send buffer between these bounds, from the bandwidth-delay product. */
export const sendBufferBytesMin = 64 << 10
const sendBufferBytesMax = 4 << 20
/** Linux's retransmission timeout is the round-trip time plus at least this much. */
const timeoutMsMin = 200
const retransmissionsMax = 4

/** One direction between two zones: a FIFO queue that drains at the path's rate. Senders that wait for it take turns. */
export class Pipe {
  /** The total bytes that have entered the queue. */
  bytes = 0
  readonly #waiting = new Set<Sender>()
  #emptyAt = 0
  #isScheduled = false

  constructor(
    public quality: PathQuality,
    readonly scheduler: Scheduler,
    readonly random: SimRandom,
  ) {}

  get #bytesPerMs(): number {
    return (this.quality.mbitPerSecond ?? Infinity) * 125
  }
  get #queueMs(): number {
    return this.quality.queueMs ?? queueMsDefault
  }

  /** The undelivered bytes that a sender's kernel holds. */
  get sendBufferBytes(): number {
    const bytes = this.#bytesPerMs * (1.5 * this.quality.rttMs + 2 * this.#queueMs + segmentMs)
    return Math.round(Math.min(sendBufferBytesMax, Math.max(sendBufferBytesMin, bytes)))
  }

  /** The one-way delay of a single packet that is sent now, such as a SYN or a FIN. */
  packetMs(): number {
    return Math.max(0, this.#emptyAt - this.scheduler.now) + this.quality.rttMs / 2 + this.#lostMs(1)
  }

  /** Called when a sender may have something to send. */
  offer(sender: Sender): void {
    this.#waiting.add(sender)
    if (!this.#isScheduled) this.#fill()
  }

  #fill(): void {
    const { now } = this.scheduler
    const segmentBytes = Math.floor(Math.min(segmentBytesMax, Math.max(packetBytes, this.#bytesPerMs * segmentMs)))
    // The iteration also visits a sender that is added again.
    for (const sender of this.#waiting) {
      const spaceAt = this.#emptyAt - this.#queueMs
      if (spaceAt > now) return this.#fillAt(spaceAt)
      this.#waiting.delete(sender)
      const bytes = sender.nextBytes(segmentBytes)
      if (bytes === undefined) continue
      this.bytes += bytes
      this.#emptyAt = Math.max(this.#emptyAt, now) + bytes / this.#bytesPerMs
      sender.sent(bytes, this.#emptyAt + this.quality.rttMs / 2 + this.#lostMs(Math.ceil(bytes / packetBytes)))
      this.#waiting.add(sender)
    }
  }

  #fillAt(time: number): void {
    this.#isScheduled = true
    this.scheduler.at(time, () => {
      this.#isScheduled = false
      this.#fill()
    })
  }

  /** Duplicate acknowledgements reveal a loss within a burst after one round trip. Any other loss takes a timeout, which doubles. */
  #lostMs(packets: number): number {
    const { loss = 0, rttMs } = this.quality
    if (loss === 0 || !this.random.chance(1 - (1 - loss) ** packets)) return 0
    let ms = packets > 3 ? rttMs : rttMs + timeoutMsMin
    for (let again = 1; again < retransmissionsMax && this.random.chance(loss); again++)
      ms += (rttMs + timeoutMsMin) * 2 ** again
    return ms
  }
}

/** The zones of the machines, and the paths and cuts between zones. */
export class Geography {
  readonly #zones = new Map<string, string>()
  readonly #pipes = new Map<string, Pipe>()
  readonly #cuts = new Set<string>()

  constructor(
    readonly scheduler: Scheduler,
    readonly random: SimRandom,
  ) {}

  place(machine: string, zone: string): void {
    this.#zones.set(machine, zone)
  }
  zoneOf(machine: string): string | undefined {
    return this.#zones.get(machine)
  }

  /** Sets the path between two zones, in both directions. It applies to open connections, unless they were opened without a path. */
  setPath(zone: string, other: string, quality: PathQuality): void {
    for (const key of [`${zone}>${other}`, `${other}>${zone}`]) {
      const pipe = this.#pipes.get(key)
      if (pipe === undefined) this.#pipes.set(key, new Pipe(quality, this.scheduler, this.random))
      else pipe.quality = quality
    }
  }

  /** The bytes sent so far from one zone to another. */
  bytes(from: string, to: string): number {
    return this.#pipes.get(`${from}>${to}`)?.bytes ?? 0
  }

  /** Drops all packets in one direction. */
  drop(from: string, to: string): void {
    this.#cuts.add(`${from}>${to}`)
  }

  /** Cuts a zone off from all others. */
  isolate(zone: string): void {
    for (const other of new Set(this.#zones.values())) {
      if (other === zone) continue
      this.drop(zone, other)
      this.drop(other, zone)
    }
  }

  heal(): void {
    this.#cuts.clear()
  }

  pipeBetween(machine: string, other: string): Pipe | undefined {
    return this.#pipes.size === 0 ? undefined : this.#pipes.get(this.#keyOf(machine, other))
  }

  isCutBetween(machine: string, other: string): boolean {
    return this.#cuts.size > 0 && this.#cuts.has(this.#keyOf(machine, other))
  }

  #keyOf(machine: string, other: string): string {
    return `${this.zoneOf(machine)}>${this.zoneOf(other)}`
  }
}
