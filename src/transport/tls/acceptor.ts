import { constants, type X509Certificate } from 'node:crypto'
import type { Server as NetServer, Socket } from 'node:net'
import { createServer, type TLSSocket } from 'node:tls'
import { identityOf, type Identity } from '../../common/roles.js'
import type { LoadedTls, TlsCredentials } from './credentials.js'
import { OpenConnections } from './open-connections.js'
import { certificateProblem, handshakeFailure, refusalCodeHeader, refusalHeader } from './tls-errors.js'
import { realTime } from '../../common/real-time.js'

/** The time allowed from a connection's start until it is admitted. A refused one is closed by then too. */
const handshakeMsMax = 10_000
/** Beyond this many connections that are not admitted yet, the oldest is closed: silent ones must not use up a listener's slots. */
const pendingMax = 1_024
export const tlsHandshakeRecord = 0x16
const rejectionPattern = new RegExp(`^${refusalHeader}: ([ -~]{1,512})`)
const abandoned =
  "the client closed the connection during the TLS handshake: it has stopped waiting, or rejects this node's certificate " +
  '(wrong CA, wrong host name or expired)'
/** Without tickets no session is resumed, so each connection's certificate is verified against the current CA and time. */
const secureOptions = constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION
const plaintext =
  'plaintext connection to a TLS port: connect with TLS and a client certificate ' +
  '(--ca-path, --cert-path and --key-path, or the tls option)'

/** Why a client is refused. Clients give up after `NameRefused`, and retry after the others. */
export interface ClientRefusal {
  readonly code: 'Tls' | 'NameRefused' | 'Other'
  readonly reason: string
}

export interface AcceptorHooks {
  /** @returns the client's identity, or why it is refused */
  identify(certificate: X509Certificate, remote: string): Identity | ClientRefusal
  onRefused(remote: string, reason: string): void
}

type Serve = (socket: Socket) => void

const remoteOf = (socket: Socket): string => `${socket.remoteAddress ?? ''}:${socket.remotePort ?? 0}`
/** A key made of the remote and local addresses, which is the same for a TCP socket and the TLS socket on top of it. */
export const endsOf = (socket: Socket): string =>
  `${remoteOf(socket)} ${socket.localAddress ?? ''}:${socket.localPort ?? 0}`

