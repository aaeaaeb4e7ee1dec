import { gapAt, gapsOfBounds } from '../meta/tso-gaps.js'
import { physicalOf, type Ts } from '../common/ids.js'
import type { PdClient } from '../pd/api.js'
import type { Manifest } from './format.js'

/**
 * Whether the cluster has left the history of a backup's timestamp, by an unsafe recovery or a start from a copy of its folders. The
 * ranges that the backup reads afterwards would not fit those that it read before.
 */
export async function isHistoryBroken(pd: PdClient, ts: Ts): Promise<boolean> {
  const { recoveredMs = 0, tsoGapsMs } = await pd.controlLogBackup({})
  return physicalOf(ts) < recoveredMs || gapAt(gapsOfBounds(tsoGapsMs), ts) !== undefined
}

/** Whether the cluster's PD has gone on from a backup's timestamp. After a rewind, a number may be another keyspace's. */
export async function isOwnHistory(pd: PdClient, { clusterId, ts }: Manifest): Promise<boolean> {
  if (String(pd.clusterId) !== clusterId) return false
  return ((await pd.controlLogBackup({})).rewoundMs ?? 0) <= physicalOf(BigInt(ts) as Ts)
}
