import { assert } from '../../common/assert.js'
import { logIndex, term, type LogIndex, type PeerId, type RegionId, type Term } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { LogStateKind, type LogBatch, type RaftLog } from '../../engine/api.js'
import type { Entry, HardState, NodeId, RaftSnapshot, RaftStorage } from '../../raft/types.js'
import { initialApplied } from './apply/applier.js'
import { encodeLogRecord } from './apply/state-records.js'
import { initialLog } from '../config.js'

type InitialState = ReturnType<RaftStorage['initialState']>

/** The RaftStorage of one region: it reads the store's shared log, and creates snapshots on demand. */
export class PeerStorage implements RaftStorage {
  #start: InitialState | undefined

  constructor(
    readonly regionId: RegionId,
    readonly log: RaftLog,
    start: InitialState,
    readonly makeSnapshot: (requestIndex: LogIndex, to: NodeId) => RaftSnapshot | 'temporarilyUnavailable',
  ) {
    this.#start = start
  }

  initialState(): InitialState {
    const start = this.#start
    assert(start !== undefined, 'Raft reads its initial state once')
    this.#start = undefined
    return start
  }
  firstIndex(): LogIndex {
    return logIndex((this.log.region(this.regionId)?.truncatedIndex ?? 0) + 1)
  }
  lastIndex(): LogIndex {
    return logIndex(this.log.region(this.regionId)?.lastIndex ?? 0)
  }

  term(index: LogIndex): Term | 'compacted' | 'unavailable' {
    const found = this.log.term(this.regionId, index)
    if (found !== undefined) return found
    const known = this.log.region(this.regionId)
    if (known === undefined) return index === 0 ? (0 as Term) : 'unavailable'
    return index < known.truncatedIndex ? 'compacted' : 'unavailable'
  }

  entries(low: LogIndex, high: LogIndex, bytesMax: number): readonly Entry[] | 'compacted' | 'unavailable' {
    const known = this.log.region(this.regionId)
    assert(low < high, 'an empty range of entries')
    if (known === undefined || high > known.lastIndex + 1) return 'unavailable'
    if (low <= known.truncatedIndex) return 'compacted'
    return this.log.entries(this.regionId, low, high, bytesMax)
  }

  isUncached(index: LogIndex): boolean {
    return index < this.log.firstCached(this.regionId)
  }

  snapshot(requestIndex: LogIndex, to: NodeId): RaftSnapshot | 'temporarilyUnavailable' {
    return this.makeSnapshot(requestIndex, to)
  }
}

/**
 * Creates the log of a new region at `initialLog`, unless it has one. After a crash the split that created the region is
 * replayed, and the region's own log already holds what it has done since.
 */
export function initialHardState(log: RaftLog, batch: LogBatch, region: Region, self: PeerId): HardState {
  const { regionId } = region
  const known = log.region(regionId)
  batch.state(regionId, LogStateKind.Region, encodeLogRecord({ state: 'created', peerId: self }))
  if (known?.hardState !== undefined && known.lastIndex >= initialLog.index) return known.hardState
  const voted = known?.hardState
  const isLater = voted !== undefined && voted.term >= initialLog.term
  const hardState: HardState = {
    term: term(isLater ? voted.term : initialLog.term),
    vote: isLater ? voted.vote : (0 as PeerId),
    commit: logIndex(initialLog.index),
  }
  batch.reset(regionId, initialApplied.index, initialApplied.term)
  batch.hardState(regionId, hardState)
  return hardState
}

/**
 * Whether a split has created this region's peer here, and its log is still complete. A replay of that split must then recreate the
 * peer even if it has a tombstone, because its log may hold further splits. It is destroyed again after the replay.
 */
export function hasLogSinceSplit(log: RaftLog, id: RegionId): boolean {
  return log.region(id)?.truncatedIndex === initialApplied.index
}
