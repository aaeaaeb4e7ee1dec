import { createServer, type IncomingMessage } from 'node:http'
import { createRequire } from 'node:module'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { WebSocket, WebSocketServer } from 'ws'
import type { Connection, ConnectionHandler, Env, Listener } from '../../common/env.js'
import { isLimited, overQuota, Quota } from '../../common/flow/quota.js'
import { identityOf } from '../../common/roles.js'
import { AcceptedSocket, type LowerSocket } from '../incoming/accepted-socket.js'
import { formatAddress, type HostAndPort } from '../address.js'
import { Admission, provingMax, type ListenerLimits } from '../incoming/admission.js'
import { transportLimits } from '../limits.js'
import { isFromLoopback, originRefusal } from '../auth/loopback.js'
import { refusalCodeHeader, refusalHeader } from '../tls/tls-errors.js'
import type { TlsAcceptor } from '../tls/acceptor.js'
import { receiveMessages } from './ws-fast-path.js'
import { messageToClient } from './ws-message.js'
import { realTime } from '../../common/real-time.js'

/** The `ws` package is loaded on first use: a store on uWebSockets.js never needs it. */
const library = () => createRequire(import.meta.url)('ws') as { readonly WebSocketServer: typeof WebSocketServer }

/** A client that does not respond to a close frame within this time is disconnected. */
const closeMsMax = 500
const upgradeHeaderBytesMax = 8 << 10
const tickMs = 1_000
/** A connection is pinged after half of the time for which it may be silent. */
const pingMs = transportLimits.silentMsMax / 2

interface Upgraded {
  readonly address: string
  /** The address or certificate under which Admission counts the connection. */
  readonly origin: string
  readonly isLocal: boolean
}

