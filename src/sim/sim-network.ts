import { assert } from '../common/assert.js'
import { copyBytes } from '../common/encoding/bytes.js'
import type { Connection, ConnectionHandler, Listener, Network } from '../common/env.js'
import { knobValue } from '../common/knobs.js'
import type { Identity } from '../common/roles.js'
import { senderKnobs } from '../transport/limits.js'
import { packetBytes, sendBufferBytesMin, type Pipe, type Sender } from './geography.js'
import type { Links } from './links.js'
import type { SimRandom } from './random.js'
import type { SimEnv, SimNode } from './sim-env.js'

/** The sender's kernel gives up a connection that has been blocked for this long. */
const giveUpMs = 15_000
/** The timeout of a dial that gets no response. */
const dialMs = 3_000
/** The delay that a lost segment adds. */
const retransmitMs = 200
/** The retransmission timeout doubles up to this limit while a frozen machine drops packets. */
const retransmitMsMax = 3_200
/** How often a blocked stream checks whether its link is open again. */
const blockedCheckMs = 40
/** Overwrites a borrowed message after delivery, to expose handlers that keep it. */
const poison = 0xcc

interface Listening {
  readonly env: SimEnv
  readonly accept: (connection: Connection) => ConnectionHandler
}

export interface NetworkCounts {
  dials: number
  opened: number
  messages: number
  resets: number
}

/**
 * TCP-like streams between machines: ordered and reliable until they break. A cut or clogged link holds bytes back until it
 * opens, or until the stream times out. A killed process closes its streams. A power loss sends nothing, so peers notice only
 * when they write to the restarted machine. Between zones, messages travel in segments through a shared Pipe (geography.ts).
 */
export class SimNetwork {
  readonly counts: NetworkCounts = { dials: 0, opened: 0, messages: 0, resets: 0 }
  /** The certificate of a machine, as a server with TLS would see it. By default none has one. */
  identityOf: (name: string) => Identity | undefined = () => undefined
  readonly #listeners = new Map<string, Listening>()
  readonly #streams = new Set<Stream>()
  readonly #names = new Map<string, SimNode>()
  #nextPort = 50_000

  constructor(
    readonly links: Links,
    readonly random: SimRandom,
  ) {}

  /** The Network of one process. */
  of(env: SimEnv): Network {
    return {
      listen: (address, accept) => this.#listen(env, address, accept),
      dial: (address, handler) => this.#dial(env, address, handler),
    }
  }

  /** Registers a node. Addresses are `host:port`, where the host is the node's name. */
  know(node: SimNode): void {
    this.#names.set(node.name, node)
  }

  /** Resets all of a node's streams, at both ends. */
  reset(node: SimNode): void {
    for (const stream of [...this.#streams]) {
      if (stream.left.env.node !== node && stream.right?.env.node !== node) continue
      this.counts.resets++
      stream.break('connection reset')
    }
  }

  /** Called when a process has ended. @param silent  the machine lost power, so peers are not notified */
  ended(env: SimEnv, silent: boolean): void {
    for (const [address, listening] of this.#listeners) if (listening.env === env) this.#listeners.delete(address)
    for (const stream of [...this.#streams]) {
      const end = stream.left.env === env ? stream.left : stream.right?.env === env ? stream.right : undefined
      if (end !== undefined) stream.leave(end, silent)
    }
  }

  get openStreams(): number {
    return this.#streams.size
  }
  forget(stream: Stream): void {
    this.#streams.delete(stream)
  }

  #listen(env: SimEnv, address: string, accept: Listening['accept']): Promise<Listener> {
    const bound = address.endsWith(':0') ? `${address.slice(0, -1)}${this.#nextPort++}` : address
    if (this.#listeners.has(bound)) return Promise.reject(new Error(`EADDRINUSE: ${bound}`))
    // A process that was killed as it started still runs its pending promise reactions, but must hold no port.
    if (!env.isDead) this.#listeners.set(bound, { env, accept })
    return Promise.resolve({
      address: bound,
      close: () => {
        if (this.#listeners.get(bound)?.env === env) this.#listeners.delete(bound)
      },
    })
  }

  #dial(env: SimEnv, address: string, handler: ConnectionHandler): Connection {
    this.counts.dials++
    const host = address.slice(0, address.lastIndexOf(':'))
    const stream = new Stream(this, env, host, handler)
    this.#streams.add(stream)
    const { scheduler } = env.node.world
    const timeout = scheduler.after(dialMs, () => {
      stream.breakUnopened('dial timed out')
    })
    const there = (): void => {
      if (stream.isBroken || this.links.isCut(env.node.name, host)) return
      const target = this.#names.get(host)
      // A machine that is off does not respond. One without a listener refuses the connection.
      if (target === undefined || target.dropsPackets || (!target.isAlive && !target.isMachineUp)) return
      const listening = this.#listeners.get(address)
      if (listening === undefined || !target.isAlive) {
        this.#back(host, env, () => {
          stream.breakUnopened('connection refused')
        })
        return
      }
      stream.accept(listening.env, listening.accept)
      this.#back(host, env, () => {
        timeout.run = undefined
        stream.opened()
      })
    }
    scheduler.after(this.#packetMs(env.node.name, host), there)
    return stream.left
  }

