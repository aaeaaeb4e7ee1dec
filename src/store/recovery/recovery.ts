import { assert } from '../../common/assert.js'
import { NewerFormatError } from '../../common/encoding/byte-codec.js'
import { concatBytes } from '../../common/encoding/bytes.js'
import { isUnreadable, StorageError } from '../../common/errors.js'
import { logIndex, plus, term, type LogIndex, type PeerId, type RegionId } from '../../common/ids.js'
import { decodeIngestHistory, type IngestHistory } from '../../meta/files/ingest-history.js'
import { peerOnStore, type Region } from '../../common/cluster/region.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { Cf, LogStateKind, type Engine, type LogBatch } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { Entry } from '../../raft/types.js'
import {
  deleteRecords,
  initialApplied,
  visibleState,
  writeNewRegion,
  type ReplicaState,
} from '../replica/apply/applier.js'
import { storeLimits } from '../config.js'
import { takesIngest } from '../replica/apply/ingest-entry.js'
import {
  decodeCommitMerge,
  decodeMergeFacts,
  type CommitMerge,
  type MergeFacts,
} from '../replica/apply/merge-records.js'
import { takes } from '../replica/apply/merge-rules.js'
import { freshHardState, type PeerStart } from '../replica/peer.js'
import { hasLogSinceSplit, initialHardState } from '../replica/peer-storage.js'
import type { StoreShared } from '../context/shared.js'
import {
  applyKey,
  decodeApplyState,
  decodeLogRecord,
  decodeRaftKey,
  decodeRegion,
  encodeLogRecord,
  ingestKey,
  ingestKeysEnd,
  ingestKeysStart,
  mergeKey,
  mergeKeysEnd,
  mergeKeysStart,
  raftKeysEnd,
  raftKeysStart,
  regionKey,
  type ApplyState,
  type DestroyedPeer,
  type LogRecord,
  type AbsorbedPeer,
} from '../replica/apply/state-records.js'

const knobs = {
  /** The records of regions' states that are read at a time. */
  stateRows: knob('store.recovery.state-rows', { usual: 4_096, least: 1 }),
  /** Bytes of entries that are read from the log at a time. */
  replayBytes: knob('store.recovery.replay-bytes', { usual: storeLimits.replayBytes, least: 1 }),
}

type Shared = Pick<StoreShared, 'applier' | 'deps' | 'engine' | 'env' | 'log'>

export interface Recovered {
  readonly peers: readonly PeerStart[]
  /** Destroyed peers whose rows, metadata or log still need to be deleted. */
  readonly destroyed: readonly DestroyedPeer[]
  /** Peers whose metadata in the engine is unreadable. */
  readonly lost: readonly Pick<DestroyedPeer, 'regionId' | 'peerId'>[]
  /** Those of `peers` whose half-written snapshot was wiped; see SnapshotInstaller.settleWiped. */
  readonly wiped: readonly RegionId[]
  readonly entriesReplayed: number
}

/** A record in a newer release's format is not damage: it aborts startup. Treating it as damage would delete its replica. */
const isDamage = (error: unknown): boolean => isUnreadable(error) && !(error instanceof NewerFormatError)

/**
 * Makes the state of a cluster's first region durable in the engine; call it before `writeFirstRegion`. The log describes that region
 * only until a tombstone or a snapshot replaces its record, and recovery needs the description to replay the region's splits.
 */
export function flushFirstRegion(engine: Engine, region: Region, done: () => void): void {
  writeInitialState(engine, region)
  engine.flush(done)
}

function writeInitialState(engine: Engine, region: Region): void {
  const writer = new BatchWriter()
  writeNewRegion(writer, region)
  engine.write(writer.finish())
}

/** Writes a new cluster's first region to the log and the engine. @throws Error if it has no peer on this store */
export function writeFirstRegion({ log, engine, deps }: Shared, region: Region): void {
  const self = peerOnStore(region, deps.storeId)
  if (self === undefined) throw new Error('the first region has no peer on this store')
  const batch = log.batch()
  initialHardState(log, batch, region, self.peerId)
  batch.state(region.regionId, LogStateKind.Region, encodeLogRecord({ state: 'initial', peerId: self.peerId, region }))
  log.append(batch, true, () => {})
  writeInitialState(engine, region)
}

