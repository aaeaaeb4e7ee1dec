import { assert } from '../../common/assert.js'
import { compareBytes } from '../../common/bytes.js'
import { isUnreadable, StorageError } from '../../common/errors.js'
import { logIndex, term } from '../../common/ids.js'
import type { LogIndex, RegionId, Term } from '../../common/ids.js'
import type { PeerRef, Region } from '../../common/region.js'
import { BatchOp, Cf } from '../../engine/api.js'
import type { Engine } from '../../engine/api.js'
import { BatchWriter, readBatch } from '../../engine/batch-writer.js'
import { EntryType } from '../../raft/types.js'
import type { Entry, Message } from '../../raft/types.js'
import { decodeConfChange } from '../../raft/confchange/conf-change.js'
import type { ConfChangeV2 } from '../../raft/raw-node.js'
import { ApplyOp } from '../api.js'
import type { ApplyEvaluator, DiskTimes } from '../api.js'
import { decodeMembersContext, decodeSplit, EntryFlag, entryHeaderBytes, EntryKind, readEntryHeader } from './entry.js'
import type { SplitPart } from './entry.js'
import { initialLog, storeLimits } from '../config.js'
import { changedRegion } from '../membership/members.js'
import { encodeMergeFacts, inheritedFacts, isMergeKind, noMerges } from '../merge/merge-records.js'
import type { MergeFacts } from '../merge/merge-records.js'
import { isAttempt, reshaped, takes } from '../merge/merge-rules.js'
import { Overlay } from './overlay.js'
import { applyKey, encodeApplyState, encodeRegion, mergeKey, regionKey } from './state-records.js'

/**
 * What a region's log prefix has made of it. The applier alone changes it, apart from raft snapshots. Two indexes: what was
 * *applied* is on its way to the engine, in order; what is *visible* is in it. README.md says who goes by which.
 */
export interface ReplicaState {
  region: Region
  merge: MergeFacts
  appliedIndex: LogIndex
  appliedTerm: Term
  visibleIndex: LogIndex
  visibleTerm: Term
}

/** A state whose data the engine has up to there. */
export const visibleState = (region: Region, index: LogIndex, term: Term, merge = noMerges): ReplicaState =>
  ({ region, merge, appliedIndex: index, appliedTerm: term, visibleIndex: index, visibleTerm: term })

/** Entries that raft handed out together. */
export interface ApplyWork {
  readonly entries: readonly Entry[]
  readonly responses: readonly Message[]
  readonly bytes: number
  /** The next one. */
  at: number
}

/** What became of one entry, for the proposer and for the store. */
export type Applied =
  /** `results`: one list for each request, in order; undefined when no request has any. */
  | { readonly kind: 'data'; readonly results: readonly (readonly Uint8Array[])[] | undefined }
  /** The region had been split since: nothing was changed. */
  | { readonly kind: 'stale' }
  /** All regions, left to right, of which the last has the old id. */
  | { readonly kind: 'split'; readonly regions: readonly Region[] }
  /** A merge has frozen the region, let it go, or brought it another one, which is `taken`. */
  | { readonly kind: 'frozen' | 'thawed' }
  | { readonly kind: 'grown'; readonly taken: RegionId }
  /** `change` undefined: voided. `peers`: whom its changes are about, in their order. */
  | { readonly kind: 'conf'; readonly change: ConfChangeV2 | undefined; readonly peers: readonly PeerRef[] }
  | { readonly kind: 'empty' }
  /** The engine has all earlier entries of the region, and no later one. */
  | { readonly kind: 'check'; readonly region: Region }
  /** It depends on rows that cannot be read here: nothing was changed, and nothing behind it can be applied. */
  | { readonly kind: 'unreadable'; readonly error: StorageError }

/**
 * What a split makes of a new region on this store: usually a fresh one. After a crash the store may know that its peer
 * was removed since; then the rows it would have had go at once.
 */
export type ChildFate = 'create' | 'gone'

/** Where the rows of a region are, ascending. */
export const rowFamilies = [Cf.Default, Cf.Lock, Cf.Write] as const

