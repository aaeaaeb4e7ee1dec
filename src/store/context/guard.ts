import type { Env } from '../../common/env.js'

/** The two ways to run store code from outside a turn; see `StoreShared`. */
export interface Guard {
  guarded(run: () => void): void
  later(delayMs: number, run: () => void): void
}

/**
 * Returns a function that schedules `run`, unless it is scheduled already. Without a delay it runs at the end of the event-loop
 * iteration, and scheduling it allocates nothing.
 */
export function coalesced(store: Guard & { readonly env: Env }, run: () => void): (delayMs?: number) => void {
  let isScheduled = false
  const start = (): void => {
    isScheduled = false
    store.guarded(run)
  }
  return delayMs => {
    if (isScheduled) return
    isScheduled = true
    if (delayMs === undefined) store.env.defer(start)
    else store.later(delayMs, start)
  }
}
