/** Host names, with real sockets on loopback and virtual time. `dns.lookup` is replaced, so no name server is asked. */
import dns from 'node:dns'
import type { LookupAddress } from 'node:dns'
import { once } from 'node:events'
import { createServer } from 'node:http2'
import t from 'tap'
import type { Test } from 'tap'
import { openConnection } from '../../src/client/connect/connection.js'
import type { Network } from '../../src/common/env.js'
import { ok } from '../../src/common/result.js'
import { Forwarder, forwardedHostHeader } from '../../src/gateway/grpc/forwarder.js'
import type { Http2Stream } from '../../src/gateway/grpc/http2-stream.js'
import { attemptOf, expecting, storeRef } from '../../src/transport/api.js'
import type { CallOptions, NodeRef, RpcChannel } from '../../src/transport/api.js'
import { defaultListenerLimits } from '../../src/transport/incoming/admission.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { createWsNetwork } from '../../src/transport/sockets/ws-network.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { FakeEnv, FakeWorld } from './fake.js'
import { hello, realNode, secret, until } from './real.js'

const [first, second] = ['127.0.0.1', '127.0.0.2']

/** A host whose sockets are real, and whose name server responds when the test says so. */
class Host extends FakeEnv {
  readonly #network = createWsNetwork(this, { ...defaultListenerLimits, sockets: 'ws' })
  readonly #t: Test
  readonly lookUps: ((error: Error | null, found: LookupAddress[]) => void)[] = []
  /** If set, look-ups get these addresses at once. */
  ips: readonly string[] | undefined

  constructor(t: Test) {
    super(new FakeWorld(), 'host')
    this.#t = t
    const { lookup } = dns
    t.capture(dns, 'lookup', (name: string, ...rest: unknown[]) => {
      // Listeners pass their IP address through this function.
      if (name.startsWith('127.')) return void Reflect.apply(lookup, dns, [name, ...rest])
      this.lookUps.push(rest.at(-1) as Host['lookUps'][number])
      const { ips } = this
      if (ips !== undefined) queueMicrotask(() => this.respond(...ips))
    })
    t.teardown(() => {
      this.#network.close()
    })
  }

  override get network(): Network {
    return this.#network
  }

  respond(...ips: string[]): void {
    const found = ips.map(address => ({ address, family: 4 }))
    this.lookUps.shift()!(null, found)
  }
  fail(code: string): void {
    this.lookUps.shift()!(Object.assign(new Error(code), { code }), [])
  }

  /** Starts store 1 at the first IP address and store 2 at the second. @returns a name with their port */
  async startStores(): Promise<string> {
    const [port] = await freePorts(1)
    for (const [at, ip] of [first, second].entries())
      await listenRpc({
        env: this,
        address: `${ip}:${port}`,
        secret,
        hello: () => hello('store', at + 1),
        handlers: {},
      })
    return `store.test:${port}`
  }

  open(address: string, node?: NodeRef): RpcChannel {
    const channel = expecting(node, openChannel({ env: this, address, hello: () => hello('client') }))
    this.#t.teardown(() => {
      channel.close()
    })
    return channel
  }

  /** Runs both clocks until `isDone`. */
  wait(isDone: () => boolean): Promise<void> {
    return until('done', () => {
      this.world.runFor(1)
      return isDone()
    })
  }

  /** @param meanwhile  runs after the call was made @returns who responded, or why nobody did */
  async ping(channel: RpcChannel, meanwhile?: () => void, options: CallOptions = attemptOf(1_000)): Promise<string> {
    let end = ''
    channel.send('Ping', { sentAtMs: 0 }, options, call => {
      end = call.answered ? `store ${channel.remoteId}` : call.failure.reason
    })
    meanwhile?.()
    await this.wait(() => end !== '')
    return end
  }
}

t.test('a slow look-up succeeds, and all dials to the name share it', async t => {
  const host = new Host(t)
  const address = await host.startStores()
  const pings = [
    attemptOf(1_000),
    { timeoutMs: 1_000 },
    { timeoutMs: 1_000, limitMs: 4_000 },
    { ...attemptOf(1_000), countsLookUp: true },
  ].map(options => host.ping(host.open(address), undefined, options))
  host.world.runFor(20_000)
  t.equal(host.lookUps.length, 1)
  host.respond(first)
  const late = "still resolving store.test: check this host's name servers"
  t.same(await Promise.all(pings), ['store 1', 'store 1', late, late])
  t.match(
    host.log_.filter(({ level }) => level === 'warn'),
    [{ event: 'transport.slow-lookup', fields: { host: 'store.test' } }],
  )
})

