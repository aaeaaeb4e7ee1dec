import { assert } from '../../../common/assert.js'
import { compareBytes } from '../../../common/encoding/bytes.js'
import { isUnreadable, StorageError } from '../../../common/errors.js'
import { logIndex, term, type LogIndex, type RegionId, type Term, type Ts } from '../../../common/ids.js'
import { isBeforeEnd } from '../../../common/keys/key-range.js'
import { tsMax } from '../../../common/keys/ts-codec.js'
import {
  encodeIngestHistory,
  historyWithin,
  ingestedRanges,
  isEmptyHistory,
  joinedHistory,
  noIngests,
  withNote,
  type IngestHistory,
} from '../../../meta/files/ingest-history.js'
import type { PeerRef, Region } from '../../../common/cluster/region.js'
import { knob, knobValues, type Knobs, type KnobValues } from '../../../common/knobs.js'
import { Cf, type Engine } from '../../../engine/api.js'
import { BatchWriter } from '../../../engine/batch-writer.js'
import { EntryType, type Entry, type Message } from '../../../raft/types.js'
import { decodeConfChange } from '../../../raft/confchange/conf-change.js'
import type { ConfChangeV2 } from '../../../raft/raw-node.js'
import type { ApplyEvaluator, DiskTimes } from '../../api.js'
import {
  decodeMembersContext,
  decodeSplit,
  EntryFlag,
  entryHeaderBytes,
  EntryKind,
  readEntryHeader,
  type SplitPart,
} from './entry.js'
import { initialLog } from '../../config.js'
import { takesIngest } from './ingest-entry.js'
import { changedRegion } from './members.js'
import {
  encodeMergeFacts,
  inheritedFacts,
  isMergeKind,
  mergeHistory,
  noMerges,
  type MergeFacts,
} from './merge-records.js'
import { isAttempt, reshaped, takes } from './merge-rules.js'
import { ConditionalEntry } from './conditional-entry.js'
import { applyKey, encodeApplyState, encodeRegion, ingestKey, mergeKey, regionKey } from './state-records.js'

const knobs = {
  /** The size at which the applier writes its engine batch and starts another. */
  batchBytesAim: knob('store.apply.batch-bytes', { usual: 1 << 20, least: 0 }),
  ingestedRangesMax: ingestedRanges,
  takenMax: mergeHistory,
}

/**
 * A replica's applied state. Only the applier and Raft snapshots change it. Entries up to the *applied* index have been sent to
 * the engine, in order; those up to the *visible* index are in it. docs/design/apply.md says which consumer uses which.
 */
export interface ReplicaState {
  region: Region
  merge: MergeFacts
  ingests: IngestHistory
  appliedIndex: LogIndex
  appliedTerm: Term
  visibleIndex: LogIndex
  visibleTerm: Term
}

/** Creates the state of a replica whose entries up to `index` are all in the engine. */
export const visibleState = (
  region: Region,
  index: LogIndex,
  term: Term,
  merge = noMerges,
  ingests = noIngests,
): ReplicaState => ({
  region,
  merge,
  ingests,
  appliedIndex: index,
  appliedTerm: term,
  visibleIndex: index,
  visibleTerm: term,
})

/** The committed entries of one Ready. */
export interface ApplyWork {
  readonly entries: readonly Entry[]
  readonly responses: readonly Message[]
  readonly bytes: number
  /** The position in `entries` of the next one to apply. */
  at: number
}

/** The outcome of applying one entry, for its proposer and for the store. */
export type Applied =
  /**
   * `results`: one list for each request, in order; undefined when no request has any.
   * `replayedTs`: the oldest timestamp of the versions that the entry replays from a log, if it has any.
   */
  | {
      readonly kind: 'data'
      readonly results: readonly (readonly Uint8Array[])[] | undefined
      readonly replayedTs?: Ts | undefined
    }
  /** The entry had no effect, because the region's epoch changed after it was proposed. */
  | { readonly kind: 'stale' }
  /** The regions after a split, in key order. The last keeps the parent's id. `ingests` is the history before the split. */
  | { readonly kind: 'split'; readonly regions: readonly Region[]; readonly ingests: IngestHistory }
  /** Merge steps. `frozen`: PrepareMerge. `thawed`: RollbackMerge. `grown`: CommitMerge, which absorbed the region `taken`. */
  | { readonly kind: 'frozen' | 'thawed' }
  | { readonly kind: 'grown'; readonly taken: RegionId }
  /** A membership change. `change` is undefined if it had no effect. `peers` are the subjects of its changes, in order. */
  | { readonly kind: 'conf'; readonly change: ConfChangeV2 | undefined; readonly peers: readonly PeerRef[] }
  | { readonly kind: 'empty' }
  /** The entry's files took effect. The caller has ingested them before it applied the entry. */
  | { readonly kind: 'ingest' }
  /** A consistency check: the engine has all earlier entries of the region, and no later one. */
  | { readonly kind: 'check'; readonly region: Region }
  /** The entry needs rows that this replica cannot read. It changed nothing, and no later entry can be applied. */
  | { readonly kind: 'unreadable'; readonly error: StorageError }

