/** The list of subscriptions to a store's change stream. schemas/feed.fbs describes the fields. */
import type { RegionId, Ts } from '../common/ids.js'

/** The most subscriptions in one response. */
export const listedSubscriptionsMax = 1_000

export interface FeedSubscription {
  readonly consumer: string
  readonly kind: string
  readonly regionId: RegionId
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly state: string
  readonly isPaused: boolean
  readonly resolvedTs: Ts
  readonly delayMs: number
  readonly queuedBytes: number
}

export interface SubscriptionList {
  readonly count: number
  readonly subscriptions: readonly FeedSubscription[]
}
