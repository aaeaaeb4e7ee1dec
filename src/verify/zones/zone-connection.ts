import type { Socket } from 'node:net'
import type { Packet, Sender, ZoneLink } from './zone-link.js'

/** The most that the relay reads ahead of the link, for each direction of a connection. */
const waitingBytesMax = 65_536
/** The most that is on the link or not yet read by the receiver: Linux's default limit for a send buffer. */
const windowBytesMax = 4 * 1024 * 1024
/** Linux's shortest retransmission timeout. A sender that gets no acknowledgement for this long sends nothing new. */
const retransmitMs = 200

/** Carries one direction of a connection over a link. */
class Stream implements Sender {
  readonly #waiting: Buffer[] = []
  #waitingBytes = 0
  #windowBytes = 0
  /** The socket event to pass on after the buffered data. */
  #last: 'end' | 'close' | undefined
  #unacknowledgedSinceMs: number | undefined
  #target: Socket | undefined

  constructor(
    readonly source: Socket,
    readonly link: ZoneLink,
    readonly back: ZoneLink,
    readonly onClosed: () => void,
  ) {
    source.on('data', (bytes: Buffer) => {
      this.#waiting.push(bytes)
      this.#waitingBytes += bytes.length
      if (this.#waitingBytes >= waitingBytesMax) source.pause()
      this.wake()
    })
    for (const last of ['end', 'close'] as const) {
      source.on(last, () => {
        this.#last = last
        this.wake()
      })
    }
    if (source.destroyed) this.#last = 'close'
  }

  start(target: Socket): void {
    this.#target = target
    this.wake()
  }

  wake(): void {
    if (!this.back.isDropping) this.#unacknowledgedSinceMs = undefined
    if (this.#target !== undefined) this.link.offer(this)
  }

  take(bytesMax: number): Packet | undefined {
    const target = this.#target!
    const first = this.#waiting[0]
    const last = this.#last
    if ((first === undefined && last === undefined) || this.#windowBytes >= windowBytesMax || this.#isStalled())
      return undefined
    if (first === undefined) {
      this.#last = undefined
      return {
        size: 0,
        deliver: () => {
          this.#finish(target, last!)
        },
      }
    }
    const bytes = first.subarray(0, bytesMax)
    if (bytes.length === first.length) this.#waiting.shift()
    else this.#waiting[0] = first.subarray(bytesMax)
    this.#waitingBytes -= bytes.length
    this.#windowBytes += bytes.length
    if (this.#waitingBytes < waitingBytesMax) this.source.resume()
    return {
      size: bytes.length,
      deliver: () => {
        target.write(bytes, () => {
          this.#onWritten(bytes.length)
        })
      },
    }
  }

  #onWritten(size: number): void {
    const wasFull = this.#windowBytes >= windowBytesMax
    this.#windowBytes -= size
    if (wasFull) this.wake()
  }

  #finish(target: Socket, last: 'end' | 'close'): void {
    if (last === 'end') target.end()
    else {
      target.destroySoon()
      this.onClosed()
    }
  }

  /** While the opposite direction drops packets, the acknowledgements are lost. */
  #isStalled(): boolean {
    if (!this.back.isDropping) return false
    this.#unacknowledgedSinceMs ??= performance.now()
    return performance.now() - this.#unacknowledgedSinceMs > retransmitMs
  }
}

export interface Path {
  /** The link from the caller's zone to the callee's. */
  readonly out: ZoneLink
  readonly back: ZoneLink
}

/** A TCP connection between two zones. The callee is dialled only after a handshake has crossed the links in both directions. */
export class ZoneConnection {
  readonly #streams: Stream[]

  /** @param onClosed  may be called more than once */
  constructor(caller: Socket, { out, back }: Path, dial: () => Socket, onClosed: () => void) {
    const request = new Stream(caller, out, back, onClosed)
    this.#streams = [request]
    let isEstablished = false
    // A caller that gives up while packets are dropped has never had a connection, so none of its data may arrive.
    const giveUp = (): void => {
      if (isEstablished || !(out.isDropping || back.isDropping || caller.destroyed)) return
      caller.destroy()
      onClosed()
    }
    caller.on('end', giveUp).on('close', giveUp)
    signal(out, () => {
      signal(back, () => {
        if (caller.destroyed) return onClosed()
        isEstablished = true
        const callee = dial()
        const response = new Stream(callee, back, out, onClosed)
        this.#streams.push(response)
        request.start(callee)
        response.start(caller)
      })
    })
  }

  /** Resumes the directions that were waiting for acknowledgements. */
  wake(): void {
    for (const stream of this.#streams) stream.wake()
  }
}

/** Sends one packet without data. */
function signal(link: ZoneLink, deliver: () => void): void {
  const packets = [{ size: 0, deliver }]
  link.offer({ take: () => packets.pop() })
}
