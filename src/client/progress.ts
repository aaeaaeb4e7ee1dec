import type { StoreId } from '../common/ids.js'

/**
 * How far a transaction, a scan or a batch has come. Its requests share one `Progress`, so that an overloaded store is given those
 * first whose failure would waste the most work.
 */
export interface Progress {
  /** `admitted`: a request has been sent. `served`: one has succeeded. */
  stage: 'new' | 'admitted' | 'served'
  /** Set while its first request is queued in the client. Its other requests wait for that one, since they are wasted if it fails. */
  first: FirstCall | undefined
}

export interface FirstCall {
  readonly storeId: StoreId
  readonly deadlineMs: number
  /** Called when the first call is sent or has ended. */
  readonly followers: ((isRefused: boolean) => void)[]
}

export const newProgress = (stage: Progress['stage'] = 'new'): Progress => ({ stage, first: undefined })

/** The order in which queued calls are sent: the highest first. */
export const Rank = { low: 0, new: 1, admitted: 2, served: 3, committing: 4 } as const
export type Rank = (typeof Rank)[keyof typeof Rank]
