/** Checks `readDirectly` on a socket that this Node.js has accepted. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import * as net from 'node:net'
import * as tls from 'node:tls'
import type { Test } from 'tap'
import { readDirectly } from '../../src/transport/sockets/direct-reads.js'
import { until } from './real.js'

/** @param pem  undefined: without TLS */
export async function checkDirectReads(t: Test, pem?: Record<'ca' | 'cert' | 'key', Buffer>): Promise<void> {
  const server = (pem ? tls.createServer(pem) : net.createServer()).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const place = { host: '127.0.0.1', port: (server.address() as net.AddressInfo).port }
  const client = pem ? tls.connect({ ...place, ca: pem.ca }) : net.connect(place)
  const [socket] = (await once(server, pem ? 'secureConnection' : 'connection')) as [net.Socket]
  t.teardown(() => {
    client.destroy()
    socket.destroy()
    server.close()
  })
  const received: Buffer[] = []
  const buffers = new Set<ArrayBufferLike>()
  const bytes = { direct: 0, announced: 0, streamed: 0 }
  socket.on('data', (chunk: Buffer) => {
    received.push(chunk)
    bytes.streamed += chunk.length
  })
  readDirectly(
    socket,
    chunk => {
      received.push(Buffer.from(chunk))
      buffers.add(chunk.buffer)
      bytes.direct += chunk.length
      return chunk.length
    },
    count => {
      bytes.announced += count
    },
  )
  client.write('first')
  await until('the first bytes arrive', () => received.length > 0)
  t.same(bytes, { direct: 5, announced: 0, streamed: 0 })

  socket.pause()
  await new Promise(resolve => client.write('second', resolve))
  socket.write('a round trip')
  await once(client, 'data')
  t.same(bytes, { direct: 5, announced: 0, streamed: 0 }, 'a paused socket reads nothing')
  socket.resume()
  await until('it reads again', () => bytes.direct === 11)

  const large = randomBytes(4 << 20)
  socket.pause()
  // A pause stops the socket at once, but any `read`, also one of the stream itself, starts it again.
  socket.read(0)
  client.write(large)
  await until('the stream is full', () => socket.readableLength >= socket.readableHighWaterMark)
  t.match(bytes, { direct: 11, streamed: 0 })
  t.ok(socket.readableLength < 1 << 20, 'the rest waits in the kernel and the client')

  socket.resume()
  client.end()
  await once(socket, 'end')
  t.ok(Buffer.concat(received).equals(Buffer.concat([Buffer.from('firstsecond'), large])), 'all bytes arrive in order')
  t.equal(bytes.announced, bytes.streamed)
  t.ok(bytes.direct > bytes.streamed, 'direct reads resume')
  t.equal(buffers.size, 1, 'all of them use one buffer')
}
