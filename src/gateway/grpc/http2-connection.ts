/** The server side of HTTP/2, on the addon's libnghttp2 (native/http2). */
import { InFlightMap } from '../../common/flow/in-flight.js'
import type { Socket } from 'node:net'
import { addon } from '../../engine/native.js'
import { descriptorOf, detachDescriptor, readInto } from '../../transport/sockets/descriptor.js'
import { Http2Stream, unpackFields, type Fields } from './http2-stream.js'

/** See "HTTP/2 events" in native/LAYOUT.md. */
const Event = { request: 0, data: 1, halfClosed: 2, written: 3, streamClosed: 4, output: 5, closed: 6 } as const
const eventHeadBytes = 16
/** The largest DATA frame. Joined frames are no larger, so a stream that pauses gets no more input than from one frame. */
const frameBytesMax = 16 << 10

const windowBytes = 1 << 20
/** The stream limit per connection, as in TiKV. */
const streamsMax = 1_024
/** The memory of a header field beyond its text: two strings and a map entry. */
const fieldOverheadBytes = 96

export interface ConnectionListener {
  /** Set the stream's listener before this returns. */
  onRequest(stream: Http2Stream, fields: Fields): void
  onClose(): void
}

/** The addon has one set of connections, and one event buffer, for each thread. */
const connections = new Map<number, Http2Connection>()
let isStarted = false
let bytes: Buffer = Buffer.alloc(0)
let words: Int32Array = new Int32Array(0)
let isDelivering = false
const due: (() => void)[] = []

const padded = (at: number): number => (at + 3) & ~3

/** Whether the events at these two word offsets are data of one stream. */
const continuesData = (first: number, next: number): boolean =>
  words[first] === Event.data &&
  words[next] === Event.data &&
  words[first + 1] === words[next + 1] &&
  words[first + 2] === words[next + 2]

// Hot path: measure changes with client-go raw get.
function onEvents(start: number, end: number, buffer: Buffer | undefined): void {
  if (buffer !== undefined)
    [bytes, words] = [buffer, new Int32Array(buffer.buffer, buffer.byteOffset, buffer.length >> 2)]
  isDelivering = true
  try {
    for (let at = start; at < end;) {
      const head = at >> 2
      const from = at + eventHeadBytes
      let to = from + words[head + 3]!
      // client-go sends a frame for every few commands. Joining them in place is cheaper than delivering each.
      for (at = padded(to); at < end && continuesData(head, at >> 2);) {
        const length = words[(at >> 2) + 3]!
        if (to - from + length > frameBytesMax) break
        at += eventHeadBytes
        bytes.copyWithin(to, at, at + length)
        to += length
        at = padded(at + length)
      }
      connections.get(words[head + 1]!)?.onEvent(words[head]!, words[head + 2]!, from, to)
    }
  } finally {
    isDelivering = false
    if (due.length > 0) for (const run of due.splice(0)) run()
  }
}

/** Runs `run` when everything that was read in this iteration has been delivered. @returns false: nothing is being delivered now */
export const afterDelivery = (run: () => void): boolean => isDelivering && due.push(run) > 0

/** The addon reads and writes a plaintext socket itself. Under TLS, the bytes pass through the socket object. */
export class Http2Connection {
  readonly #socket: Socket
  readonly #listener: ConnectionListener
  readonly #streams = new InFlightMap<number, Http2Stream>()
  readonly #id: number
  #isClosed = false

  /** @param socket  whose next bytes are the preface. It is destroyed with the connection, and destroying it closes the connection. */
  constructor(socket: Socket, listener: ConnectionListener) {
    if (!isStarted) addon.http2Start(onEvents)
    isStarted = true
    this.#socket = socket
    this.#listener = listener
    const fd = descriptorOf(socket)
    const direct = fd < 0 ? 0 : addon.http2Open(fd, windowBytes, streamsMax)
    this.#id = direct === 0 ? addon.http2Open(-1, windowBytes, streamsMax) : direct
    connections.set(this.#id, this)
    const close = (): void => {
      this.close()
    }
    const receive = (chunk: Buffer | null): void => {
      if (chunk !== null) addon.http2Receive(this.#id, chunk)
    }
    socket.on('error', close).once('close', close)
    receive(socket.setNoDelay(true).read() as Buffer | null)
    if (direct === 0) {
      socket.on('data', receive).once('end', close).resume()
      // `http2Receive` copies what it keeps, but it may run request handlers before it reads the input.
      readInto(socket, input => {
        addon.http2Receive(this.#id, input)
        return true
      })
      return
    }
    // The addon has its own descriptor now. The socket object stays open, because it holds the listener's connection slot.
    detachDescriptor(socket)
  }

  get bytesRead(): number {
    return addon.http2BytesRead(this.#id)
  }
  get bytesWritten(): number {
    return addon.http2BytesWritten(this.#id)
  }
  ping(): void {
    addon.http2Ping(this.#id)
  }

  onEvent(kind: number, streamId: number, start: number, end: number): void {
    if (kind === Event.data) return this.#streams.get(streamId)?.onInput(bytes.subarray(start, end))
    if (kind === Event.request) {
      const fields = unpackFields(bytes.toString('latin1', start, end))
      const stream = new Http2Stream(this.#id, streamId, end - start + fields.size * fieldOverheadBytes)
      this.#streams.set(streamId, stream)
      return this.#listener.onRequest(stream, fields)
    }
    if (kind === Event.output) return this.#send(start, end)
    if (kind === Event.closed) return this.close()
    const stream = this.#streams.get(streamId)
    if (kind === Event.halfClosed) stream?.onInput('end')
    else if (kind === Event.written) stream?.listener?.onWritten()
    else if (this.#streams.delete(streamId)) stream?.onClosed()
  }

  /**
   * Writes a copy of the output to the socket, so that a client that does not read keeps no event buffer alive. The addon has no more
   * output until this has been written, so the socket's writable stream would have nothing to buffer, and is bypassed.
   * Nothing else may write to the socket: Node aborts the process if two writes to a TLS socket overlap.
   */
  #send(start: number, end: number): void {
    const output = Buffer.allocUnsafe(end - start)
    bytes.copy(output, 0, start, end)
    this.#socket._write(output, 'buffer' as BufferEncoding, this.#onSent)
  }

  readonly #onSent = (error?: Error | null): void => {
    if (error) this.close()
    else addon.http2Drained(this.#id)
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    connections.delete(this.#id)
    addon.http2Close(this.#id)
    this.#socket.destroy()
    // Deferred, because this may be called from a handler of one of the streams.
    queueMicrotask(() => {
      for (const stream of this.#streams.values()) stream.onClosed()
      this.#listener.onClose()
    })
  }
}