/**
 * What a split does with a new region on this store. Usually it is created. If its peer was destroyed or replaced before
 * the store got to the split, the split deletes its rows at once.
 */
export type ChildAction = 'create' | 'gone'

/** The column families that hold a region's rows, in ascending order. */
export const rowFamilies = [Cf.Default, Cf.Lock, Cf.Write] as const

/** A batch that was submitted to the engine, with the indexes to mark visible and the callbacks to run when it is written. */
interface Handed {
  /** Ends the latency measurement. */
  readonly written: (() => void) | undefined
  readonly bytes: number
  readonly marks: readonly Mark[]
  readonly runs: (() => void)[]
}

interface Mark {
  readonly state: ReplicaState
  readonly index: LogIndex
  readonly term: Term
}

export interface ApplierPorts {
  readonly engine: Engine
  readonly evaluator: ApplyEvaluator
  readonly childAction: (child: Region, isReplay: boolean) => ChildAction
  readonly diskTimes?: DiskTimes | undefined
  readonly knobs?: Knobs | undefined
  /** Called before the rows of a range are deleted, while their size can still be measured. */
  readonly onClearing?: (range: Pick<Region, 'startKey' | 'endKey'>) => void
  /** Called when `takeVisible` may have callbacks to return, or an entry that had to wait can be applied. */
  readonly onVisible: () => void
  /** Wraps engine callbacks, so that an exception stops the store. */
  readonly guarded: (run: () => void) => void
}

/**
 * The replicated state machine of a store. It collects the writes of many regions in one batch. `flush` adds their apply states
 * and sends the batch to the engine, so that data and applied index are always written atomically.
 *
 *   apply ─► batch ─► flush ─┬─ small, and the engine is idle: written synchronously ──┬─► visible: takeVisible
 *                            └─ otherwise: submitted to the engine's thread, in order ─┘
 */
export class Applier {
  readonly #limits: KnobValues<typeof knobs>
  readonly #ports: ApplierPorts
  readonly #writer = new BatchWriter()
  /** The records of a large entry. They begin the current batch, and the engine reads them in place. */
  #lead: Uint8Array | undefined
  #touched = new Set<ReplicaState>()
  /** Callbacks to run when the current batch is visible. */
  #runs: (() => void)[] = []
  readonly #handed: Handed[] = []
  readonly #waitingForRows = new WeakMap<ReplicaState, ConditionalEntry>()
  #handedBytes = 0
  #visible: (() => void)[] = []
  #counted = 0
  #rangesCleared = 0
  #isReplaying = true

  constructor(ports: ApplierPorts) {
    this.#limits = knobValues(knobs, ports.knobs)
    this.#ports = ports
  }

  get isDirty(): boolean {
    return this.#touched.size > 0
  }
  /** Whether every applied entry is visible. */
  get isDrained(): boolean {
    return this.#touched.size === 0 && this.#handed.length === 0
  }
  /** Bytes that were submitted to the engine and are not yet confirmed as written. */
  get handedBytes(): number {
    return this.#handedBytes
  }
  /** Identifies the oldest batch that the engine has not confirmed. */
  get oldestHanded(): object | undefined {
    return this.#handed[0]
  }
  /** The number of entries applied since startup. */
  get entriesApplied(): number {
    return this.#counted
  }

  /** Ends recovery. Until then every batch is written synchronously, which is acceptable because the store serves no requests yet. */
  endReplay(): void {
    this.flush()
    this.#isReplaying = false
  }

