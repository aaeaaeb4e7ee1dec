import { emptyBytes, fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import type { RegionId } from '../../common/ids.js'
import type { PeerRef, Region } from '../../common/cluster/region.js'

/** A region without Raft or data. Keys are integers. */
export interface ModelRegion {
  readonly regionId: RegionId
  start: number
  /** The region's end key. `keysEnd` means unbounded. */
  end: number
  confVer: number
  version: number
  term: number
  peers: readonly PeerRef[]
  /** Undefined if no majority of the voters is alive. */
  leader: PeerRef | undefined
  /** Learners that are still receiving their Raft snapshot. */
  pending: readonly PeerRef[]
  bytes: number
  /** Reads per second. */
  reads: number
  writes: number
}

export const keysEnd = 2 ** 30
export const bytesPerWrite = 1_024

/** A key that is padded to the length of a typical short engine key. */
export const keyOf = (at: number): Uint8Array =>
  at === 0 || at === keysEnd ? emptyBytes : utf8(String(at).padStart(27, '0'))
export const numberOf = (key: Uint8Array): number => Number(fromUtf8(key))

export const shapeOf = ({ regionId, start, end, confVer, version, peers }: ModelRegion): Region => ({
  regionId,
  startKey: keyOf(start),
  endKey: keyOf(end),
  epoch: { confVer, version },
  peers,
})
