import type { KarstClient } from '../../client/client.js'
import type { PdClient } from '../../pd/api.js'
import { openConnection } from '../../server/connection.js'
import type { Connection, ConnectionOptions } from '../../server/connection.js'
import { noLog } from '../../server/process/logging.js'
import type { RegionRoute } from '../../wire/messages.js'
import { ProcessCluster } from '../process-cluster.js'
import type { NodeProcess, ProcessClusterOptions } from '../process-cluster.js'
import { patienceMs, waitFor } from '../waiting.js'
import { threeZones, twoCitiesNetwork, twoCitiesPlacement } from './three-zones.js'
import type { Zone } from './three-zones.js'
import type { ZoneNetwork } from './zone-network.js'

export interface ZoneClusterOptions extends Pick<ProcessClusterOptions, 'folder' | 'flags' | 'pdFlags' | 'environment' | 'program'> {
  /** The zone of each store. Default: one store in each zone. */
  readonly stores?: readonly Zone[]
}

type ClientOptions = Pick<ConnectionOptions, 'timeoutMs' | 'readFrom' | 'keyspace'>

/** Real processes in the zones a, b and c of a `ZoneNetwork`, with a PD member in each zone and all leaders in a. */
export class ZoneCluster {
  /** A connection from outside the network: it has no delay, and no partition affects it. */
  readonly admin: Connection
  readonly #clients: Connection[] = []

  private constructor(readonly processes: ProcessCluster, readonly network: ZoneNetwork, readonly storeZones: readonly Zone[]) {
    this.admin = openConnection({ name: 'admin', log: noLog, pdAddresses: processes.pdAddresses })
  }

  /** Resolves when every region has a voter in each zone and its leader in a. */
  static async start(options: ZoneClusterOptions): Promise<ZoneCluster> {
    const { stores = threeZones } = options
    const network = twoCitiesNetwork()
    const processes = await ProcessCluster.start({
      ...options, members: threeZones.length, stores: stores.length, zones: { network, members: threeZones, stores },
    })
    const cluster = new ZoneCluster(processes, network, stores)
    try {
      await waitFor('PD accepts the placement rules', patienceMs, () => cluster.pd.setPlacement(twoCitiesPlacement).then(() => true), 200)
      await cluster.settle()
      return cluster
    } catch (error) {
      await cluster.close()
      throw error
    }
  }

  get pd(): PdClient { return this.admin.pd }

  member(zone: Zone): NodeProcess { return this.processes.members[threeZones.indexOf(zone)]! }

  memberName(zone: Zone): string { return `pd-${this.member(zone).index}` }

  /** The first store of a zone. */
  store(zone: Zone): NodeProcess { return this.processes.stores[this.storeZones.indexOf(zone)]! }

  /** Opens a client in a zone, with that zone as its label. It closes with the cluster. */
  client(zone: Zone, options: ClientOptions = {}): KarstClient {
    const connection = openConnection({
      ...options, name: `client-${zone}`, log: noLog, labels: { zone },
      pdAddresses: [...new Set([this.member(zone).address, ...this.processes.pdAddresses])],
      redirect: address => this.network.addressFrom(zone, address),
    })
    this.#clients.push(connection)
    return connection.client
  }

  closeClients(): void { for (const connection of this.#clients.splice(0)) connection.close() }

  async pdLeaderZone(): Promise<Zone | undefined> {
    const name = (await this.pd.getMembers()).find(member => member.isLeader)?.name
    return threeZones.find(zone => name === this.memberName(zone))
  }

  async movePdLeader(zone: Zone): Promise<void> {
    const member = (await this.pd.getMembers()).find(({ name }) => name === this.memberName(zone))
    if (member === undefined) throw new Error(`the PD member of zone ${zone} has not joined`)
    await this.pd.transferPdLeader(member.memberId)
  }

  /** Waits until every region has a voter in each zone, and the leaders of PD and of all regions are in a. */
  async settle(): Promise<void> {
    await waitFor('all leaders are in zone a', patienceMs, async () => {
      if (await this.pdLeaderZone() !== 'a') await this.movePdLeader('a')
      const zones = new Map((await this.pd.getStores()).map(store => [store.storeId, store.labels?.['zone']]))
      const isPlaced = ({ region: { peers }, leader }: RegionRoute): boolean => leader !== undefined && zones.get(leader.storeId) === 'a'
        && peers.map(peer => peer.role === 'voter' ? zones.get(peer.storeId) : '').sort().join() === threeZones.join()
      const routes = await this.pd.scanRegions(new Uint8Array(0), new Uint8Array(0), 0)
      return (routes.length > 0 && routes.every(isPlaced)) || undefined
    }, 200)
  }

  async close(): Promise<void> {
    this.closeClients()
    this.admin.close()
    await this.processes.close()
    this.network.close()
  }
}
