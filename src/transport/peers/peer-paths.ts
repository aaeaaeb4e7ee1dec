import type { StoreId } from '../../common/ids.js'
import type { PeerLink } from '../../wire/messages.js'
import { PeerPath } from './peer-path.js'

/** A store heartbeat describes the paths to at most this many stores. */
const reportedMax = 256

/** The paths from this node to the other nodes of its role. */
export class PeerPaths {
  readonly #paths = new Map<StoreId, PeerPath>()

  to(id: StoreId): PeerPath {
    let path = this.#paths.get(id)
    if (path === undefined) this.#paths.set(id, path = new PeerPath())
    return path
  }

  /** For a store heartbeat: the paths that carried the most bytes. */
  report(): PeerLink[] {
    return Array.from(this.#paths, ([storeId, { rttMs, sentBytes, receivedBytes, savedBytes, connections }]) =>
      ({ storeId, rttMs, sentBytes, receivedBytes, savedBytes, isConnected: connections > 0 }))
      .sort((left, right) => right.sentBytes - left.sentBytes).slice(0, reportedMax)
  }
}
