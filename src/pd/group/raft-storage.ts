import { assert } from '../../common/assert.js'
import { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import { logIndex, peerId, regionId, term, type LogIndex, type PeerId, type Term } from '../../common/ids.js'
import { LogStateKind, type LogBatch, type RaftLog } from '../../engine/api.js'
import type { ConfState, Entry, HardState, NodeId, RaftSnapshot, RaftStorage } from '../../raft/types.js'

/** The id of PD's own group, the only one in its log. */
export const pdRegionId = regionId(1)

/** The state machine's contents after applying `index`. A Raft snapshot carries the same data. */
export interface StateRecord {
  readonly index: LogIndex
  readonly term: Term
  readonly confState: ConfState
  readonly data: Uint8Array
}

const recordVersion = 1

export function encodeStateRecord(record: StateRecord): Uint8Array {
  const { confState } = record
  const writer = new ByteWriter('varint')
    .u8(recordVersion)
    .uint(record.index)
    .uint(record.term)
    .u8(confState.autoLeave ? 1 : 0)
  for (const ids of [confState.voters, confState.learners, confState.votersOutgoing, confState.learnersNext]) {
    writer.uint(ids.length)
    for (const id of ids) writer.uint(id)
  }
  return writer.bytes(record.data).finish()
}

/**
 * @returns undefined if no state has been saved yet
 * @throws StorageError('corruption')
 */
export function loadStateRecord(log: RaftLog): StateRecord | undefined {
  const bytes = log.state(pdRegionId, LogStateKind.Region)
  if (bytes === undefined || bytes.length === 0) return undefined
  const reader = new ByteReader(bytes, 'PD state record', 'varint')
  reader.version(recordVersion)
  const index = logIndex(reader.uint())
  const recordTerm = term(reader.uint())
  const autoLeave = reader.u8() === 1
  const ids = (): PeerId[] => Array.from({ length: reader.uint() }, () => peerId(reader.uint()))
  const confState = { voters: ids(), learners: ids(), votersOutgoing: ids(), learnersNext: ids(), autoLeave }
  const data = reader.bytes()
  reader.end()
  return { index, term: recordTerm, confState, data }
}

const noHardState: HardState = { term: term(0), vote: peerId(0), commit: logIndex(0) }

/** RaftStorage on top of a RaftLog. Snapshots are taken from the state machine on demand. */
export class PdRaftStorage implements RaftStorage {
  readonly #log: RaftLog
  readonly #members: readonly NodeId[]
  readonly #takeSnapshot: () => StateRecord

  constructor(log: RaftLog, members: readonly NodeId[], takeSnapshot: () => StateRecord) {
    this.#log = log
    this.#members = members
    this.#takeSnapshot = takeSnapshot
  }

  /** Returns undefined if no state has been saved yet, in which case the log is complete. */
  loadRecord(): StateRecord | undefined {
    return loadStateRecord(this.#log)
  }

  initialState(): { hardState: HardState; confState: ConfState } {
    const record = this.loadRecord()
    const confState = record?.confState ?? {
      voters: this.#members,
      learners: [],
      votersOutgoing: [],
      learnersNext: [],
      autoLeave: false,
    }
    return { hardState: this.#log.region(pdRegionId)?.hardState ?? noHardState, confState }
  }

  get #truncated(): LogIndex {
    return this.#log.region(pdRegionId)?.truncatedIndex ?? logIndex(0)
  }

  firstIndex(): LogIndex {
    return logIndex(this.#truncated + 1)
  }
  lastIndex(): LogIndex {
    return this.#log.region(pdRegionId)?.lastIndex ?? logIndex(0)
  }

  term(index: LogIndex): Term | 'compacted' | 'unavailable' {
    if (index < this.#truncated) return 'compacted'
    if (index === 0) return term(0)
    if (index > this.lastIndex()) return 'unavailable'
    return this.#log.term(pdRegionId, index) ?? 'unavailable'
  }

  entries(low: LogIndex, high: LogIndex, bytesMax: number): readonly Entry[] | 'compacted' | 'unavailable' {
    if (low <= this.#truncated) return 'compacted'
    if (high > this.lastIndex() + 1) return 'unavailable'
    return this.#log.entries(pdRegionId, low, high, bytesMax)
  }

  snapshot(requestIndex: LogIndex): RaftSnapshot | 'temporarilyUnavailable' {
    const { index, term: at, confState, data } = this.#takeSnapshot()
    if (index < requestIndex || index === 0) return 'temporarilyUnavailable'
    return { meta: { index, term: at, confState }, data }
  }
}

/** Saves the state and compacts the log up to `keep` entries before it. One batch makes the two atomic. */
export function writeStateAndCut(batch: LogBatch, record: StateRecord, storage: PdRaftStorage, keep: number): void {
  batch.state(pdRegionId, LogStateKind.Region, encodeStateRecord(record))
  const cut = logIndex(Math.max(0, record.index - keep))
  if (cut < storage.firstIndex()) return
  const cutTerm = storage.term(cut)
  assert(typeof cutTerm === 'number', 'the cut is not in the log')
  batch.compact(pdRegionId, cut, cutTerm)
}
