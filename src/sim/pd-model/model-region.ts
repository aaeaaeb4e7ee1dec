import { emptyBytes, fromUtf8, utf8 } from '../../common/bytes.js'
import type { RegionId } from '../../common/ids.js'
import type { PeerRef, Region } from '../../common/region.js'

/** A region without raft and rows. Keys are whole numbers. */
export interface ModelRegion {
  readonly regionId: RegionId
  start: number
  /** `keysEnd`: no bound. */
  end: number
  confVer: number
  version: number
  term: number
  peers: readonly PeerRef[]
  /** undefined: no majority of its voters lives. */
  leader: PeerRef | undefined
  /** Learners whose raft snapshot is on its way. */
  pending: readonly PeerRef[]
  bytes: number
  /** Per second. */
  reads: number
  writes: number
}

export const keysEnd = 2 ** 30
export const bytesPerWrite = 1_024

/** As long as the engine key of a short user key. */
export const keyOf = (at: number): Uint8Array => at === 0 || at === keysEnd ? emptyBytes : utf8(String(at).padStart(27, '0'))
export const numberOf = (key: Uint8Array): number => Number(fromUtf8(key))

export const shapeOf = ({ regionId, start, end, confVer, version, peers }: ModelRegion): Region =>
  ({ regionId, startKey: keyOf(start), endKey: keyOf(end), epoch: { confVer, version }, peers })
