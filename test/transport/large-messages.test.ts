/** WebSocket messages above 16 KiB, as clients of the first release send them, on both WebSocket servers. */
import t from 'tap'
import type { Test } from 'tap'
import { WebSocket } from 'ws'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { ok } from '../../src/common/result.js'
import { defaultListenerLimits } from '../../src/transport/incoming/admission.js'
import type { ListenerLimits } from '../../src/transport/incoming/admission.js'
import { transportLimits } from '../../src/transport/limits.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { useSteadyClock } from '../steady-clock.js'
import { context } from '../wire/samples.js'
import { Greeting, helloFrame, requestFrame } from './frames.js'
import { hello, patienceMs, realNode, secret, until } from './real.js'

useSteadyClock()

const put = (id: number, valueBytes: number): Uint8Array =>
  requestFrame('RawPut', id, { context, key: utf8('k'), value: new Uint8Array(valueBytes), ttlSeconds: 0 })

interface Client {
  readonly socket: WebSocket
  isClosed(): boolean
}

async function serve(t: Test, sockets: ListenerLimits['sockets'], largeMessageConnectionsMax: number) {
  const server = realNode('server', { ...defaultListenerLimits, sockets, largeMessageConnectionsMax })
  t.teardown(() => {
    server.close()
  })
  const written: number[] = []
  const { address } = await listenRpc({
    env: server.env,
    address: '127.0.0.1:0',
    secret,
    hello: () => hello('store', 1),
    handlers: {
      RawPut: (request, respond) => {
        written.push(request.value.length)
        respond(ok({}))
      },
    },
  })
  const open = async (headers: Record<string, string> = {}, path = '/'): Promise<Client> => {
    const socket = new WebSocket(`ws://${address}${path}`, { headers })
    t.teardown(() => {
      socket.terminate()
    })
    await new Promise((resolve, reject) => {
      socket.on('open', resolve).on('error', reject)
    })
    return { socket, isClosed: () => socket.readyState === WebSocket.CLOSED }
  }
  const greeted = async (...args: Parameters<typeof open>): Promise<Client> => {
    const client = await open(...args)
    client.socket.send(helloFrame(hello('client')))
    await new Promise(resolve => {
      client.socket.once('message', resolve)
    })
    return client
  }
  /** Sends one put as one message. @returns whether the server executed it; otherwise it closed the connection */
  const accepts = async (client: Client, valueBytes: number): Promise<boolean> => {
    const before = written.length
    client.socket.send(put(before + 1, valueBytes))
    await until('executed or closed', () => written.length > before || client.isClosed())
    return written.length > before
  }
  return {
    server,
    address,
    written,
    open,
    greeted,
    accepts,
    slotsUsed: () => server.metrics().transport_large_message_connections,
  }
}

// `auto` is uWebSockets.js wherever it has a binary.
for (const sockets of ['auto', 'ws'] as const) {
  t.test(`${sockets}: a large put, many puts in one message, and a fragmented message`, async t => {
    const { greeted, accepts, written } = await serve(t, sockets, 2)
    const client = await greeted({}, '/any/path?x=1')
    t.ok(await accepts(client, 17_000))
    t.ok(await accepts(client, 8 << 20))
    client.socket.send(Buffer.concat(Array.from({ length: 64 }, (_, at) => put(100 + at, 256))))
    const frame = put(200, 100_000)
    client.socket.send(frame.subarray(0, 50_000), { fin: false })
    client.socket.send(frame.subarray(50_000))
    await until('all are executed', () => written.length === 67)
    t.same(written, [17_000, 8 << 20, ...Array<number>(64).fill(256), 100_000])
  })

  t.test(`${sockets}: a large request in the same message as Hello`, async t => {
    const { open, written } = await serve(t, sockets, 2)
    const client = await open()
    client.socket.send(Buffer.concat([helloFrame(hello('client')), put(1, 1 << 20)]))
    await until('executed or closed', () => written.length > 0 || client.isClosed())
    t.same(written, [1 << 20])
  })

  t.test(`${sockets}: a message above 17 MiB closes the connection and frees its slot`, async t => {
    const { greeted, slotsUsed, written } = await serve(t, sockets, 1)
    const client = await greeted()
    const frame = put(1, 6 << 20)
    t.ok(3 * frame.length > transportLimits.messageBytesMax)
    client.socket.send(Buffer.concat([frame, frame, frame]))
    await until('closed', () => client.isClosed() && slotsUsed() === 0)
    t.same(written, [])
  })

  t.test(
    `${sockets}: connections beyond the limit are served with small messages, and a freed slot is reused`,
    async t => {
      const { server, greeted, accepts, slotsUsed } = await serve(t, sockets, 2)
      const [first, second, third] = [await greeted(), await greeted(), await greeted()]
      t.match(server.metrics(), { transport_large_message_connections: 2, transport_large_message_denials_total: 1 })
      // Without a binary of uWebSockets.js for this Node, `auto` also warns that it uses ws.
      t.match(
        server.log.filter(line => line.level === 'warn' && line.event !== 'transport.sockets'),
        [{ event: 'transport.large-messages-denied' }],
      )
      t.ok(await accepts(third, 16_000))
      t.notOk(await accepts(third, 17_000))
      t.ok(await accepts(second, 17_000))
      first.socket.terminate()
      await until('its slot is free', () => slotsUsed() === 1)
      t.ok(await accepts(await greeted(), 17_000))
    },
  )

  t.test(`${sockets}: clients that announce small messages and authenticated nodes hold no slot`, async t => {
    const { server, address, open, greeted, accepts, slotsUsed } = await serve(t, sockets, 1)
    const node = realNode('client')
    t.teardown(() => {
      node.close()
    })
    const channel = openChannel({ env: node.env, address, hello: () => hello('client') })
    const request = { context, key: utf8('k'), value: new Uint8Array(100_000), ttlSeconds: 0 }
    t.ok((await channel.call('RawPut', request, { timeoutMs: patienceMs })).answered)
    const announcing = await greeted({ 'Karst-Max-Message-Size': '16384' })
    t.equal(slotsUsed(), 0)
    t.notOk(await accepts(announcing, 17_000), 'the announced size is enforced')

    const { socket } = await open()
    t.equal(slotsUsed(), 1)
    const greeting = new Greeting(hello('store', 2))
    socket
      .once('message', (bytes: Buffer) => {
        socket.send(greeting.answerTo(bytes)!)
      })
      .send(greeting.frame)
    await until('the node is authenticated', () => server.metrics().transport_peers === 1)
    t.equal(slotsUsed(), 0)
    socket.terminate()
    await until('the node is gone', () => server.metrics().transport_peers === 0)
    t.match(server.metrics(), { transport_large_message_connections: 0, transport_large_message_denials_total: 0 })
  })
}
