/**
 * The operator's step after a start from a copy of all folders (docs/design/recovery.md#breaks-in-the-history). Inside the cluster such
 * a start looks like any restart, and a consumer that kept its position there has no timestamp that would give it away.
 */
import { physicalOf, type StoreId, type Ts } from '../common/ids.js'
import type { PdClient } from '../pd/api.js'
import { RecoveryRefusedError } from './unsafe-recovery.js'

export interface DeclaredRewind {
  /** A timestamp of the new history. */
  readonly ts: Ts
  /** The stores that may not have learnt of it in time, because PD has had no heartbeat from them. */
  readonly silent: readonly StoreId[]
}

const pollMs = 500

/**
 * Makes every feed and watch from before now fail, and waits until new ones can start.
 * @throws RecoveryRefusedError if nothing was changed; PdRefusedError, PdUnavailableError
 */
export async function declareRewind(pd: PdClient, sleep: (ms: number) => Promise<void>): Promise<DeclaredRewind> {
  const stores = (await pd.getStores()).filter(({ state }) => state !== 'tombstone')
  const { rewoundMs } = await pd.controlLogBackup({ action: 'rewind' })
  // A new or rebuilt PD of 0.8.0 records nothing until every store has reported to it.
  if (rewoundMs === undefined)
    throw new RecoveryRefusedError('PD has not recorded the rewind: start every store, and run the command again')
  let ts = await pd.tso(1)
  let waitedMs = 0
  while (physicalOf(ts) <= rewoundMs) {
    await sleep(pollMs)
    waitedMs += pollMs
    ts = await pd.tso(1)
  }
  // These have had a heartbeat since the declaration. Being up does not prove that, because a jump of PD's clock shortens the wait.
  const informed = (await pd.getHealth()).stores.filter(one => one.liveness === 'up' && one.silentMs < waitedMs)
  return { ts, silent: stores.map(({ storeId }) => storeId).filter(id => !informed.some(one => one.storeId === id)) }
}
