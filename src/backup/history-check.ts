import { gapAt, gapsOfBounds } from '../meta/tso-gaps.js'
import { physicalOf } from '../common/ids.js'
import type { Ts } from '../common/ids.js'
import { PdRefusedError } from '../pd/api.js'
import type { PdClient } from '../pd/api.js'
import type { Responses } from '../wire/messages.js'

/** PD's log backup task and its record of breaks. @returns undefined from a release before 0.5.0, which has neither */
export const logBackupStatus = (pd: PdClient): Promise<Responses['ControlLogBackup'] | undefined> =>
  pd.controlLogBackup({}).catch((error: unknown) => {
    if (error instanceof PdRefusedError && error.error.kind === 'Unimplemented') return undefined
    throw error
  })

/**
 * Whether the cluster has left the history of a backup's timestamp, by an unsafe recovery or a start from a copy of its folders. The
 * ranges that the backup reads afterwards would not fit those that it read before.
 */
export async function isHistoryBroken(pd: PdClient, ts: Ts): Promise<boolean> {
  const { recoveredMs = 0, tsoGapsMs } = (await logBackupStatus(pd)) ?? {}
  return physicalOf(ts) < recoveredMs || gapAt(gapsOfBounds(tsoGapsMs), ts) !== undefined
}