/** A batch on its way: what becomes true, and what is owed, when the engine has it. */
interface Handed {
  /** For whoever times it. */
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
  readonly fateOf: (child: Region) => ChildFate
  readonly diskTimes?: DiskTimes | undefined
  /** Called before the rows of a range are deleted, while their size can still be measured. */
  readonly onClearing?: (range: Pick<Region, 'startKey' | 'endKey'>) => void
  /** Around what the engine calls. */
  readonly guarded: (run: () => void) => void
}

/**
 * The replicated state machine over one engine. Batches of many regions gather in one writer; `flush` hands them to the
 * engine together with the apply states of the regions they speak of, so that data and applied index never part.
 *
 *   apply ─► gathered ─► flush ─┬─ small, the engine is idle: written inside the call ──────────┬─► visible: takeVisible
 *                               └─ else: handed to the engine's thread, in order … it says done ─┘
 */
export class Applier {
  readonly #ports: ApplierPorts
  readonly #writer = new BatchWriter()
  readonly #touched = new Set<ReplicaState>()
  /** Owed when what is gathered is visible. */
  #runs: (() => void)[] = []
  readonly #handed: Handed[] = []
  #handedBytes = 0
  #visible: (() => void)[] = []
  #counted = 0
  #rangesCleared = 0
  #isReplaying = true
  /** Something has become visible: `takeVisible` wants to be called. */
  onVisible: () => void = () => {}

