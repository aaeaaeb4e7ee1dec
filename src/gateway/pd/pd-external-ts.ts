import type { PdClient } from '../../pd/api.js'
import type { PDService } from '../../kvproto/generated/pdpb.js'
import type { UnaryCalls } from '../grpc/grpc-server.js'
import type { MetadataStore } from './metadata-store.js'
import { pdCall, refusedHeader } from './pd-calls.js'

type ExternalTs = Pick<UnaryCalls<PDService>, 'GetExternalTimestamp' | 'SetExternalTimestamp'>

/** The timestamp at which TiDB sessions with `tidb_enable_external_ts_read` read. It only increases, and is never in the future. */
export const externalTsCalls = (pd: PdClient, kept: MetadataStore): ExternalTs => ({
  GetExternalTimestamp: pdCall(pd, async (_request, header) => ({ header, timestamp: await kept.externalTs() })),
  SetExternalTimestamp: pdCall(pd, async ({ timestamp }, header) => {
    const isPast = timestamp <= (await pd.tso(1))
    if (isPast && (await kept.raiseExternalTs(timestamp))) return { header }
    const reason = isPast ? 'should be larger than the current one' : 'should not be larger than the time of PD'
    return { header: refusedHeader(pd.clusterId, 'INVALID_VALUE', `the external timestamp ${reason}`) }
  }),
})
