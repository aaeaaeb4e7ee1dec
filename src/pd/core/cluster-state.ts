import { unreachable } from '../../common/assert.js'
import { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import { noStoreText } from '../../common/error-text.js'
import type { RequestError } from '../../common/errors.js'
import { composeTs, physicalOf, storeId, type StoreId, type Ts } from '../../common/ids.js'
import { readRegion, writeRegion } from '../../common/cluster/region-codec.js'
import type { Region } from '../../common/cluster/region.js'
import { Registry } from '../../meta/registry.js'
import { err, ok, type Result } from '../../common/result.js'
import { floor, hasFeature } from '../../wire/features.js'
import type { PdPosition, StoreMeta } from '../../wire/messages.js'
import type { EtcdProposal, PdCommand } from './commands.js'
import { EpochHistory } from './regions/epoch-history.js'
import { EtcdState } from './etcd/etcd-state.js'
import { EventHistory, readEventBatch, writeEventBatch } from './event-history.js'
import { GcState } from './gc-state.js'
import { recordBreaks, type HistoryBreaks } from './history-breaks.js'
import { autoMarks } from './migrations/floor.js'
import { currentSections, stateVersion } from './migrations/state-versions.js'
import { NodeState } from './stores/node-state.js'
import type { Nodes } from './stores/nodes.js'
import { priorityMin, readMember, readStore, writeMember, writeStore, type PdMember } from './records.js'
import { PlacementState } from './rules/placement-state.js'
import { everything, SchedulingState } from './schedule/scheduling-state.js'
import { StoreLabels } from './stores/store-labels.js'

/** For allocIds, the first id. For bootstrap and claimMember, 1 if the caller won and 0 if another was first. */
export type CommandResult = Result<number, RequestError>

/** One command takes at most this many ids. */
export const idsPerCommandMax = 1 << 20

/** The error for two stores with data at one address. It warns against emptying a folder, which would lose replicas needlessly. */
function addressTaken({ storeId: id, address }: StoreMeta, before: string | undefined, owner: StoreId): string {
  if (before === undefined || before === '') {
    return `address ${address} belongs to store ${owner}; take that store offline first, or restore its data folder`
  }
  return (
    `store ${id} was at ${before} and now reports ${address}, the address of store ${owner}. Were their addresses or ` +
    `data folders swapped? Then start each where it was: store ${id} at ${before}, store ${owner} at ${address}. To move store ${id} to ` +
    `${address} for good, start store ${owner} at a third address first. Do not empty either folder`
  )
}

/** The parts of a lost PD state that could be recovered from the stores (core/rebuild.ts). */
export interface RebuiltParts {
  readonly clusterId: bigint
  readonly generation: number
  readonly idBound: number
  readonly tsoBoundMs: number
  readonly safePoint: Ts
  readonly bootstrap: { readonly storeId: StoreId; readonly region: Region } | undefined
  readonly stores: readonly StoreMeta[]
  readonly incarnations: ReadonlyMap<StoreId, number>
  readonly features: bigint
  readonly historySinceMs: number
  readonly breaks: Omit<HistoryBreaks, 'recoveredMs'> & { readonly recoveredMs?: number }
  readonly registry?: Registry
}

const invalid = (reason: string): CommandResult => err({ kind: 'InvalidArgument', reason })

/**
 * PD's replicated state machine. It uses no clock or randomness, so the same commands give the same `encode()` on every member.
 * Regions are not part of it: the stores are their source of truth, and report them in heartbeats.
 */
export class ClusterState {
  #clusterId = 0n
  /** All ids up to this one have been allocated. */
  #idBound = 0
  #tsoBoundMs = 0
  /** The start of the TSO window's released part. It is not encoded: a member that lacks it resumes at the bound, which is equally safe. */
  #tsoReleasedMs: number | undefined
  #bootstrap: { readonly storeId: StoreId; readonly region: Region } | undefined
  readonly #stores = new Map<StoreId, StoreMeta>()
  readonly #members = new Map<number, PdMember>()
  /** Members added after the cluster's creation, with the token of the process that claimed the id; 0 if none has yet. */
  readonly #awaited = new Map<number, number>()
  /** Members that were replaced or removed. Their ids never rejoin the group. */
  readonly #retired = new Set<number>()
  /** The members whose leader priority is not 0. */
  readonly #priorities = new Map<number, number>()

  /** The incarnation that owns each store id. Stores that never reported one are absent. */
  readonly #incarnations = new Map<StoreId, number>()

  #features = 0n
  #historySinceMs = 0
  /** Increases each time PD is rebuilt from the stores; 0 if it never was. */
  #generation = 0
  #changes = 0
  /** The id bound at the last rebuild. An unknown store with an id up to this was empty or a tombstone then. */
  #rebuiltIdBound = 0
  readonly gc = new GcState()
  readonly epochs = new EpochHistory()
  readonly etcd = new EtcdState()
  readonly events = new EventHistory()
  readonly scheduling = new SchedulingState()
  #placement = PlacementState.empty
  #registry = new Registry()
  readonly #labels = new StoreLabels()
  readonly #nodeState = new NodeState(this.#stores, this.scheduling)

  /**
   * Creates the state of a rebuilt PD.
   * @param members  the new group, each with the token of its data directory; 0 if it has not joined yet
   * @param retired  the members of the old group
   */
  static rebuild(
    parts: RebuiltParts,
    members: ReadonlyMap<PdMember, number>,
    retired: readonly number[],
  ): ClusterState {
    const state = new ClusterState()
    state.#clusterId = parts.clusterId
    state.#generation = parts.generation
    state.#idBound = state.#rebuiltIdBound = parts.idBound
    state.#tsoBoundMs = parts.tsoBoundMs
    if (parts.safePoint > 0n) state.gc.raise(parts.safePoint, physicalOf(parts.safePoint) + 1, 0)
    state.#historySinceMs = parts.historySinceMs
    state.#bootstrap = parts.bootstrap
    state.#registry = parts.registry ?? state.#registry
    for (const store of parts.stores) state.#stores.set(store.storeId, store)
    for (const [id, incarnation] of parts.incarnations) state.#incarnations.set(id, incarnation)
    for (const [member, token] of members) {
      state.#members.set(member.memberId, member)
      state.#awaited.set(member.memberId, token)
    }
    for (const id of retired) state.#retired.add(id)
    // The etcd keys are lost. Revisions continue above all earlier ones, so watchers learn that theirs is compacted.
    state.etcd.history.compact(composeTs(parts.tsoBoundMs, 0))
    // The placement rules are lost. Pause scheduling, so that the default rule moves no replica before an operator has restored them.
    state.scheduling.apply({ kind: 'pause', name: everything }, state.#stores)
    state.#enableFeatures(parts.features | floor)
    state.apply(recordBreaks(parts.breaks))
    state.scheduling.tuning.configure(autoMarks)
    return state
  }

  get registry(): Registry {
    return this.#registry
  }
  get placement(): PlacementState {
    return this.#placement
  }
  /** Ingests before this time may be missing from the regions' histories. 0: none is. */
  get historySinceMs(): number {
    return this.#historySinceMs
  }
  get generation(): number {
    return this.#generation
  }
  get clusterId(): bigint {
    return this.#clusterId
  }
  get idBound(): number {
    return this.#idBound
  }
  /** Every timestamp ever issued has a physical part below this. */
  get tsoBoundMs(): number {
    return this.#tsoBoundMs
  }
  /** Where the next leader's timestamps may start: the bound, unless the previous leader released part of its window. */
  get tsoResumeMs(): number {
    return this.#tsoReleasedMs ?? this.#tsoBoundMs
  }
  get isBootstrapped(): boolean {
    return this.#bootstrap !== undefined
  }
  /** The first region, as it was when the cluster was bootstrapped. */
  get firstRegion(): Region | undefined {
    return this.#bootstrap?.region
  }
  get stores(): ReadonlyMap<StoreId, StoreMeta> {
    return this.#stores
  }
  get nodes(): Nodes {
    return this.#nodeState.nodes
  }
  /** The labels above `host`, with which `groupByNode` gives the same nodes as PD has. */
  get hostParents(): readonly string[] {
    return this.#nodeState.hostParents
  }
  get members(): ReadonlyMap<number, PdMember> {
    return this.#members
  }
  get incarnations(): ReadonlyMap<StoreId, number> {
    return this.#incarnations
  }
  get awaitedMembers(): ReadonlyMap<number, number> {
    return this.#awaited
  }
  /** The bits of the enabled features. A feature is never disabled. */
  get features(): bigint {
    return this.#features
  }
  /** The number of commands applied by this process, except for the periodic ones. Not replicated. */
  get changes(): number {
    return this.#changes
  }
  get retiredMembers(): ReadonlySet<number> {
    return this.#retired
  }
  leaderPriorityOf(memberId: number): number {
    return this.#priorities.get(memberId) ?? 0
  }

  /** The position in this state's history, which stores remember; undefined before the first epoch. */
  get position(): PdPosition | undefined {
    const { count: epoch, token } = this.epochs
    return epoch === 0
      ? undefined
      : { generation: this.#generation, epoch, token, idBound: this.#idBound, tsoBoundMs: this.#tsoBoundMs }
  }

  /**
   * Checks whether this state is behind a position that a store has seen. A rebuilt PD is ahead of all positions of earlier generations.
   * @returns a description of what this state lacks, or undefined
   */
  missing(seen: PdPosition): string | undefined {
    if (seen.generation === this.#generation) return this.epochs.missing(seen, this)
    return seen.generation < this.#generation ? undefined : 'a PD that was rebuilt after this data was written'
  }

  apply(command: PdCommand | EtcdProposal): CommandResult {
    if (!['allocIds', 'tsoWindow', 'gcSafePoint', 'gcBarrier', 'recordEvents'].includes(command.kind)) this.#changes++
    switch (command.kind) {
      case 'initCluster':
        if (this.#clusterId === 0n) this.#clusterId = command.clusterId
        return ok(0)
      case 'bootstrap':
        return this.#applyBootstrap(command.store, command.region)
      case 'allocIds': {
        if (command.count < 1 || command.count > idsPerCommandMax) return invalid(`count of ids: ${command.count}`)
        const first = this.#idBound + 1
        this.#idBound += command.count
        return ok(first)
      }
      case 'putStore':
        return this.#applyPutStore(command.store)
      case 'registerStore':
        return this.#applyRegister(command.store, command.incarnation, command.previous)
      case 'setStoreState':
        return this.#applyStoreState(command.storeId, command.state)
      case 'recordEpoch':
        this.epochs.record(command.token, command.isVerified, this)
        return ok(0)
      case 'tsoRelease':
        this.#tsoReleasedMs = command.fromMs
        return ok(0)
      case 'tsoWindow':
        this.#tsoReleasedMs = undefined
        if (command.boundMs > this.#tsoBoundMs) this.#tsoBoundMs = command.boundMs
        return ok(command.boundMs)
      case 'putMember':
        if (!this.#retired.has(command.member.memberId)) this.#members.set(command.member.memberId, command.member)
        return ok(0)
      case 'replaceMember':
        return this.#applyReplaceMember(command.oldId, command.member)
      case 'addMember':
        return this.#applyAddMember(command.member)
      case 'removeMember':
        return this.#applyRemoveMember(command.memberId)
      case 'leaderPriority':
        return this.#applyPriority(command.memberId, command.priority)
      case 'claimMember':
        return this.#applyClaimMember(command.token, command.member)
      case 'enableFeatures':
        if (!hasFeature(this.#features, 'ingestHistory')) this.#historySinceMs = command.historySinceMs ?? 0
        this.#enableFeatures(command.features)
        return ok(0)
      case 'gcBarrier':
        return this.gc.setBarrier(command.barrier, command.nowMs)
      case 'gcSafePoint':
        return this.gc.raise(command.safePoint, command.nowMs, command.foreignMs)
      case 'changePlacement': {
        const changed = this.#placement.changed(command.changes)
        if (!changed.ok) return changed
        this.#placement = changed.value
        return ok(0)
      }
      case 'changeScheduling': {
        const result = this.scheduling.apply(command.change, this.#stores)
        if (result.ok) this.#nodeState.onSchedulingChange(command.change)
        return result
      }
      case 'changeNodes': {
        const refusal = this.#nodeState.apply(command.change)
        return refusal === undefined ? ok(0) : invalid(refusal)
      }
      case 'recordEvents':
        this.events.apply(command.batch)
        return ok(0)
      case 'changeRegistry':
        if (command.revision !== this.#registry.revision) return ok(0)
        this.#registry.apply(command.changes)
        return ok(1)
      case 'labelStore':
        return this.#applyLabels(command.storeId, command.labels)
      case 'etcd':
        return invalid('an etcd command needs the term of its entry: apply it through EtcdReplica')
      default:
        return unreachable(command, 'command')
    }
  }

  #applyBootstrap(store: StoreMeta, region: Region): CommandResult {
    if (this.#bootstrap !== undefined) {
      // A store that retries after a lost response must get the same result.
      const { storeId: first, region: known } = this.#bootstrap
      return ok(first === store.storeId && known.regionId === region.regionId ? 1 : 0)
    }
    const isWhole = region.startKey.length === 0 && region.endKey.length === 0
    if (!isWhole) return invalid('the first region must cover all keys')
    const [peer] = region.peers
    if (peer === undefined || region.peers.length !== 1 || peer.storeId !== store.storeId || peer.role !== 'voter') {
      return invalid('the first region must have one voter, on the store that bootstraps the cluster')
    }
    for (const id of [region.regionId, peer.peerId]) {
      if (id === 0 || id > this.#idBound) return invalid(`id ${id} was never allocated`)
    }
    const put = this.#applyPutStore(store)
    if (!put.ok) return put
    this.#bootstrap = { storeId: store.storeId, region }
    return ok(1)
  }

  #applyPutStore(store: StoreMeta): CommandResult {
    // A state other than `up` comes from an administrator, and changes only the state.
    if (store.state !== 'up') return this.#applyStoreState(store.storeId, store.state)
    const refused = this.#refusalOf(store)
    if (refused !== undefined) return invalid(refused)
    // A starting store always reports `up`, which must not override an administrator's decision.
    const known = this.#stores.get(store.storeId)
    const state = known?.state ?? (this.#nodeState.isOnLeavingNode(store) ? 'offline' : 'up')
    this.#setStore({ ...this.#labels.registered(store, known?.labels), state })
    return ok(0)
  }

  #setStore(store: StoreMeta): void {
    this.#regroup(() => this.#stores.set(store.storeId, store))
  }

  /** Members replay their logs from different snapshots, so an entry from before the floor must keep the effect that it had then. */
  #regroup(change: () => void): void {
    this.#nodeState.regroup(hasFeature(this.#features, 'nodes'), change)
  }

  #enableFeatures(features: bigint): void {
    this.#features |= features
    this.#regroup(() => {
      if (hasFeature(this.#features, 'nodeState')) this.#nodeState.enable()
    })
  }

  /** Gives the store id to a new incarnation if it descends from the recorded one. An older copy of the data directory is rejected. */
  #applyRegister(store: StoreMeta, incarnation: number, previous: readonly number[]): CommandResult {
    const known = this.#incarnations.get(store.storeId)
    if (known !== undefined && known !== incarnation && !previous.includes(known)) {
      const reason =
        `store ${store.storeId} was started from another copy of this folder, at ` +
        `${this.#stores.get(store.storeId)?.address}; this copy is outdated and cannot be used`
      return err({ kind: 'InvalidArgument', reason, code: 'OutdatedCopy' })
    }
    const put = this.#applyPutStore(store)
    if (put.ok) this.#incarnations.set(store.storeId, incarnation)
    return put
  }

  #refusalOf(store: StoreMeta): string | undefined {
    const { storeId: id, address } = store
    if (address === '') return 'a store needs an address'
    if (id === 0 || id > this.#idBound) return `store id ${id} was never allocated`
    if (id <= this.#rebuiltIdBound && !this.#stores.has(id)) {
      return `store ${id} had no replica when PD was rebuilt, and may be a tombstone: start it on an empty --data-dir`
    }
    if (this.#stores.get(id)?.state === 'tombstone') return `store ${id} is a tombstone: it cannot rejoin the cluster`
    for (const other of this.#stores.values()) {
      if (other.storeId === id || other.address !== address || other.state !== 'up') continue
      return addressTaken(store, this.#stores.get(id)?.address, other.storeId)
    }
    return undefined
  }

  /** The allowed transitions: up ⇄ offline → tombstone. */
  #applyStoreState(id: StoreId, state: StoreMeta['state']): CommandResult {
    const known = this.#stores.get(id)
    if (known === undefined) return invalid(noStoreText(id, this.#stores.values()))
    if (known.state === state) return ok(0)
    if (known.state === 'tombstone') return invalid(`store ${id} is a tombstone`)
    if (state === 'tombstone' && known.state === 'up')
      return invalid(`store ${id} must be offline before it can become a tombstone`)
    if (state === 'up') {
      const twin = [...this.#stores.values()].find(
        other => other.storeId !== id && other.address === known.address && other.state === 'up',
      )
      if (twin !== undefined) return invalid(`address ${known.address} belongs to store ${twin.storeId} now`)
    }
    this.#setStore({ ...known, state })
    if (state === 'tombstone') {
      this.#labels.forget(id)
      this.scheduling.forget(id)
    }
    return ok(0)
  }

  #applyLabels(id: StoreId, labels: StoreMeta['labels']): CommandResult {
    const known = this.#stores.get(id)
    if (known === undefined) return invalid(noStoreText(id, this.#stores.values()))
    if (known.state === 'tombstone') return invalid(`store ${id} is a tombstone`)
    this.#setStore(this.#labels.changed(known, labels))
    return ok(0)
  }

  #applyReplaceMember(oldId: number, member: PdMember): CommandResult {
    if (this.#retired.has(oldId)) return invalid(`member ${oldId} was replaced already`)
    if (member.memberId === oldId || this.#members.has(member.memberId))
      return invalid(`member id ${member.memberId} is taken`)
    const priority = this.leaderPriorityOf(oldId)
    this.#applyRemoveMember(oldId)
    const added = this.#applyAddMember(member)
    return added.ok ? this.#applyPriority(member.memberId, priority) : added
  }

  #applyPriority(id: number, priority: number): CommandResult {
    if (this.#retired.has(id)) return invalid(`member ${id} was removed`)
    if (priority === 0) this.#priorities.delete(id)
    else this.#priorities.set(id, priority)
    return ok(0)
  }

  #applyRemoveMember(id: number): CommandResult {
    this.#retired.add(id)
    this.#members.delete(id)
    this.#awaited.delete(id)
    this.#priorities.delete(id)
    return ok(0)
  }

  #applyAddMember(member: PdMember): CommandResult {
    if (this.#members.has(member.memberId) || this.#retired.has(member.memberId))
      return invalid(`member id ${member.memberId} is taken`)
    this.#awaited.set(member.memberId, 0)
    this.#members.set(member.memberId, member)
    return ok(0)
  }

  #applyClaimMember(token: number, member: PdMember): CommandResult {
    const known = this.#awaited.get(member.memberId)
    if (known === undefined || (known !== 0 && known !== token)) return ok(0)
    this.#awaited.set(member.memberId, token)
    this.#members.set(member.memberId, member)
    return ok(1)
  }

  /** @returns owned bytes; equal states give equal bytes */
  encode(): Uint8Array {
    const writer = new ByteWriter('varint')
      .u8(stateVersion)
      .u64(this.#clusterId)
      .uint(this.#idBound)
      .uint(this.#tsoBoundMs)
    writer.u8(this.#bootstrap === undefined ? 0 : 1)
    if (this.#bootstrap !== undefined) {
      writer.uint(this.#bootstrap.storeId)
      writeRegion(writer, this.#bootstrap.region)
    }
    const stores = [...this.#stores.values()].sort((left, right) => left.storeId - right.storeId)
    writer.uint(stores.length)
    for (const store of stores) writeStore(writer, store)
    const members = [...this.#members.values()].sort((left, right) => left.memberId - right.memberId)
    writer.uint(members.length)
    for (const member of members) writeMember(writer, member)
    const awaited = [...this.#awaited].sort(([left], [right]) => left - right)
    writer.uint(awaited.length)
    for (const [id, token] of awaited) writer.uint(id).uint(token)
    const retired = [...this.#retired].sort((left, right) => left - right)
    writer.uint(retired.length)
    for (const id of retired) writer.uint(id)
    const incarnations = [...this.#incarnations].sort(([left], [right]) => left - right)
    writer.uint(incarnations.length)
    for (const [id, incarnation] of incarnations) writer.uint(id).uint(incarnation)
    writer.u64(this.#features)
    writer.uint(this.#generation).uint(this.#rebuiltIdBound)
    this.gc.write(writer)
    this.#placement.write(writer)
    this.#labels.write(writer)
    this.scheduling.write(writer)
    this.scheduling.tuning.write(writer)
    this.epochs.write(writer)
    this.etcd.write(writer)
    const priorities = [...this.#priorities].sort(([left], [right]) => left - right)
    writer.uint(priorities.length)
    for (const [id, priority] of priorities) writer.uint(id).uint(priority - priorityMin)
    writer.u8(Number(this.#nodeState.legacyHadThree))
    this.#nodeState.write(writer)
    writer.uint(this.#historySinceMs)
    writeEventBatch(writer, this.events)
    writer.bytes(this.#registry.encode())
    return writer.finish()
  }

  /** @throws StorageError('corruption') */
  static decode(bytes: Uint8Array): ClusterState {
    const reader = new ByteReader(currentSections(bytes), 'PD state', 'varint')
    const state = new ClusterState()
    state.#clusterId = reader.u64()
    state.#idBound = reader.uint()
    state.#tsoBoundMs = reader.uint()
    if (reader.u8() === 1) state.#bootstrap = { storeId: storeId(reader.uint()), region: readRegion(reader) }
    for (let left = reader.uint(); left > 0; left--) {
      const store = readStore(reader)
      state.#stores.set(store.storeId, store)
    }
    for (let left = reader.uint(); left > 0; left--) {
      const member = readMember(reader)
      state.#members.set(member.memberId, member)
    }
    for (let left = reader.uint(); left > 0; left--) {
      const id = reader.uint()
      state.#awaited.set(id, reader.uint())
    }
    for (let left = reader.uint(); left > 0; left--) state.#retired.add(reader.uint())
    for (let left = reader.uint(); left > 0; left--) {
      const id = storeId(reader.uint())
      state.#incarnations.set(id, reader.uint())
    }
    state.#features = reader.u64()
    state.#generation = reader.uint()
    state.#rebuiltIdBound = reader.uint()
    state.gc.read(reader)
    state.#placement = PlacementState.read(reader)
    state.#labels.read(reader)
    state.scheduling.read(reader)
    state.scheduling.tuning.read(reader)
    state.epochs.read(reader)
    state.etcd.read(reader)
    for (let left = reader.uint(); left > 0; left--) {
      state.#priorities.set(reader.uint(), reader.uint() + priorityMin)
    }
    state.#nodeState.legacyHadThree = reader.u8() === 1
    state.#nodeState.read(reader)
    state.#historySinceMs = reader.uint()
    state.events.apply(readEventBatch(reader))
    state.#registry = Registry.decode(reader.bytes())
    if (hasFeature(state.#features, 'nodeState')) state.#nodeState.enable()
    reader.end()
    return state
  }
}
