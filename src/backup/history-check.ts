import { gapAt, gapsOfBounds } from '../common/cluster/tso-gaps.js'
import { physicalOf } from '../common/ids.js'
import type { Ts } from '../common/ids.js'
import { PdRefusedError } from '../pd/api.js'
import type { PdClient } from '../pd/api.js'

/**
 * Whether the cluster has left the history of a backup's timestamp, by an unsafe recovery or a start from a copy of its folders. The
 * ranges that the backup reads afterwards would not fit those that it read before.
 */
export async function isHistoryBroken(pd: PdClient, ts: Ts): Promise<boolean> {
  try {
    const { recoveredMs = 0, tsoGapsMs } = await pd.controlLogBackup({})
    return physicalOf(ts) < recoveredMs || gapAt(gapsOfBounds(tsoGapsMs), ts) !== undefined
  } catch (error) {
    // A release before 0.5.0 does not have the request.
    if (error instanceof PdRefusedError && error.error.kind === 'Unimplemented') return false
    throw error
  }
}
