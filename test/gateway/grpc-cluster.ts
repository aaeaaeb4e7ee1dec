import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Context } from '../../src/kvproto/generated/kvrpcpb.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import type { Sent } from '../../src/kvproto/proto-codec.js'
import { startCluster, type Cluster, type ClusterOptions } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { GrpcClient } from './grpc-client.js'
import { fixtureKnobs } from '../knobs.js'

export type ApiVersion = 1 | 2
export type KeyMode = 'raw' | 'txn'

/** A cluster in this process, addressed as a TiKV client of its API version would. */
export class GrpcCluster {
  readonly pd: GrpcClient<PDService>
  readonly #clients = new Map<string, GrpcClient<TikvService>>()
  readonly #native: ReturnType<Cluster['client']>

  private constructor(
    readonly cluster: Cluster,
    readonly api: ApiVersion,
  ) {
    this.pd = new GrpcClient<PDService>(cluster.pdGrpcAddresses[0]!, 'pdpb.PD')
    this.#native = cluster.client()
  }

  static async start(api: ApiVersion, options: ClusterOptions = {}): Promise<GrpcCluster> {
    const storeConfig = { 'server.grpc-addr': '127.0.0.1:0', 'storage.api-version': api, ...options.storeConfig }
    const pdConfig = { 'grpc-addr': '127.0.0.1:0', ...options.pdConfig }
    const cluster = await startCluster({ stores: 1, ...options, storeConfig, pdConfig }, fixtureKnobs()?.forNode)
    return new GrpcCluster(cluster, api)
  }

  /** The first store. */
  get tikv(): GrpcClient<TikvService> {
    return this.store(this.cluster.stores[0]!.storeId)
  }

  store(id: number): GrpcClient<TikvService> {
    const { grpcAddress } = this.cluster.stores.find(({ storeId }) => storeId === id)!
    const client = this.#clients.get(grpcAddress) ?? new GrpcClient<TikvService>(grpcAddress, 'tikvpb.Tikv', 1 << 30)
    this.#clients.set(grpcAddress, client)
    return client
  }

  readonly key = (mode: KeyMode, name: string | Uint8Array): Buffer =>
    Buffer.concat([Buffer.from(this.api === 1 ? '' : mode === 'raw' ? 'r\0\0\0' : 'x\0\0\0'), Buffer.from(name)])

  readonly nameOf = (key: Uint8Array): string =>
    Buffer.from(key)
      .subarray(this.api === 1 ? 0 : 4)
      .toString()

  /** The key as PD knows it. */
  readonly boundary = (mode: KeyMode, key: Uint8Array): Uint8Array =>
    this.api === 1 && mode === 'raw' ? key : encodeBytes(key)

  /** @returns the first of `count` consecutive timestamps */
  timestamps(count: number): Promise<bigint> {
    return this.#native.pd.tso(count)
  }
  readonly timestamp = (): Promise<bigint> => this.timestamps(1)

  /** Waits until the leader that PD names accepts the region's epoch. */
  readonly contextOf = (mode: KeyMode, key: Uint8Array): Promise<Sent<Context>> =>
    waitFor('a leader', patienceMs, async () => {
      const { region, leader: peer } = await this.pd.call('GetRegion', { regionKey: this.boundary(mode, key) })
      if (region === undefined || peer === undefined) return undefined
      const context = { regionId: region.id, regionEpoch: region.regionEpoch, peer, apiVersion: this.api === 1 ? 0 : 2 }
      return (await this.store(Number(peer.storeId)).call('ReadIndex', { context })).regionError === undefined
        ? context
        : undefined
    })

  async close(): Promise<void> {
    for (const client of [this.pd, ...this.#clients.values()]) client.close()
    await this.cluster.close()
  }
}
