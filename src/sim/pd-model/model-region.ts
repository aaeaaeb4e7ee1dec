import { emptyBytes, fromUtf8 } from '../../common/encoding/bytes.js'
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
  /** Of its last heartbeat: the time, the term, the number of down replicas, and its part of the store's digest. */
  readonly reported: { atMs: number; term: number; down: number; mark: number }
}

export const keysEnd = 2 ** 30
export const bytesPerWrite = 1_024

/** A key that is padded to the length of a typical short engine key. */
export function keyOf(at: number): Uint8Array {
  if (at === 0 || at === keysEnd) return emptyBytes
  const key = new Uint8Array(27).fill(0x30)
  for (let [left, place] = [at, key.length - 1]; left > 0; left = Math.floor(left / 10)) key[place--]! += left % 10
  return key
}
export const numberOf = (key: Uint8Array): number => Number(fromUtf8(key))

export const shapeOf = ({ regionId, start, end, confVer, version, peers }: ModelRegion): Region => ({
  regionId,
  startKey: keyOf(start),
  endKey: keyOf(end),
  epoch: { confVer, version },
  peers,
})
