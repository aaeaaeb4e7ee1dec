/** A store cannot start without PD's list of stores, which can be long and come over a slow link. */
import t from 'tap'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { SimCluster } from '../client/sim-cluster.js'

void t.test(
  'the time limit of a joining store grows until the list arrives, and that of other callers does not',
  async t => {
    const cluster = await SimCluster.start()
    await cluster.run(async () => {
      const { links, pdAddresses, pdHosts } = cluster.world
      const env = cluster.machine()
      const { pd } = connectFrom(env, pdAddresses, { pdTimeoutMs: 300 })
      await pd.getStores()
      for (const { node } of pdHosts) links.slowDown(node.name, env.node.name, 400)
      const arrivals = async (isJoining: boolean): Promise<boolean[]> => {
        const seen: boolean[] = []
        for (let count = 0; count < 3; count++)
          seen.push(
            await pd.getStores(isJoining).then(
              () => true,
              () => false,
            ),
          )
        return seen
      }
      t.same(await arrivals(false), [false, false, false])
      t.same(await arrivals(true), [false, true, true])
    })
  },
)