  /**
   * Applies the replica's next entry.
   * @param source  for a CommitMerge that takes effect: the local state of the source region
   * @returns undefined if the entry reads the engine, and waits for earlier entries of its region or for the disk. Retry later.
   */
  apply(state: ReplicaState, entry: Entry, source?: ReplicaState): Applied | undefined {
    assert(
      entry.index === state.appliedIndex + 1,
      () => `region ${state.region.regionId}: entry ${entry.index} after ${state.appliedIndex}`,
    )
    if (readsEngine(entry) && !this.#isSettled(state)) return undefined
    const outcome = this.#outcome(state, entry, source)
    if (outcome === undefined || outcome.kind === 'unreadable') return outcome
    state.appliedIndex = entry.index
    state.appliedTerm = entry.term
    this.#touched.add(state)
    this.#counted++
    if (this.#lead !== undefined || this.#writer.bytes > this.#limits.batchBytesAim) this.flush()
    return outcome
  }

  #isSettled(state: ReplicaState): boolean {
    if (state.visibleIndex !== state.appliedIndex && this.#touched.has(state)) this.flush()
    return state.visibleIndex === state.appliedIndex
  }

  /** Creates the state of a region that a split has just produced. It becomes visible with the current batch. */
  createRegion(region: Region, parent: MergeFacts, ingests: IngestHistory): ReplicaState {
    const { index, term: inTerm } = initialApplied
    const state = visibleState(region, index, inTerm, inheritedFacts(parent), historyWithin(ingests, region))
    state.visibleIndex = logIndex(0)
    state.visibleTerm = term(0)
    this.#touched.add(state)
    return state
  }

  /** Registers a callback for when everything applied so far is visible; see takeVisible. */
  whenVisible(run: () => void): void {
    this.#runs.push(run)
  }

  /** @returns the callbacks whose data is now in the engine, in order */
  takeVisible(): readonly (() => void)[] {
    const visible = this.#visible
    if (visible.length > 0) this.#visible = []
    return visible
  }

  /** For shutdown: returns the callbacks of all flushed batches, whether or not the engine has confirmed them. */
  takeOwed(): readonly (() => void)[] {
    return [...this.#visible.splice(0), ...this.#handed.splice(0).flatMap(handed => handed.runs)]
  }

  /** Sends everything applied so far to the engine. A small batch is often written before this returns. */
  flush(): void {
    if (this.#touched.size === 0) return this.#settleRuns()
    for (const state of this.#touched) {
      const applied = encodeApplyState({ index: state.appliedIndex, term: state.appliedTerm })
      this.#writer.put(Cf.Raft, applyKey(state.region.regionId), applied)
    }
    const runs = this.#runs
    this.#runs = []
    const lead = this.#lead
    this.#lead = undefined
    this.#hand(this.#writer.view(), this.#touched, runs, lead)
    // `clear` would allocate in V8's old generation, once the set is there.
    this.#touched = new Set()
    this.#writer.clear()
  }

  /** Adds the deletion of all rows in a range to `writer`. The caller must write that batch before it returns. */
  deleteRows(writer: BatchWriter, range: Pick<Region, 'startKey' | 'endKey'>): void {
    this.#rangesCleared++
    this.#ports.onClearing?.(range)
    for (const cf of rowFamilies) writer.deleteRange(cf, range.startKey, range.endKey)
  }

  /** The number of calls to `deleteRows`. */
  get rangesCleared(): number {
    return this.#rangesCleared
  }

  /** Writes a batch that belongs to no Raft entry, after everything applied so far. */
  write(batch: Uint8Array, whenVisible: () => void): void {
    this.flush()
    this.#hand(batch, [], [whenVisible])
  }

  /** Schedules callbacks that have no batch of their own, after the last batch in flight. */
  #settleRuns(): void {
    if (this.#runs.length === 0) return
    const last = this.#handed[this.#handed.length - 1]
    if (last === undefined) this.#show(this.#runs)
    else last.runs.push(...this.#runs)
    this.#runs = []
  }

  // Hot path: measure changes with bench put.
  #hand(batch: Uint8Array, states: Iterable<ReplicaState>, runs: (() => void)[], lead?: Uint8Array): void {
    const { engine, guarded, diskTimes } = this.#ports
    const written = diskTimes?.onEngineWrite()
    if (this.#isReplaying) engine.write(batch)
    // A submitted batch may be written but not yet confirmed. Later batches queue behind it, so that confirmations stay in order.
    else if (lead !== undefined || this.#handed.length > 0 || !engine.tryWrite(batch)) {
      const marks: Mark[] = []
      for (const state of states) marks.push({ state, index: state.appliedIndex, term: state.appliedTerm })
      const handed: Handed = { bytes: batch.length + (lead?.length ?? 0), marks, runs, written }
      this.#handed.push(handed)
      this.#handedBytes += handed.bytes
      engine.submit(
        batch,
        () => {
          guarded(() => {
            this.#done(handed)
          })
        },
        lead,
      )
      return
    }
    written?.()
    for (const state of states) {
      state.visibleIndex = state.appliedIndex
      state.visibleTerm = state.appliedTerm
    }
    this.#show(runs)
  }

  #done(handed: Handed): void {
    assert(this.#handed[0] === handed, 'the engine is done in the order of what it was given')
    this.#handed.shift()
    handed.written?.()
    this.#handedBytes -= handed.bytes
    this.#becomeVisible(handed)
  }

  #becomeVisible({ marks, runs }: Handed): void {
    for (const { state, index, term } of marks) {
      state.visibleIndex = index
      state.visibleTerm = term
    }
    this.#show(runs)
  }

  #show(runs: readonly (() => void)[]): void {
    if (this.#visible.length === 0 && runs.length > 0) this.#visible = runs as (() => void)[]
    else for (const run of runs) this.#visible.push(run)
    this.#ports.onVisible()
  }

  #outcome(state: ReplicaState, entry: Entry, source: ReplicaState | undefined): Applied | undefined {
    if (entry.type !== EntryType.Normal) return this.#confChange(state, entry)
    if (entry.data.length === 0) return { kind: 'empty' }
    const header = readEntryHeader(entry.data)
    if (isMergeKind(header.kind)) return this.#merge(state, entry, source)
    if (header.epoch.version !== state.region.epoch.version) return { kind: 'stale' }
    if (state.merge.merging !== undefined) return { kind: 'stale' }
    if (header.kind === EntryKind.Check) return { kind: 'check', region: state.region }
    if (header.kind === EntryKind.Split) return this.#split(state, decodeSplit(entry.data))
    if (header.kind === EntryKind.Ingest) return { kind: takesIngest(state, entry) ? 'ingest' : 'stale' }
    if (header.kind !== EntryKind.Data) throw new StorageError('corruption', `raft entry of kind ${header.kind}`)
    if (header.flags & EntryFlag.Conditional) return this.#conditional(state, entry, header.wallMs)
    const records = entry.data.subarray(entryHeaderBytes)
    if (records.length <= this.#limits.batchBytesAim || this.#isReplaying) this.#writer.append(records, 0)
    else {
      this.flush()
      this.#lead = records
    }
    return { kind: 'data', results: undefined }
  }

  /** @returns undefined while it waits for rows from the disk. The entry has had no effect then. */
  #conditional(state: ReplicaState, entry: Entry, wallMs: number): Applied | undefined {
    const waiting = this.#waitingForRows.get(state)
    const isResumed = waiting?.entry.index === entry.index && waiting.entry.term === entry.term
    const evaluation = isResumed ? waiting : new ConditionalEntry(this.#ports, entry, wallMs, this.#isReplaying)
    if (waiting !== undefined) this.#waitingForRows.delete(state)
    try {
      if (!evaluation.advance(this.#ports.onVisible)) return void this.#waitingForRows.set(state, evaluation)
    } catch (error) {
      if (!isUnreadable(error)) throw error
      return { kind: 'unreadable', error }
    }
    for (const { op, cf, key, value } of evaluation.writes) this.#writer.add(op, cf, key, value)
    let { ingests } = state
    let replayedTs: Ts | undefined
    for (const note of evaluation.notes) {
      ingests = withNote(ingests, note, this.#limits.ingestedRangesMax)
      if (note.kind === 'pause' && note.oldestTs < (replayedTs ?? tsMax)) replayedTs = note.oldestTs
    }
    this.#setIngests(state, ingests)
    return { kind: 'data', results: evaluation.results, replayedTs }
  }

  #setIngests(state: ReplicaState, ingests: IngestHistory): void {
    if (ingests === state.ingests) return
    state.ingests = ingests
    const key = ingestKey(state.region.regionId)
    if (isEmptyHistory(ingests)) this.#writer.del(Cf.Raft, key)
    else this.#writer.put(Cf.Raft, key, encodeIngestHistory(ingests))
  }

  #split(state: ReplicaState, parts: readonly SplitPart[]): Applied {
    const old = state.region
    const epoch = { confVer: old.epoch.confVer, version: old.epoch.version + parts.length }
    const regions: Region[] = []
    let startKey = old.startKey
    for (const { ids, endKey } of parts) {
      const isInside = compareBytes(endKey, startKey) > 0 && isBeforeEnd(endKey, old.endKey)
      if (!isInside || ids.peerIds.length !== old.peers.length) return { kind: 'stale' }
      const peers = old.peers.map((peer, at) => ({ ...peer, peerId: ids.peerIds[at]! }))
      regions.push({ regionId: ids.regionId, startKey, endKey, epoch, peers })
      startKey = endKey
    }
    const { ingests } = state
    for (const child of regions) {
      if (this.#ports.childAction(child, this.#isReplaying) === 'create')
        writeNewRegion(this.#writer, child, inheritedFacts(state.merge), historyWithin(ingests, child))
      else this.deleteRows(this.#writer, child)
    }
    state.region = { ...old, startKey, epoch }
    this.#writeRegion(state.region)
    this.#setIngests(state, historyWithin(ingests, state.region))
    regions.push(state.region)
    return { kind: 'split', regions, ingests }
  }

  /** Applies a merge entry. A commit extends this region and deletes the source's metadata in one batch. No rows move. */
  #merge(state: ReplicaState, entry: Entry, source: ReplicaState | undefined): Applied {
    const header = readEntryHeader(entry.data)
    if (takes(state, entry) && !isAttempt(source, entry)) {
      return {
        kind: 'unreadable',
        error: new StorageError('corruption', 'the source region of a merge is missing or in the wrong state'),
      }
    }
    const next = reshaped(state, entry, header, source, this.#limits.takenMax)
    if (next === undefined) return { kind: 'stale' }
    state.region = next.region
    state.merge = next.merge
    this.#writeRegion(next.region)
    this.#writer.put(Cf.Raft, mergeKey(next.region.regionId), encodeMergeFacts(next.merge))
    if (next.kind !== 'grown') return { kind: next.kind }
    this.#setIngests(state, joinedHistory(state.ingests, source!.ingests, this.#limits.ingestedRangesMax))
    const taken = source!.region.regionId
    this.#touched.delete(source!)
    deleteRecords(this.#writer, taken)
    return { kind: 'grown', taken }
  }

  #confChange(state: ReplicaState, { type, data }: Entry): Applied {
    const change = decodeConfChange(type, data)
    if (change === undefined || change.context.length === 0) return { kind: 'empty' }
    const { peers, confVer } = decodeMembersContext(type, change.context)
    const isCurrent = confVer === state.region.epoch.confVer && state.merge.merging === undefined
    const region = isCurrent ? changedRegion(state.region, change, peers) : undefined
    if (region === undefined) return { kind: 'conf', change: undefined, peers }
    state.region = region
    this.#writeRegion(region)
    return { kind: 'conf', change, peers }
  }

  #writeRegion(region: Region): void {
    this.#writer.put(Cf.Raft, regionKey(region.regionId), encodeRegion(region))
  }
}

/** Whether applying the entry reads the engine, which must then have all earlier entries of the region. */
function readsEngine({ type, data }: Entry): boolean {
  if (type !== EntryType.Normal || data.length < 2) return false
  return data[0] === EntryKind.Data ? (data[1]! & EntryFlag.Conditional) !== 0 : data[0] === EntryKind.Check
}

/** Writes the metadata of a new region. For a split's child, this goes into the split's own batch. */
export function writeNewRegion(writer: BatchWriter, region: Region, merge = noMerges, ingests = noIngests): void {
  writeRecords(writer, region, merge, ingests)
  writer.put(Cf.Raft, applyKey(region.regionId), encodeApplyState(initialApplied))
}

/** Writes a region's descriptor and its merge and ingest histories. Its apply state is a separate record. */
export function writeRecords(writer: BatchWriter, region: Region, merge: MergeFacts, ingests: IngestHistory): void {
  writer.put(Cf.Raft, regionKey(region.regionId), encodeRegion(region))
  if (merge !== noMerges) writer.put(Cf.Raft, mergeKey(region.regionId), encodeMergeFacts(merge))
  if (!isEmptyHistory(ingests)) writer.put(Cf.Raft, ingestKey(region.regionId), encodeIngestHistory(ingests))
}

export const initialApplied = { index: logIndex(initialLog.index), term: term(initialLog.term) }

/** Deletes a region's metadata, but not its rows. */
export function deleteRecords(writer: BatchWriter, id: RegionId): void {
  writer.del(Cf.Raft, regionKey(id))
  writer.del(Cf.Raft, applyKey(id))
  writer.del(Cf.Raft, mergeKey(id))
  writer.del(Cf.Raft, ingestKey(id))
}
