/** How a request of karst's client becomes kvproto calls. */
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { UnaryCalls } from '../../gateway/grpc/call.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import type { Requests, Responses, RpcName } from '../../wire/messages.js'
import type { ClientKeys } from './client-keys.js'

export type StoreMethod = keyof UnaryCalls<TikvService>

export interface StoreTools {
  readonly keys: ClientKeys
  /**
   * Sends a command. Its context gets the region, the peer and the deadline of the request that is being translated.
   * @throws Refusal after a region error, and CallFailed
   */
  readonly call: <Method extends StoreMethod>(
    method: Method,
    request: Sent<TikvService[Method]['request']> & { readonly context?: Sent<kvrpcpb.Context> },
  ) => Promise<TikvService[Method]['response']>
}

export type Translations<Tools> = {
  readonly [N in RpcName]?: (request: Requests[N], tools: Tools) => Promise<Responses[N]>
}
