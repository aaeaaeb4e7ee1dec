import { emptyBytes } from '../../common/encoding/bytes.js'
import type { FrameReader } from '../../wire/frame.js'

/** The request bytes that all connections of a server hold in memory. */
export interface Held {
  inboxBytes: number
}

interface Message {
  readonly bytes: Uint8Array
  readonly arrivedAtMs: number
}

/** The received messages of one connection, and the reader that iterates over the first. */
export class Inbox {
  readonly #held: Held
  readonly #reader: FrameReader
  readonly #next: Message[] = []
  #bytes = 0
  #isReading = false
  /** When the current message arrived. Request timeouts count from then. */
  arrivedAtMs = 0

  constructor(held: Held, reader: FrameReader) {
    this.#held = held
    this.#reader = reader
  }

  /** The bytes held, including the whole current message until it is finished, because decoded values are views into it. */
  get bytes(): number {
    return this.#bytes
  }
  get isEmpty(): boolean {
    return this.#next.length === 0 && (!this.#isReading || this.#reader.isAtEnd)
  }

  /** Queues a received message, and takes ownership of its bytes. */
  push(bytes: Uint8Array, arrivedAtMs: number): void {
    this.#bytes += bytes.length
    this.#held.inboxBytes += bytes.length
    if (this.#isReading) this.#next.push({ bytes, arrivedAtMs })
    else this.#read(bytes, arrivedAtMs)
  }

  /** Releases the finished message and moves to the next. @returns whether there is one */
  advance(): boolean {
    this.#letGo()
    const next = this.#next.shift()
    if (next !== undefined) this.#read(next.bytes, next.arrivedAtMs)
    return next !== undefined
  }

  clear(): void {
    this.#held.inboxBytes -= this.#bytes
    this.#bytes = 0
    this.#next.length = 0
    this.#isReading = false
  }

  #read(bytes: Uint8Array, arrivedAtMs: number): void {
    this.#reader.reset(bytes)
    this.arrivedAtMs = arrivedAtMs
    this.#isReading = true
  }

  #letGo(): void {
    if (!this.#isReading) return
    const { length } = this.#reader.bytes
    this.#bytes -= length
    this.#held.inboxBytes -= length
    this.#reader.reset(emptyBytes)
    this.#isReading = false
  }
}