  constructor(ports: ApplierPorts) { this.#ports = ports }

  get isDirty(): boolean { return this.#touched.size > 0 }
  /** Nothing is gathered and nothing is on its way. */
  get isDrained(): boolean { return this.#touched.size === 0 && this.#handed.length === 0 }
  /** Bytes that the engine was given and has not said it has. */
  get handedBytes(): number { return this.#handedBytes }
  /** Entries applied since the start. */
  get entriesApplied(): number { return this.#counted }

  /** The end of recovery, which wants every batch in the engine before it goes on: nobody waits for its loop. */
  endReplay(): void {
    this.flush()
    this.#isReplaying = false
  }

  /**
   * @param source  of a merge that takes effect: the other region, as it is here
   * @returns undefined when the entry reads the engine, which has not yet all of its region: ask again later
   */
  apply(state: ReplicaState, entry: Entry, source?: ReplicaState): Applied | undefined {
    assert(entry.index === state.appliedIndex + 1, () =>
      `region ${state.region.regionId}: entry ${entry.index} after ${state.appliedIndex}`)
    if (readsEngine(entry) && !this.#isSettled(state)) return undefined
    const outcome = this.#outcome(state, entry, source)
    if (outcome.kind === 'unreadable') return outcome
    state.appliedIndex = entry.index
    state.appliedTerm = entry.term
    this.#touched.add(state)
    this.#counted++
    if (this.#writer.bytes > storeLimits.applyBatchBytesAim) this.flush()
    return outcome
  }

  #isSettled(state: ReplicaState): boolean {
    if (state.visibleIndex !== state.appliedIndex && this.#touched.has(state)) this.flush()
    return state.visibleIndex === state.appliedIndex
  }

  /** The state of a region that a split has just made; the engine hears of it with what is gathered. */
  bear(region: Region, parent: MergeFacts): ReplicaState {
    const { index, term: inTerm } = initialApplied
    const merge = inheritedFacts(parent)
    const state = { region, merge, appliedIndex: index, appliedTerm: inTerm, visibleIndex: logIndex(0), visibleTerm: term(0) }
    this.#touched.add(state)
    return state
  }

  /** Runs when everything applied so far is visible; see takeVisible. */
  whenVisible(run: () => void): void { this.#runs.push(run) }

  /** @returns what is to run now, in order: its data is in the engine */
  takeVisible(): readonly (() => void)[] {
    const visible = this.#visible
    if (visible.length > 0) this.#visible = []
    return visible
  }

  /** At the end: everything that is owed, whether the engine has said so or not. */
  takeOwed(): readonly (() => void)[] {
    return [...this.#visible.splice(0), ...this.#handed.splice(0).flatMap(handed => handed.runs)]
  }

  /** Hands out everything applied so far. Often the engine has it when this returns. */
  flush(): void {
    if (this.#touched.size === 0) return this.#settleRuns()
    for (const state of this.#touched) {
      const applied = encodeApplyState({ index: state.appliedIndex, term: state.appliedTerm })
      this.#writer.put(Cf.Raft, applyKey(state.region.regionId), applied)
    }
    const runs = this.#runs
    this.#runs = []
    this.#hand(this.#writer.view(), this.#touched, runs)
    this.#touched.clear()
    this.#writer.clear()
  }

  /** All rows of a range that a replica gives up. The caller writes the batch before it returns. */
  deleteRows(writer: BatchWriter, range: Pick<Region, 'startKey' | 'endKey'>): void {
    this.#rangesCleared++
    this.#ports.onClearing?.(range)
    for (const cf of rowFamilies) writer.deleteRange(cf, range.startKey, range.endKey)
  }

  /** Counts `deleteRows`. */
  get rangesCleared(): number { return this.#rangesCleared }

  /** A batch that is nobody's entry, behind everything applied so far. */
  write(batch: Uint8Array, whenVisible: () => void): void {
    this.flush()
    this.#hand(batch, [], [whenVisible])
  }

  /** Owed for entries that wrote nothing, or for none. */
  #settleRuns(): void {
    if (this.#runs.length === 0) return
    const last = this.#handed[this.#handed.length - 1]
    if (last === undefined) this.#show(this.#runs)
    else last.runs.push(...this.#runs)
    this.#runs = []
  }

  // hot path: bench put
  #hand(batch: Uint8Array, states: Iterable<ReplicaState>, runs: (() => void)[]): void {
    const { engine, guarded, diskTimes } = this.#ports
    const written = diskTimes?.onEngineWrite()
    if (this.#isReplaying) engine.write(batch)
    // What is under way may be in the engine and not have been told yet: nothing is told before it.
    else if (this.#handed.length > 0 || !engine.tryWrite(batch)) {
      const marks: Mark[] = []
      for (const state of states) marks.push({ state, index: state.appliedIndex, term: state.appliedTerm })
      const handed: Handed = { bytes: batch.length, marks, runs, written }
      this.#handed.push(handed)
      this.#handedBytes += handed.bytes
      engine.submit(batch, () => { guarded(() => { this.#done(handed) }) })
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
    this.onVisible()
  }

  #outcome(state: ReplicaState, entry: Entry, source: ReplicaState | undefined): Applied {
    if (entry.type !== EntryType.Normal) return this.#confChange(state, entry)
    if (entry.data.length === 0) return { kind: 'empty' }
    const header = readEntryHeader(entry.data)
    if (isMergeKind(header.kind)) return this.#merge(state, entry, source)
    if (header.epoch.version !== state.region.epoch.version) return { kind: 'stale' }
    if (state.merge.merging !== undefined) return { kind: 'stale' }
    if (header.kind === EntryKind.Check) return { kind: 'check', region: state.region }
    if (header.kind === EntryKind.Split) return this.#split(state, decodeSplit(entry.data))
    if (header.kind !== EntryKind.Data) throw new StorageError('corruption', `raft entry of kind ${header.kind}`)
    const records = entry.data.subarray(entryHeaderBytes)
    if (header.flags & EntryFlag.Conditional) return this.#conditional(records, header.wallMs)
    this.#writer.append(records, 0)
    return { kind: 'data', results: undefined }
  }

  #conditional(records: Uint8Array, wallMs: number): Applied {
    const { bytes, count } = this.#writer
    try {
      return { kind: 'data', results: this.#evaluateAll(records, wallMs) }
    } catch (error) {
      if (!isUnreadable(error)) throw error
      this.#writer.cut(bytes, count)
      return { kind: 'unreadable', error }
    }
  }

  /** Reads see earlier entries through the engine, and earlier operations of this one through an overlay: it stays atomic. */
  #evaluateAll(records: Uint8Array, wallMs: number): readonly (readonly Uint8Array[])[] {
    const overlay = new Overlay()
    const results: Uint8Array[][] = []
    for (const { op, cf, key, value } of readBatch(records)) {
      if (op === ApplyOp.Section) results.push([])
      else if (op <= BatchOp.DeleteRange) this.#plain(op, cf, key, value, overlay)
      else results[results.length - 1]!.push(this.#evaluate(op, key, value, wallMs, overlay))
    }
    return results
  }

  #plain(op: number, cf: Cf, key: Uint8Array, value: Uint8Array, overlay: Overlay): void {
    this.#writer.add(op, cf, key, value)
    if (cf !== Cf.Default) return
    if (op === BatchOp.DeleteRange) overlay.deleteRange(key, value)
    else overlay.set(key, op === BatchOp.Put ? value : undefined)
  }

  readonly #read = (key: Uint8Array): Uint8Array | undefined => this.#ports.engine.get(Cf.Default, key)

  #evaluate(op: number, key: Uint8Array, operand: Uint8Array, wallMs: number, overlay: Overlay): Uint8Array {
    const { evaluator } = this.#ports
    const current = evaluator.isBlind(op) ? undefined : overlay.get(key, this.#read)
    const { effect, bytes, result } = evaluator.evaluate(op, key, operand, current, wallMs)
    if (effect === 'put') {
      this.#writer.put(Cf.Default, key, bytes)
      overlay.set(key, bytes)
    } else if (effect === 'delete') {
      this.#writer.del(Cf.Default, key)
      overlay.set(key, undefined)
    }
    return result
  }

  #split(state: ReplicaState, parts: readonly SplitPart[]): Applied {
    const old = state.region
    const epoch = { confVer: old.epoch.confVer, version: old.epoch.version + parts.length }
    const regions: Region[] = []
    let startKey = old.startKey
    for (const { ids, endKey } of parts) {
      const isInside = compareBytes(endKey, startKey) > 0
        && (old.endKey.length === 0 || compareBytes(endKey, old.endKey) < 0)
      if (!isInside || ids.peerIds.length !== old.peers.length) return { kind: 'stale' }
      const peers = old.peers.map((peer, at) => ({ ...peer, peerId: ids.peerIds[at]! }))
      regions.push({ regionId: ids.regionId, startKey, endKey, epoch, peers })
      startKey = endKey
    }
    for (const child of regions) {
      if (this.#ports.fateOf(child) === 'create') writeNewRegion(this.#writer, child, inheritedFacts(state.merge))
      else this.deleteRows(this.#writer, child)
    }
    state.region = { ...old, startKey, epoch }
    this.#writeRegion(state.region)
    regions.push(state.region)
    return { kind: 'split', regions }
  }

  /** Takes the other region's records away in the batch that makes this one larger. Its rows stay where they are. */
  #merge(state: ReplicaState, entry: Entry, source: ReplicaState | undefined): Applied {
    const header = readEntryHeader(entry.data)
    if (takes(state, entry) && !isAttempt(source, entry)) {
      return { kind: 'unreadable', error: new StorageError('corruption', 'the source region of a merge is missing or in the wrong state') }
    }
    const next = reshaped(state, entry, header, source)
    if (next === undefined) return { kind: 'stale' }
    state.region = next.region
    state.merge = next.merge
    this.#writeRegion(next.region)
    this.#writer.put(Cf.Raft, mergeKey(next.region.regionId), encodeMergeFacts(next.merge))
    if (next.kind !== 'grown') return { kind: next.kind }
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

/** Only the engine, with all earlier entries of the region in it, can say what it does. */
function readsEngine({ type, data }: Entry): boolean {
  if (type !== EntryType.Normal || data.length < 2) return false
  return data[0] === EntryKind.Data ? (data[1]! & EntryFlag.Conditional) !== 0 : data[0] === EntryKind.Check
}

/** A fresh region's records: those of a child go into the batch of the split that made it. */
export function writeNewRegion(writer: BatchWriter, region: Region, merge = noMerges): void {
  writeRecords(writer, region, merge)
  writer.put(Cf.Raft, applyKey(region.regionId), encodeApplyState(initialApplied))
}

/** What a region is; how far it has come is another record. */
export function writeRecords(writer: BatchWriter, region: Region, merge: MergeFacts): void {
  writer.put(Cf.Raft, regionKey(region.regionId), encodeRegion(region))
  if (merge !== noMerges) writer.put(Cf.Raft, mergeKey(region.regionId), encodeMergeFacts(merge))
}

export const initialApplied = { index: logIndex(initialLog.index), term: term(initialLog.term) }

/** A region's own records. */
export function deleteRecords(writer: BatchWriter, id: RegionId): void {
  writer.del(Cf.Raft, regionKey(id))
  writer.del(Cf.Raft, applyKey(id))
  writer.del(Cf.Raft, mergeKey(id))
}