  #back(from: string, env: SimEnv, run: () => void): void {
    env.node.world.scheduler.after(this.#packetMs(from, env.node.name), () => {
      if (!this.links.isCut(from, env.node.name) && !env.node.dropsPackets) run()
    })
  }

  #packetMs(from: string, to: string): number {
    return this.links.delayMs() + this.links.slowMs(from, to) + this.distanceMs(from, to)
  }

  /** What the path between two machines' zones adds to the delay of one packet. */
  distanceMs(from: string, to: string): number {
    return this.links.geography?.pipeBetween(from, to)?.packetMs() ?? 0
  }

  /** The arrival time of bytes sent now, within one zone. */
  arrival(from: string, to: string, now: number): number {
    const { loss, reorder, reorderMs } = this.links.quality
    let delay = this.links.delayMs()
    while (loss > 0 && this.random.chance(loss) && delay < 4 * retransmitMs) delay += retransmitMs
    // On an ordered stream, a reordered packet delays everything behind it.
    if (reorder > 0 && this.random.chance(reorder * 0.1)) delay += this.random.float() * reorderMs
    return Math.max(now + delay + this.links.slowMs(from, to), this.links.cloggedUntil(from, to))
  }
}

/** Bytes on their way. The last segment of a message carries the whole message. */
interface Segment {
  readonly bytes: number
  readonly message: Uint8Array | undefined
  readonly at: number
}

const cut = (bytes: Uint8Array, size: number): Uint8Array[] =>
  Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) => bytes.subarray(at * size, (at + 1) * size))

/** One end of a stream, as its node sees it. */
class End implements Connection, Sender {
  handler: ConnectionHandler | undefined
  isClosed = false
  /** The bytes accepted by `send` and not yet delivered. */
  inFlightBytes = 0
  /** The bytes of an incomplete message that this end has received. */
  pendingBytes = 0
  lastArrival = 0
  blockedSince: number | undefined
  wasFull = false
  isWhole = false
  readonly queue: Segment[] = []
  queuedBytes = 0
  /** The messages that have not fully entered the pipe, and how much of the first one has. */
  readonly #unsent: Uint8Array[] = []
  #sentOfFirst = 0
  isPumping = false
  /** Every simulated client counts as local, so that it may send administrative requests. */
  readonly isLocal = true
  identity: Identity | undefined
  readonly pieceBytes: number

  constructor(
    readonly stream: Stream,
    readonly env: SimEnv,
    readonly remote: string,
    readonly pipe: Pipe | undefined,
  ) {
    this.pieceBytes = knobValue(senderKnobs.pieceBytes, env.knobs)
  }

  /** Like the real network, this one cuts what a dialler sends into pieces, though only between zones. */
  get sendsPieces(): boolean {
    return this.pipe !== undefined && this === this.stream.left && !this.isWhole
  }
  /** The size of the kernel's send buffer. `bufferedBytes` counts only the excess. */
  get kernelBytes(): number {
    return this.pipe?.sendBufferBytes ?? sendBufferBytesMin
  }
  get hasUnsent(): boolean {
    return this.#unsent.length > 0
  }

  send(bytes: Uint8Array): boolean {
    return !this.isClosed && this.stream.send(this, copyBytes(bytes))
  }
  bufferedBytes(): number {
    return Math.max(0, this.inFlightBytes - this.kernelBytes)
  }
  close(reason: string): void {
    this.stream.close(this, reason)
  }
  sendWhole(): void {
    this.isWhole = true
  }

