/** The store's side of `karst ctl feed`, and of the dashboard's delay of change feeds. */
import { ok } from '../../common/result.js'
import type { RpcHandler } from '../../transport/api.js'
import type { ChangeStream } from '../../txn/stream/api.js'
import { listedSubscriptionsMax } from '../../wire/feed-messages.js'
import type { StoreVitals } from '../../wire/latency-messages.js'

/** Longer bounds are cut, which keeps a response below 1 MiB. */
const boundBytesMax = 256

export const subscriptionList =
  (changes: () => ChangeStream | undefined): RpcHandler<'ListSubscriptions'> =>
  ({ subscriptionsMax }, respond) => {
    const all = changes()?.list() ?? []
    const subscriptions = all
      .sort((left, right) => right.delayMs - left.delayMs)
      .slice(0, Math.min(subscriptionsMax, listedSubscriptionsMax))
      .map(one => ({ ...one, start: one.start.subarray(0, boundBytesMax), end: one.end.subarray(0, boundBytesMax) }))
    respond(ok({ count: all.length, subscriptions }))
  }

export function feedLoad(changes: ChangeStream | undefined): StoreVitals['feeds'] {
  const feeds = changes?.list().filter(({ kind }) => kind === 'feed') ?? []
  if (feeds.length === 0) return undefined
  return { subscriptions: feeds.length, delayMs: feeds.reduce((most, { delayMs }) => Math.max(most, delayMs), 0) }
}
