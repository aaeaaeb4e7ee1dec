import { peerId, regionId, type RegionId, type StoreId } from '../../common/ids.js'
import { sameEpoch, type PeerRef } from '../../common/cluster/region.js'
import { markOf } from '../../meta/led-regions.js'
import { routineInTurn } from '../../store/heartbeat/region-heartbeats.js'
import type { Operator, RegionBeat } from '../../wire/messages.js'
import { OracleFailure } from '../failure.js'
import type { Scheduler } from '../scheduler.js'
import { numberOf, shapeOf, type ModelRegion } from './model-region.js'
import type { ModelStore } from './model-store.js'

const file = 'sim/pd-model/model-groups.ts'
const noPeers: readonly PeerRef[] = []
/** A leader reports a replica as down after this long. */
const peerDownMs = 10_000

/** Simulated time, or real time in a benchmark. */
type ModelTime = Pick<Scheduler, 'now'> & { after(delayMs: number, run: () => void): unknown }

export interface ModelMove {
  readonly atMs: number
  readonly regionId: RegionId
  readonly of: 'leader' | 'replica'
  readonly to: StoreId
}

/** The model's Raft groups. Unlike a real leader they execute every operator without safety checks, which exposes PD's mistakes. */
export class ModelGroups {
  readonly stores = new Map<StoreId, ModelStore>()
  readonly regions = new Map<RegionId, ModelRegion>()
  /** Every move that PD has requested. */
  readonly moves: ModelMove[] = []
  /** The smallest number of live voters after any membership change. */
  leastVoters = Infinity
  snapshotBytesPerSecond = 100 << 20
  /** Calls `done` when a new replica of the region has caught up. */
  sendSnapshot = (region: ModelRegion, done: () => void): void => {
    this.#time.after((1_000 * region.bytes) / this.snapshotBytesPerSecond, done)
  }
  /** Receives the operators that split a region by load. */
  onLoadSplit: (region: ModelRegion, shares: readonly number[]) => void = () => {}
  readonly #time: ModelTime
  readonly #takeId: () => number
  readonly #onSplit: (regions: readonly ModelRegion[], isAutomatic: boolean) => void

  constructor(
    time: ModelTime,
    takeId: () => number,
    onSplit: (regions: readonly ModelRegion[], isAutomatic: boolean) => void,
  ) {
    this.#time = time
    this.#takeId = takeId
    this.#onSplit = onSplit
  }

  storeOf({ storeId }: PeerRef): ModelStore {
    return this.stores.get(storeId)!
  }

