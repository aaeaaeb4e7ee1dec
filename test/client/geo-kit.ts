import type { ClientOptions, KarstClient } from '../../src/client/client.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { SimCluster, threeZones } from './sim-cluster.js'
import { TxnWorld } from './txn-kit.js'

export const rules = [
  ['a', 'leader'],
  ['b', 'voter'],
  ['c', 'follower'],
].map(([zone, role]) => ({
  group_id: 'pd',
  id: zone,
  role,
  count: 1,
  label_constraints: [{ key: 'zone', op: 'in', values: [zone] }],
}))
export const longMs = 70
export const text = (value: Uint8Array | undefined): string | undefined => value && fromUtf8(value)

/** Zones a and b are 2 ms apart, and 70 ms from c. All leaders are in a. The keys `k1` and `z1` are in different regions. */
export class GeoWorld {
  readonly txns: TxnWorld
  readonly home: KarstClient

  private constructor(readonly cluster: SimCluster) {
    this.txns = new TxnWorld(cluster)
    this.home = this.client('a')
  }

  /** @param stores  their zones */
  static async start(stores = ['a', 'b', 'c']): Promise<GeoWorld> {
    const world = new GeoWorld(
      await SimCluster.start({ geo: { ...threeZones(), stores }, pd: { mergeScheduleLimit: 0 } }),
    )
    await world.cluster.run(async () => {
      await world.cluster.pause(1_000)
      await world.home.pd.setPlacement(JSON.stringify([{ group_id: 'pd', rules }]))
      await world.settle()
      await world.txns.split('m')
      await world.home.transact(txn => {
        for (const key of ['k1', 'k2', 'z1']) txn.put(key, key)
      })
      await world.settle()
    })
    return world
  }

  async settle(): Promise<void> {
    const { world } = this.cluster
    await this.home.pd.transferPdLeader(world.pdHosts[0]!.memberId)
    const isHome = (): boolean =>
      world.infos().every(({ host, info }) => (info.role === 'leader') === (host === world.storeHosts[0]))
    do await this.cluster.pause(1_000)
    while (!isHome())
  }

  client(zone: string, options: ClientOptions = {}, clockOffMs = 0): KarstClient {
    const env = this.cluster.machine(zone)
    env.node.clock.jumpWall(clockOffMs)
    return connectFrom(env, this.cluster.world.pdAddresses, { pdTimeoutMs: 10_000, labels: { zone }, ...options })
  }

  /** How many long round trips `work` takes. */
  async trips(work: () => Promise<unknown>): Promise<number> {
    const startedMs = this.cluster.nowMs
    await work()
    return Math.floor((this.cluster.nowMs - startedMs) / longMs)
  }
}
