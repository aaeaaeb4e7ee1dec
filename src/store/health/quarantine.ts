import { isUnreadable, type ServerError, type StorageError } from '../../common/errors.js'
import type { RegionId } from '../../common/ids.js'
import { afterKey, overlaps } from '../../common/keys/key-range.js'
import { rangeOfRegion, votes, type Region } from '../../common/cluster/region.js'
import { Cf, type EngineDamage } from '../../engine/api.js'
import type { SuspectReplica } from '../api.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'

type Shared = Pick<StoreShared, 'engine' | 'env' | 'leaving' | 'peers' | 'pins' | 'table' | 'timetable'>

/** The shortest interval between two log lines about bad records. */
const badRecordLogMs = 1_000
/** How long Raft snapshots wait for the removal of a damaged file. After that, the missing replica matters more. */
const snapshotWaitMsMax = 30_000

export interface QuarantinePorts {
  /** Transfers leadership to an intact voter. With `orAny`, falls back to a damaged one. */
  readonly handOver: (peer: Peer, orAny: boolean) => boolean
  readonly onBadRecord: (suspect: SuspectReplica) => void
}

/**
 * Handles replicas that have rows in damaged blocks of the engine. Their Raft logs are intact, so they keep voting and
 * appending, and serve the rows that they can read. A damaged leader transfers its leadership, and a damaged follower reports
 * the damage in its heartbeat responses. The leader informs PD, which replaces the replica: on another store if there is one,
 * otherwise in place. The only copy of a region is kept, and a log message says so.
 */
export class Quarantine {
  readonly #shared: Shared
  readonly #ports: QuarantinePorts
  #files: readonly EngineDamage[] = []
  readonly #dropping = new Set<EngineDamage>()
  /** Files whose failed removal has been logged. */
  readonly #undropped = new WeakSet<EngineDamage>()
  /** When each file first delayed a Raft snapshot. */
  readonly #awaitedSinceMs = new WeakMap<EngineDamage, number>()
  readonly #damaged = new Set<Peer>()
  #failedReads = 0
  #badRecords = 0
  #badRecordLoggedAtMs = -Infinity

  constructor(shared: Shared, ports: QuarantinePorts) {
    this.#shared = shared
    this.#ports = ports
  }

  /** Whether the engine still has a damaged file. */
  get hasFiles(): boolean {
    return this.#files.length > 0
  }

  metrics(): Readonly<Record<string, number>> {
    this.#forgetHealed()
    const damaged = this.#damaged.size
    return {
      engine_damaged_files: this.#files.length,
      store_peers_damaged: damaged,
      store_reads_failed_total: this.#failedReads,
      store_bad_record_reads_total: this.#badRecords,
    }
  }

  /** Records a failed read. @returns the error for the client */
  readFailed(regionId: RegionId, error: StorageError): ServerError {
    this.#failedReads++
    if (error.code === 'badRecord') return this.#badRecord(regionId, error.message)
    if (error.code === 'closed') return { kind: 'ServerIsBusy', reason: 'the store is shutting down', backoffMs: 100 }
    this.#shared.env.log('error', 'store.read-failed', { region: regionId, code: error.code, reason: error.message })
    if (isUnreadable(error)) this.take(this.#shared.peers.get(regionId), error.message)
    return { kind: 'ServerIsBusy', reason: `rows of this replica cannot be read (${error.code})`, backoffMs: 500 }
  }

  /**
   * Fails a request that read a malformed record. A new replica would probably have the same record, so this one is replaced only if a
   * consistency check shows that it differs from the others (recovery/bad-records.ts).
   */
  #badRecord(regionId: RegionId, reason: string): ServerError {
    const { env, peers } = this.#shared
    const advice = 'overwrite or delete the key; other keys are not affected'
    this.#badRecords++
    const nowMs = env.clock.monotonicMs()
    if (nowMs - this.#badRecordLoggedAtMs >= badRecordLogMs) {
      this.#badRecordLoggedAtMs = nowMs
      env.log('error', 'store.bad-record', { region: regionId, reason, advice })
    }
    const peer = peers.get(regionId)
    if (peer?.region !== undefined && !peer.isDamaged) {
      this.#ports.onBadRecord({ region: peer.region, peerId: peer.peerId, leader: peer.leaderRef?.storeId, reason })
    }
    return { kind: 'OtherFailure', reason: `a stored record in region ${regionId} is invalid (${reason}): ${advice}` }
  }

