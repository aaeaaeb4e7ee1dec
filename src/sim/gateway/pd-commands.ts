/** Sends a client's timestamp and region requests to one PD member as kvproto calls. Discovery stays on karst's protocol. */
import { equalBytes } from '../../common/encoding/bytes.js'
import type { GetRegionResponse } from '../../kvproto/generated/pdpb.js'
import { methodsOf } from '../../kvproto/proto-codec.js'
import type { Requests, Responses, RpcName } from '../../wire/messages.js'
import type { ClientKeys } from './client-keys.js'
import { TsoStream } from './client-streams.js'
import { CallFailed, type GrpcConnection } from './grpc-client.js'
import type { Serve } from './kvproto-channel.js'
import { peerOf, regionOf } from './proto-errors.js'

const methods = new Map(methodsOf('pdpb.PD').map(method => [method.name, method]))

export class PdCommands {
  readonly #keys: ClientKeys
  readonly #streams = new WeakMap<GrpcConnection, TsoStream>()

  constructor(keys: ClientKeys) {
    this.#keys = keys
  }

  readonly translate = (name: RpcName, request: Requests[RpcName]): Serve | undefined => {
    if (name === 'Tso') return searching(connection => this.#tso(connection, (request as Requests['Tso']).count))
    if (name !== 'GetRegion' && name !== 'GetPreviousRegion') return undefined
    const regionKey = this.#keys.boundaryToProto((request as Requests['GetRegion']).key)
    return searching(async (connection, timeoutMs) => {
      const find = async (method: string): Promise<GetRegionResponse> => {
        const { path, request: requests, response } = methods.get(method)!
        return response.decode(
          await connection.unary(path, requests.encode({ regionKey }), timeoutMs),
        ) as GetRegionResponse
      }
      let found = await find('GetRegion')
      // As in client-go, the region that ends at a key is the one before that which starts there.
      if (name === 'GetPreviousRegion' && found.region !== undefined && equalBytes(found.region.startKey, regionKey))
        found = await find('GetPrevRegion')
      const { region, leader } = found
      const route = region && { region: regionOf(region, this.#keys), leader: leader && peerOf(leader) }
      return { route, heardStoreId: 0, heardMsAgo: 0 }
    })
  }

  async #tso(connection: GrpcConnection, count: number): Promise<Responses['Tso']> {
    if (this.#streams.get(connection)?.isEnded !== false) this.#streams.set(connection, new TsoStream(connection))
    const response = await this.#streams.get(connection)!.call(count)
    const { physical, logical } = response.timestamp!
    return { physicalMs: Number(physical), logical: Number(logical), count: response.count }
  }
}

/** Reports any failed call as a lost connection, after which the client searches for PD's leader, as client-go does. */
const searching =
  (serve: Serve): Serve =>
  (connection, timeoutMs) =>
    serve(connection, timeoutMs).catch((error: unknown) => {
      throw error instanceof CallFailed ? new CallFailed(undefined, error.message) : error
    })
