/** Nodes restart with each other's IP addresses, and their names follow later. */
import t, { type Test } from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import type { SimEnv } from '../../src/sim/sim-env.js'
import { SimNetwork } from '../../src/sim/sim-network.js'
import { longOnly, rounds } from '../long.js'
import { SimCluster } from './sim-cluster.js'

const hostOf = (address: string): string => address.replace(/:\d+$/, '')

/** Lets a test point host names at other machines. */
function useNames(t: Test): { readonly names: Map<string, () => string>; readonly dials: string[] } {
  const names = new Map<string, () => string>()
  const dials: string[] = []
  const of = Reflect.get(SimNetwork.prototype, 'of')
  t.capture(SimNetwork.prototype, 'of', function (this: SimNetwork, env: SimEnv): ReturnType<SimNetwork['of']> {
    const network = of.call(this, env)
    return {
      listen: (address, accept) => network.listen(address, accept),
      dial: (address, handler) => {
        const host = hostOf(address)
        dials.push(host)
        return network.dial(address.replace(host, names.get(host)?.() ?? host), handler)
      },
    }
  })
  return { names, dials }
}

const write = (client: KarstClient): Promise<unknown> => client.transact(txn => txn.put('key', 'value'))

/** Keeps the client dialling while the names are wrong. */
async function writeInVain(t: Test, client: KarstClient): Promise<void> {
  await t.rejects(client.transact(txn => txn.put('key', 'value'), { timeoutMs: rounds(3_000, 12_000) }))
}

// transport/names has the short version.
for (const name of longOnly('a running client finds two stores that have exchanged their addresses'))
  t.test(name, async t => {
    const { names } = useNames(t)
    const cluster = await SimCluster.start()
    await cluster.run(async () => {
      const { client } = cluster.connection()
      await write(client)
      const [one, two] = cluster.stores.map(({ address }) => hostOf(address))
      for (const index of [0, 1, 2]) cluster.killStore(index)
      names.set(one!, () => two!).set(two!, () => one!)
      for (const index of [0, 1]) await cluster.startStore(index)
      await writeInVain(t, client)
      names.clear()
      await t.resolves(write(client))
    })
  })

t.test('clients, stores and members find PD members that have exchanged their addresses', async t => {
  const { names } = useNames(t)
  const cluster = await SimCluster.start({ members: 3 })
  await cluster.run(async () => {
    const { client } = cluster.connection()
    await write(client)
    const { pdHosts, pdAddresses } = cluster.world
    const hosts = pdAddresses.map(hostOf)
    for (const [index, host] of hosts.entries()) {
      await cluster.stopPd(index)
      names.set(host, () => hosts[(index + 1) % hosts.length]!)
    }
    for (const index of hosts.keys()) cluster.startPd(index)
    await writeInVain(t, client)
    names.clear()
    await t.resolves(write(client))
    await cluster.pause(3_000)
    const { leadership } = pdHosts.find(host => host.pd!.leadership !== undefined)!.pd!
    const reporting = cluster.world.storeHosts.filter(
      ({ identity }) => leadership!.liveness.statsOf(identity!.storeId) !== undefined,
    )
    t.equal(reporting.length, 3, 'the stores report to the new leader')
    const [own, other] = pdHosts.map(host => host.pd!)
    t.equal(own!.channelTo(other!.memberId)?.remoteId, other!.memberId, 'greetings reach the right member')
  })
})

t.test('a client keeps its connection to a load balancer that leads to a follower', async t => {
  const { names, dials } = useNames(t)
  const cluster = await SimCluster.start({ members: 3 })
  await cluster.run(async () => {
    const { pdAddresses, pdHosts } = cluster.world
    const leader = pdHosts.findIndex(host => host.pd!.leadership !== undefined)
    const follower = pdAddresses[(leader + 1) % 3]!
    names.set('balancer', () => hostOf(follower))
    const client = connectFrom(cluster.machine(), [follower.replace(hostOf(follower), 'balancer')], {
      pdTimeoutMs: 10_000,
    })
    await write(client)
    await cluster.pause(2_000)
    // The client asks all addresses for the new leader.
    await cluster.stopPd(leader)
    await t.resolves(write(client))
    await client.pd.answering(client.pd.clusterId)
    t.equal(dials.filter(host => host === 'balancer').length, 1)
  })
})
