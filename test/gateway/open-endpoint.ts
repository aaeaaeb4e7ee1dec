import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Context } from '../../src/kvproto/generated/kvrpcpb.js'
import type { Store } from '../../src/kvproto/generated/metapb.js'
import type { GetMembersResponse, PDService, TsoRequest, TsoResponse } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { answersOf, GrpcClient } from './grpc-client.js'

/** A key of a transaction, as clients of TiKV send it. */
export const key = (name: string): Buffer => Buffer.from(`x\0\0\0${name}`)

/** PD and the only store of a cluster, through their gRPC endpoints. */
export class OpenEndpoint {
  private constructor(
    readonly pd: GrpcClient<PDService>,
    readonly tikv: GrpcClient<TikvService>,
    readonly members: GetMembersResponse,
    readonly store: Store,
  ) {}

  static async at(pdAddress: string): Promise<OpenEndpoint> {
    const pd = new GrpcClient<PDService>(pdAddress, 'pdpb.PD')
    const members = await pd.call('GetMembers', {})
    const [store] = (await pd.call('GetAllStores', { header: members.header })).stores
    return new OpenEndpoint(pd, new GrpcClient<TikvService>(store!.address, 'tikvpb.Tikv'), members, store!)
  }

  readonly timestamp = async (): Promise<bigint> => {
    const stream = this.pd.stream('Tso')
    stream.write(codecOf<TsoRequest>('pdpb.TsoRequest').encode({ header: this.members.header, count: 1 }))
    const [answer] = await answersOf<TsoResponse>(stream, 'pdpb.TsoResponse', 1)
    return (answer!.timestamp!.physical << 18n) + answer!.timestamp!.logical
  }

  readonly contextOf = async (regionKey: Uint8Array): Promise<Sent<Context>> => {
    const { region, leader: peer } = await this.pd.call('GetRegion', {
      header: this.members.header,
      regionKey: encodeBytes(regionKey),
    })
    return { regionId: region!.id, regionEpoch: region!.regionEpoch, peer, apiVersion: 2 }
  }

  close(): void {
    this.pd.close()
    this.tikv.close()
  }
}
