import type { Env } from '../../common/env.js'
import { physicalOf, tsLogicalBits } from '../../common/ids.js'
import type { PdClient } from '../../pd/api.js'
import type { TsoRequest, TsoResponse } from '../generated/pdpb.js'
import { CallError, Status } from '../grpc/call.js'
import type { BidiStream } from '../grpc/call.js'
import { callErrorOf, checkCluster } from './pd-calls.js'
import type { Sent } from '../grpc/proto-codec.js'

const logicalMask = (1n << tsLogicalBits) - 1n

/** Responds in request order, one at a time: clients already merge the requests of many callers into one. */
export async function serveTso(_env: Env, pd: PdClient, stream: BidiStream<TsoRequest, TsoResponse>): Promise<void> {
  try {
    for await (const request of stream) await stream.send(await timestampsFor(pd, request))
    stream.finish()
  } catch (error) {
    stream.finish(callErrorOf(error))
  }
}

async function timestampsFor(pd: PdClient, { header, count, dcLocation }: TsoRequest): Promise<Sent<TsoResponse>> {
  if (count === 0) throw new CallError(Status.INVALID_ARGUMENT, 'tso count should be positive')
  if (dcLocation !== '' && dcLocation !== 'global') {
    throw new CallError(Status.INVALID_ARGUMENT, `local timestamps (dc_location "${dcLocation}") are not supported: use "global"`)
  }
  const last = await pd.tso(count) + BigInt(count - 1)
  checkCluster(pd, header)
  return {
    header: { clusterId: pd.clusterId }, count,
    timestamp: { physical: BigInt(physicalOf(last as Parameters<typeof physicalOf>[0])), logical: last & logicalMask },
  }
}
