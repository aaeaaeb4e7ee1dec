/** Host names, with real sockets on loopback and virtual time. `dns.lookup` is replaced, so no name server is asked. */
import dns, { type LookupAddress } from 'node:dns'
import { once } from 'node:events'
import { createServer, type ServerHttp2Stream } from 'node:http2'
import { setImmediate } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { createPdClient } from '../../src/client/pd-client.js'
import { Detour } from '../../src/client/routing/detour.js'
import { openConnection } from '../../src/client/connect/connection.js'
import type { Network } from '../../src/common/env.js'
import type { RegionId } from '../../src/common/ids.js'
import { err, ok } from '../../src/common/result.js'
import { Forwarder, forwardedHostHeader } from '../../src/gateway/grpc/forwarder.js'
import type { Http2Stream } from '../../src/gateway/grpc/http2-stream.js'
import {
  attemptOf,
  expecting,
  storeRef,
  type CallOptions,
  type NodeRef,
  type RpcChannel,
} from '../../src/transport/api.js'
import { defaultListenerLimits } from '../../src/transport/incoming/admission.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { ChannelCache } from '../../src/transport/outgoing/channel-cache.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { createWsNetwork } from '../../src/transport/sockets/ws-network.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { FakeEnv, FakeWorld } from './fake.js'
import { hello, realNode, secret, until } from './real.js'

const first = '127.0.0.1'
const second = '127.0.0.2'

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
  t.match(await ping(() => host.fail('ENOTFOUND')), /^cannot resolve store.test: the name is not known/)
  t.match(await ping(() => host.fail('EAI_AGAIN')), /^cannot resolve store.test: no name server responds/)
  t.match(host.log_.at(-1), { level: 'warn', event: 'transport.lookup-failed' })
  t.match(await ping(() => host.world.runFor(30_000)), /^cannot resolve store.test within 30000 ms/)
  host.respond(first)
  t.equal(await ping(() => host.world.runFor(200)), 'store 1', 'while the next look-up is slow')
  host.respond(second)
  t.equal(await ping(() => host.fail('EAI_AGAIN')), 'store 2', 'while the name servers are down')
  t.equal(await ping(() => host.respond(first)), 'store 1', 'a prompt response wins')
  // With `hosts: files dns myhostname`, that is how glibc reports that the name servers are down.
  const logged = host.log_.length
  t.equal(await ping(() => host.fail('ENOTFOUND')), 'store 1', 'while the name is said to be unknown')
  t.equal(await ping(() => host.fail('ENOTFOUND')), 'store 1')
  t.match(
    host.log_.slice(logged).filter(({ level }) => level === 'warn'),
    [{ event: 'transport.lookup-failed', fields: { host: 'store.test', reason: /the name is not known/ } }],
  )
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

t.test('cached channels and tunnels refuse another store', async t => {
  const host = new Host(t)
  const address = await host.startStores()
  host.ips = [first]
  const cache = new ChannelCache(to => host.open(to))
  t.equal(await host.ping(cache.to(address, storeRef(1))), 'store 1')
  t.equal(await host.ping(cache.to(address, storeRef(2))), 'this is store 1, not store 2')

  const tunnel = host.open(address)
  const direct = host.open(address, storeRef(2))
  const parts = { env: host, direct, vias: () => ['via'], onFound: () => {}, onRequest: () => {} }
  const detour = new Detour({ ...parts, openTunnel: () => tunnel })
  detour.search()
  t.not(await host.ping(tunnel), 'store 1')
  t.equal(detour.channel, undefined)
})

