/** Probes and scrapes get through, whatever other clients do with the port. */
import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import t from 'tap'
import { HttpConnections } from '../../src/http/http-connections.js'
import { StatusServer } from '../../src/http/status-http.js'
import { NodeMetrics } from '../../src/metrics/metrics.js'
import { portOf } from '../../src/runtime/network/advertise.js'
import { httpConnectionsMax, openFilesMax } from '../../src/runtime/process/open-files.js'
import { http } from '../security/kit.js'

const requestFor = (path: string): string => `GET ${path} HTTP/1.1\r\nhost: localhost\r\n\r\n`

t.test('more connections than the limit, in every state', async t => {
  const server = await StatusServer.listen('127.0.0.1:0', {
    metrics: new NodeMetrics({ node: 'n' }),
    status: () => ({}),
    ready: () => [],
    config: () => ({}),
    page: ({ path }) => (path === '/hangs' ? new Promise(() => {}) : { kind: 'html', body: '' }),
  })
  t.teardown(() => {
    server.close()
  })
  const count = httpConnectionsMax(openFilesMax()) + 8
  const states = { polling: requestFor('/dashboard'), silent: '', halfway: 'GET /dash', waiting: requestFor('/hangs') }
  for (const [state, sent] of Object.entries(states)) {
    const sockets: Socket[] = []
    while (sockets.length < count) {
      const socket = connect(portOf(server.address), '127.0.0.1').on('error', () => {})
      sockets.push(socket)
      socket.write(sent)
      await once(socket, state === 'polling' ? 'data' : 'connect')
    }
    for (const path of ['/live', '/ready', '/metrics'])
      t.match(await http(undefined, server.address, path), { status: 200 }, `${state} ${path}`)
    for (const socket of sockets) socket.destroy()
  }
  const pipelining = connect(portOf(server.address), '127.0.0.1')
  pipelining.write(
    requestFor('/metrics').repeat(19) + requestFor('/metrics').replace('host', 'connection: close\r\nhost'),
  )
  const codes = Buffer.concat(await pipelining.toArray())
    .toString()
    .match(/^HTTP\/1.1 \d+/gm)
  t.same(
    [codes?.length, codes?.filter(code => code.endsWith('200')).length],
    [20, 4],
    'pipelined scrapes hold little memory',
  )
})

t.test('the client with the most connections loses its oldest', async t => {
  const connections = new HttpConnections(4)
  const accepted: Socket[] = []
  const server = createServer(socket => {
    // All connections come from loopback, so the first is given another address.
    if (accepted.push(socket) === 1) Object.defineProperty(socket, 'remoteAddress', { value: '192.0.2.1' })
    connections.add(socket)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  while (accepted.length < 6) {
    connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => {})
    await once(server, 'connection')
  }
  t.same(
    accepted.map(socket => socket.destroyed),
    [false, true, true, false, false, false],
  )
  for (const socket of accepted) socket.destroy()
  server.close()
})