/**
 * Reconciles a store's engine and Raft log at startup (docs/design/recovery.md). It first completes Raft snapshots whose rows
 * are all ingested. It then replays each region from its applied index to the commit index of its HardState; replayed splits
 * recreate their children, which are replayed in turn. Finally it deletes partly installed snapshots.
 */
export class Recovery {
  readonly #limits: KnobValues<typeof knobs>
  readonly #shared: Shared
  readonly #states = new Map<RegionId, ReplicaState>()
  readonly #records = new Map<RegionId, LogRecord>()
  /** The regions whose metadata, or that of the region that they were split from, is unreadable. */
  readonly #unreadable = new Set<RegionId>()
  #isDamaged = false
  #replayed = 0

  constructor(shared: Shared) {
    this.#limits = knobValues(knobs, shared.env.knobs)
    this.#shared = shared
  }

  run(): Recovered {
    this.#load()
    for (const [id, record] of this.#records) {
      if (this.#unreadable.has(id)) continue
      const state = this.#states.get(id)
      if (record.state === 'applying' && state !== undefined) this.#settleSnapshot(id, record, state)
      // The engine may have flushed the merge of the first region before the log synced its tombstone.
      else if (record.state === 'initial' && state === undefined) {
        const { successors, isPartial } = mergesOf(this.#states)
        if (!successors.has(id) && !isPartial) this.#refound(id, record.region)
      }
    }
    for (const state of this.#states.values()) this.#bearLog(state)
    this.#replayAll()
    this.#shared.applier.endReplay()
    const wiped = this.#wipe()
    return { ...this.#sort(), wiped, entriesReplayed: this.#replayed }
  }

  #load(): void {
    const { log } = this.#shared
    for (const { regionId } of log.regions()) {
      const record = decodeLogRecord(log.state(regionId, LogStateKind.Region))
      if (record !== undefined) this.#records.set(regionId, record)
    }
    try {
      this.#loadAll()
    } catch (error) {
      if (!isDamage(error)) throw error
      // One damaged block aborts the scan. Fall back to point reads, which find the regions in the other blocks.
      this.#isDamaged = true
      this.#states.clear()
      for (const id of this.#records.keys()) this.#loadOne(id)
    }
  }

  #loadAll(): void {
    const regions = new Map<RegionId, Region>()
    const applied = new Map<RegionId, ApplyState>()
    const merges = new Map<RegionId, MergeFacts>()
    const ingests = new Map<RegionId, IngestHistory>()
    this.#walk(raftKeysStart, raftKeysEnd, (key, value) => {
      const { regionId, isApply } = decodeRaftKey(key)
      if (isApply) applied.set(regionId, decodeApplyState(value))
      else regions.set(regionId, decodeRegion(value))
    })
    this.#walk(mergeKeysStart, mergeKeysEnd, (key, value) => {
      merges.set(decodeRaftKey(key).regionId, decodeMergeFacts(value))
    })
    this.#walk(ingestKeysStart, ingestKeysEnd, (key, value) => {
      ingests.set(decodeRaftKey(key).regionId, decodeIngestHistory(value))
    })
    for (const [id, region] of regions) this.#found(region, applied.get(id), merges.get(id), ingests.get(id))
  }

  #walk(from: Uint8Array, end: Uint8Array, visit: (key: Uint8Array, value: Uint8Array) => void): void {
    for (let start = from, more = true; more;) {
      const page = this.#shared.engine.scan({
        cf: Cf.Raft,
        start,
        end,
        rowsMax: this.#limits.stateRows,
        bytesMax: 1 << 20,
      })
      for (const { key, value } of page.rows) visit(key, value)
      const last = page.rows[page.rows.length - 1]
      if (last !== undefined) start = concatBytes(last.key, Uint8Array.of(0))
      more = page.more
    }
  }

  #loadOne(id: RegionId): void {
    const { engine } = this.#shared
    try {
      const region = engine.get(Cf.Raft, regionKey(id))
      const state = engine.get(Cf.Raft, applyKey(id))
      const merge = decodeMergeFacts(engine.get(Cf.Raft, mergeKey(id)))
      const ingests = decodeIngestHistory(engine.get(Cf.Raft, ingestKey(id)))
      if (region !== undefined) this.#found(decodeRegion(region), state && decodeApplyState(state), merge, ingests)
    } catch (error) {
      if (!isDamage(error)) throw error
      this.#unreadable.add(id)
    }
  }

  #found(
    region: Region,
    state: ApplyState | undefined,
    merge: MergeFacts | undefined,
    ingests: IngestHistory | undefined,
  ): void {
    if (state === undefined) throw new StorageError('corruption', `region ${region.regionId} has no apply state`)
    this.#states.set(region.regionId, visibleState(region, state.index, state.term, merge, ingests))
  }

  /**
   * Completes or cancels an interrupted snapshot. Before the ingest, `applying` was durable and the old state was durably
   * deleted. A state at the snapshot's index thus means that only the log needs resetting, and an older one that the install
   * had not begun. If there is no state, see `#wipe`.
   */
  #settleSnapshot(id: RegionId, record: Extract<LogRecord, { state: 'applying' }>, state: ReplicaState): void {
    const { log, env } = this.#shared
    const batch = log.batch()
    if (state.appliedIndex >= record.index) {
      for (const one of record.absorbed ?? []) this.#writeTombstone(one, id, batch)
      const hard = log.region(id)?.hardState ?? freshHardState
      batch.reset(id, state.appliedIndex, state.appliedTerm)
      const vote = hard.term >= state.appliedTerm ? hard.vote : (0 as PeerId)
      batch.hardState(id, { term: term(Math.max(hard.term, state.appliedTerm)), vote, commit: state.appliedIndex })
    }
    const settled: LogRecord = { state: 'created', peerId: record.peerId }
    batch.state(id, LogStateKind.Region, encodeLogRecord(settled))
    log.append(batch, true, () => {})
    this.#records.set(id, settled)
    env.log('info', 'recovery.snapshot', { region: id, index: record.index, found: state.appliedIndex })
  }

  #writeTombstone({ regionId, peerId }: AbsorbedPeer, into: RegionId, batch: LogBatch): void {
    const tombstone: LogRecord = { state: 'tombstone', peerId, into }
    batch.state(regionId, LogStateKind.Region, encodeLogRecord(tombstone))
    this.#records.set(regionId, tombstone)
  }

  /**
   * Deletes the rows of partly installed snapshots, unless a replayed split has recreated the region. `applying` stays until
   * the engine has flushed the deletion (SnapshotInstaller.settleWiped), because another crash could restore the rows.
   */
  #wipe(): readonly RegionId[] {
    const { applier, engine, log, env } = this.#shared
    const wiped: RegionId[] = []
    for (const [id, record] of this.#records) {
      if (record.state !== 'applying' || this.#unreadable.has(id)) continue
      const writer = new BatchWriter()
      const batch = log.batch()
      applier.deleteRows(writer, record.region)
      deleteRecords(writer, id)
      for (const one of record.absorbed ?? []) {
        const state = this.#states.get(one.regionId)
        if (state !== undefined) applier.deleteRows(writer, state.region)
        deleteRecords(writer, one.regionId)
        this.#states.delete(one.regionId)
        this.#writeTombstone(one, id, batch)
      }
      engine.write(writer.finish())
      const hard = log.region(id)?.hardState ?? freshHardState
      batch.remove(id)
      batch.hardState(id, { ...hard, commit: logIndex(0) })
      batch.state(id, LogStateKind.Region, encodeLogRecord(record))
      log.append(batch, true, () => {})
      wiped.push(id)
      env.log('info', 'recovery.snapshot', { region: id, index: record.index, found: undefined })
    }
    return wiped
  }

  /** Recreates the cluster's first region, which the engine had not flushed before the crash. */
  #refound(id: RegionId, region: Region): void {
    writeInitialState(this.#shared.engine, region)
    this.#states.set(id, visibleState(region, initialApplied.index, initialApplied.term))
  }

  /**
   * Creates a missing log for a split's child: the engine may have flushed the split before the child's first records were
   * synced. No message depended on them, so they can be written again.
   */
  #bearLog({ region, appliedIndex }: ReplicaState): void {
    const { log, deps } = this.#shared
    const self = peerOnStore(region, deps.storeId)
    const isDead = this.#records.get(region.regionId)?.state === 'tombstone'
    const hasLog = (log.region(region.regionId)?.lastIndex ?? 0) >= initialApplied.index
    if (self === undefined || isDead || hasLog || appliedIndex !== initialApplied.index) return
    this.#writeInitialState(region, self.peerId)
  }

  #writeInitialState(region: Region, peer: PeerId): void {
    const { log } = this.#shared
    const batch = log.batch()
    initialHardState(log, batch, region, peer)
    log.append(batch, true, () => {})
    this.#records.set(region.regionId, { state: 'created', peerId: peer })
  }

  /** Replays all regions. A merge whose source does not exist yet waits until the split that creates the source is replayed. */
  #replayAll(): void {
    const open = new Set(this.#states.values())
    for (let replayed = -1; open.size > 0 && replayed < this.#replayed;) {
      replayed = this.#replayed
      // The set grows during this loop, because splits add their children.
      for (const state of open) if (this.#replay(state, open)) open.delete(state)
    }
  }

  /**
   * Replays one region.
   * @param open  the regions left to replay; the children of splits are added
   * @returns false if the next entry is a merge whose source does not exist yet, or has an ingest to apply
   */
  #replay(state: ReplicaState, open: Set<ReplicaState>): boolean {
    const id = state.region.regionId
    const commit = Math.max(this.#shared.log.region(id)?.hardState?.commit ?? 0, state.appliedIndex) as LogIndex
    while (state.appliedIndex < commit) {
      for (const entry of this.#entriesOf(state, commit)) {
        // The target's replay has merged this region in the meantime.
        if (this.#states.get(id) !== state) return true
        const source = takes(state, entry) ? this.#catchUp(decodeCommitMerge(entry.data), open) : undefined
        if (source === 'wait') return false
        // Stop before an ingest, which the running peer applies. Only client writes can have been applied after it (IngestApply).
        if (takesIngest(state, entry)) return true
        if (!this.#apply(state, entry, open, source)) return true
      }
    }
    return true
  }

  #entriesOf({ region: { regionId }, appliedIndex }: ReplicaState, to: LogIndex): readonly Entry[] {
    const { log } = this.#shared
    const known = log.region(regionId)
    if (known === undefined || known.truncatedIndex > appliedIndex) {
      throw new StorageError(
        'corruption',
        `region ${regionId} is applied to ${appliedIndex}, its log begins at ${known?.truncatedIndex}`,
      )
    }
    return log.entries(regionId, plus(appliedIndex, 1), plus(to, 1), this.#limits.replayBytes)
  }

  /** @returns false if the entry needs rows that cannot be read */
  #apply(state: ReplicaState, entry: Entry, open: Set<ReplicaState>, source?: ReplicaState): boolean {
    const applied = this.#shared.applier.apply(state, entry, source)
    this.#replayed++
    assert(applied !== undefined, 'a replay waits for the engine by itself')
    // The running peer will reach the same entry and report the damage.
    if (applied.kind === 'unreadable') {
      this.#isDamaged = true
      return false
    }
    if (applied.kind === 'split') this.#createRegion(applied.regions.slice(0, -1), state.merge, applied.ingests, open)
    if (applied.kind === 'grown') this.#states.delete(applied.taken)
    return true
  }

  /**
   * Replays a merge source up to its PrepareMerge. Its log has every entry except perhaps that one, which CommitMerge includes
   * (merges.ts). The merge proves that they are committed, whatever the source's own HardState says.
   */
  #catchUp({ source: id, prepare }: CommitMerge, open: Set<ReplicaState>): ReplicaState | 'wait' {
    const source = this.#states.get(id)
    if (source === undefined) return 'wait'
    while (source.appliedIndex < prepare.index - 1) {
      const page = this.#entriesOf(source, logIndex(prepare.index - 1))
      for (const entry of page) {
        const other = takes(source, entry) ? this.#catchUp(decodeCommitMerge(entry.data), open) : undefined
        if (other === 'wait' || takesIngest(source, entry)) return 'wait'
        if (!this.#apply(source, entry, open, other)) return source
      }
      if (page.length === 0) return source
    }
    if (source.appliedIndex < prepare.index) this.#apply(source, prepare, open)
    return source
  }

  #createRegion(
    children: readonly Region[],
    parent: MergeFacts,
    ingests: IngestHistory,
    open: Set<ReplicaState>,
  ): void {
    const { deps, log } = this.#shared
    for (const region of children) {
      const self = peerOnStore(region, deps.storeId)
      if (self === undefined) continue
      const record = this.#records.get(region.regionId)
      const isDestroyed = record?.state === 'tombstone' && record.peerId >= self.peerId
      // Skip a peer that was destroyed before this split. Recreate a merged one: the target's replay absorbs it again, or it is
      // destroyed afterwards.
      const hasRun = record?.peerId === self.peerId && hasLogSinceSplit(log, region.regionId)
      if (isDestroyed && record.into === undefined && !hasRun) continue
      if (!isDestroyed) this.#writeInitialState(region, self.peerId)
      const state = this.#shared.applier.createRegion(region, parent, ingests)
      this.#states.set(region.regionId, state)
      open.add(state)
    }
  }

  #sort(): Pick<Recovered, 'peers' | 'destroyed' | 'lost'> {
    const { log, deps } = this.#shared
    const peers: PeerStart[] = []
    const destroyed: DestroyedPeer[] = []
    const lost: Pick<DestroyedPeer, 'regionId' | 'peerId'>[] = []
    const merges = mergesOf(this.#states)
    const ids = new Set([...this.#states.keys(), ...this.#records.keys()])
    for (const id of [...ids].sort((left, right) => left - right)) {
      const state = this.#states.get(id)
      const record = this.#records.get(id)
      const hard = log.region(id)?.hardState ?? freshHardState
      const known =
        record === undefined ? undefined : { peerId: record.peerId, storeId: deps.storeId, role: 'voter' as const }
      // Keep a removed peer that has no tombstone, because the others may still need its vote (Lifecycle.#onRemoved).
      const self =
        state && (peerOnStore(state.region, deps.storeId) ?? (record?.state === 'tombstone' ? undefined : known))
      const isDestroyed = record?.state === 'tombstone' && (self === undefined || self.peerId <= record.peerId)
      if (isDestroyed || (state !== undefined && self === undefined)) {
        const isThere = state !== undefined || log.region(id)?.hardState !== undefined
        const into = record?.state === 'tombstone' ? record.into : undefined
        if (isThere && record !== undefined)
          destroyed.push({ regionId: id, peerId: record.peerId, region: state?.region, into })
      } else if (state !== undefined && self !== undefined) {
        const hardState = { ...hard, commit: Math.max(hard.commit, state.appliedIndex) as LogIndex }
        peers.push({ regionId: id, self, state, hardState, guardVotes: true })
      } else if (record !== undefined && this.#hasEnded(id, record, merges)) {
        // The engine flushed the merge or the unsafe recovery before the log synced the tombstone.
        destroyed.push({ regionId: id, peerId: record.peerId, region: undefined, into: merges.successors.get(id) })
      } else if (record !== undefined) {
        const hasLog = this.#hasLog(id)
        // The region has a log but no state: its split follows an entry that cannot be applied, or its metadata is in a damaged block.
        if (this.#unreadable.has(id) || (hasLog && this.#isDamaged)) {
          lost.push({ regionId: id, peerId: record.peerId })
          continue
        }
        if (hasLog) throw new StorageError('corruption', `region ${id} has a log and no state`)
        peers.push({
          regionId: id,
          self: known!,
          state: undefined,
          invitedAt: invitedAt(record),
          hardState: hard,
          guardVotes: true,
        })
      }
    }
    return { peers, destroyed, lost }
  }

  /** Whether a peer without state has ended. The tombstone must be written now, because the history may leave this store later. */
  #hasEnded(id: RegionId, { state }: LogRecord, { successors, isPartial }: PastMerges): boolean {
    // A wiped peer starts even if its region was merged, because a tombstone must not replace `applying` until the wipe is flushed.
    if (state === 'applying') return false
    if (state === 'ending' || successors.has(id)) return true
    // In an intact engine, only a merge takes the state from a peer that has a log and no tombstone.
    return isPartial && !this.#isDamaged && this.#hasLog(id)
  }

  #hasLog(id: RegionId): boolean {
    return (this.#shared.log.region(id)?.lastIndex ?? 0) > 0
  }
}

interface PastMerges {
  /** The region that each merged region went into. */
  readonly successors: ReadonlyMap<RegionId, RegionId>
  /** Later merges may have pushed a region out of its merge target's history. */
  readonly isPartial: boolean
}

function mergesOf(states: ReadonlyMap<RegionId, ReplicaState>): PastMerges {
  const facts = [...states.values()].map(({ merge }) => merge)
  return {
    successors: new Map(facts.flatMap(({ taken }) => taken.map(({ regionId, by }) => [regionId, by] as const))),
    isPartial: facts.some(({ takenSince }) => takenSince > 0),
  }
}

function invitedAt(record: LogRecord): number {
  if (record.state === 'applying') return record.region.epoch.confVer
  return record.state === 'invited' ? record.confVer : 0
}
