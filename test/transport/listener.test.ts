/** The listener with unauthenticated clients: incomplete input and connections are limited, and a close gives its reason. */
import { connect, type Socket } from 'node:net'
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { ok } from '../../src/common/result.js'
import { defaultListenerLimits, type ListenerLimits } from '../../src/transport/incoming/admission.js'
import { defaultBudgets, transportLimits, type ServerBudgets } from '../../src/transport/limits.js'
import { openFiles } from '../../src/transport/sockets/open-files.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { messagesToServer } from '../../src/transport/sockets/ws-message.js'
import { useSteadyClock } from '../steady-clock.js'
import { context } from '../wire/samples.js'
import { helloFrame, requestFrame } from './frames.js'
import { hello, patienceMs, realNode, secret, until, usedSockets, waitMs, type RealNode } from './real.js'

useSteadyClock()

const kib = 1 << 10
const mib = 1 << 20
const { pieceBytesMax } = transportLimits
const sockets = usedSockets()
const upgrade = `GET / HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: ${Buffer.alloc(
  16,
  1,
).toString('base64')}\r\nSec-WebSocket-Version: 13\r\n\r\n`

interface RawClient {
  readonly socket: Socket
  heard(): string
  isEnded(): boolean
}

async function rawClient(address: string, ...bytes: (string | Uint8Array)[]): Promise<RawClient> {
  const [host = '', port = ''] = address.split(':')
  const socket = connect({ host, port: Number(port) })
  let text = ''
  let isEnded = false
  socket.on('data', (data: Buffer) => {
    text += data.toString('latin1')
  })
  socket.on('error', () => {
    isEnded = true
  })
  socket.on('close', () => {
    isEnded = true
  })
  await new Promise<void>(resolve => {
    socket.once('connect', resolve)
  })
  for (const one of bytes) socket.write(one)
  return { socket, heard: () => text, isEnded: () => isEnded }
}

async function greeted(address: string): Promise<RawClient> {
  const one = await rawClient(address, upgrade)
  await until('upgraded', () => one.heard().includes('\r\n\r\n'))
  one.socket.write(messagesToServer(helloFrame(hello('client'))))
  await until('greeted', () => one.heard().includes('Ka'))
  return one
}

interface Served {
  readonly server: RealNode
  readonly address: string
  metric(name: string): number
  check(): Promise<void>
  served(): number
}

async function serve(
  t: { teardown(run: () => void): void },
  budgets?: Partial<ServerBudgets>,
  limits?: Partial<ListenerLimits>,
): Promise<Served> {
  const server = realNode('server', { ...defaultListenerLimits, sockets, ...limits })
  const client = realNode('client')
  let puts = 0
  const rpc = await listenRpc({
    env: server.env,
    address: '127.0.0.1:0',
    secret,
    hello: () => hello('store', 1),
    budgets: { ...defaultBudgets, ...budgets },
    handlers: {
      RawGet: (request, respond) => respond(ok({ value: request.key })),
      RawPut: (request, respond) => {
        puts++
        respond(ok({}))
      },
    },
  })
  const channel = openChannel({ env: client.env, address: rpc.address, hello: () => hello('client') })
  const check = async (): Promise<void> => {
    const result = await channel.call('RawGet', { context, key: utf8('k') }, { timeoutMs: patienceMs })
    if (!result.answered || !result.result.ok) throw new Error('the healthy connection suffers')
  }
  await check()
  t.teardown(() => {
    client.close()
    server.close()
  })
  return { server, address: rpc.address, check, metric: name => rpc.metrics()[name] ?? NaN, served: () => puts }
}

const put = (valueBytes: number): Uint8Array =>
  messagesToServer(
    requestFrame('RawPut', 1, { context, key: utf8('k'), value: new Uint8Array(valueBytes), ttlSeconds: 0 }),
  )

t.test('partial frames of unauthenticated clients share one budget, and use no more than that', async t => {
  const { address, metric, check } = await serve(t, { unfinishedBytesMax: 18 * mib })
  const half = put(8 * mib).subarray(0, mib)
  const clients: RawClient[] = []
  for (let i = 0; i < 40; i++) {
    clients.push(await greeted(address))
    clients.at(-1)!.socket.write(half)
  }
  await until('some have gone', () => clients.filter(one => one.isEnded()).length >= 20)
  t.ok(metric('transport_unfinished_bytes') <= 18 * mib)
  t.ok(clients.some(one => one.heard().includes('too many frames are incomplete')))
  await check()
  for (const one of clients) one.socket.destroy()
  await until('given back', () => metric('transport_unfinished_bytes') === 0)
})

t.test('a frame that is not completed in time is refused with a message; a timely one is served', async t => {
  const { address, served } = await serve(t, { unfinishedMsMax: 3_000 })
  const slow = await greeted(address)
  const quick = await greeted(address)
  const bytes = put(100 * kib)
  slow.socket.write(bytes.subarray(0, 50 * kib))
  quick.socket.write(bytes.subarray(0, 50 * kib))
  await waitMs(50)
  quick.socket.write(bytes.subarray(50 * kib))
  await until('served', () => served() === 1)
  await until('ended', () => slow.isEnded())
  t.match(slow.heard(), /a frame is still incomplete, and 3 s behind the minimum rate/)
  t.notOk(quick.isEnded())
})

