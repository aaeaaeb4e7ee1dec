import type { Connection, ConnectionHandler, Env, Listener } from '../../common/env.js'
import type { TemplatedApp, WebSocket, us_listen_socket } from 'uWebSockets.js'
import { AcceptedSocket, type LowerSocket } from '../incoming/accepted-socket.js'
import { formatAddress, type HostAndPort } from '../address.js'
import { Admission, type ListenerLimits } from '../incoming/admission.js'
import { transportLimits } from '../limits.js'
import { isFromLoopback, originRefusal } from '../auth/loopback.js'
import { openFiles } from './open-files.js'
import type { Uws } from './server-library.js'
import { realTime } from '../../common/real-time.js'

/** Methods that the package's type declarations omit. */
type App = TemplatedApp & {
  listen(host: string, port: number, done: (socket: us_listen_socket | false) => void): App
  /** Closes the listening socket and all connections at once. */
  close(): App
}

/** The interval for counting open files: short enough that, at `files` new connections per ms, the limit cannot be passed unnoticed. */
const filesCheckMs = { min: 50, max: 1_000, files: 50 } as const
/** After this many event-loop iterations in one interval, a timer is cheaper than reading the clock in each. */
const idleIterationsMax = 16
/** Listening resumes when the open files fall below this share of the limit. */
const filesFreeShare = 0.95

interface UserData {
  accepted: AcceptedSocket | undefined
  readonly address: string
  readonly isLocal: boolean
}

/** With more unread bytes, a socket is closed without a close frame, which would only queue behind them. */
const politeCloseBytesMax = 1 << 20

/** A listener that uses uWebSockets.js, with one App per address. */
export class UwsListener implements Listener {
  readonly #place: HostAndPort
  readonly #uws: Uws
  readonly #app: App
  readonly #onGone: () => void
  readonly #env: Env
  readonly #accept: (connection: Connection) => ConnectionHandler
  readonly #admission: Admission
  readonly #limits: ListenerLimits
  #accepted = 0
  #isClosed = false
  #listening: us_listen_socket | undefined
  #checkTimer: NodeJS.Timeout | undefined

  constructor(
    env: Env,
    uws: Uws,
    limits: ListenerLimits,
    place: HostAndPort,
    accept: (connection: Connection) => ConnectionHandler,
    onGone: () => void,
  ) {
    this.#admission = new Admission(limits)
    this.#limits = limits
    this.#env = env
    this.#uws = uws
    this.#place = place
    this.#accept = accept
    this.#onGone = onGone
    this.#app = uws.App() as App
    this.#app.ws<UserData>('/*', this.#behavior())
  }

