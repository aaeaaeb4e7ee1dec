/** The gRPC server of a cluster that runs without the addon, which has the real one's HTTP/2. It fails each call, and says why. */
import { createServer, type ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import { needsAddon } from '#first-use'
import { ignore } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import type { GrpcServer } from '../../gateway/grpc/grpc-server.js'

const unimplemented = 12
const streamsMax = 1_024

export function grpcRefusal(env: Env): Pick<GrpcServer, 'accept' | 'close'> {
  const reason = needsAddon('gRPC')
  env.log('error', 'gateway.load-failed', { reason })
  const server = createServer({ settings: { maxConcurrentStreams: streamsMax } }).on(
    'stream',
    (stream: ServerHttp2Stream) => {
      stream.on('error', error => {
        ignore(error, 'the client has left')
      })
      // A reset can arrive together with its request.
      if (stream.destroyed || stream.closed) return
      const status = { 'grpc-status': unimplemented, 'grpc-message': reason }
      stream.resume().respond({ ':status': 200, 'content-type': 'application/grpc', ...status }, { endStream: true })
    },
  )
  return {
    accept: (socket: Socket) => {
      server.emit('connection', socket)
    },
    // The listener owns the sockets, and destroys them when it closes.
    close: () => undefined,
  }
}
