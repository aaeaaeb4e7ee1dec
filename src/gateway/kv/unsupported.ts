/**
 * Calls that karst does not implement, and that clients would retry after a gRPC status: client-go takes any status for a network
 * failure. These are refused inside a response instead.
 */
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { UnaryCalls } from '../grpc/call.js'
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