  sendThrough(pipe: Pipe, message: Uint8Array): void {
    this.#unsent.push(message)
    pipe.offer(this)
  }

  dropUnsent(): void {
    this.#unsent.length = 0
  }

  nextBytes(bytesMax: number): number | undefined {
    const message = this.#unsent[0]
    if (message === undefined || this.stream.isBroken || this.queuedBytes >= this.kernelBytes) return undefined
    return Math.min(bytesMax, message.length - this.#sentOfFirst)
  }

  sent(bytes: number, arrivesAt: number): void {
    this.#sentOfFirst += bytes
    const message = this.#sentOfFirst === this.#unsent[0]!.length ? this.#unsent.shift() : undefined
    if (message !== undefined) this.#sentOfFirst = 0
    this.stream.transmit(this, bytes, message, arrivesAt)
  }
}

class Stream {
  readonly left: End
  right: End | undefined
  #isOpen = false
  isBroken = false

  constructor(
    readonly network: SimNetwork,
    env: SimEnv,
    readonly host: string,
    handler: ConnectionHandler,
  ) {
    this.left = new End(this, env, host, network.links.geography?.pipeBetween(env.node.name, host))
    this.left.handler = handler
  }

  /** The kernel accepts the connection at once. What arrives for a paused or slow process waits behind its accept. */
  accept(env: SimEnv, accept: (connection: Connection) => ConnectionHandler): void {
    if (this.isBroken) return
    const { name } = this.left.env.node
    const right = new End(this, env, `${name}:40000`, this.network.links.geography?.pipeBetween(this.host, name))
    right.identity = this.network.identityOf(name)
    this.right = right
    env.node.enter(env, () => {
      if (!right.isClosed) right.handler = accept(right)
    })
  }

  opened(): void {
    if (this.isBroken || this.left.isClosed) return
    this.#isOpen = true
    this.network.counts.opened++
    this.left.env.node.enter(this.left.env, () => {
      if (!this.left.isClosed) this.left.handler?.onOpen?.()
    })
  }

  breakUnopened(reason: string): void {
    if (this.#isOpen) return
    this.break(reason)
  }

  send(from: End, bytes: Uint8Array): boolean {
    assert(from !== this.left || this.#isOpen, 'sending is allowed after onOpen')
    this.network.counts.messages++
    from.inFlightBytes += bytes.length
    if (from.inFlightBytes > from.kernelBytes) from.wasFull = true
    if (from.pipe === undefined) this.transmit(from, bytes.length, bytes, from.env.node.world.scheduler.now)
    else if (!from.sendsPieces) from.sendThrough(from.pipe, bytes)
    else {
      // As in TCP, small pieces share a packet, and so its delay and its risk of loss. They are separated on delivery.
      const sharedBytes = from.pieceBytes * Math.max(1, Math.floor(packetBytes / from.pieceBytes))
      for (const part of cut(bytes, sharedBytes)) from.sendThrough(from.pipe, part)
    }
    return true
  }

  /** @param reachesZoneAt  when the segment is in the receiver's zone */
  transmit(from: End, bytes: number, message: Uint8Array | undefined, reachesZoneAt: number): void {
    const arrival = this.network.arrival(from.env.node.name, this.#nameOf(this.#other(from)), reachesZoneAt)
    from.lastArrival = Math.max(from.lastArrival + 0.0001, arrival)
    from.queue.push({ bytes, message, at: from.lastArrival })
    from.queuedBytes += bytes
    this.#pump(from)
  }

  #nameOf(end: End | undefined): string {
    return end?.env.node.name ?? this.host
  }
  #other(end: End): End | undefined {
    return end === this.left ? this.right : this.left
  }

  /** Delivers queued segments in order, one per event. */
  #pump(from: End): void {
    const next = from.queue[0]
    if (next === undefined || from.isPumping) return
    from.isPumping = true
    const { scheduler } = from.env.node.world
    const to = this.#other(from)
    const check = (): void => {
      from.isPumping = false
      if (this.isBroken || from.queue[0] !== next) return
      const isDropped = to?.env.node.dropsPackets === true
      if (isDropped || this.network.links.isCut(from.env.node.name, this.#nameOf(to))) {
        from.blockedSince ??= scheduler.now
        const blockedMs = scheduler.now - from.blockedSince
        if (blockedMs > giveUpMs) {
          this.#lose(from, 'timed out')
          return
        }
        from.isPumping = true
        scheduler.after(isDropped ? Math.min(retransmitMs + blockedMs, retransmitMsMax) : blockedCheckMs, check)
        return
      }
      from.blockedSince = undefined
      from.queue.shift()
      from.queuedBytes -= next.bytes
      this.#deliver(from, to, next)
      if (from.hasUnsent) from.pipe?.offer(from)
      this.#pump(from)
    }
    scheduler.at(Math.max(next.at, scheduler.now), check)
  }

  #deliver(from: End, to: End | undefined, { bytes, message }: Segment): void {
    from.inFlightBytes -= bytes
    if (from.wasFull && from.inFlightBytes <= (from.pipe?.sendBufferBytes ?? 0)) {
      from.wasFull = false
      from.env.node.enter(from.env, () => {
        if (!from.isClosed) from.handler?.onDrain?.()
      })
    }
    if (to === undefined) return
    const { node } = to.env
    if (to.env !== node.env) {
      // The receiving process is gone. If its machine is up, it responds with a reset.
      if (node.isMachineUp) this.#lose(from, 'connection reset')
      return
    }
    if (to.isClosed) return
    to.pendingBytes = message === undefined ? to.pendingBytes + bytes : 0
    if (message === undefined) {
      if (to === this.left)
        node.enter(to.env, () => {
          if (!to.isClosed) to.handler?.onProgress?.(to.pendingBytes)
        })
      return
    }
    node.world.trace.mix(message.length * 31 + (message[message.length >> 1] ?? 0))
    const pieces = from.sendsPieces ? cut(message, from.pieceBytes) : [message]
    node.enter(to.env, () => {
      for (const piece of pieces) {
        if (to.isClosed) return
        to.handler?.onMessage(piece)
        piece.fill(poison)
      }
    })
  }

