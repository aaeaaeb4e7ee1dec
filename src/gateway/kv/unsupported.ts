/**
 * Calls that karst does not implement, and that clients would retry after a gRPC status: client-go takes any status for a network
 * failure. These are refused inside a response instead.
 */
import type { ChangeDataEvent, ChangeDataRequest, ChangeDataService } from '../generated/cdcpb.js'
import type { TikvService } from '../generated/tikvpb.js'
import type { BidiStream, UnaryCalls } from '../grpc/call.js'
import type { GrpcServer } from '../grpc/grpc-server.js'
import { inRegionError } from './store-calls.js'

const advice = {
  KvImport: 'write with transactions',
  KvGC: 'advance the GC safe point in PD',
  KvPrepareFlashbackToVersion: 'karst has no flashback; read old data at an earlier timestamp',
  KvFlashbackToVersion: 'karst has no flashback; read old data at an earlier timestamp',
  RawCoprocessor: 'karst has no coprocessor plugins',
} as const

export const unsupportedCommands = Object.fromEntries(
  Object.entries(advice).map(([name, text]) => [
    name,
    () => Promise.resolve(inRegionError(`${name} is not supported: ${text}`)),
  ]),
) as unknown as Pick<UnaryCalls<TikvService>, keyof typeof advice>

async function refuseFeed(stream: BidiStream<ChangeDataRequest, ChangeDataEvent>): Promise<void> {
  const error = { compatibility: { requiredVersion: 'none: karst does not support TiCDC (cdcpb.ChangeData)' } }
  for await (const { regionId, requestId } of stream) await stream.send({ events: [{ regionId, requestId, error }] })
}

export function addUnsupportedServices(server: GrpcServer): void {
  server.add<ChangeDataService>('cdcpb.ChangeData', {}, { EventFeed: refuseFeed, EventFeedV2: refuseFeed })
}
