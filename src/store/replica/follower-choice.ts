import type { PeerId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'

/** How a leader has divided its voting followers; see LazyFollowers. */
export interface FollowerChoice {
  readonly region: Region
  /** The store's demotion counter when the choice was made. A later demotion invalidates the choice. */
  readonly demotions: number
  /** The followers that get entries at once. With the leader they form a quorum. */
  readonly eager: readonly PeerId[]
  readonly lazy: readonly PeerId[]
  /** The proposals and bytes that are currently withheld from the lazy followers. */
  proposals: number
  bytes: number
  /** The last entry of the log when withheld entries were last sent. */
  releasedIndex: number
}
