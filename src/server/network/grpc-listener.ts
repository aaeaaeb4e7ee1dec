import { createServer } from 'node:net'
import type { AddressInfo, Socket } from 'node:net'
import { hostOf, portOf } from './advertise.js'
import { grpcConnectionsMax, openFilesMax } from '../process/open-files.js'
import { StartupError } from '../process/startup-error.js'

/** How every client of HTTP/2 begins that knows whom it speaks to. */
const http2Preface = 'PRI'
/** Who connects speaks first. */
const silenceMsMax = 10_000

export interface GrpcListener {
  readonly address: string
  close(): void
}

interface Ends {
  readonly onGrpc: (socket: Socket) => void
  /** Absent: gRPC is all that is spoken here. */
  readonly onHttp?: ((socket: Socket) => void) | undefined
}

/** One port for gRPC and HTTP/1.1, as clients of PD expect: the first bytes tell. @throws StartupError('addressInUse') */
export async function listenGrpc(address: string, { onGrpc, onHttp }: Ends): Promise<GrpcListener> {
  const sockets = new Set<Socket>()
  const server = createServer({ noDelay: true }, socket => {
    sockets.add(socket)
    socket.once('close', () => { sockets.delete(socket) })
    const onEarly = (): void => { socket.destroy() }
    socket.on('error', onEarly).setTimeout(silenceMsMax, onEarly)
    socket.once('readable', () => {
      const first = socket.read() as Buffer | null
      socket.off('error', onEarly).off('timeout', onEarly).setTimeout(0)
      const isGrpc = first?.toString('latin1', 0, http2Preface.length) === http2Preface
      const serve = isGrpc ? onGrpc : onHttp
      if (first === null || serve === undefined) return void socket.on('error', onEarly).destroy()
      socket.unshift(first)
      serve(socket)
    })
  })
  server.maxConnections = grpcConnectionsMax(openFilesMax())
  await new Promise<void>((resolve, reject) => {
    server.once('error', error => {
      const reason = `cannot listen for gRPC on ${address}: ${error.message}. Choose another --grpc-addr (port 0: any free one)`
      reject(new StartupError('addressInUse', reason, { cause: error }))
    })
    server.listen(portOf(address), hostOf(address).replace(/^\[|\]$/g, ''), resolve)
  })
  return {
    address: `${hostOf(address)}:${(server.address() as AddressInfo).port}`,
    close: () => {
      server.close()
      for (const socket of sockets) socket.destroy()
    },
  }
}
