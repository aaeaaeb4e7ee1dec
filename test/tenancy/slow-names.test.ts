import t from 'tap'
import type { Connection } from '../../src/common/env.js'
import type { SimEnv } from '../../src/sim/sim-env.js'
import { SimNetwork } from '../../src/sim/sim-network.js'
import { play } from '../pd/cluster-kit.js'

t.test("a keyspace is created while PD cannot resolve a store's name", async t => {
  let slow: unknown
  const of = Reflect.get(SimNetwork.prototype, 'of')
  t.capture(SimNetwork.prototype, 'of', function (this: SimNetwork, env: SimEnv): ReturnType<SimNetwork['of']> {
    const network = of.call(this, env)
    const resolving = { resolvedAtMs: Infinity, send: () => false, bufferedBytes: () => 0, close: () => {} }
    return {
      listen: (address, accept) => network.listen(address, accept),
      dial: (address, handler): Connection =>
        env === slow && address.startsWith('store')
          ? { ...resolving, remote: address }
          : network.dial(address, handler),
    }
  })
  await play(t, { members: 1, stores: 1 }, async cluster => {
    slow = cluster.members.get('pd-1')!.env
    await t.resolves(cluster.pd.changeKeyspace({ action: 'create', name: 'shop', id: 7 }))
  })
})
