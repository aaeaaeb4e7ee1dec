/** `karst node` and `karst ctl` beside servers below the floor, which are stubs on loopback that announce no features. */
import t, { type Test } from 'tap'
import { drawClusterSecret } from '../../src/security/cluster-secret.js'
import { openNodeEnv } from '../../src/server/process/node-env.js'
import { NodePd } from '../../src/supervisor/node-pd.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { protocolVersion } from '../../src/wire/messages.js'
import { karst } from '../cli/kit.js'
import { metaOf } from './kit.js'

const secret = drawClusterSecret()
const log = (): void => {}
const refusal = /runs a release of karst before 0\.8\.0/

async function oldServer(t: Test, role: 'pd' | 'store', nodeId: number): Promise<string> {
  const { env, close } = openNodeEnv({ name: role, log })
  const hello = () => ({ protocolVersion, clusterId: 7n, role, nodeId })
  const server = await listenRpc({ env, address: '127.0.0.1:0', hello, secret, handlers: {} })
  t.teardown(() => {
    server.close()
    return close()
  })
  return server.address
}

const nodePd = (address: string): NodePd =>
  new NodePd({ name: 'node', log, secret, pdAddresses: [address] }, AbortSignal.timeout(patienceMs))

t.test('an old PD stops the start, and says nothing about a store', async t => {
  const address = await oldServer(t, 'pd', 1)
  const expected = { code: 'clusterTooOld', message: refusal }
  const [status, members] = await Promise.all([
    karst(['ctl', 'status', '--pd', address]),
    karst(['ctl', 'member', '--pd', address]),
    t.rejects(nodePd(address).runningAt('7', 3), expected),
    t.rejects(nodePd(address).cluster(), expected),
  ])
  for (const result of [status, members]) {
    t.match(result, { code: 1, err: refusal })
    t.notMatch(result.err, 'Check --pd')
  }
})

t.test('an old store counts as running', async t => {
  const address = await oldServer(t, 'store', 3)
  const stores = [metaOf(3, address)]
  const pd = Object.assign(nodePd(address), {
    use: (run: (pd: object) => Promise<unknown>) => run({ clusterId: 7n, getStores: async () => stores }),
  })
  t.equal(await pd.runningAt('7', 3), address)
})
