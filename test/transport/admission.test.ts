/** How many may connect, whoever speaks WebSocket with them. */
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { ok } from '../../src/common/result.js'
import { Admission, type ListenerLimits } from '../../src/transport/incoming/admission.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { useSteadyClock } from '../steady-clock.js'
import { context } from '../wire/samples.js'
import { hello, patienceMs, realNode, secret, usedSockets } from './real.js'

useSteadyClock()

const limits: ListenerLimits = {
  sockets: usedSockets(),
  connectionsMax: 50,
  connectionsPerAddressMax: 20,
  filesMax: Infinity,
}

t.test('clients of one address fill their share and no more; peers of that address still come', t => {
  const admission = new Admission(limits)
  const come = (standing: 'client' | 'peer'): boolean =>
    admission.onOpen('a') && admission.admit('a', standing) === standing
  t.equal(Array.from({ length: 20 }, () => come('client')).filter(Boolean).length, 20)
  t.notOk(come('client'), 'the address has its share')
  admission.onClose('a', 'refused')
  for (let peer = 0; peer < 10; peer++) t.ok(come('peer'), `peer ${peer}`)
  admission.onClose('a', 'client')
  t.ok(come('client'), 'one went')
  t.match(admission.metrics(), {
    transport_clients: 20,
    transport_peers: 10,
    transport_strangers: 0,
    transport_refused_connections_total: 1,
  })
  t.end()
})

t.test("unauthenticated connections and clients leave the peers' share free; closed ones leave no state", t => {
  const admission = new Admission({ ...limits, connectionsMax: 1_000 })
  for (let at = 0; at < 900; at++) t.ok(admission.onOpen(`a${at}`) && admission.admit(`a${at}`, 'client') === 'client')
  t.ok(admission.onOpen('b'), 'it may be a peer')
  t.equal(admission.admit('b', 'client'), 'refused')
  t.ok(admission.onOpen('b'), 'another of its address may be one')
  t.equal(admission.admit('b', 'peer'), 'peer')
  let unauthenticated = 0
  while (unauthenticated < 1_000 && admission.onOpen('c')) unauthenticated++
  t.ok(unauthenticated <= 64, `${unauthenticated} may try to prove themselves at a time`)
  t.end()
})

t.test('clients above the limit are sent away with a reason, and a healthy one goes on', async t => {
  const server = realNode('server', limits)
  const client = realNode('client')
  t.teardown(() => {
    client.close()
    server.close()
  })
  const rpc = await listenRpc({
    env: server.env,
    address: '127.0.0.1:0',
    secret,
    hello: () => hello('store', 1),
    handlers: { RawGet: (request, respond) => respond(ok({ value: request.key })) },
  })
  const channels = Array.from({ length: 40 }, () =>
    openChannel({ env: client.env, address: rpc.address, hello: () => hello('client') }),
  )
  const get = async (channel: (typeof channels)[number]): Promise<boolean> =>
    (await channel.call('RawGet', { context, key: utf8('k') }, { timeoutMs: patienceMs })).answered
  const answers = await Promise.all(channels.map(get))
  t.equal(answers.filter(Boolean).length, 20, 'as many as one address may have')
  const healthy = channels[answers.indexOf(true)]!
  t.ok(await get(healthy), 'and those are served on')
  t.ok(server.metrics().transport_refused_connections_total! >= 20)
})
