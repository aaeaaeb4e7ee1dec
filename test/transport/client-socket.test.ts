/** A dialled socket copies what it is given, and keeps the order when the kernel's buffer is full. */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import t from 'tap'
import { WebSocketServer, type WebSocket } from 'ws'
import type { Env } from '../../src/common/env.js'
import { DialledSocket } from '../../src/transport/sockets/client-socket.js'
import { NameResolver } from '../../src/transport/sockets/name-resolver.js'

const env = { random: { below: () => 7 }, defer: setImmediate } as unknown as Env

t.test(
  'messages of all sizes arrive whole and in order, also after a backlog, and a closed peer is reported',
  async t => {
    const server = new WebSocketServer({ host: '127.0.0.1', port: 0 })
    t.teardown(() => {
      server.close()
    })
    await once(server, 'listening')
    const accepted = once(server, 'connection') as Promise<[WebSocket]>
    const events = new EventTarget()
    const tell = (name: string) => (): void => {
      events.dispatchEvent(new Event(name))
    }
    const socket = new DialledSocket(
      env,
      'peer',
      { onOpen: tell('open'), onClose: tell('close'), onMessage: () => {} },
      () => {},
    )
    socket.dial({ host: '127.0.0.1', port: (server.address() as AddressInfo).port }, new NameResolver(env))
    const [[peer]] = await Promise.all([accepted, once(events, 'open')])
    const received: Buffer[] = []
    const sent: Buffer[] = []
    peer.on('message', (data: Buffer) => received.push(data))
    const reused = Buffer.alloc(16 << 10)
    const send = (): void => {
      const bytes = reused.subarray(0, [1, 125, 126, 9_973, 16 << 10][sent.length % 5]).fill(sent.length & 0xff)
      sent.push(Buffer.from(bytes))
      socket.send(bytes)
    }
    for (let round = 0; round < 2; round++) {
      t.equal(socket.bufferedBytes(), 0)
      // The peer cannot read during this loop.
      while (socket.bufferedBytes() < 100_000) send()
      while (received.length < sent.length) await once(peer, 'message')
      await new Promise(resolve => {
        setImmediate(resolve)
      })
    }
    t.ok(
      received.length === sent.length && received.every((bytes, at) => bytes.equals(sent[at]!)),
      `${sent.length} messages`,
    )

    peer.terminate()
    const closed = once(events, 'close')
    for (let at = 0; at < 10; at++) send()
    await closed
    t.equal(socket.send(Buffer.of(1)), false)
  },
)
