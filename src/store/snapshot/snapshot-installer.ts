import { assert } from '../../common/assert.js'
import type { LogIndex } from '../../common/ids.js'
import type { IngestHistory } from '../../meta/files/ingest-history.js'
import { regionsOverlap, votes, type Region } from '../../common/cluster/region.js'
import { Cf, LogStateKind } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { Message } from '../../raft/types.js'
import { deleteRecords, rowFamilies, visibleState, writeRecords } from '../replica/apply/applier.js'
import { storeLimits } from '../config.js'
import type { MergeFacts } from '../replica/apply/merge-records.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { backlogLimits } from '../context/compaction-backlog.js'
import type { ArrivedSnapshot, SnapshotReceiver } from './snapshot-receiver.js'
import {
  applyKey,
  decodeSnapshotData,
  encodeApplyState,
  encodeLogRecord,
  type ApplyState,
} from '../replica/apply/state-records.js'

type Shared = Pick<
  StoreShared,
  'applier' | 'backlog' | 'engine' | 'env' | 'flushes' | 'guarded' | 'later' | 'learnSafePoint' | 'log' | 'pins'
>

/** The installer's calls into the store; see Turn, Lifecycle, ClearedRanges and IngestApply. */
export interface InstallEvents {
  isDropping(range: Region): boolean
  afterIngests(run: () => void): void
  finish(peer: Peer, responses: readonly Message[]): void
  onInstalled(peer: Peer): void
}

interface Install extends ApplyState {
  readonly peer: Peer
  readonly work: Message
  readonly rows: ArrivedSnapshot
  readonly merge: MergeFacts
  readonly ingests: IngestHistory
}

/**
 * Replaces a region's data with a Raft snapshot, so that the store can recover from a crash at any step:
 *
 *   1 log: Applying{index, region}, durable          4 engine: write region and apply state, flush
 *   2 engine: delete old rows and state, flush       5 log: reset to index, HardState, Created, durable
 *   3 engine: ingest the rows                        6 acknowledge
 *
 * An ingest may become durable before earlier unflushed writes. The flush in step 2 leaves none in this range, so no crash exposes the new
 * rows to the old state or its replay. A new replica skips step 2 if its range is empty and would be after a crash too.
 *
 * Recovery (recovery.ts) finds the old state until step 2 ends. Until step 4 ends it finds no state, wipes the range
 * (`settleWiped`) and waits for another snapshot. After that it finds the new state and resets the log again. Raft's log writes
 * wait during the install, but its other messages are sent, so the leader knows that this peer is alive.
 *
 * Peers of regions that were merged into this one are listed in step 1, lose their rows and state in 2, and get tombstones in
 * 5. Their logs are deleted last.
 */
export class SnapshotInstaller {
  readonly #shared: Shared
  readonly #receiver: SnapshotReceiver
  readonly #events: InstallEvents
  #isWiping = false
  #ingesting = 0
  /** Ranges whose rows are about to be deleted, even if the region table no longer lists them. */
  readonly #clearing = new Set<Region>()

  constructor(shared: Shared, receiver: SnapshotReceiver, events: InstallEvents) {
    this.#shared = shared
    this.#receiver = receiver
    this.#events = events
  }

  /** Whether rows written to this range now could be deleted by a pending cleanup. */
  isBusyIn(range: Region): boolean {
    return (
      this.#isWiping || [...this.#clearing].some(one => regionsOverlap(one, range)) || this.#events.isDropping(range)
    )
  }

