import { createServer } from 'node:net'
import type { Random } from '../../common/env.js'
import { formatAddress, type HostAndPort } from '../address.js'

const reasons: Readonly<Record<string, string>> = {
  EADDRINUSE: 'the port is taken',
  EADDRNOTAVAIL: 'the host is not an address of this machine',
  ENOTFOUND: 'the host is not known',
  EAI_AGAIN: 'the host is not known, its name server does not respond',
  EACCES: 'this user may not use that port',
}

/**
 * Port 0 first tries this range, below the one for outgoing connections (Linux: from 32768). A node that restarts on the same
 * port then does not find it taken by another program's client socket.
 */
const portMin = 10_240
const portMax = 32_767
const triesMax = 50

/**
 * Checks that an address is free by briefly binding an ordinary socket. uWebSockets.js either shares its port (SO_REUSEPORT) or
 * also loses SO_REUSEADDR, and then a restarted node would wait a minute for its old connections to expire. So it shares the
 * port, and this probe first makes sure that no other process has it.
 * @returns the port, or a free one for port 0; rejects with the reason
 */
export async function probe(place: HostAndPort, random: Random): Promise<number> {
  if (place.port !== 0) return await tryPort(place)
  for (let tries = 0; tries < triesMax; tries++) {
    const port = portMin + random.below(portMax - portMin + 1)
    const found = await tryPort({ host: place.host, port }).catch((error: Error) => error)
    if (typeof found === 'number') return found
    // The port is not the problem. Port 0 will fail in the same way, with the caller's own address in the message.
    if ((found.cause as NodeJS.ErrnoException).code !== 'EADDRINUSE') break
  }
  return await tryPort(place)
}

function tryPort(place: HostAndPort): Promise<number> {
  return new Promise((resolve, reject) => {
    const server = createServer()
    server.once('error', (error: NodeJS.ErrnoException) => {
      const reason = reasons[error.code ?? ''] ?? error.message
      reject(new Error(`cannot listen on ${formatAddress(place)}: ${reason}`, { cause: error }))
    })
    server.listen({ host: place.host, port: place.port, exclusive: true }, () => {
      const found = server.address()
      const port = typeof found === 'object' && found !== null ? found.port : 0
      server.close(() => resolve(port))
    })
  })
}