  /** @param stores  the first one leads */
  create(start: number, end: number, stores: readonly StoreId[], bytes: number): ModelRegion {
    const peers = stores.map((storeId): PeerRef => ({ peerId: peerId(this.#takeId()), storeId, role: 'voter' }))
    const region: ModelRegion = {
      regionId: regionId(this.#takeId()),
      start,
      end,
      confVer: 1,
      version: 1,
      term: 1,
      peers,
      leader: peers[0],
      pending: noPeers,
      bytes,
      reads: 0,
      writes: 0,
      reported: { atMs: 0, term: 0, down: 0, mark: 0 },
    }
    this.regions.set(region.regionId, region)
    this.#count(region, 1)
    return region
  }

  /** All changes to a region go through here, to update the stores' totals and queue a report to PD. */
  change(region: ModelRegion, changes: Partial<ModelRegion>): void {
    this.#count(region, -1)
    Object.assign(region, changes)
    this.#count(region, 1)
  }

  #count(region: ModelRegion, by: 1 | -1): void {
    for (const peer of region.peers) {
      this.storeOf(peer).regions += by
      this.storeOf(peer).bytes += by * region.bytes
    }
    if (region.leader === undefined) return
    const { led, changed } = this.storeOf(region.leader)
    for (const set of [led, changed]) set[by > 0 ? 'add' : 'delete'](region)
  }

  lead(region: ModelRegion, leader: PeerRef | undefined): void {
    this.change(region, { leader, term: region.term + 1 })
  }

  /** Call it after a store fails or returns, or the membership changes. */
  elect(region: ModelRegion): void {
    const living = this.#livingVoters(region)
    const hasMajority = 2 * living.length > region.peers.filter(peer => peer.role === 'voter').length
    if (!hasMajority) this.lead(region, undefined)
    else if (!living.some(peer => peer.peerId === region.leader?.peerId))
      this.lead(region, living[region.regionId % living.length])
  }

  #livingVoters({ peers, pending }: ModelRegion): readonly PeerRef[] {
    return peers.filter(
      peer => peer.role === 'voter' && this.storeOf(peer).isAlive && !pending.some(one => one.peerId === peer.peerId),
    )
  }

  /** Halves the size and load. The right half keeps the id. @returns the left half */
  split(region: ModelRegion, at = Math.floor((region.start + region.end) / 2), isAutomatic = false): ModelRegion {
    const left = this.create(
      region.start,
      at,
      region.peers.map(peer => peer.storeId),
      0,
    )
    const half = {
      bytes: Math.round(region.bytes / 2),
      reads: region.reads / 2,
      writes: region.writes / 2,
      version: region.version + 1,
    }
    const peers = left.peers.map((peer, index) => ({ ...peer, role: region.peers[index]!.role }))
    this.change(left, { ...half, peers, leader: peers.find(peer => peer.storeId === region.leader?.storeId) })
    this.change(region, { ...half, start: at })
    this.#onSplit([left, region], isAutomatic)
    return left
  }

  #silentMs(peer: PeerRef): number {
    const { diedAtMs } = this.storeOf(peer)
    return diedAtMs === undefined ? 0 : this.#time.now - diedAtMs
  }

  #downOf({ peers }: ModelRegion): readonly PeerRef[] {
    return peers.filter(peer => this.#silentMs(peer) > peerDownMs)
  }

  /** Adds the regions to `store.changed` that a periodic report includes, as store/heartbeat/region-heartbeats.ts chooses them. */
  planReport(store: ModelStore): void {
    const downBeforeMs = this.#time.now - peerDownMs
    const isDown = (peer: PeerRef): boolean => (this.storeOf(peer).diedAtMs ?? Infinity) < downBeforeMs
    const isAnyDead = [...this.stores.values()].some(one => !one.isAlive)
    const routine: { readonly region: ModelRegion; readonly atMs: number; readonly hasDown: boolean }[] = []
    for (const region of store.led) {
      const down = isAnyDead ? region.peers.filter(isDown).length : 0
      const { reported } = region
      if (region.pending.length > 0 || down !== reported.down) store.changed.add(region)
      else if (down > 0 || region.writes > 0) routine.push({ region, atMs: reported.atMs, hasDown: down > 0 })
    }
    for (const { region } of routineInTurn(routine)) store.changed.add(region)
  }

  heartbeatOf(region: ModelRegion): RegionBeat {
    const down = this.#downOf(region)
    const { reported } = region
    // A real store repeats the last heartbeat of a region without news, which keeps its time.
    const mark = markOf(region.regionId, region, region.leader!.peerId, region.term) | 0
    if (mark !== reported.mark || down.length > 0 || region.writes > 0) reported.atMs = Math.floor(this.#time.now)
    reported.term = region.term
    reported.down = down.length
    reported.mark = mark
    return {
      region: shapeOf(region),
      leader: region.leader!,
      term: region.term,
      pendingPeers: region.pending,
      downPeers: down.map(peer => ({ peer, downSeconds: Math.floor(this.#silentMs(peer) / 1_000) })),
      approximateBytes: region.bytes,
      approximateKeys: Math.floor(region.bytes / 1_024),
      unknownOperator: false,
      requestsPerSecond: region.reads + region.writes,
      pendingProgress: region.pending.some(peer => this.storeOf(peer).isAlive) ? this.#time.now : 0,
    }
  }

  carryOut(store: ModelStore, step: Operator): void {
    const region = this.regions.get(step.regionId)
    if (region === undefined || !store.led.has(region) || !sameEpoch(region, step.epoch)) return
    const withRoles = (wanted: readonly PeerRef[]): readonly PeerRef[] =>
      region.peers.map(peer => wanted.find(one => one.peerId === peer.peerId) ?? peer)
    switch (step.kind) {
      case 'transferLeader':
        return this.#transfer(region, step.peer)
      case 'addLearner':
        return this.#addLearner(region, step.peer)
      case 'promoteLearner':
        return this.#setMembers(region, withRoles([{ ...step.peer, role: 'voter' }]))
      case 'changePeers':
        return this.#setMembers(region, withRoles(step.peers))
      case 'removePeer':
        return this.#setMembers(
          region,
          region.peers.filter(peer => peer.peerId !== step.peer.peerId),
        )
      case 'mergeRegion':
        return this.#merge(region, this.regions.get(step.target))
      case 'splitRegion':
        if (step.loadShares !== undefined) this.onLoadSplit(region, step.loadShares)
        for (const key of step.keys) this.split(region, numberOf(key))
    }
  }

  #transfer(region: ModelRegion, to: PeerRef): void {
    this.moves.push({ atMs: this.#time.now, regionId: region.regionId, of: 'leader', to: to.storeId })
    if (this.#livingVoters(region).some(peer => peer.peerId === to.peerId)) this.lead(region, to)
  }

  #addLearner(region: ModelRegion, peer: PeerRef): void {
    const { regionId: id, peers, pending, confVer } = region
    if (peers.some(one => one.storeId === peer.storeId))
      throw new OracleFailure('one replica a store', file, `region ${id}`)
    this.moves.push({ atMs: this.#time.now, regionId: id, of: 'replica', to: peer.storeId })
    this.change(region, { peers: [...peers, peer], pending: [...pending, peer], confVer: confVer + 1 })
    this.sendSnapshot(region, () => {
      if (this.regions.has(id) && this.storeOf(peer).isAlive)
        this.change(region, { pending: region.pending.filter(one => one !== peer) })
    })
  }

  #setMembers(region: ModelRegion, peers: readonly PeerRef[]): void {
    const pending = region.pending.filter(one => peers.some(peer => peer.peerId === one.peerId))
    this.change(region, { peers, pending, confVer: region.confVer + 1 })
    this.elect(region)
    this.leastVoters = Math.min(this.leastVoters, this.#livingVoters(region).length)
    if (region.leader === undefined)
      throw new OracleFailure('no operator costs a live majority', file, `region ${region.regionId}`)
  }

  #merge(source: ModelRegion, target: ModelRegion | undefined): void {
    const homes = ({ peers }: ModelRegion): string =>
      peers
        .map(peer => `${peer.storeId} ${peer.role}`)
        .sort()
        .join()
    if (target?.leader === undefined || homes(source) !== homes(target)) return
    if (
      (source.end !== target.start && source.start !== target.end) ||
      source.peers.some(peer => !this.storeOf(peer).isAlive)
    )
      return
    this.#count(source, -1)
    this.regions.delete(source.regionId)
    this.change(target, {
      start: Math.min(source.start, target.start),
      end: Math.max(source.end, target.end),
      bytes: source.bytes + target.bytes,
      version: Math.max(source.version, target.version) + 1,
      reads: source.reads + target.reads,
      writes: source.writes + target.writes,
    })
  }
}
