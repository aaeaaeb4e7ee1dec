import { addon } from '../../engine/native.js'

/** HTTP/2 header fields, by lower-case name. */
export type Fields = ReadonlyMap<string, string>

export interface StreamListener {
  onData(chunk: Buffer): void
  /** The client has half-closed. */
  onEnd(): void
  /** The oldest write that was queued has left. */
  onWritten(): void
  /** Both sides have ended the stream, the client has reset it, or the connection has closed. */
  onClose(): void
  /** Whether the call has been waiting since `sinceMs` for the client to send or to read. */
  isStalledSince(sinceMs: number): boolean
  /** Ends the call, because its memory is needed. */
  finish(error: unknown): void
}

/** Where a stream counts its memory. */
export interface StreamAccount {
  /** Sets the bytes that the stream holds for waiting input and work. Ends the call if they exceed the budget. */
  setWaiting(bytes: number): void
  close(): void
}

/** The flags of `Http2Stream.write`. */
export const WriteFlag = {
  /** Adds the prefix of an uncompressed gRPC message. */
  message: 1,
  /** Sends at once, instead of together with everything else before the event loop polls again. */
  now: 2,
} as const

/** Input is credited to the client's window in steps of this size, which must be well below half of the window. */
const consumedBytesMin = 64 << 10
/** Paused input is kept in pieces of at least this size, so that tiny frames cannot multiply its memory. */
const heldPieceBytes = 4 << 10

/** Header fields as the addon takes them. */
export const packFields = (fields: Readonly<Record<string, string | number | readonly string[] | undefined>>): string =>
  Object.entries(fields)
    .map(([name, value]) => `${name}\0${String(value)}\0`)
    .join('')

export function unpackFields(packed: string): Fields {
  const fields = new Map<string, string>()
  const parts = packed.split('\0')
  for (let at = 0; at + 1 < parts.length; at += 2) {
    const name = parts[at]!
    const value = parts[at + 1]!
    const earlier = fields.get(name)
    fields.set(name, earlier === undefined ? value : `${earlier}, ${value}`)
  }
  return fields
}

/** One request and its response. Without a listener, and after the response has ended, input is discarded. */
export class Http2Stream {
  listener: StreamListener | undefined
  account: StreamAccount | undefined
  hasResponded = false
  /** The response has ended, or the stream has closed. Nothing more can be sent. */
  isEnded = false
  readonly #connection: number
  readonly #id: number
  #isPaused = false
  /** Input that arrived while paused, at most one flow-control window. */
  readonly #held: (Buffer | 'end')[] = []
  #heldBytes = 0
  #retainedBytes = 0
  #consumedBytes = 0

  /** @param fieldBytes  the memory of the request's header fields */
  constructor(
    connection: number,
    id: number,
    readonly fieldBytes: number,
  ) {
    this.#connection = connection
    this.#id = id
  }

  /** Sends the response headers. @param fields  packed for the addon */
  respond(fields: string, isLast = false): void {
    if (this.hasResponded || this.isEnded) return
    this.hasResponded = true
    addon.http2Respond(this.#connection, this.#id, fields, isLast ? 1 : 0)
    if (isLast) this.#discardInput()
  }

  /** Copies the bytes. Call `respond` first. @returns true: they are queued, and `onWritten` follows unless the stream closes first */
  write(bytes: Uint8Array, flags: number): boolean {
    return !this.isEnded && addon.http2Write(this.#connection, this.#id, bytes, flags) > 0
  }

  /** Ends the response with trailers. Call `respond` first. @param trailers  packed for the addon */
  end(trailers: string): void {
    if (this.isEnded) return
    addon.http2End(this.#connection, this.#id, trailers)
    this.#discardInput()
  }

  /** Discards the remaining input. Once the response has left, the addon resets a stream whose request has not ended. */
  #discardInput(): void {
    this.isEnded = true
    this.#isPaused = false
    this.#retainedBytes = 0
    this.#resume()
  }

  setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused || this.isEnded) return
    this.#isPaused = isPaused
    // Resume in a microtask, because the caller may be inside this stream's listener.
    if (!isPaused && this.#held.length > 0)
      queueMicrotask(() => {
        this.#resume()
      })
  }

  /** See `MessageStream.retain`. */
  retain(bytes: number): void {
    if (bytes === this.#retainedBytes || this.isEnded) return
    this.#retainedBytes = bytes
    this.#count()
  }

  #count(): void {
    this.account?.setWaiting(this.#heldBytes + this.#retainedBytes)
  }

  #resume(): void {
    while (!this.#isPaused && this.#held.length > 0) {
      const input = this.#held.shift()!
      if (input !== 'end') this.#heldBytes -= input.length
      this.#deliver(input)
    }
    this.#count()
  }

  onInput(input: Buffer | 'end'): void {
    const held = this.#held
    if (!this.#isPaused && held.length === 0) return this.#deliver(input)
    const last = held.at(-1)
    if (input === 'end') return void held.push(input)
    if (last === undefined || last === 'end' || last.length >= heldPieceBytes) held.push(Buffer.from(input))
    else held[held.length - 1] = Buffer.concat([last, input])
    this.#heldBytes += input.length
    this.#count()
  }

  #deliver(input: Buffer | 'end'): void {
    const listener = this.isEnded ? undefined : this.listener
    if (input === 'end') return listener?.onEnd()
    this.#consumedBytes += input.length
    if (this.#consumedBytes >= consumedBytesMin) {
      addon.http2Consume(this.#connection, this.#id, this.#consumedBytes)
      this.#consumedBytes = 0
    }
    listener?.onData(input)
  }

  onClosed(): void {
    this.isEnded = true
    this.#held.length = 0
    this.account?.close()
    this.account = undefined
    this.listener?.onClose()
  }
}