  get address(): string {
    return formatAddress(this.#place)
  }

  /** @returns false if the address cannot be bound */
  listen(): boolean {
    this.#open()
    const isListening = this.#listening !== undefined
    if (isListening && this.#limits.filesMax < Infinity) this.#watchFiles()
    return isListening
  }

  /** Starts listening. uWebSockets.js calls the callback before `listen` returns. */
  #open(): void {
    this.#app.listen(this.#place.host, this.#place.port, socket => {
      this.#listening = socket === false ? undefined : socket
    })
  }

  /** Stops listening while too many files are open. uWebSockets.js accepts connections without asking, and keeps silent ones for 10 s. */
  #watchFiles(): void {
    const count = openFiles()
    if (this.#listening !== undefined && count > this.#limits.filesMax) {
      this.#uws.us_listen_socket_close(this.#listening)
      this.#listening = undefined
      this.#env.log('warn', 'transport.door-shut', {
        address: this.address,
        openFiles: count,
        max: this.#limits.filesMax,
      })
    } else if (this.#listening === undefined && count < this.#limits.filesMax * filesFreeShare) this.#open()
    const checkMs = Math.min(
      Math.max((this.#limits.filesMax - count) / filesCheckMs.files, filesCheckMs.min),
      filesCheckMs.max,
    )
    this.#watchFilesAt(realTime.monotonicMs() + checkMs, this.#listening === undefined ? 0 : idleIterationsMax)
  }

  /** Each new connection wakes the event loop, so an idle process needs no timer. An unreferenced immediate waits for the next wake-up. */
  #watchFilesAt(dueMs: number, iterationsLeft: number): void {
    if (this.#isClosed) return
    const leftMs = dueMs - realTime.monotonicMs()
    if (leftMs <= 0) this.#watchFiles()
    else if (iterationsLeft > 0)
      realTime
        .setImmediate(() => {
          this.#watchFilesAt(dueMs, iterationsLeft - 1)
        })
        .unref()
    else
      this.#checkTimer = realTime
        .setTimeout(() => {
          this.#watchFiles()
        }, leftMs)
        .unref()
  }

  metrics(): Record<string, number> {
    return this.#admission.metrics()
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    realTime.clearTimeout(this.#checkTimer)
    this.#app.close()
    this.#onGone()
  }

  #behavior(): Parameters<TemplatedApp['ws']>[1] & object {
    return {
      compression: this.#uws.DISABLED,
      maxPayloadLength: transportLimits.pieceBytesMax,
      // Disable the library's limit, which drops messages and would corrupt the stream. karst enforces its own.
      maxBackpressure: 0,
      idleTimeout: transportLimits.silentMsMax / 1_000,
      sendPingsAutomatically: true,
      upgrade: (response, request, context) => {
        const headers = new Set<string>()
        request.forEach(name => {
          headers.add(name)
        })
        if (headers.has('origin')) {
          response.writeStatus(originRefusal.status).end(originRefusal.text, true)
          return
        }
        const address = Buffer.from(response.getRemoteAddressAsText()).toString()
        if (!this.#admission.onOpen(address)) {
          response
            .writeStatus('503 Service Unavailable')
            .writeHeader('retry-after', '1')
            .end('too many connections', true)
          return
        }
        const isLocal = isFromLoopback(address, name => headers.has(name))
        response.upgrade(
          { accepted: undefined, address, isLocal },
          request.getHeader('sec-websocket-key'),
          request.getHeader('sec-websocket-protocol'),
          request.getHeader('sec-websocket-extensions'),
          context,
        )
      },
      open: ws => this.#onOpen(ws as WebSocket<UserData>),
      message: (ws, message, isBinary) => acceptedOf(ws).onMessage(new Uint8Array(message), isBinary),
      ping: (ws, message) => acceptedOf(ws).onPing(message.byteLength),
      drain: ws => acceptedOf(ws).onDrain(),
      close: (ws, code, message) =>
        acceptedOf(ws).onGone(Buffer.from(message).toString() || `closed with code ${code}`),
    }
  }

  #onOpen(ws: WebSocket<UserData>): void {
    this.#accepted++
    const { address, isLocal } = ws.getUserData()
    const accepted = new AcceptedSocket(
      this.#env,
      new UwsSocket(ws),
      this.#admission,
      address,
      `${address}#${this.#accepted}`,
    )
    accepted.isLocal = isLocal
    ws.getUserData().accepted = accepted
    accepted.handler = this.#accept(accepted)
  }
}

const acceptedOf = (ws: WebSocket<unknown>): AcceptedSocket => (ws as WebSocket<UserData>).getUserData().accepted!

class UwsSocket implements LowerSocket {
  readonly #ws: WebSocket<UserData>

  constructor(ws: WebSocket<UserData>) {
    this.#ws = ws
  }

  send(bytes: Uint8Array): void {
    this.#ws.send(bytes, true, false)
  }
  bufferedBytes(): number {
    return this.#ws.getBufferedAmount()
  }

  end(code: number, reason: string): void {
    if (this.#ws.getBufferedAmount() <= politeCloseBytesMax) this.#ws.end(code, reason)
    else this.#ws.close()
  }
}