  poll(): void {
    for (const damage of this.#shared.engine.damages()) this.#found(damage)
    this.#forgetHealed()
    for (const peer of this.#damaged) this.evictLeader(peer)
    this.#dropUnused()
  }

  /** Delays a Raft snapshot while a damaged file in its range is about to be dropped. The new replica would keep the file for good. */
  snapshotRefusal(region: Region): ServerError | undefined {
    this.#dropUnused()
    const nowMs = this.#shared.env.clock.monotonicMs()
    for (const file of this.#files) {
      if (!isDamagedBy(region, file) || !this.#isUnused(file) || this.#undropped.has(file)) continue
      if (!this.#awaitedSinceMs.has(file)) this.#awaitedSinceMs.set(file, nowMs)
      if (nowMs - this.#awaitedSinceMs.get(file)! >= snapshotWaitMsMax) continue
      return { kind: 'ServerIsBusy', reason: `the damaged file ${file.file} has to be removed first`, backoffMs: 500 }
    }
    return undefined
  }

  /** Whether rows that are written to this range now could be dropped with a damaged file. Ingested rows are safe. */
  isDropping(region: Region): boolean {
    return [...this.#dropping].some(file => isDamagedBy(region, file))
  }

  #dropUnused(): void {
    for (const file of this.#files) this.#drop(file)
  }

  #isUnused(file: EngineDamage): boolean {
    // The table also has the ranges of replicas that are being created, by unsafe recovery or a Raft snapshot.
    const isReserved = this.#shared.table.overlapping(file.smallest, afterKey(file.largest)).length > 0
    return file.cf !== Cf.Raft && !isReserved && this.#inside(file).length === 0
  }

  /** Forgets the replicas that were destroyed or repaired. */
  #forgetHealed(): void {
    for (const peer of this.#damaged) if (peer.isRemoved || !peer.isDamaged) this.#damaged.delete(peer)
  }

  #found(damage: EngineDamage): void {
    const { file, cf, reason } = damage
    this.#shared.env.log('error', 'store.file-damaged', { file, cf, reason })
    this.#files = [...this.#files, damage]
    if (cf !== Cf.Raft) for (const peer of this.#inside(damage)) this.take(peer, reason)
  }

  take(peer: Peer | undefined, reason: string): void {
    if (peer === undefined || peer.isRemoved || peer.isDamaged) return
    peer.markDamaged()
    this.#onDamaged(peer, reason)
  }

  /** Like `take`, for a replica that cannot apply its next entry. */
  takeStuck(peer: Peer, reason: string): void {
    const wasDamaged = peer.isDamaged
    peer.markStuck()
    if (!wasDamaged) this.#onDamaged(peer, reason)
  }

  #onDamaged(peer: Peer, reason: string): void {
    this.#damaged.add(peer)
    const copies = peer.region?.peers.filter(votes).length ?? 0
    const advice =
      copies > 1
        ? 'PD replaces it with a copy of an intact replica'
        : 'it is the only copy: readable rows are still served; copy them out with `karst kv scan`, or restore a backup'
    this.#shared.env.log('error', 'peer.damaged', { region: peer.regionId, peer: peer.peerId, reason, advice })
    this.evictLeader(peer)
    this.#shared.timetable.plan(peer)
  }

  /** Call it when a split or a merge has given rows of `from` to region `to`. The engine reports a damaged file only once. */
  inherit(from: Peer | undefined, to: RegionId): void {
    if (from?.isDamaged === true)
      this.take(this.#shared.peers.get(to), `it has rows of the damaged replica of region ${from.regionId}`)
  }

  /** Transfers leadership away from a damaged replica. */
  evictLeader(peer: Peer): void {
    if (peer.isLeader && !peer.isSoleVoter && peer.node.leadTransferee === 0) this.#ports.handOver(peer, peer.isStuck)
  }

  /** Drops a damaged file once no replica or reader needs its range, so that compactions can resume. */
  #drop(file: EngineDamage): void {
    const { engine, env, leaving, peers, pins } = this.#shared
    if (this.#dropping.has(file) || !this.#isUnused(file) || leaving.size > 0) return
    // Wait while a Raft snapshot is being installed, because its files are in the engine before its replica has the range.
    if ([...peers.values()].some(peer => peer.isInstalling)) return
    if (pins.isHeld({ start: file.smallest, end: afterKey(file.largest) })) return
    this.#dropping.add(file)
    engine.dropDamagedLater(file.cf, file.smallest, file.largest, error => {
      this.#dropping.delete(file)
      if (error === undefined) {
        this.#files = this.#files.filter(one => one !== file)
        env.log('info', 'store.file-dropped', { file: file.file })
      } else if (!this.#undropped.has(file)) {
        // The disk is full, or the engine can remove the file only at a restart. The alarm stays, and the next poll tries again.
        this.#undropped.add(file)
        env.log('warn', 'store.file-not-dropped', { file: file.file, reason: error.message })
      }
    })
  }

  #inside(file: EngineDamage): Peer[] {
    return [...this.#shared.peers.values()].filter(({ region }) => region !== undefined && isDamagedBy(region, file))
  }
}

const isDamagedBy = (region: Region, { smallest, largest }: EngineDamage): boolean =>
  overlaps(rangeOfRegion(region), { start: smallest, end: afterKey(largest) })