/** Starts a PD whose leader is listed as `pd-1.test`. */
async function startPd(host: Host, helloId: number): Promise<{ port: number; leads: boolean; hellos: number }> {
  const [port] = await freePorts(1)
  const pd = { port: port!, leads: true, hellos: 0 }
  const members = [{ memberId: 1, name: 'pd', clientUrls: [`pd-1.test:${port}`], peerUrls: [], isLeader: true }]
  await listenRpc({
    env: host,
    address: `${first}:${port}`,
    secret,
    hello: () => {
      pd.hellos++
      return hello('pd', helloId, 7n)
    },
    handlers: {
      GetMembers: (_request, respond) => respond(ok({ clusterId: 7n, generation: 0, members })),
      GetStores: (_request, respond) => {
        respond(pd.leads ? ok({ stores: [] }) : err({ kind: 'NotLeader', regionId: 0 as RegionId, leader: undefined }))
        pd.leads = true
      },
    },
  })
  return pd
}

/** Runs virtual time, and lets promises settle in between. */
async function pass(host: Host, ms: number): Promise<void> {
  for (let left = ms; left > 0; left -= 100) {
    host.world.runFor(100)
    await setImmediate()
  }
}

t.test('only the default deadline of the first contact with PD waits for look-ups, and not for ever', async t => {
  const host = new Host(t)
  const { port } = await startPd(host, 1)
  const ends: string[] = []
  const start = (name: string, awaitsLookUps: boolean): void => {
    const options = { env: host, addresses: [`${name}.test:${port}`], deadlineMs: 10_000, awaitsLookUps }
    const pd = createPdClient({ ...options, channelFor: address => host.open(address) })
    t.teardown(() => {
      pd.close()
    })
    pd.getStores().then(
      () => ends.push(`${name} ${awaitsLookUps}: ok`),
      () => ends.push(`${name} ${awaitsLookUps}: failed`),
    )
  }
  start('service', true)
  start('service', false)
  await pass(host, 6_000)
  host.respond(first)
  await host.wait(() => host.lookUps.length > 0)
  await pass(host, 6_000)
  host.respond(first)
  await host.wait(() => ends.length === 2)
  t.same(ends, ['service false: failed', 'service true: ok'])
  start('dead', true)
  await pass(host, 41_000)
  t.equal(ends[2], 'dead true: failed')
})

t.test('a connection from before PD knew its id is kept, until the member refuses to lead', async t => {
  const host = new Host(t)
  const server = await startPd(host, 0)
  host.ips = [first]
  const channel = host.open(`pd-1.test:${server.port}`)
  const pd = createPdClient({ env: host, addresses: [channel.address], channelFor: () => channel })
  t.teardown(() => {
    pd.close()
  })
  const request = async (): Promise<number> => {
    let isDone = false
    void pd.getStores().then(() => (isDone = true))
    await host.wait(() => isDone)
    return server.hellos
  }
  const hellos = await request()
  // The member list is refreshed meanwhile.
  for (let ms = 0; ms < 6_000; ms += 500) {
    host.world.runFor(500)
    await request()
  }
  t.equal(server.hellos, hellos)
  server.leads = false
  t.ok((await request()) > hellos)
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
  const streams: ServerHttp2Stream[] = []
  let responses = 0
  let ends = 0
  for (const ip of [first, second]) {
    const server = createServer().on('stream', (stream: ServerHttp2Stream) => {
      reached.push(ip)
      streams.push(stream)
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
      isEnded: false,
      end: () => {
        if (!stream.isEnded) ends++
        stream.isEnded = true
      },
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
  t.equal(ends, 0, 'the first call goes on')
  for (const stream of streams) stream.close()
  await host.wait(() => ends === 2)
  host.world.runFor(5_000)
  host.respond(second)
  host.world.runFor(60_000)
  t.equal(host.lookUps.length, 0, 'an idle session is not checked')

  // No Hello would reveal that the address of a removed name now belongs to another machine.
  await forward()
  await host.wait(() => responses === 3)
  streams[2]!.session!.destroy()
  await host.wait(() => ends === 3)
  await forward()
  await host.wait(() => host.lookUps.length > 0)
  host.fail('ENOTFOUND')
  await host.wait(() => ends === 4 || responses === 4)
  t.equal(reached.length, 3, 'a name that is not known is not dialled at its earlier address')
})
