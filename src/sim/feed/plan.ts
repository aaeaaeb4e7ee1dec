import type { ClusterPlan, ConsumerStyle, FeedPlan } from '../cluster/plan.js'
import type { SimRandom } from '../random.js'

/** Every seventh seed has consumers of the change feed, if it has transactions. */
const feedEach = 7
const styles: readonly ConsumerStyle[] = ['ticdc', 'ticdc', 'java', 'old']

export function withFeed(plan: ClusterPlan, random: SimRandom): ClusterPlan {
  if (random.seed % feedEach !== 0 || plan.transactions.clients === 0) return plan
  const feed: FeedPlan = {
    consumers: Array.from({ length: 2 + random.below(2) }, () => random.pick(styles)!),
    streamBytesMax: random.pick([600, 4 << 10, 512 << 10])!,
    stallChance: random.pick([0, 0.005, 0.05])!,
    settings: {
      resolvedIntervalMs: random.pick([100, 100, 1_000])!,
      memoryBytes: random.pick([1 << 10, 8 << 10, 64 << 20])!,
      scanConcurrency: random.pick([1, 6])!,
      scansMax: random.pick([2, 10_000, 10_000])!,
    },
  }
  return { ...plan, feed }
}

export const describeFeed = ({ feed }: ClusterPlan): string =>
  feed === undefined
    ? ''
    : `; feeds ${feed.consumers.join()} window=${feed.streamBytesMax}B stalls=${feed.stallChance} memory=${feed.settings.memoryBytes}B`