t.test('a message over the limit is not gathered', async t => {
  const { address, check } = await serve(t)
  const header = Buffer.from([0x82, 0xff, 0, 0, 0, 0, 0, 0xff, 0, 0, 0, 0, 0, 0])
  const one = await greeted(address)
  one.socket.write(header)
  one.socket.write(new Uint8Array(pieceBytesMax))
  await until('ended', () => one.isEnded())
  await check()
})

t.test('pongs that are not read do not pile up', async t => {
  const { address, check } = await serve(t)
  const one = await greeted(address)
  one.socket.pause()
  const pings = Buffer.concat(
    Array.from({ length: 1_000 }, () => Buffer.concat([Buffer.from([0x89, 0xfd, 0, 0, 0, 0]), Buffer.alloc(125)])),
  )
  const before = process.memoryUsage().rss
  for (let i = 0; i < 1_000 && !one.socket.destroyed && one.socket.writableLength < 64 * mib; i++) {
    one.socket.write(pings)
    if (i % 20 === 0)
      await new Promise(resolve => {
        setImmediate(resolve)
      })
  }
  one.socket.resume()
  await until('ended', () => one.isEnded())
  t.ok(process.memoryUsage().rss - before < 300 * mib)
  await check()
})

/** As on a machine that gives this process no time: its loop stands still. */
function standStill(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
}

t.test('a server that was paused reads its input before it closes any connection as late', async t => {
  const { address } = await serve(t, { helloMsMax: 1_000 })
  const one = await rawClient(address, upgrade)
  await until('upgraded', () => one.heard().includes('\r\n\r\n'))
  one.socket.write(messagesToServer(helloFrame(hello('client'))))
  standStill(1_500)
  await until('greeted, or sent away', () => one.heard().includes('Ka') || one.isEnded())
  t.notMatch(one.heard(), /no Hello in time/)
  const silent = await rawClient(address, upgrade)
  await until('sent away', () => silent.isEnded())
  t.match(silent.heard(), /no Hello in time/, 'who says nothing goes')
})

t.test('a client that was paused continues its dial', async t => {
  const { address, metric } = await serve(t)
  const client = realNode('client')
  t.teardown(() => {
    client.close()
  })
  const before = metric('transport_connections_accepted_total')
  const channel = openChannel({ env: client.env, address, hello: () => hello('client') })
  const asked = channel.call('RawGet', { context, key: utf8('k') }, { timeoutMs: patienceMs })
  await until('it knocks', () => metric('transport_connections_accepted_total') > before)
  standStill(transportLimits.handshakeMsMax + 500)
  t.ok((await asked).answered)
  t.equal(metric('transport_connections_accepted_total'), before + 1, 'on the same connection')
})

t.test('a connection that does not finish its upgrade is closed', async t => {
  const { address } = await serve(t)
  const slow = await rawClient(address, 'GET / HT')
  await until('sent away', () => slow.isEnded())
  t.pass('it was')
})

t.test('silent connections leave file descriptors for the log and the engine', async t => {
  const filesMax = openFiles() + 300
  // Each has two ends here. node:http counts those who knock.
  const { address, check } = await serve(t, undefined, { filesMax, connectionsMax: 100 })
  const [host = '', port = ''] = address.split(':')
  const clients: Socket[] = []
  while (clients.length < 1_000 && !clients.some(one => one.closed)) {
    for (let i = 0; i < 10; i++) clients.push(connect({ host, port: Number(port) }).on('error', () => undefined))
    await waitMs(10)
  }
  t.ok(clients.length < 1_000, `after ${clients.length} nobody is let in`)
  await check()
  for (const one of clients) one.destroy()
  await until('the listener accepts connections again', () => openFiles() < filesMax * 0.95)
  await waitMs(200)
  await greeted(address)
})

t.test('a client that sends faster than it is served loses nothing', async t => {
  const { address, served, metric } = await serve(t)
  const one = await greeted(address)
  const bytes = put(4 * mib)
  let most = 0
  const look = (): void => {
    most = Math.max(most, metric('transport_inbox_bytes'))
  }
  for (let i = 0; i < 15; i++) {
    one.socket.write(bytes)
    await new Promise(resolve => {
      setImmediate(resolve)
    })
    look()
  }
  await until('all served', () => {
    look()
    return served() === 15
  })
  t.ok(most < 64 * mib, `${most} bytes waited`)
  t.equal(metric('transport_overrun_connections_total'), 0)
  one.socket.destroy()
})

t.test('a connection over loopback is local, unless a proxy has made it', async t => {
  const node = realNode('server')
  t.teardown(() => {
    node.close()
  })
  const seen: unknown[] = []
  const { address } = await node.env.network.listen('127.0.0.1:0', connection => {
    seen.push(connection.isLocal)
    return { onMessage: () => {}, onClose: () => {} }
  })
  for (const [at, header] of ['', 'X-Forwarded-For: 10.0.0.9\r\n'].entries()) {
    const socket = connect(Number(address.split(':')[1]), '127.0.0.1').on('error', () => {})
    socket.write(upgrade.replace('Host', `${header}Host`))
    await until('it is accepted', () => seen.length > at)
    socket.destroy()
  }
  t.same(seen, [true, false])
})
