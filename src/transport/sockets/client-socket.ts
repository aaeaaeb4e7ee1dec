import { Buffer } from 'node:buffer'
import { createHash } from 'node:crypto'
import { connect, isIP, type Socket } from 'node:net'
import { connect as connectTls, type TLSSocket } from 'node:tls'
import type { Connection, ConnectionHandler, Env } from '../../common/env.js'
import type { DialRefusal } from '../../common/errors.js'
import { knobValue } from '../../common/knobs.js'
import { formatAddress, type HostAndPort } from '../address.js'
import { senderKnobs, transportLimits } from '../limits.js'
import type { TlsCredentials } from '../tls/credentials.js'
import { refusalCodeHeader, refusalHeader, serverProblem, tlsProblem } from '../tls/tls-errors.js'
import type { NameResolver } from './name-resolver.js'
import { NamedDial, dialErrorText } from './named-dial.js'
import { controlToServer, messagesToServer } from './ws-message.js'
import { MessageReader, type MessageSink } from './ws-reader.js'
import { realTime } from '../../common/real-time.js'

/** A server that does not respond to a close frame within this time is disconnected. */
const closeMsMax = 500
/** A WebSocket close reason holds at most 123 bytes. */
const reasonCharsMax = 40
const handshakeBytesMax = 16 << 10
/** How much of another protocol's greeting is shown, to tell the user what runs at that port. */
const shownBytesMax = 48
const refusalPattern = new RegExp(`^${refusalHeader}: *([ -~]+)`, 'im')
const refusalCodePattern = new RegExp(`^${refusalCodeHeader}: *(\\w+)`, 'im')
/** Promises small messages. Without it, a server of 0.8.0 reserves one of its few slots for large ones, or warns that it has none. */
const maxMessageHeader = 'karst-max-message-size'
const websocketGuid = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11'

/** Why a server has refused to open a WebSocket. @param code  the value of `refusalCodeHeader` */
function refusalOf(code: string | undefined, status: string | undefined): DialRefusal | undefined {
  if (code === 'Tls') return status === '401' ? 'CertificateRefused' : 'Tls'
  return code === 'NameRefused' ? code : undefined
}

function httpProblem(status: string, response: string): string {
  const server = /^server: *([ -~]{1,48})/im.exec(response)?.[1]
  return `an HTTP server${server === undefined ? '' : ` (${server})`} responded with status ${status}; it may be a status port or a proxy`
}

/**
 * An outgoing connection: a WebSocket client on a TCP or TLS socket. It is not a library's, so that it controls its read buffer
 * (ws-reader.ts). The handler gets one `onClose`: from the socket, or asynchronously after close().
 */
export class DialledSocket implements Connection, MessageSink {
  readonly #env: Env
  readonly #handler: ConnectionHandler
  readonly #onGone: () => void
  readonly #reader = new MessageReader(this)
  readonly isGiving = true
  #tcp: Socket | undefined
  #named: NamedDial | undefined
  #isOpen = false
  #isClosing = false
  readonly #pieceBytesMax: number
  #lastError = ''
  #refusal: DialRefusal | undefined
  #isEnded = false

  constructor(
    env: Env,
    readonly remote: string,
    handler: ConnectionHandler,
    onGone: () => void,
  ) {
    this.#env = env
    this.#pieceBytesMax = knobValue(senderKnobs.pieceBytes, env.knobs)
    this.#handler = handler
    this.#onGone = onGone
  }

  get resolvedAtMs(): number | undefined {
    return this.#named?.resolvedAtMs
  }

  avoid(): void {
    this.#named?.avoid()
  }

