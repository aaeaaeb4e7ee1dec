import type { Env } from '../common/env.js'
import { peerId, type StoreId } from '../common/ids.js'
import type { StoreApi } from '../store/api.js'
import type { RpcChannel } from '../transport/api.js'
import type { RegionChecks } from './region-checks.js'

export interface AutomaticChecksPorts {
  readonly env: Env
  readonly store: Pick<StoreApi, 'checks' | 'safePoint' | 'budget'>
  readonly digests: Pick<RegionChecks, 'restedAtMs'>
  readonly channelTo: (to: StoreId) => RpcChannel | undefined
}

const checkMsMax = 600_000

/**
 * Requests the consistency checks that are due (store/health/check-schedule.ts), one at a time, and only while the
 * store has rested from its digests.
 * @returns the function to call about once a second
 */
export function automaticChecks({ env, store, digests, channelTo }: AutomaticChecksPorts): () => void {
  let isRunning = false
  return () => {
    if (isRunning || store.budget.isOverloaded || env.clock.monotonicMs() < digests.restedAtMs) return
    const due = store.checks.takeDue()
    const channel = due && channelTo(due.leader)
    if (due === undefined || channel === undefined) return
    const { regionId, epoch } = due.region
    const context = { regionId, epoch, peerId: peerId(0), timeoutMs: checkMsMax }
    isRunning = true
    // The leader reports the outcome to every replica. If the request fails, the region stays pending.
    channel.send('CheckRegion', { context, safePoint: store.safePoint }, { timeoutMs: checkMsMax }, () => {
      isRunning = false
    })
  }
}
