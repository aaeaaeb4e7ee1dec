import { createServer } from 'node:net'
import type { AddressInfo, Socket } from 'node:net'
import type { TlsAcceptor } from '../../transport/ws-network-tls.js'
import { hostOf, portOf } from './advertise.js'
import { grpcConnectionsMax, openFilesMax } from '../process/open-files.js'

/** The start of HTTP/2's connection preface. No method of HTTP/1.1 begins with it. */
const http2Preface = 'PRI'
/** A client has this long to send the preface, or the headers of its first request. */
const headMsMax = 10_000
const headBytesMax = 16 << 10

export interface GrpcListener {
  readonly address: string
  close(): void
}

/** A number of connections that several listeners may share. */
export class ConnectionSlots {
  #free: number

  constructor(max = grpcConnectionsMax(openFilesMax())) { this.#free = max }

  /** @returns what frees the slot, or undefined if none is left */
  take(): (() => void) | undefined {
    if (this.#free === 0) return undefined
    this.#free--
    return () => { this.#free++ }
  }
}

type Serve = (socket: Socket) => void
type Protocol = 'grpc' | 'http' | 'webSocket'

export interface Protocols {
  /** For gRPC and HTTP connections. */
  readonly slots: ConnectionSlots
  /** Absent: plaintext. */
  readonly tls?: TlsAcceptor | undefined
  readonly grpc: Serve
  readonly http?: Serve | undefined
  /** Its slots also hold new connections until their protocol is known, so gRPC clients cannot lock stores out. */
  readonly webSocket?: { readonly serve: Serve; readonly slots: ConnectionSlots; readonly headMsMax: number }
}

/** undefined: more bytes are needed. HTTP's server rejects what is malformed or too long. */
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
  const { slots, webSocket, tls } = protocols
  let free = (webSocket?.slots ?? slots).take()
  const drop = (): void => { tcp.destroy() }
  tcp.on('error', drop)
  if (free === undefined) return drop()
  const deadline = setTimeout(drop, webSocket?.headMsMax ?? headMsMax).unref()
  tcp.once('close', () => {
    clearTimeout(deadline)
    free?.()
  })
  let [socket, head] = [tcp, '']
  const onReadable = (): void => {
    head += (socket.read() as Buffer | null)?.toString('latin1') ?? ''
    const protocol = protocolOf(head, webSocket !== undefined)
    if (protocol === undefined) return
    clearTimeout(deadline)
    socket.off('readable', onReadable)
    if (webSocket !== undefined && protocol !== 'webSocket') {
      free?.()
      free = slots.take()
    }
    const serve = protocol === 'webSocket' ? webSocket?.serve : protocols[protocol]
    if (serve === undefined || free === undefined) return drop()
    socket.unshift(Buffer.from(head, 'latin1'))
    serve(socket)
  }
  if (tls === undefined) socket.on('readable', onReadable)
  else tls.accept(tcp, secure => { socket = secure.on('readable', onReadable) })
}

/**
 * One port for gRPC, HTTP/1.1 and WebSocket, as clients of PD expect. Every gRPC socket of a node is accepted here.
 * Rejects with the system's error if the address cannot be used.
 */
export async function listenGrpc(address: string, protocols: Protocols): Promise<GrpcListener> {
  const sockets = new Set<Socket>()
  const server = createServer({ noDelay: true }, socket => {
    sockets.add(socket)
    socket.once('close', () => { sockets.delete(socket) })
    accept(socket, protocols)
  })
  await new Promise<void>((resolve, reject) => {
    // It stays, so that a failed accept (no free descriptor) does not end the process.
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
