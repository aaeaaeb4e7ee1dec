import { Duplex } from 'node:stream'
import { connect, createServer } from 'node:tls'
import { certificateProblem, dialProblem } from './tls-errors.js'
import type { LoadedTls } from './credentials.js'
import { realTime } from '../../common/real-time.js'

/** What one stream writes, the other reads. */
function streamPair(): readonly [Duplex, Duplex] {
  const open = (other: () => Duplex): Duplex =>
    new Duplex({
      read: () => undefined,
      write: (chunk: Buffer, _encoding, done) => {
        realTime.setImmediate(() => other().push(chunk))
        done()
      },
    })
  const left: Duplex = open(() => right)
  const right: Duplex = open(() => left)
  return [left, right]
}

/**
 * Runs a mutual TLS handshake in memory, with the same files on both sides. OpenSSL thus applies every rule that it applies to a
 * connection between two nodes, except the check of the host name.
 * @returns why the handshake failed
 */
export async function handshakeProblem({ pem, context }: LoadedTls): Promise<string | undefined> {
  const [near, far] = streamPair()
  try {
    return await new Promise<string | undefined>(resolve => {
      const fail = (error: Error): void => {
        resolve(dialProblem(error))
      }
      const server = createServer({ ...pem, requestCert: true, rejectUnauthorized: false }, socket => {
        socket.on('error', fail)
        resolve(socket.authorized ? undefined : certificateProblem('client', String(socket.authorizationError)))
      })
      server.on('tlsClientError', fail).emit('connection', far)
      connect({
        socket: near,
        secureContext: context,
        rejectUnauthorized: true,
        checkServerIdentity: () => undefined,
      }).on('error', fail)
    })
  } finally {
    near.destroy()
    far.destroy()
  }
}