  begin(peer: Peer, work: Message): void {
    const { snapshot } = work
    const data = snapshot && decodeSnapshotData(snapshot.data)
    const rows = data && this.#receiver.take(data.snapshotId)
    assert(
      snapshot !== undefined && data !== undefined && rows !== undefined,
      'raft accepts only snapshots that have arrived',
    )
    const { index, term } = snapshot.meta
    // Raft accepts only a snapshot beyond its commit index. An older one would undo writes that clients have seen.
    assert(
      peer.state === undefined || index > peer.state.appliedIndex,
      () => `region ${peer.regionId}: the snapshot at ${index} is not newer than the applied state`,
    )
    peer.beginInstall()
    this.#shared.applier.flush()
    // Persist the sender's safe point before the rows, so that this store also rejects reads of the versions that they lack.
    this.#shared.learnSafePoint(data.safePoint)
    for (const region of this.#ownOf(peer)) this.#clearing.add(region)
    const install = { peer, work, index, term, rows, merge: data.merge, ingests: data.ingests }
    const batch = this.#shared.log.batch()
    const { peerId, absorbed } = peer
    const record = { state: 'applying', peerId, index, term, region: rows.region, absorbed } as const
    batch.state(peer.regionId, LogStateKind.Region, encodeLogRecord(record))
    this.#shared.log.append(batch, true, () => {
      this.#shared.guarded(() => {
        this.#shared.env.failpoint('store.snapshot-marked')
        this.#events.afterIngests(() => this.#vacate(install))
      })
    })
  }

  /**
   * Finishes the cleanup of snapshots that a crash interrupted and recovery wiped. Until the wipe is flushed, their peers stay
   * busy and no other snapshot is accepted. After another crash, only their `applying` records would identify the rows, and
   * everything in those ranges would be deleted again.
   */
  settleWiped(peers: readonly Peer[]): void {
    if (peers.length === 0) return
    const { engine, log } = this.#shared
    this.#isWiping = true
    const batch = log.batch()
    for (const peer of peers) {
      peer.beginInstall()
      const record = { state: 'invited', peerId: peer.peerId, confVer: peer.confVerKnown } as const
      batch.state(peer.regionId, LogStateKind.Region, encodeLogRecord(record))
    }
    const settled = (): void => {
      this.#isWiping = false
      for (const peer of peers) {
        peer.endInstall()
        this.#events.finish(peer, [])
      }
    }
    engine.flush(() => {
      this.#shared.guarded(() => {
        log.append(batch, true, () => {
          this.#shared.guarded(settled)
        })
      })
    })
  }

  /** Clears the range unless it is empty. Even a range without a replica may hold rows, left by one whose metadata was damaged. */
  #vacate(install: Install, [cf, ...others]: readonly Cf[] = rowFamilies): void {
    const { engine, flushes } = this.#shared
    if (this.#ownOf(install.peer).length > 0 || flushes.isClearingUnflushed) return this.#clear(install)
    if (cf === undefined) return this.#awaitCompaction(install)
    const { startKey: start, endKey: end } = install.rows.region
    const pending = engine.scanLater(
      { cf, start, end, rowsMax: 1, bytesMax: 1, valueTailBytes: 0, isOnce: true },
      found => {
        this.#shared.guarded(() => {
          if (found.ok && found.value.rows.length === 0 && !found.value.more) this.#vacate(install, others)
          else this.#clear(install)
        })
      },
    )
    if (pending === undefined) this.#clear(install)
  }

  #clear(install: Install): void {
    const { peer, rows } = install
    const { applier, env, flushes, pins } = this.#shared
    const writer = new BatchWriter()
    for (const region of [...this.#ownOf(peer), rows.region]) {
      pins.end(
        { start: region.startKey, end: region.endKey },
        { kind: 'RegionNotInitialized', regionId: peer.regionId },
      )
      applier.deleteRows(writer, region)
      this.#clearing.delete(region)
    }
    deleteRecords(writer, peer.regionId)
    for (const { regionId } of peer.absorbed) deleteRecords(writer, regionId)
    applier.write(writer.finish(), () => {
      env.failpoint('store.snapshot-cleared')
      flushes.now(() => {
        this.#awaitCompaction(install)
      })
    })
  }

  #ownOf(peer: Peer): Region[] {
    return [peer, ...peer.absorbed].flatMap(({ region }) => region ?? [])
  }

  /** Delays a large snapshot's ingest while compaction is behind. Several may finish at once, and their files would stall all writes. */
  #awaitCompaction(install: Install, waitedMs = 0): void {
    const {
      peer: { peerId },
      rows: { bytes, region },
    } = install
    const { backlog, engine } = this.#shared
    const { bytesMin, voterMsMax, learnerMsMax } = backlogLimits.ingestWait
    const isVoter = region.peers.some(one => one.peerId === peerId && votes(one))
    if (bytes < bytesMin || waitedMs >= (isVoter ? voterMsMax : learnerMsMax)) return this.#ingest(install)
    backlog.update(engine.stats())
    if (!backlog.isBehind && this.#ingesting === 0) return this.#ingest(install)
    this.#shared.later(storeLimits.ingestRetryMs, () => {
      this.#awaitCompaction(install, waitedMs + storeLimits.ingestRetryMs)
    })
  }

  /** Raft has accepted the snapshot, so this cannot be undone: a full disk is retried, and any other failure stops the store. */
  #ingest(install: Install): void {
    const { env, flushes } = this.#shared
    env.failpoint('store.snapshot-vacant')
    this.#ingesting++
    install.rows.staged.ingest(error => {
      this.#ingesting--
      this.#shared.guarded(() => {
        if (error?.code === 'noSpace')
          return this.#shared.later(storeLimits.ingestRetryMs, () => {
            this.#ingest(install)
          })
        if (error !== undefined) throw error
        install.rows.claim.set(0, 0)
        env.failpoint('store.snapshot-ingested')
        this.#writeState(install)
        env.failpoint('store.snapshot-written')
        flushes.now(() => {
          this.#settle(install)
        })
      })
    })
  }

  #writeState({ peer, index, term, rows, merge, ingests }: Install): void {
    const writer = new BatchWriter()
    writeRecords(writer, rows.region, merge, ingests)
    writer.put(Cf.Raft, applyKey(peer.regionId), encodeApplyState({ index, term }))
    this.#shared.applier.write(writer.finish(), () => {})
  }

  #settle({ peer, work, index, term, rows, merge, ingests }: Install): void {
    const { log, env } = this.#shared
    env.failpoint('store.snapshot-flushed')
    const batch = log.batch()
    batch.reset(peer.regionId, index, term)
    if (work.entries.length > 0) batch.entries(peer.regionId, work.entries)
    const { hardState } = peer
    batch.hardState(peer.regionId, { ...hardState, commit: Math.max(work.commit, index) as LogIndex })
    batch.state(peer.regionId, LogStateKind.Region, encodeLogRecord({ state: 'created', peerId: peer.peerId }))
    for (const { regionId, peerId, into } of peer.absorbed) {
      batch.state(regionId, LogStateKind.Region, encodeLogRecord({ state: 'tombstone', peerId, into }))
    }
    log.append(batch, true, () => {
      this.#shared.guarded(() => {
        peer.onInstalled(visibleState(rows.region, index, term, merge, ingests))
        this.#events.onInstalled(peer)
        this.#events.finish(peer, work.responses)
      })
    })
  }
}
