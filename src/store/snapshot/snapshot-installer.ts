import { assert } from '../../common/assert.js'
import type { LogIndex } from '../../common/ids.js'
import { regionsOverlap } from '../../common/region.js'
import type { Region } from '../../common/region.js'
import { Cf, LogStateKind } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { Message, RaftSnapshot } from '../../raft/types.js'
import { deleteRecords, rowFamilies, visibleState, writeRecords } from '../apply/applier.js'
import { storeLimits } from '../config.js'
import type { MergeFacts } from '../merge/merge-records.js'
import type { Peer } from '../peer/peer.js'
import type { StoreShared } from '../shared.js'
import type { ArrivedSnapshot, SnapshotReceiver } from './snapshot-receiver.js'
import { applyKey, decodeSnapshotData, encodeApplyState, encodeLogRecord } from '../apply/state-records.js'

/** What the installer asks of the store; see Turn and Lifecycle. */
export interface InstallEvents {
  finish(peer: Peer, responses: readonly Message[]): void
  onInstalled(peer: Peer): void
}

interface Install {
  readonly peer: Peer
  readonly work: Message
  readonly snapshot: RaftSnapshot
  readonly rows: ArrivedSnapshot
  readonly merge: MergeFacts
}

/**
 * Puts a raft snapshot in the place of a region's data, so that a crash at any point leaves something to go on from:
 *
 *   1 log: Applying{index, region}, durable        4 engine: region and apply state, flush
 *   2 engine: old rows and old state away, flush   5 log: reset to index, HardState, Created, durable
 *   3 engine: ingest the rows                      6 acknowledge
 *
 * An ingest may be durable ahead of all unflushed writes. The flush in 2 leaves none that concerns the range, so no crash shows the
 * new rows to an old state or its replay. A new replica in a range that is empty, also after a crash, has no step 2.
 *
 * Found after a crash: before the end of 2, the old state; before that of 4, no state: the range is wiped (`settleWiped`)
 * and another comes; after 4, the new state, and the log is reset again (recovery.ts). What raft
 * asks to be written meanwhile waits; its other messages leave, so that the leader knows that this peer lives.
 *
 * Peers of regions that this one has taken go the same way: named in 1, their rows and state away in 2, tombstones in 5, then their logs.
 */
export class SnapshotInstaller {
  readonly #shared: StoreShared
  readonly #receiver: SnapshotReceiver
  readonly #events: InstallEvents
  #isWiping = false
  /** Ranges of which all rows go soon, though nobody has them in the table. */
  readonly #clearing = new Set<Region>()

  constructor(shared: StoreShared, receiver: SnapshotReceiver, events: InstallEvents) {
    this.#shared = shared
    this.#receiver = receiver
    this.#events = events
  }