t.test('a look-up has its own time limit and messages, and a late result serves the next dial', async t => {
  const host = new Host(t)
  const address = await host.startStores()
  const ping = (meanwhile: () => void): Promise<string> => host.ping(host.open(address), meanwhile)
  t.match(await ping(() => host.fail('EAI_AGAIN')), /^cannot resolve store.test: no name server responds/)
  t.match(host.log_.at(-1), { level: 'warn', event: 'transport.lookup-failed' })
  t.match(await ping(() => host.world.runFor(30_000)), /^cannot resolve store.test within 30000 ms/)
  host.respond(first)
  t.equal(await ping(() => host.world.runFor(200)), 'store 1', 'while the next look-up is slow')
  host.respond(second)
  t.equal(await ping(() => host.fail('EAI_AGAIN')), 'store 2', 'while the name servers are down')
  t.equal(await ping(() => host.respond(first)), 'store 1', 'a prompt response wins')
  t.match(await ping(() => host.fail('ENOTFOUND')), /^cannot resolve store.test: the name is not known/)
  t.match(await ping(() => host.fail('EAI_AGAIN')), /no name server/, 'a name that was removed is forgotten')
})

t.test("a channel refuses another store, resolves the name again, and tries the name's other addresses", async t => {
  const host = new Host(t)
  const address = await host.startStores()
  const channel = host.open(address, storeRef(2))
  host.ips = [first]
  t.equal(await host.ping(channel), 'this is store 1, not store 2')
  host.ips = [second]
  t.equal(await host.ping(channel), 'store 2')

  host.ips = [first, second]
  const other = host.open(address.replace('store', 'both'), storeRef(2))
  t.same([await host.ping(other), await host.ping(other)], ['this is store 1, not store 2', 'store 2'])
  host.ips = ['127.0.0.3', '127.0.0.4']
  t.match(await host.ping(host.open(address)), /ECONNREFUSED 127.0.0.3.*; .*ECONNREFUSED 127.0.0.4/)
})

t.test("a client sends no request to another cluster's PD", async t => {
  const host = new Host(t)
  const node = realNode('pd', { ...defaultListenerLimits, sockets: 'ws' })
  const [port] = await freePorts(1)
  const address = `pd.test:${port}`
  const served: bigint[] = []
  const members = [{ memberId: 1, name: 'pd', clientUrls: [address], peerUrls: [], isLeader: true }]
  const listen = (ip: string, clusterId: bigint): ReturnType<typeof listenRpc> =>
    listenRpc({
      env: node.env,
      address: `${ip}:${port}`,
      secret,
      hello: () => hello('pd', 1, clusterId),
      handlers: {
        GetMembers: (_request, respond) => respond(ok({ clusterId, generation: 0, members })),
        GetStores: (_request, respond) => {
          served.push(clusterId)
          respond(ok({ stores: [] }))
        },
      },
    })
  const [ours] = [await listen(first, 7n), await listen(second, 8n)]
  const connection = openConnection({ name: 'client', log: () => {}, pdAddresses: [address], timeoutMs: 60_000 })
  t.teardown(() => {
    connection.close()
    node.close()
  })
  host.ips = [first]
  await connection.pd.getStores()
  host.ips = [second]
  ours.close()
  const next = connection.pd.getStores()
  await until(
    'it reaches the other cluster',
    () => node.log.some(({ event }) => event === 'transport.refuses') || served.length > 1,
  )
  await listen(first, 7n)
  host.ips = [first]
  await next
  t.same(served, [7n, 7n])
})

t.test("forwarded gRPC calls wait for a slow look-up, and follow the store's name", async t => {
  const host = new Host(t)
  const [port] = await freePorts(1)
  const address = `store.test:${port}`
  const reached: string[] = []
  let responses = 0
  for (const ip of [first, second]) {
    const server = createServer().on('stream', stream => {
      reached.push(ip)
      stream.on('error', () => {}).respond()
    })
    t.teardown(() => {
      server.close()
    })
    await once(server.listen(port, ip), 'listening')
  }
  const forwarder = new Forwarder(host, () => Promise.resolve([address]), 600_000)
  t.teardown(() => {
    forwarder.close()
  })
  const forward = (): Promise<void> => {
    const stream = {
      hasResponded: false,
      end: () => {},
      respond: () => {
        stream.hasResponded = true
        responses++
      },
    }
    const headers = new Map([
      [forwardedHostHeader, address],
      [':method', 'POST'],
      [':path', '/tikvpb.Tikv/BatchCommands'],
    ])
    return forwarder.forward(stream as unknown as Http2Stream, headers, { remote: 'client' })
  }
  await forward()
  host.world.runFor(5_000)
  host.respond(first)
  await host.wait(() => responses === 1)
  host.world.runFor(5_000)
  host.respond(second)
  await forward()
  host.respond(second)
  await host.wait(() => responses === 2)
  t.same(reached, [first, second])
})
