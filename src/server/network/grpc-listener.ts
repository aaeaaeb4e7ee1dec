import { createServer, type AddressInfo, type Socket } from 'node:net'
import { overQuota, Quota, type Client } from '../../common/flow/quota.js'
import { identityOf } from '../../common/roles.js'
import { refuse, tlsHandshakeRecord, type TlsAcceptor } from '../../transport/tls/acceptor.js'
import { hostOf, portOf } from '../../runtime/network/advertise.js'
import type { CountedLog } from '../../runtime/network/counted-log.js'
import { grpcConnectionsMax, openFilesMax } from '../../runtime/process/open-files.js'

/** The start of HTTP/2's connection preface. No method of HTTP/1.1 begins with it. */
const http2Preface = 'PRI'
/** A client has this long to send the preface, or the headers of its first request. */
const headMsMax = 10_000
const headBytesMax = 16 << 10
/** New connections may exceed a limit by this many, because one of them may be a probe, a node or an admin. */
const undecidedMin = 16
const tlsWithoutSettings =
  'TLS handshake on a plaintext port: give this node its security settings, or connect without a certificate'

export interface GrpcListener {
  readonly address: string
  close(): void
}

/** A number of connections that several listeners may share. */
export class ConnectionSlots {
  readonly #quota: Quota
  /** Connections whose client or protocol is not known yet, oldest first. */
  readonly #undecided = new Set<Socket>()

  constructor(max = grpcConnectionsMax(openFilesMax())) {
    this.#quota = new Quota(max)
  }

  get max(): number {
    return this.#quota.max
  }

  /** Always admits a new connection, if necessary by closing the oldest undecided one. @returns a function that frees its slot */
  enter(tcp: Socket): () => void {
    for (const oldest of this.#undecided) {
      if (this.#undecided.size + this.#quota.total < this.max + undecidedMin) break
      this.#undecided.delete(oldest)
      oldest.destroy()
    }
    this.#undecided.add(tcp)
    return () => {
      this.#undecided.delete(tcp)
    }
  }

  /** Takes a slot until the socket closes. @returns false: the client has used up its quota */
  take(tcp: Socket, client: Client): boolean {
    const share = this.#quota.take(client)
    if (share !== undefined)
      tcp.once('close', () => {
        share.change(-1)
      })
    return share !== undefined
  }
}

/** WebSocket connections may use all of their slots, because their listener has the quotas (transport/incoming/admission.ts). */
const anyWebSocket: Client = { remote: '', role: 'store' }

type Serve = (socket: Socket) => void
type Protocol = 'grpc' | 'http' | 'webSocket'

export interface Protocols {
  /** The slots for gRPC connections. The HTTP server limits its own. */
  readonly slots: ConnectionSlots
  readonly refusals?: CountedLog
  /** The TLS acceptor. Absent: plaintext. */
  readonly tls?: TlsAcceptor | undefined
  readonly grpc: Serve
  readonly http?: Serve | undefined
  /**
   * The WebSocket listener. Its slots also hold new connections until their protocol is known, so gRPC clients cannot lock stores out.
   */
  readonly webSocket?: { readonly serve: Serve; readonly slots: ConnectionSlots; readonly headMsMax: number }
}

/** Detects a connection's protocol. @returns undefined if more bytes are needed. The HTTP server rejects what is malformed or too long. */
function protocolOf(head: string, hasWebSocket: boolean): Protocol | undefined {
  if (head.startsWith(http2Preface)) return 'grpc'
  if (http2Preface.startsWith(head)) return undefined
  if (!hasWebSocket || !/^G(E(T( |$)|$)|$)/.test(head)) return 'http'
  const end = head.indexOf('\r\n\r\n')
  if (end < 0) return head.length > headBytesMax ? 'http' : undefined
  return /\r\nupgrade:[ \t]*websocket/i.test(head.substring(0, end)) ? 'webSocket' : 'http'
}

/** Reads until the protocol is known, and puts the bytes back. The handler gets the client's own socket, and so its address. */
function accept(tcp: Socket, protocols: Protocols): void {
  const { slots, webSocket, tls, refusals } = protocols
  const leave = (webSocket?.slots ?? slots).enter(tcp)
  const drop = (): void => {
    tcp.destroy()
  }
  const deadline = setTimeout(drop, webSocket?.headMsMax ?? headMsMax).unref()
  tcp.on('error', drop).once('close', () => {
    clearTimeout(deadline)
    leave()
  })
  let socket = tcp
  let head = ''
  const turnAway = (status: string, reason: string): void => {
    refusals?.add({ remote: `${tcp.remoteAddress ?? ''}:${tcp.remotePort ?? 0}`, reason })
    refuse(socket, Buffer.from(head, 'latin1'), status, { code: 'Other', reason })
  }
  const onReadable = (): void => {
    head += (socket.read() as Buffer | null)?.toString('latin1') ?? ''
    const protocol = protocolOf(head, webSocket !== undefined)
    if (protocol === undefined) return
    socket.off('readable', onReadable)
    if (tls === undefined && head.charCodeAt(0) === tlsHandshakeRecord)
      return turnAway('400 Bad Request', tlsWithoutSettings)
    const client = { remote: tcp.remoteAddress ?? '', identity: identityOf(socket) }
    if (protocol === 'grpc' && !slots.take(tcp, client)) {
      return turnAway('503 Service Unavailable', overQuota(client, 'gRPC connections', slots.max))
    }
    const serve = protocol === 'webSocket' ? webSocket?.serve : protocols[protocol]
    if (serve === undefined || (protocol === 'webSocket' && webSocket?.slots.take(tcp, anyWebSocket) !== true))
      return drop()
    clearTimeout(deadline)
    leave()
    socket.unshift(Buffer.from(head, 'latin1'))
    serve(socket)
  }
  if (tls === undefined) socket.on('readable', onReadable)
  else
    tls.accept(tcp, secure => {
      socket = secure.on('readable', onReadable)
    })
}

/**
 * One port for gRPC, HTTP/1.1 and WebSocket, as clients of PD expect. Every gRPC socket of a node is accepted here.
 * Rejects with the system's error if the address cannot be used.
 */
export async function listenGrpc(address: string, protocols: Protocols): Promise<GrpcListener> {
  const sockets = new Set<Socket>()
  const server = createServer({ noDelay: true }, socket => {
    sockets.add(socket)
    socket.once('close', () => {
      sockets.delete(socket)
    })
    accept(socket, protocols)
  })
  await new Promise<void>((resolve, reject) => {
    // The listener stays after startup, so that a failed accept (no free descriptor) does not end the process.
    server.on('error', reject)
    server.listen({ port: portOf(address), host: hostOf(address).replace(/^\[|\]$/g, ''), exclusive: true }, resolve)
  })
  return {
    address: `${hostOf(address)}:${(server.address() as AddressInfo).port}`,
    close: () => {
      server.close()
      for (const socket of sockets) socket.destroy()
    },
  }
}