  /** Closes this end. The other end learns of it after all data sent before, except a backlog for another zone, which is lost. */
  close(end: End, reason: string): void {
    if (end.isClosed) return
    if (end.bufferedBytes() > 0) end.dropUnsent()
    end.isClosed = true
    this.#reportClose(end, reason)
    const other = this.#other(end)
    this.#farewell(end, other, reason)
  }

  #farewell(end: End, other: End | undefined, reason: string): void {
    const { scheduler } = end.env.node.world
    if (other === undefined) {
      this.isBroken = true
      this.network.forget(this)
      return
    }
    const check = (): void => {
      if (this.isBroken) return
      const from = end.env.node.name
      const isBehindData = end.pipe !== undefined && (end.hasUnsent || (end.isPumping && end.queue.length > 0))
      if (isBehindData || other.env.node.dropsPackets || this.network.links.isCut(from, other.env.node.name)) {
        scheduler.after(blockedCheckMs * 5, check)
        return
      }
      this.#lose(other, reason)
    }
    const names = [end.env.node.name, other.env.node.name] as const
    const at = this.network.arrival(...names, scheduler.now + this.network.distanceMs(...names))
    scheduler.at(Math.max(at, end.lastArrival + 0.0001), check)
  }

  /** Called when the process at this end has ended. */
  leave(end: End, silent: boolean): void {
    end.isClosed = true
    end.queue.length = 0
    end.dropUnsent()
    const other = this.#other(end)
    if (other === undefined || other.isClosed) {
      this.isBroken = true
      this.network.forget(this)
    } else if (!silent) {
      this.#farewell(end, other, 'closed by peer')
    }
  }

  /** Notifies one end that the stream is over, and then the other end if that is still open. */
  #lose(end: End, reason: string): void {
    const other = this.#other(end)
    end.dropUnsent()
    if (!end.isClosed) {
      end.isClosed = true
      this.#reportClose(end, reason)
    }
    if (other === undefined || other.isClosed || other.env !== other.env.node.env) {
      this.isBroken = true
      this.network.forget(this)
    } else {
      this.#farewell(end, other, reason)
    }
  }

  /** Notifies both ends at once. */
  break(reason: string): void {
    if (this.isBroken) return
    this.isBroken = true
    this.network.forget(this)
    for (const end of [this.left, this.right]) {
      if (end === undefined || end.isClosed) continue
      end.isClosed = true
      this.#reportClose(end, reason)
    }
  }

  /** Reports a close. It is deferred, so that `close()` does not call back into its caller. */
  #reportClose(end: End, reason: string): void {
    end.env.post(0.01, () => {
      end.handler?.onClose(reason)
    })
  }
}
