/** The errors of the store's change stream as those of `cdcpb`. */
import type { Tenant } from '../../common/tenant.js'
import type { StreamError } from '../../txn/stream/api.js'
import type * as cdcpb from '../../kvproto/generated/cdcpb.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { shownError } from '../../wire/tenant-views.js'
import { regionErrorOut } from '../kv/region-errors.js'

export type FeedError = Sent<cdcpb.Error>

/**
 * An error that stops TiCDC, which retries every region error for ever. This is the only such error with a field for text, which TiCDC
 * prints. It restarts the changefeed for half an hour, unless the text contains one of its own codes for a permanent failure.
 */
export const finalError = (reason: string): FeedError => ({
  compatibility: { requiredVersion: `karst: ${reason} [CDC:ErrChangefeedUnretryable]` },
})

export const busyError = (reason: string): FeedError => ({ serverIsBusy: { reason } })

export function feedErrorOut(failure: StreamError, regionId: bigint, tenant?: Tenant): FeedError {
  // The reason of a gap can name a key of the region that is outside the subscription.
  if (failure.kind === 'gap')
    return finalError(
      tenant === undefined ? failure.reason : `changes are missing (${failure.cause}): see cdc.gap in the store's log`,
    )
  if (failure.kind === 'busy') return busyError(failure.reason)
  const error = tenant === undefined ? failure.error : shownError(tenant, failure.error)
  if (error.kind === 'NotLeader') return { notLeader: regionErrorOut(error).notLeader }
  if (error.kind === 'EpochNotMatch') return { epochNotMatch: regionErrorOut(error).epochNotMatch }
  if (error.kind === 'ServerIsBusy') return busyError(error.reason)
  // As in TiKV, every other error makes the consumer look its range up again.
  return { regionNotFound: { regionId } }
}
