import { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import { goldenRatio } from '../../common/golden-ratio.js'
import { peerId, regionId, type PeerId, type RegionId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { backoffMs } from '../../common/flow/backoffs.js'
import { LogStateKind } from '../../engine/api.js'
import type { CheckOutcome, InconsistentReplica } from '../../wire/maintenance-messages.js'
import type { DueCheck } from '../api.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'

type Shared = Pick<StoreShared, 'config' | 'deps' | 'env' | 'log' | 'peers'>

const storeRecord = regionId(0)
const recordVersion = 1
/** How long after an ingest its region is checked, unless that is more than a tenth of the period. */
const delayMsMax = 300_000
/** The longest pause between attempts at a check that stays incomplete. */
const retryMsMax = 86_400_000
/** How often in a period the store searches its replicas for those whose turn has come. */
const scansPerPeriod = 1_000
/** The most replicas that one heartbeat names. */
const reportedMax = 64

interface Pending {
  /** The check must be at a later entry. */
  index: number
  sinceMs: number
  attempts: number
}

interface Difference {
  /** By peer id, because a rebuilt replica may be on the same store. */
  peerIds: readonly PeerId[]
  /** The sum of the epoch's two numbers when the region was last seen, which grows with any change. */
  epochSum: number
}

const epochSumOf = ({ epoch }: Region): number => epoch.confVer + epoch.version

/** A region's turn in each period, as a fraction of it. The golden ratio spreads consecutive ids evenly. */
const phaseOf = (id: RegionId): number => (id * goldenRatio) % 1

/**
 * Remembers which regions need a consistency check, and which have replicas that differ. Every replica keeps this, in
 * one record of its store's Raft log, so it survives leader changes and restarts. A region stays pending until a
 * complete check is reported.
 */
export class CheckSchedule {
  readonly #shared: Shared
  readonly #pending = new Map<RegionId, Pending>()
  readonly #differences = new Map<RegionId, Difference>()
  /** The wall time up to which the regions' turns have been noted. */
  #scannedWallMs: number
  #isChanged = false
  #nextSaveMs = -Infinity

  constructor(shared: Shared) {
    this.#shared = shared
    this.#scannedWallMs = Math.floor(shared.env.clock.wallMs())
    const record = shared.log.state(storeRecord, LogStateKind.Checks)
    if (record !== undefined && record[0] === recordVersion) this.#load(record)
  }

  get hasPending(): boolean {
    return this.#pending.size > 0
  }

  get #delayMs(): number {
    return Math.min(delayMsMax, this.#shared.config.consistencyCheckMs / 10)
  }

  /** Schedules a check of the replica's present rows. */
  add(peer: Peer | undefined): void {
    if (peer?.state === undefined || this.#shared.config.consistencyCheckMs === 0) return
    const known = this.#pending.get(peer.regionId)
    const sinceMs = known?.attempts === 0 ? known.sinceMs : this.#shared.env.clock.monotonicMs()
    this.#pending.set(peer.regionId, { index: peer.state.appliedIndex, sinceMs, attempts: 0 })
    this.#isChanged = true
  }

  /** Call it when a split or a merge has given rows of `from` to region `to`. */
  inherit(from: RegionId, to: RegionId): void {
    if (this.#pending.has(from) || this.#differences.has(from)) this.add(this.#shared.peers.get(to))
  }

  /** Records the outcome of an automatic or manual check. */
  conclude(id: RegionId, index: number, { isComplete, differingStoreIds }: CheckOutcome): void {
    const region = this.#shared.peers.get(id)?.region
    if (region === undefined) return
    const pending = this.#pending.get(id)
    this.#isChanged ||= pending !== undefined || differingStoreIds.length > 0 || this.#differences.has(id)
    const peerIds = region.peers.filter(({ storeId }) => differingStoreIds.includes(storeId)).map(one => one.peerId)
    if (peerIds.length > 0) this.#differences.set(id, { peerIds, epochSum: epochSumOf(region) })
    else if (isComplete) this.#differences.delete(id)
    if (pending === undefined) return
    if (isComplete && index > pending.index) this.#pending.delete(id)
    pending.sinceMs = this.#shared.env.clock.monotonicMs()
    if (!isComplete) pending.attempts++
  }

  /**
   * Takes the check that has been due for longest. A follower waits longer than a leader, so it requests a check only
   * if its leader does not know of the need, as after a Raft snapshot.
   */
  takeDue(): DueCheck | undefined {
    const { env, peers, config, deps } = this.#shared
    if (config.consistencyCheckMs === 0) return undefined
    const nowMs = env.clock.monotonicMs()
    let best: (DueCheck & { readonly pending: Pending; readonly dueMs: number }) | undefined
    for (const [id, pending] of this.#pending) {
      const peer = peers.get(id)
      const leader = peer?.isLeader === true ? deps.storeId : peer?.leaderRef?.storeId
      if (peer?.region === undefined || leader === undefined) continue
      const waitMs = backoffMs(this.#delayMs, Math.min(retryMsMax, config.consistencyCheckMs), pending.attempts)
      const dueMs = pending.sinceMs + (peer.isLeader ? waitMs : 3 * waitMs)
      if (dueMs <= (best?.dueMs ?? nowMs)) best = { region: peer.region, leader, pending, dueMs }
    }
    if (best !== undefined) best.pending.sinceMs = nowMs
    return best
  }

  /** Call it about once a second. */
  poll(nowMs: number): void {
    this.#noteTurns()
    const { peers } = this.#shared
    for (const id of this.#pending.keys()) {
      if ((peers.get(id)?.region?.peers.length ?? 0) > 1) continue
      this.#pending.delete(id)
      this.#isChanged = true
    }
    for (const [id, difference] of this.#differences) this.#follow(id, difference)
    if (this.#isChanged && nowMs >= this.#nextSaveMs) this.#save(nowMs)
  }

  /**
   * Adds the regions whose turn has come. It depends only on the id and the wall clock, so all replicas agree on it.
   */
  #noteTurns(): void {
    const { env, peers, config } = this.#shared
    const periodMs = config.consistencyCheckMs
    const wallMs = Math.floor(env.clock.wallMs())
    const sinceMs = this.#scannedWallMs
    // All stores search at the same wall times. A replica that marked a region long after the others would have it
    // checked twice.
    const stepMs = Math.max(1, periodMs / scansPerPeriod)
    if (Math.floor(wallMs / stepMs) === Math.floor(sinceMs / stepMs)) return
    this.#scannedWallMs = wallMs
    if (periodMs === 0) return
    for (const peer of peers.values()) {
      const turnsAt = (atMs: number): number =>
        Math.floor(Math.floor(atMs / stepMs) / scansPerPeriod - phaseOf(peer.regionId))
      if (turnsAt(wallMs) > turnsAt(sinceMs) && !this.#pending.has(peer.regionId)) this.add(peer)
    }
  }

  /**
   * After a change of the region's members or range, forgets the replicas that were removed, and checks the region
   * again.
   */
  #follow(id: RegionId, difference: Difference): void {
    const peer = this.#shared.peers.get(id)
    const region = peer?.region
    if (region !== undefined && epochSumOf(region) === difference.epochSum) return
    this.#isChanged = true
    this.add(peer)
    difference.peerIds = difference.peerIds.filter(known => region?.peers.some(one => one.peerId === known))
    if (region === undefined || difference.peerIds.length === 0) this.#differences.delete(id)
    else difference.epochSum = epochSumOf(region)
  }

  get inconsistentReplicas(): readonly InconsistentReplica[] {
    return [...this.#differences]
      .flatMap(([id, { peerIds }]) =>
        (this.#shared.peers.get(id)?.region?.peers ?? [])
          .filter(one => peerIds.includes(one.peerId))
          .map(({ storeId }) => ({ regionId: id, storeId })),
      )
      .slice(0, reportedMax)
  }

  metrics(): Readonly<Record<string, number>> {
    return { store_checks_pending: this.#pending.size, store_regions_inconsistent: this.#differences.size }
  }

  #save(nowMs: number): void {
    const { log } = this.#shared
    const writer = new ByteWriter('wide').u8(recordVersion).uint(Math.max(0, this.#scannedWallMs))
    writer.uint(this.#pending.size)
    for (const [id, { index }] of this.#pending) writer.uint(id).uint(index)
    for (const [id, { epochSum, peerIds }] of this.#differences) {
      writer.uint(id).uint(epochSum).uint(peerIds.length)
      for (const peer of peerIds) writer.uint(peer)
    }
    const batch = log.batch()
    const record = writer.finish()
    batch.state(storeRecord, LogStateKind.Checks, record)
    log.append(batch, true, () => {})
    this.#isChanged = false
    // A long record is written less often, so that it takes at most 10 kB a second.
    this.#nextSaveMs = nowMs + record.length / 10
  }

  #load(record: Uint8Array): void {
    const reader = new ByteReader(record, 'schedule of consistency checks', 'wide')
    const sinceMs = this.#shared.env.clock.monotonicMs()
    reader.version(recordVersion)
    this.#scannedWallMs = reader.uint()
    for (let left = reader.uint(); left > 0; left--)
      this.#pending.set(regionId(reader.uint()), { index: reader.uint(), sinceMs, attempts: 0 })
    while (!reader.isAtEnd) {
      const id = regionId(reader.uint())
      const epochSum = reader.uint()
      const peerIds = Array.from({ length: reader.uint() }, () => peerId(reader.uint()))
      this.#differences.set(id, { epochSum, peerIds })
    }
  }
}
