import { status } from '@grpc/grpc-js'
import type { Env } from '../../common/env.js'
import { physicalOf, tsLogicalBits } from '../../common/ids.js'
import type { PdClient } from '../../pd/api.js'
import type { TsoRequest, TsoResponse } from '../generated/pdpb.js'
import { CallError, decoded, statusOf } from '../grpc/grpc-server.js'
import type { Stream } from '../grpc/grpc-server.js'
import { callErrorOf, checkCluster } from './pd-calls.js'
import { codecOf } from '../grpc/proto-codec.js'
import type { Sent } from '../grpc/proto-codec.js'

const requests = codecOf<TsoRequest>('pdpb.TsoRequest')
const responses = codecOf<TsoResponse>('pdpb.TsoResponse')
const logicalMask = (1n << tsLogicalBits) - 1n

/** Answers in the order of the requests, one after the other: clients put the wishes of many callers into one. */
export async function serveTso(env: Env, pd: PdClient, stream: Stream): Promise<void> {
  try {
    // Whoever leaves the loop has something to say to the client yet.
    for await (const bytes of stream.iterator({ destroyOnReturn: false })) {
      const answer = responses.encode(await timestampsFor(pd, decoded(requests, bytes as Uint8Array)))
      if (!stream.write(answer)) await new Promise<void>(resolve => { stream.once('drain', resolve).once('close', resolve) })
    }
    stream.end()
  } catch (error) {
    if (stream.cancelled || stream.destroyed) return
    const { code, details } = statusOf(env, 'Tso', callErrorOf(error))
    stream.emit('error', Object.assign(new Error(details), { code, details }))
  }
}

async function timestampsFor(pd: PdClient, { header, count, dcLocation }: TsoRequest): Promise<Sent<TsoResponse>> {
  if (count === 0) throw new CallError(status.INVALID_ARGUMENT, 'tso count should be positive')
  if (dcLocation !== '' && dcLocation !== 'global') {
    throw new CallError(status.INVALID_ARGUMENT, `local timestamps (dc_location "${dcLocation}") are not supported: use "global"`)
  }
  const last = await pd.tso(count) + BigInt(count - 1)
  checkCluster(pd, header)
  return {
    header: { clusterId: pd.clusterId }, count,
    timestamp: { physical: BigInt(physicalOf(last as Parameters<typeof physicalOf>[0])), logical: last & logicalMask },
  }
}