/** A listener that uses the `ws` package on node:http. */
export class WsListener implements Listener {
  readonly #env: Env
  readonly #place: HostAndPort
  readonly #accept: (connection: Connection) => ConnectionHandler
  readonly #onGone: () => void
  readonly #admission: Admission
  /** The quota for certificates below admin. Admission limits everybody by address. */
  readonly #quota: Quota
  readonly #sockets = new Set<WsSocket>()
  readonly #http = createServer(
    { maxHeaderSize: upgradeHeaderBytesMax, connectionsCheckingInterval: tickMs },
    (request, response) => {
      response
        .writeHead(426, { connection: 'close', upgrade: 'websocket' })
        .end('this port speaks karst, over WebSocket\n')
    },
  )
  readonly #upgrader = new (library().WebSocketServer)({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    skipUTF8Validation: true,
    autoPong: false,
    maxPayload: transportLimits.pieceBytesMax,
  })
  #accepted = 0
  #tick: NodeJS.Timeout | undefined

  constructor(
    env: Env,
    limits: ListenerLimits,
    place: HostAndPort,
    accept: (connection: Connection) => ConnectionHandler,
    onGone: () => void,
    tls?: TlsAcceptor,
  ) {
    tls?.protect(this.#http)
    this.#env = env
    this.#admission = new Admission(limits)
    this.#quota = new Quota(limits.connectionsMax)
    this.#place = place
    this.#accept = accept
    this.#onGone = onGone
    // This also limits the connections that have not requested an upgrade yet.
    this.#http.maxConnections = limits.connectionsMax + provingMax
    this.#http.headersTimeout = this.#http.requestTimeout = transportLimits.handshakeMsMax
    this.#http.on('upgrade', (request, socket, head) => {
      this.#onUpgrade(request, socket, head)
    })
  }

  get address(): string {
    return formatAddress(this.#place)
  }

  /** @returns false if the address cannot be bound */
  listen(): Promise<boolean> {
    return new Promise(resolve => {
      this.#http.once('error', () => resolve(false))
      this.#http.listen({ host: this.#place.host, port: this.#place.port, exclusive: true }, () => resolve(true))
    })
  }

  /** Instead of `listen`: takes a connection from a listener that serves several protocols, with the whole upgrade request unread. */
  accept(socket: Socket): void {
    this.#http.emit('connection', socket)
  }

  metrics(): Record<string, number> {
    return this.#admission.metrics()
  }

  close(): void {
    realTime.clearInterval(this.#tick)
    this.#http.close()
    this.#http.closeAllConnections()
    for (const socket of this.#sockets) socket.terminate()
    this.#onGone()
  }

  #onUpgrade(request: IncomingMessage, duplex: Duplex, head: Buffer): void {
    const tcp = duplex as Socket
    const address = tcp.remoteAddress ?? ''
    const client = { remote: address, identity: identityOf(tcp) }
    // Certificates on one host do not use up each other's connections.
    const origin = isLimited(client) ? `${address} ${client.identity!.commonName}` : address
    tcp.on('error', () => tcp.destroy())
    if ('origin' in request.headers) {
      tcp.end(`HTTP/1.1 ${originRefusal.status}\r\nConnection: close\r\n\r\n${originRefusal.text}`, () => tcp.destroy())
      return
    }
    const turnAway = (reason: string): void => {
      const header = `${refusalHeader}: ${reason.replace(/[^ -~]/g, '?')}\r\n${refusalCodeHeader}: Other`
      tcp.end(
        `HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: close\r\n${header}\r\n\r\n${reason}`,
        () => tcp.destroy(),
      )
    }
    if (isLimited(client)) {
      const share = this.#quota.take(client)
      if (share === undefined) return turnAway(overQuota(client, 'connections', this.#quota.max))
      tcp.once('close', () => {
        share.change(-1)
      })
    }
    if (!this.#admission.onOpen(origin)) return turnAway('too many connections')
    let isOpen = false
    // `ws` itself responds to a malformed upgrade request, and closes the socket.
    tcp.once('close', () => {
      if (!isOpen) this.#admission.onClose(origin, 'handshaking')
    })
    this.#upgrader.handleUpgrade(request, tcp, head, ws => {
      isOpen = true
      this.#onOpen(ws, tcp, { address, origin, isLocal: isFromLoopback(address, name => name in request.headers) })
    })
  }

  #onOpen(ws: WebSocket, tcp: Socket, { address, origin, isLocal }: Upgraded): void {
    this.#accepted++
    this.#tick ??= realTime
      .setInterval(() => {
        for (const one of this.#sockets) one.tick()
      }, pingMs)
      .unref()
    const socket = new WsSocket(ws, tcp)
    const accepted = new AcceptedSocket(this.#env, socket, this.#admission, origin, `${address}#${this.#accepted}`)
    accepted.identity = identityOf(tcp)
    accepted.isLocal = isLocal && accepted.identity === undefined
    this.#sockets.add(socket)
    tcp.setNoDelay(true)
    tcp.on('drain', () => accepted.onDrain())
    let failure = ''
    ws.on('error', error => {
      failure = error.message
    })
    ws.on('ping', (data: Buffer) => {
      socket.isAlive = true
      ws.pong(data, false)
      accepted.onPing(data.length)
    })
    ws.on('pong', () => {
      socket.isAlive = true
    })
    ws.on('close', (code, reason) => {
      this.#sockets.delete(socket)
      accepted.onGone(failure || reason.toString() || `closed with code ${code}`)
    })
    accepted.handler = this.#accept(accepted)
    receiveMessages(ws, tcp, transportLimits.pieceBytesMax, (message, isBinary) => {
      socket.isAlive = true
      accepted.onMessage(message, isBinary)
    })
  }
}

class WsSocket implements LowerSocket {
  /** Whether the client has sent anything since the last check. */
  isAlive = true
  readonly #ws: WebSocket
  readonly #tcp: Socket
  #isPaused = false

  constructor(ws: WebSocket, tcp: Socket) {
    this.#ws = ws
    this.#tcp = tcp
  }

  send(bytes: Uint8Array): void {
    if (this.#tcp.writable) this.#tcp.write(messageToClient(bytes))
  }
  bufferedBytes(): number {
    return this.#tcp.writableLength
  }

  pause(isPaused: boolean): void {
    this.#isPaused = isPaused
    if (isPaused) this.#ws.pause()
    else this.#ws.resume()
  }

  end(code: number, reason: string): void {
    if (this.#isPaused) this.pause(false)
    this.#ws.close(code, reason)
    realTime.setTimeout(() => this.terminate(), closeMsMax).unref()
  }

  /** Pings the client, or disconnects it if it was silent. A paused connection is skipped, because its pongs are not read. */
  tick(): void {
    if (this.#isPaused) return
    if (!this.isAlive) return this.terminate()
    this.isAlive = false
    this.#ws.ping()
  }

  terminate(): void {
    this.#ws.terminate()
  }
}
