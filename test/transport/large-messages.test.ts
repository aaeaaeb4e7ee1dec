/** The limit of 16 KiB on a WebSocket message to a server, on both WebSocket servers. */
import t, { type Test } from 'tap'
import { WebSocket } from 'ws'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { ok } from '../../src/common/result.js'
import { defaultListenerLimits, type ListenerLimits } from '../../src/transport/incoming/admission.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { useSteadyClock } from '../steady-clock.js'
import { context } from '../wire/samples.js'
import { helloFrame, requestFrame } from './frames.js'
import { hello, patienceMs, realNode, secret, until } from './real.js'

useSteadyClock()

const put = (id: number, valueBytes: number): Uint8Array =>
  requestFrame('RawPut', id, { context, key: utf8('k'), value: new Uint8Array(valueBytes), ttlSeconds: 0 })

interface Client {
  readonly socket: WebSocket
  isClosed(): boolean
}

async function serve(t: Test, sockets: ListenerLimits['sockets']) {
  const server = realNode('server', { ...defaultListenerLimits, sockets })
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
  return { address, written, open, greeted, accepts }
}

// `auto` is uWebSockets.js wherever it has a binary.
for (const sockets of ['auto', 'ws'] as const) {
  t.test(`${sockets}: a message above 16 KiB closes the connection, whatever the client has announced`, async t => {
    const { greeted, accepts } = await serve(t, sockets)
    for (const headers of [{}, { 'Karst-Max-Message-Size': '16384' }, { 'Karst-Max-Message-Size': '1000000' }]) {
      const client = await greeted(headers, '/any/path?x=1')
      t.ok(await accepts(client, 16_000))
      t.notOk(await accepts(client, 17_000))
    }
  })

  t.test(`${sockets}: the limit counts all fragments of a message`, async t => {
    const { greeted, written } = await serve(t, sockets)
    const client = await greeted()
    for (const frame of [put(1, 16_000), put(2, 17_000)]) {
      client.socket.send(frame.subarray(0, 9_000), { fin: false })
      client.socket.send(frame.subarray(9_000))
      await until('executed', () => written.length > 0)
    }
    await until('closed', () => client.isClosed())
    t.same(written, [16_000])
  })

  t.test(`${sockets}: many puts in the same message as Hello`, async t => {
    const { open, written } = await serve(t, sockets)
    const client = await open()
    const puts = Array.from({ length: 32 }, (_, at) => put(1 + at, 256))
    client.socket.send(Buffer.concat([helloFrame(hello('client')), ...puts]))
    await until('executed or closed', () => written.length === puts.length || client.isClosed())
    t.same(written, Array<number>(puts.length).fill(256))
  })

  t.test(`${sockets}: a channel sends a large request in small messages`, async t => {
    const { address, written } = await serve(t, sockets)
    const node = realNode('client')
    t.teardown(() => {
      node.close()
    })
    const channel = openChannel({ env: node.env, address, hello: () => hello('client') })
    const request = { context, key: utf8('k'), value: new Uint8Array(8 << 20), ttlSeconds: 0 }
    t.ok((await channel.call('RawPut', request, { timeoutMs: patienceMs })).answered)
    t.same(written, [8 << 20])
  })
}