  /** Only the look-up has a timeout here. The caller limits the other steps (link.ts). */
  dial(place: HostAndPort, names: NameResolver, tls?: TlsCredentials): void {
    if (isIP(place.host) === 0)
      this.#named = new NamedDial(names, this.#env.clock, this.remote, () => {
        this.#progress()
      })
    const key = Buffer.from(Array.from({ length: 16 }, () => this.#env.random.below(256))).toString('base64')
    const accept = createHash('sha1')
      .update(key + websocketGuid)
      .digest('base64')
    let isVerified = tls === undefined
    const options = {
      ...place,
      ...this.#named?.options,
      noDelay: true,
      onread: {
        buffer: () => this.#reader.free,
        callback: (bytes: number) => {
          if (!isVerified) return true
          this.#reader.take(bytes)
          if (this.#isOpen || this.#hasAgreed(accept)) this.#read()
          return true
        },
      },
    }
    // Node.js would drop a server that fails verification without an alert, and the server could not log the cause.
    const socket =
      tls === undefined
        ? connect(options)
        : connectTls({ ...options, ...tls.dialOptions(place.host), rejectUnauthorized: false }).setNoDelay(true)
    this.#tcp = socket
    this.#named?.watch(socket)
    tls?.follow(socket as TLSSocket)
    if (tls !== undefined)
      socket.on('connect', () => {
        this.#progress()
      })
    socket.on(tls === undefined ? 'connect' : 'secureConnect', () => {
      const problem = isVerified ? undefined : serverProblem(socket as TLSSocket, place.host)
      if (problem !== undefined) return this.#rejectServer(socket, problem)
      isVerified = true
      this.#progress()
      socket.write(
        `GET / HTTP/1.1\r\nHost: ${formatAddress(place)}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n` +
          `Sec-WebSocket-Key: ${key}\r\nSec-WebSocket-Version: 13\r\n${maxMessageHeader}: ${transportLimits.pieceBytesMax}\r\n\r\n`,
      )
    })
    socket.on('drain', () => {
      if (!this.#isEnded) this.#handler.onDrain?.()
    })
    socket.on('error', error => {
      const problem = tlsProblem(error)
      this.#noteError(problem ?? dialErrorText(error), problem === undefined ? undefined : 'Tls')
    })
    socket.on('close', () => {
      this.#onGone()
      this.#end(this.#lastError || 'closed with code 1006')
    })
  }

  /** Closes the connection to a rejected server, after sending it only the reason. */
  #rejectServer(socket: Socket, problem: string): void {
    this.#noteError(problem, 'Tls')
    socket.end(`${refusalHeader}: ${problem}\r\n`, () => socket.destroy())
  }

  /** Parses the server's response to the upgrade request. @returns whether the WebSocket is now open */
  #hasAgreed(accept: string): boolean {
    const unread = Buffer.from(this.#reader.unread)
    const start = unread.toString('latin1', 0, shownBytesMax)
    if (!'HTTP/'.startsWith(start.slice(0, 5))) {
      this.#fail(`not a WebSocket handshake: the server sent "${start.replace(/[^ -~]+/g, ' ').trim()}"`)
      return false
    }
    const end = unread.indexOf('\r\n\r\n')
    if (end < 0) {
      if (unread.length > handshakeBytesMax) this.#fail('not a WebSocket handshake')
      return false
    }
    const response = unread.toString('latin1', 0, end)
    const status = /^HTTP\/1\.1 (\d{3})/.exec(response)?.[1]
    const refusal = refusalPattern.exec(response)?.[1]
    if (refusal !== undefined) this.#fail(refusal, refusalOf(refusalCodePattern.exec(response)?.[1], status))
    else if (status !== '101')
      this.#fail(status === undefined ? 'not a WebSocket handshake' : httpProblem(status, response))
    else if (/^sec-websocket-accept: *(\S+)/im.exec(response)?.[1] !== accept)
      this.#fail('Invalid Sec-WebSocket-Accept header')
    else {
      this.#reader.skip(end + 4)
      this.#isOpen = true
      if (!this.#isEnded) this.#handler.onOpen?.()
    }
    return this.#isOpen
  }

  #read(): void {
    const mistake = this.#reader.read()
    if (mistake !== undefined) this.#fail(mistake)
    else if (this.#reader.pendingBytes > 0) this.#progress()
  }

  #progress(): void {
    if (!this.#isEnded) this.#handler.onProgress?.(this.#reader.pendingBytes)
  }

  /** Keeps the first error, which is the cause of the others. */
  #noteError(reason: string, refusal: DialRefusal | undefined): void {
    if (this.#lastError !== '') return
    this.#lastError = reason
    this.#refusal = refusal
  }

  #fail(reason: string, refusal?: DialRefusal): void {
    this.#noteError(reason, refusal)
    this.#tcp?.destroy()
  }

  send(bytes: Uint8Array): boolean {
    const tcp = this.#tcp
    if (this.#isEnded || this.#isClosing || !this.#isOpen || tcp?.writable !== true) return false
    // Give the socket a copy: the kernel may take the bytes later, and the caller reuses its buffer at once.
    tcp.write(messagesToServer(bytes, this.#pieceBytesMax))
    return true
  }

  pause(isPaused: boolean): void {
    if (isPaused) this.#tcp?.pause()
    else this.#tcp?.resume()
  }

  bufferedBytes(): number {
    return this.#tcp === undefined || this.#isEnded ? 0 : this.#tcp.writableLength
  }

  close(reason: string): void {
    if (this.#isEnded) return
    this.#endLater(reason)
    if (this.#isOpen) this.#sendClose(1000, reason.substring(0, reasonCharsMax))
    else this.#tcp?.destroy()
  }

  /** Fails the connection without attempting to dial. */
  refuse(reason: string): void {
    this.#endLater(reason)
  }

  /** Destroys the socket without a close handshake, because the network is closing. */
  terminate(): void {
    this.#endLater('the network is closed')
    this.#tcp?.destroy()
  }

  // ---- MessageSink
  get isDiscarding(): boolean {
    return this.#isClosing || this.#tcp?.destroyed !== false
  }
  onFrames(bytes: Uint8Array): void {
    if (!this.#isEnded) this.#handler.onMessage(bytes)
  }
  /** A server that is not reading gets no more pongs. */
  onPing(payload: Uint8Array): void {
    if (this.bufferedBytes() < transportLimits.messageBytesSoft) this.#tcp?.write(controlToServer('pong', payload))
  }

  onCloseFrame(code: number, reason: string): void {
    this.#lastError ||= reason || `closed with code ${code}`
    this.#sendClose(code === 1005 ? 1000 : code, '')
  }

  #sendClose(code: number, reason: string): void {
    const tcp = this.#tcp
    if (this.#isClosing || tcp === undefined) return
    this.#isClosing = true
    const text = Buffer.from(`..${reason}`)
    text.writeUInt16BE(code, 0)
    tcp.end(controlToServer('close', text))
    const timer = realTime.setTimeout(() => tcp.destroy(), closeMsMax)
    timer.unref()
    tcp.once('close', () => {
      realTime.clearTimeout(timer)
    })
  }

  #end(reason: string): void {
    if (this.#isEnded) return
    this.#isEnded = true
    this.#handler.onClose(reason, this.#refusal)
  }

  #endLater(reason: string): void {
    if (this.#isEnded) return
    this.#isEnded = true
    this.#env.defer(() => this.#handler.onClose(reason))
  }
}
