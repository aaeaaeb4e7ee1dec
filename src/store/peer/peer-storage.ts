import { assert } from '../../common/assert.js'
import { logIndex } from '../../common/ids.js'
import type { LogIndex, RegionId, Term } from '../../common/ids.js'
import type { RaftLog } from '../../engine/api.js'
import type { Entry, NodeId, RaftSnapshot, RaftStorage } from '../../raft/types.js'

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

  snapshot(requestIndex: LogIndex, to: NodeId): RaftSnapshot | 'temporarilyUnavailable' {
    return this.makeSnapshot(requestIndex, to)
  }
}
