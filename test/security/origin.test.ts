/** No listener of karst's protocol accepts a web page. */
import t from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { useSteadyClock } from '../steady-clock.js'
import { http } from './kit.js'

useSteadyClock()

const upgrade = {
  connection: 'Upgrade',
  upgrade: 'websocket',
  'sec-websocket-key': Buffer.alloc(16).toString('base64'),
  'sec-websocket-version': '13',
}

for (const sockets of ['auto', 'ws']) {
  t.test(`an upgrade with any Origin is refused (${sockets})`, async t => {
    const cluster = await startCluster({ stores: 1, pdConfig: { sockets }, storeConfig: { 'server.sockets': sockets } })
    t.teardown(() => cluster.close())
    for (const address of [cluster.pdAddresses[0]!, cluster.stores[0]!.address])
      for (const origin of ['https://other.invalid', `http://${address}`, 'null', ''])
        t.match(await http(undefined, address, '/', { headers: { ...upgrade, origin } }), {
          status: 403,
          body: /web pages cannot use this port/,
        })
  })
}
