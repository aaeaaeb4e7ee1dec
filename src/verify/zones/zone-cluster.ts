import type { KarstClient } from '../../client/client.js'
import type { PdClient } from '../../pd/api.js'
import { openConnection, type Connection, type ConnectionOptions } from '../../client/connect/connection.js'
import { noLog } from '../../runtime/process/logging.js'
import { ProcessCluster, type NodeProcess, type ProcessClusterOptions } from '../process-cluster.js'
import { patienceMs } from '../waiting.js'
import { preferZoneA, threeZones, twoCitiesNetwork, untilLedFromZoneA, type Zone } from './three-zones.js'
import type { ZoneNetwork } from './zone-network.js'

export interface ZoneClusterOptions
  extends Pick<ProcessClusterOptions, 'folder' | 'flags' | 'pdFlags' | 'environment'> {
  /** The zone of each store. Default: one store in each zone. */
  readonly stores?: readonly Zone[]
}

type ClientOptions = Pick<ConnectionOptions, 'timeoutMs' | 'readFrom' | 'keyspace'>

/** Real processes in the zones a, b and c of a `ZoneNetwork`, with a PD member in each zone and all leaders in a. */
export class ZoneCluster {
  /** A connection from outside the network: it has no delay, and no partition affects it. */
  readonly admin: Connection
  readonly #clients: Connection[] = []

  private constructor(
    readonly processes: ProcessCluster,
    readonly network: ZoneNetwork,
  ) {
    this.admin = openConnection({ name: 'admin', log: noLog, pdAddresses: processes.pdAddresses })
  }

  /** Resolves when every region has a voter in each zone and its leader in a. */
  static async start(options: ZoneClusterOptions): Promise<ZoneCluster> {
    const { stores = threeZones } = options
    const network = twoCitiesNetwork()
    const processes = await ProcessCluster.start({
      ...options,
      members: threeZones.length,
      stores: stores.length,
      zones: { network, members: threeZones, stores },
    })
    const cluster = new ZoneCluster(processes, network)
    try {
      await preferZoneA(cluster.pd, cluster.memberName('a'), patienceMs)
      await cluster.settle()
      return cluster
    } catch (error) {
      await cluster.close()
      throw error
    }
  }

  get pd(): PdClient {
    return this.admin.pd
  }

  member(zone: Zone): NodeProcess {
    return this.processes.members[threeZones.indexOf(zone)]!
  }

  memberName(zone: Zone): string {
    return `pd-${this.member(zone).index}`
  }

  /** Opens a client in a zone, with that zone as its label. It closes with the cluster. */
  client(zone: Zone, options: ClientOptions = {}): KarstClient {
    const connection = openConnection({
      ...options,
      name: `client-${zone}`,
      log: noLog,
      labels: { zone },
      pdAddresses: [...new Set([this.member(zone).address, ...this.processes.pdAddresses])],
      redirect: address => this.network.addressFrom(zone, address),
    })
    this.#clients.push(connection)
    return connection.client
  }

  closeClients(): void {
    for (const connection of this.#clients.splice(0)) connection.close()
  }

  /** Waits until every region has a voter in each zone, and the leaders of PD and of all regions are in a. */
  settle(): Promise<void> {
    return untilLedFromZoneA(this.pd, this.memberName('a'), patienceMs)
  }

  async close(): Promise<void> {
    this.closeClients()
    this.admin.close()
    await this.processes.close()
    this.network.close()
  }
}