  /** Would rows that come now go with others? */
  isBusyIn(range: Region): boolean { return this.#isWiping || [...this.#clearing].some(one => regionsOverlap(one, range)) }

  begin(peer: Peer, work: Message): void {
    const { snapshot } = work
    const data = snapshot && decodeSnapshotData(snapshot.data)
    const rows = data && this.#receiver.take(data.snapshotId)
    assert(snapshot !== undefined && data !== undefined && rows !== undefined, 'raft accepts only snapshots that have arrived')
    peer.isInstalling = true
    this.#shared.applier.flush()
    const { index, term } = snapshot.meta
    // Durable before the rows are: what is missing among them is refused here as it was there.
    this.#shared.learnSafePoint(data.safePoint)
    for (const region of this.#ownOf(peer)) this.#clearing.add(region)
    const install = (): void => { this.#makeRoom({ peer, work, snapshot, rows, merge: data.merge }) }
    const batch = this.#shared.log.batch()
    const { peerId, swallowed } = peer
    const record = { state: 'applying', peerId, index, term, region: rows.region, swallowed } as const
    batch.state(peer.regionId, LogStateKind.Region, encodeLogRecord(record))
    this.#shared.log.append(batch, true, () => {
      this.#shared.guarded(() => {
        this.#shared.env.failpoint('store.snapshot-marked')
        install()
      })
    })
  }

  /**
   * After a crash amid the rows: recovery took them away. Until that is flushed their peers are busy and no other snapshot comes:
   * after another crash their records are the one thing that knows of the rows, and all in those ranges goes again.
   */
  settleWiped(peers: readonly Peer[]): void {
    if (peers.length === 0) return
    const { engine, log } = this.#shared
    this.#isWiping = true
    const batch = log.batch()
    for (const peer of peers) {
      peer.isInstalling = true
      const record = { state: 'invited', peerId: peer.peerId, confVer: peer.confVerKnown } as const
      batch.state(peer.regionId, LogStateKind.Region, encodeLogRecord(record))
    }
    const settled = (): void => {
      this.#isWiping = false
      for (const peer of peers) {
        peer.isInstalling = false
        this.#events.finish(peer, [])
      }
    }
    engine.flush(() => { this.#shared.guarded(() => { log.append(batch, true, () => { this.#shared.guarded(settled) }) }) })
  }

  /** Rows may be where no replica is: one whose records were damaged has left them. */
  #makeRoom(install: Install, [cf, ...others]: readonly Cf[] = rowFamilies): void {
    const { engine, flushes } = this.#shared
    if (this.#ownOf(install.peer).length > 0 || flushes.isClearingUnflushed) return this.#clear(install)
    if (cf === undefined) return this.#ingest(install)
    const { startKey: start, endKey: end } = install.rows.region
    const pending = engine.scanLater({ cf, start, end, rowsMax: 1, bytesMax: 1, valueTailBytes: 0, isOnce: true }, found => {
      this.#shared.guarded(() => {
        if (found.ok && found.value.rows.length === 0 && !found.value.more) this.#makeRoom(install, others)
        else this.#clear(install)
      })
    })
    if (pending === undefined) this.#clear(install)
  }

  #clear(install: Install): void {
    const { peer, rows } = install
    const { applier, env, flushes, pins } = this.#shared
    const writer = new BatchWriter()
    for (const region of [...this.#ownOf(peer), rows.region]) {
      pins.end({ start: region.startKey, end: region.endKey }, { kind: 'RegionNotInitialized', regionId: peer.regionId })
      applier.deleteRows(writer, region)
      this.#clearing.delete(region)
    }
    deleteRecords(writer, peer.regionId)
    for (const { regionId } of peer.swallowed) deleteRecords(writer, regionId)
    applier.write(writer.finish(), () => {
      env.failpoint('store.snapshot-cleared')
      flushes.now(() => { this.#ingest(install) })
    })
  }

  #ownOf(peer: Peer): Region[] { return [peer, ...peer.swallowed].flatMap(({ region }) => region ?? []) }

  /** Raft has taken the snapshot, so there is no way back: a full disk is waited for, any other failure ends the store. */
  #ingest(install: Install): void {
    const { env, flushes } = this.#shared
    env.failpoint('store.snapshot-vacant')
    install.rows.staged.ingest(error => {
      this.#shared.guarded(() => {
        if (error?.code === 'noSpace') return this.#shared.later(storeLimits.ingestRetryMs, () => { this.#ingest(install) })
        if (error !== undefined) throw error
        env.failpoint('store.snapshot-ingested')
        this.#writeState(install)
        env.failpoint('store.snapshot-written')
        flushes.now(() => { this.#settle(install) })
      })
    })
  }

  #writeState({ peer, snapshot: { meta: { index, term } }, rows, merge }: Install): void {
    const writer = new BatchWriter()
    writeRecords(writer, rows.region, merge)
    writer.put(Cf.Raft, applyKey(peer.regionId), encodeApplyState({ index, term }))
    this.#shared.applier.write(writer.finish(), () => {})
  }

  #settle({ peer, work, snapshot, rows, merge }: Install): void {
    const { log, env } = this.#shared
    const { index, term } = snapshot.meta
    env.failpoint('store.snapshot-flushed')
    const batch = log.batch()
    batch.reset(peer.regionId, index, term)
    if (work.entries.length > 0) batch.entries(peer.regionId, work.entries)
    const { hardState } = peer
    batch.hardState(peer.regionId, { ...hardState, commit: Math.max(work.commit, index) as LogIndex })
    batch.state(peer.regionId, LogStateKind.Region, encodeLogRecord({ state: 'created', peerId: peer.peerId }))
    for (const { regionId, peerId, into } of peer.swallowed) {
      batch.state(regionId, LogStateKind.Region, encodeLogRecord({ state: 'tombstone', peerId, into }))
    }
    log.append(batch, true, () => {
      this.#shared.guarded(() => {
        peer.state = visibleState(rows.region, index, term, merge)
        peer.isInstalling = false
        this.#events.onInstalled(peer)
        this.#events.finish(peer, work.responses)
      })
    })
  }
}