/** Mutual TLS for all ports of a node. Only a connection with a valid certificate reaches a protocol handler. */
export class TlsAcceptor {
  readonly #credentials: TlsCredentials
  readonly #hooks: AcceptorHooks
  // Verification failures are handled in #onSecure, so that the client learns the cause. HTTP clients that offer both get HTTP/1.1.
  readonly #server = createServer(
    {
      requestCert: true,
      rejectUnauthorized: false,
      ALPNProtocols: ['http/1.1', 'h2'],
      handshakeTimeout: handshakeMsMax,
    },
    socket => {
      this.#onSecure(socket)
    },
  )
  readonly #pending = new Map<string, { readonly tcp: Socket; readonly admit: Serve }>()
  /** The address of each client that has begun a handshake, until this side drops it. */
  readonly #handshaking = new WeakMap<Socket, string>()
  readonly #open = new OpenConnections<readonly [Identity, X509Certificate, string]>()
  #loaded: LoadedTls | undefined

  constructor(credentials: TlsCredentials, hooks: AcceptorHooks) {
    this.#credentials = credentials
    this.#hooks = hooks
    this.#server.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
      const { code = '' } = error
      // A closed socket has no address, and only this private field leads to the TCP socket.
      const remote = this.#handshaking.get((socket as { _parent?: Socket })._parent ?? socket)
      const reason = code.startsWith('ERR_SSL') ? handshakeFailure(code) : code === 'ECONNRESET' ? abandoned : undefined
      if (reason !== undefined && remote !== undefined) hooks.onRefused(remote, reason)
      socket.destroy()
    })
  }

  /** @param serve  gets the TLS socket, whose `identityOf` is set */
  accept(tcp: Socket, serve: Serve): void {
    const ends = endsOf(tcp)
    const deadline = realTime
      .setTimeout(() => {
        this.#drop(tcp, `the TLS handshake took more than ${handshakeMsMax} ms`)
      }, handshakeMsMax)
      .unref()
    for (const [oldestEnds, oldest] of this.#pending) {
      if (this.#pending.size < pendingMax) break
      this.#pending.delete(oldestEnds)
      this.#drop(oldest.tcp, `more than ${pendingMax} TLS handshakes are in progress`)
    }
    const forget = (): void => {
      realTime.clearTimeout(deadline)
      if (this.#pending.get(ends)?.tcp === tcp) this.#pending.delete(ends)
    }
    this.#pending.set(ends, {
      tcp,
      admit: socket => {
        forget()
        serve(socket)
      },
    })
    tcp
      .setNoDelay(true)
      .on('error', () => tcp.destroy())
      .once('close', forget)
    onFirstBytes(tcp, first => {
      if (first[0] !== tlsHandshakeRecord) {
        this.#hooks.onRefused(remoteOf(tcp), plaintext)
        return refuse(tcp, first, '400 Bad Request', { code: 'Tls', reason: plaintext })
      }
      const { current } = this.#credentials
      if (current !== this.#loaded) this.#server.setSecureContext({ ...(this.#loaded = current).pem, secureOptions })
      this.#handshaking.set(tcp, remoteOf(tcp))
      tcp.unshift(first)
      this.#server.emit('connection', tcp)
    })
  }

  /** Puts TLS in front of an HTTP server. Connections that were admitted on another port may still be passed to it. */
  protect(server: NetServer): void {
    const listeners = server.listeners('connection') as Serve[]
    const serve: Serve = socket => {
      for (const listener of listeners) listener.call(server, socket)
    }
    server.removeAllListeners('connection').on('connection', socket => {
      if (identityOf(socket) === undefined) this.accept(socket, serve)
      else serve(socket)
    })
  }

  #onSecure(socket: TLSSocket): void {
    socket.on('error', () => socket.destroy())
    const pending = this.#pending.get(endsOf(socket))
    if (pending === undefined) return void socket.destroy()
    this.#handshaking.delete(pending.tcp)
    const identity = this.#identify(socket)
    const remote = remoteOf(socket)
    if ('reason' in identity) this.#hooks.onRefused(remote, identity.reason)
    else this.#open.add(socket, [identity, socket.getPeerX509Certificate()!, remote])
    onFirstBytes(socket, first => {
      if ('reason' in identity) return refuse(socket, first, '401 Unauthorized', identity)
      const rejection = rejectionPattern.exec(first.toString('latin1', 0, 1_024))?.[1]
      if (rejection !== undefined) {
        this.#hooks.onRefused(remote, `the client "${identity.commonName}" rejected this node: ${rejection}`)
        return void socket.destroy()
      }
      socket.unshift(first)
      pending.admit(Object.assign(socket, { identity }))
    })
  }

  #drop(tcp: Socket, reason?: string): void {
    const remote = this.#handshaking.get(tcp)
    if (remote !== undefined && reason !== undefined) this.#hooks.onRefused(remote, reason)
    this.#handshaking.delete(tcp)
    tcp.destroy()
  }

  #identify(socket: TLSSocket): Identity | ClientRefusal {
    const certificate = socket.getPeerX509Certificate()
    if (certificate === undefined)
      return { code: 'Tls', reason: "the client sent no TLS certificate: use one that the cluster's CA has signed" }
    if (socket.authorized) return this.#hooks.identify(certificate, remoteOf(socket))
    return { code: 'Tls', reason: certificateProblem('client', String(socket.authorizationError)) }
  }

  /** Closes the open connections, on all ports, of the clients that match. */
  disconnect(test: (identity: Identity, certificate: X509Certificate, remote: string) => boolean): void {
    this.#open.closeWhere(client => test(...client))
  }

  /** Closes the connections that are not admitted yet. */
  close(): void {
    for (const { tcp } of this.#pending.values()) this.#drop(tcp)
  }
}

function onFirstBytes(socket: Socket, run: (first: Buffer) => void): void {
  socket.once('readable', () => {
    const first = socket.read() as Buffer | null
    if (first === null) socket.destroy()
    else run(first)
  })
}

/** Responds in the client's protocol without parsing its request: HTTP/1.1, or for gRPC the debug text of a GOAWAY frame. */
export function refuse(socket: Socket, first: Buffer, status: string, { code, reason }: ClientRefusal): void {
  const text = reason.replace(/[^ -~]/g, '?')
  const body = `${JSON.stringify({ code: 'Unauthenticated', error: text })}\n`
  const response =
    first.toString('latin1', 0, 3) === 'PRI'
      ? goAway(text)
      : `HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\n` +
        `${refusalHeader}: ${text}\r\n${refusalCodeHeader}: ${code}\r\n\r\n${body}`
  socket.end(response)
  socket.resume()
}

/** An empty SETTINGS frame, then GOAWAY with INADEQUATE_SECURITY (RFC 9113 §6.5, §6.8). */
function goAway(text: string): Buffer {
  const frames = Buffer.alloc(9 + 9 + 8 + text.length)
  frames[3] = 0x4
  frames.writeUIntBE(8 + text.length, 9, 3)
  frames[12] = 0x7
  frames.writeUInt32BE(0xc, 22)
  frames.write(text, 26, 'latin1')
  return frames
}
