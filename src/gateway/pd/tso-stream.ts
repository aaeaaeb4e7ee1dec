import type { Env } from '../../common/env.js'
import { physicalOf, tsLogicalBits } from '../../common/ids.js'
import type { Ts } from '../../common/ids.js'
import type { PdClient } from '../../pd/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { TsoRequest, TsoResponse } from '../generated/pdpb.js'
import { CallError, Status } from '../grpc/call.js'
import type { BidiStream } from '../grpc/call.js'
import { callErrorOf, checkCluster } from './pd-calls.js'
import type { Sent } from '../grpc/proto-codec.js'

const logicalMask = (1n << tsLogicalBits) - 1n

export interface TsoSources {
  readonly env: Env
  readonly pd: PdClient
  /** This member's own handler. On the leader it saves a round trip through `pd`. */
  readonly ownTso?: RpcHandler<'Tso'> | undefined
}

/** The last timestamp of a batch. */
type Last = NonNullable<Sent<TsoResponse>['timestamp']>

/** Responds in request order, one at a time: clients already merge the requests of many callers into one. */
// hot path: client-go transactions
export async function serveTso(sources: TsoSources, stream: BidiStream<TsoRequest, TsoResponse>): Promise<void> {
  const { pd } = sources
  try {
    for await (const { header, count, dcLocation } of stream) {
      if (count === 0) throw new CallError(Status.INVALID_ARGUMENT, 'tso count should be positive')
      if (dcLocation !== '' && dcLocation !== 'global') {
        throw new CallError(Status.INVALID_ARGUMENT, `local timestamps (dc_location "${dcLocation}") are not supported: use "global"`)
      }
      const timestamp = await fromThisMember(sources, count, stream.call.remote) ?? await fromLeader(pd, count)
      checkCluster(pd, header)
      await stream.send({ header: { clusterId: pd.clusterId }, count, timestamp })
    }
    stream.finish()
  } catch (error) {
    stream.finish(callErrorOf(error))
  }
}

/** @returns undefined if this member does not lead or refuses, or if `pd` has yet to learn the cluster's id */
function fromThisMember({ env, pd, ownTso }: TsoSources, count: number, remote: string): Promise<Last | undefined> | undefined {
  if (ownTso === undefined || pd.clusterId === 0n) return undefined
  return new Promise(resolve => {
    ownTso({ count }, result => {
      resolve(result.ok ? { physical: BigInt(result.value.physicalMs), logical: BigInt(result.value.logical) } : undefined)
    }, { remote, role: 'client', nodeId: 0, features: 0n, arrivedAtMs: env.clock.monotonicMs() })
  })
}

async function fromLeader(pd: PdClient, count: number): Promise<Last> {
  const last = await pd.tso(count) + BigInt(count - 1) as Ts
  return { physical: BigInt(physicalOf(last)), logical: last & logicalMask }
}
