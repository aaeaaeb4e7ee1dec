/** The store's side of `karst ctl feed`. */
import { ok } from '../../common/result.js'
import type { RpcHandler } from '../../transport/api.js'
import type { ChangeStream } from '../../txn/stream/api.js'
import { listedSubscriptionsMax } from '../../wire/feed-messages.js'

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
