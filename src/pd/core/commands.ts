import { unreachable } from '../../common/assert.js'
import { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import { OutdatedError } from '../../common/errors.js'
import { storeId, ts, type StoreId, type Ts } from '../../common/ids.js'
import { readRegion, writeRegion } from '../../common/cluster/region-codec.js'
import type { Region } from '../../common/cluster/region.js'
import { readChanges, writeChanges, type RegistryChange } from '../../meta/registry.js'
import type { StoreMeta } from '../../wire/messages.js'
import { readEtcdCommand, writeEtcdCommand } from './etcd/command-codec.js'
import type { EtcdCommand } from './etcd/types.js'
import { readEventBatch, writeEventBatch, type EventBatch } from './event-history.js'
import type { BarrierUpdate } from './gc-state.js'
import { readNodeChange, writeNodeChange, type NodeChange } from './stores/node-state.js'
import {
  priorityMin,
  readLabels,
  readMember,
  readStore,
  readStoreState,
  storeStateCode,
  writeLabels,
  writeMember,
  writeStore,
  type PdMember,
} from './records.js'
import { readChange, writeChange, type PlacementChange } from './rules/placement-state.js'
import { readSchedulingChange, writeSchedulingChange, type SchedulingChange } from './schedule/scheduling-state.js'

/**
 * The commands that change PD's replicated state. Each is safe to repeat, so a proposer that does not know the outcome retries.
 *
 * A member stops at an unknown kind. A new kind therefore needs a feature (wire/features.ts), and is proposed only once that is
 * enabled. Every compatible version knows the kinds up to registerStore.
 */
export type PdCommand =
  /** Sets the cluster id. Only the first leader's command has an effect. */
  | { readonly kind: 'initCluster'; readonly clusterId: bigint }
  | { readonly kind: 'bootstrap'; readonly store: StoreMeta; readonly region: Region }
  /** The result is the first of `count` ids, which belong to the proposer of this very entry. */
  | { readonly kind: 'allocIds'; readonly count: number }
  | { readonly kind: 'putStore'; readonly store: StoreMeta }
  /** Registers a starting store. `previous`: the incarnations under which its data directory was registered before. */
  | {
      readonly kind: 'registerStore'
      readonly store: StoreMeta
      readonly incarnation: number
      readonly previous: readonly number[]
    }
  | { readonly kind: 'setStoreState'; readonly storeId: StoreId; readonly state: StoreMeta['state'] }
  /** Timestamps with a physical part below `boundMs` may be issued by the proposer. */
  | { readonly kind: 'tsoWindow'; readonly boundMs: number }
  /** Records the addresses of a PD member. */
  | { readonly kind: 'putMember'; readonly member: PdMember }
  /** Removes the member `oldId` permanently, and reserves a new id for `member`, which replaces it. */
  | { readonly kind: 'replaceMember'; readonly oldId: number; readonly member: PdMember }
  /** A process claims a reserved member id. The result is 1 if the id belongs to this token, otherwise 0. */
  | { readonly kind: 'claimMember'; readonly token: number; readonly member: PdMember }
  /**
   * Enables features (bits) that every node supports. `historySinceMs` is PD's time, if rows may have been ingested
   * without being recorded (migrations/floor.ts).
   */
  | { readonly kind: 'enableFeatures'; readonly features: bigint; readonly historySinceMs?: number }
  /** Sets or drops a GC barrier (core/gc-state.ts). `nowMs` is PD's clock at proposal. Requires the feature `gc`. */
  | { readonly kind: 'gcBarrier'; readonly nowMs: number; readonly barrier: BarrierUpdate }
  /** Raises the GC safe point, as far as barriers allow. Requires the feature `gc`. */
  | { readonly kind: 'gcSafePoint'; readonly nowMs: number; readonly safePoint: Ts; readonly foreignMs: number }
  /** Applies all of the changes or none (core/rules/placement-state.ts). Requires the feature `placement`. */
  | { readonly kind: 'changePlacement'; readonly changes: readonly PlacementChange[] }
  /** Sets a store's labels at run time; '' removes one (core/store-labels.ts). Requires the feature `placement`. */
  | { readonly kind: 'labelStore'; readonly storeId: StoreId; readonly labels: StoreMeta['labels'] }
  /** Reserves an id for an additional member. Requires the feature `pdMembers`. */
  | { readonly kind: 'addMember'; readonly member: PdMember }
  /** Removes a member permanently. Requires the feature `pdMembers`. */
  | { readonly kind: 'removeMember'; readonly memberId: number }
  /** No timestamp from `fromMs` on was issued, nor will be before the next tsoWindow. Requires the feature `pdMembers`. */
  | { readonly kind: 'tsoRelease'; readonly fromMs: number }
  /** Changes which schedulers run, and how fast (core/schedule/scheduling-state.ts). Requires the feature `scheduling`. */
  | { readonly kind: 'changeScheduling'; readonly change: SchedulingChange }
  /** Records a new leadership, or that the stores have confirmed its state (core/epoch-history.ts). Requires the feature `pdEpochs`. */
  | { readonly kind: 'recordEpoch'; readonly token: number; readonly isVerified: boolean }
  /** Sets a member's leader priority, a signed 32-bit integer. Requires the feature `leaderPriority`. */
  | { readonly kind: 'leaderPriority'; readonly memberId: number; readonly priority: number }
  /** Changes what PD records about nodes (core/node-state.ts). Requires the feature `nodeState`. */
  | { readonly kind: 'changeNodes'; readonly change: NodeChange }
  /** Adds to the event history (core/event-history.ts). Requires the feature `events`. */
  | { readonly kind: 'recordEvents'; readonly batch: EventBatch }
  /** Changes the registry if it is at `revision`. The result is 1 if it was, otherwise 0. Requires the feature `registry`. */
  | { readonly kind: 'changeRegistry'; readonly revision: number; readonly changes: readonly RegistryChange[] }

/**
 * A command of the etcd store, which requires the feature `etcd`. It is not safe to repeat, so it takes effect only in an entry
 * of `term`: a proposer that applies a later term without seeing it knows that it was lost.
 */
export interface EtcdProposal {
  readonly kind: 'etcd'
  readonly term: number
  readonly command: EtcdCommand
}
type LoggedCommand = PdCommand | EtcdProposal

const commandVersion = 1
const kinds: readonly LoggedCommand['kind'][] = [
  'initCluster',
  'bootstrap',
  'allocIds',
  'putStore',
  'setStoreState',
  'tsoWindow',
  'putMember',
  'replaceMember',
  'claimMember',
  'registerStore',
  'enableFeatures',
  'gcBarrier',
  'gcSafePoint',
  'changePlacement',
  'labelStore',
  'addMember',
  'removeMember',
  'tsoRelease',
  'changeScheduling',
  'recordEpoch',
  'etcd',
  'leaderPriority',
  'changeNodes',
  'recordEvents',
  'changeRegistry',
]

export const tooOld = 'the other nodes of this cluster run a newer version of karst; upgrade this member'

/** Identifies a proposal. `incarnation` is random per process, and `sequence` counts within it. */
export interface ProposalId {
  readonly incarnation: number
  readonly sequence: number
}

/** Entry payload: u8 version, varint incarnation, varint sequence, u8 kind, fields. */
export function encodeProposal(id: ProposalId, command: LoggedCommand): Uint8Array {
  const writer = new ByteWriter('varint').u8(commandVersion).uint(id.incarnation).uint(id.sequence)
  writer.u8(kinds.indexOf(command.kind))
  switch (command.kind) {
    case 'initCluster':
      writer.u64(command.clusterId)
      break
    case 'bootstrap':
      writeStore(writer, command.store)
      writeRegion(writer, command.region)
      break
    case 'allocIds':
      writer.uint(command.count)
      break
    case 'putStore':
      writeStore(writer, command.store)
      break
    case 'registerStore':
      writeStore(writer, command.store)
      writer.uint(command.incarnation).uint(command.previous.length)
      for (const one of command.previous) writer.uint(one)
      break
    case 'setStoreState':
      writer.uint(command.storeId).u8(storeStateCode(command.state))
      break
    case 'tsoWindow':
      writer.uint(command.boundMs)
      break
    case 'recordEpoch':
      writer.uint(command.token).u8(Number(command.isVerified))
      break
    case 'tsoRelease':
      writer.uint(command.fromMs)
      break
    case 'removeMember':
      writer.uint(command.memberId)
      break
    case 'leaderPriority':
      writer.uint(command.memberId).uint(command.priority - priorityMin)
      break
    case 'addMember':
    case 'putMember':
      writeMember(writer, command.member)
      break
    case 'replaceMember':
      writer.uint(command.oldId)
      writeMember(writer, command.member)
      break
    case 'claimMember':
      writer.uint(command.token)
      writeMember(writer, command.member)
      break
    case 'enableFeatures':
      writer.u64(command.features)
      if (command.historySinceMs !== undefined) writer.uint(command.historySinceMs)
      break
    case 'gcBarrier': {
      const { owner, ts: from, untilMs, reason } = command.barrier
      writer.uint(command.nowMs).text(owner).u64(from).uint(untilMs).text(reason)
      break
    }
    case 'gcSafePoint':
      writer.uint(command.nowMs).u64(command.safePoint).uint(command.foreignMs)
      break
    case 'changePlacement':
      writer.uint(command.changes.length)
      for (const change of command.changes) writeChange(writer, change)
      break
    case 'changeScheduling':
      writeSchedulingChange(writer, command.change)
      break
    case 'changeNodes':
      writeNodeChange(writer, command.change)
      break
    case 'recordEvents':
      writeEventBatch(writer, command.batch)
      break
    case 'changeRegistry':
      writeChanges(writer.uint(command.revision), command.changes)
      break
    case 'labelStore':
      writeLabels(writer.uint(command.storeId), command.labels)
      break
    case 'etcd':
      writeEtcdCommand(writer.uint(command.term), command.command)
      break
    default:
      return unreachable(command, 'command')
  }
  return writer.finish()
}

/** @throws OutdatedError, StorageError('corruption') when the bytes are not what encodeProposal writes */
export function decodeProposal(bytes: Uint8Array): { readonly id: ProposalId; readonly command: LoggedCommand } {
  const reader = new ByteReader(bytes, 'PD command', 'varint')
  reader.version(commandVersion)
  const id = { incarnation: reader.uint(), sequence: reader.uint() }
  const kind = reader.u8()
  const name = kinds[kind]
  if (name === undefined) throw new OutdatedError(`PD command of kind ${kind}: ${tooOld}`)
  const command = readCommand(reader, name)
  reader.end()
  return { id, command }
}

/** Whether an idle PD keeps proposing such commands. It reads only the start of the proposal. */
export function isPeriodic(bytes: Uint8Array): boolean {
  const reader = new ByteReader(bytes, 'PD command', 'varint')
  reader.version(commandVersion)
  reader.uint()
  reader.uint()
  const kind = kinds[reader.u8()]
  return kind === 'tsoWindow' || kind === 'gcSafePoint'
}

function readCommand(reader: ByteReader, kind: LoggedCommand['kind']): LoggedCommand {
  switch (kind) {
    case 'initCluster':
      return { kind, clusterId: reader.u64() }
    case 'bootstrap':
      return { kind, store: readStore(reader), region: readRegion(reader) }
    case 'allocIds':
      return { kind, count: reader.uint() }
    case 'putStore':
      return { kind, store: readStore(reader) }
    case 'registerStore': {
      const store = readStore(reader)
      const incarnation = reader.uint()
      return { kind, store, incarnation, previous: Array.from({ length: reader.uint() }, () => reader.uint()) }
    }
    case 'setStoreState':
      return { kind, storeId: storeId(reader.uint()), state: readStoreState(reader) }
    case 'tsoWindow':
      return { kind, boundMs: reader.uint() }
    case 'recordEpoch':
      return { kind, token: reader.uint(), isVerified: reader.u8() === 1 }
    case 'tsoRelease':
      return { kind, fromMs: reader.uint() }
    case 'removeMember':
      return { kind, memberId: reader.uint() }
    case 'leaderPriority':
      return { kind, memberId: reader.uint(), priority: reader.uint() + priorityMin }
    case 'addMember':
    case 'putMember':
      return { kind, member: readMember(reader) }
    case 'replaceMember':
      return { kind, oldId: reader.uint(), member: readMember(reader) }
    case 'claimMember':
      return { kind, token: reader.uint(), member: readMember(reader) }
    case 'enableFeatures':
      return { kind, features: reader.u64(), ...(!reader.isAtEnd && { historySinceMs: reader.uint() }) }
    case 'gcBarrier': {
      const nowMs = reader.uint()
      const owner = reader.text()
      const from = ts(reader.u64())
      const untilMs = reader.uint()
      const reason = reader.text()
      return { kind, nowMs, barrier: { owner, ts: from, untilMs, reason } }
    }
    case 'gcSafePoint':
      return { kind, nowMs: reader.uint(), safePoint: ts(reader.u64()), foreignMs: reader.uint() }
    case 'changePlacement':
      return { kind, changes: Array.from({ length: reader.uint() }, () => readChange(reader)) }
    case 'changeScheduling':
      return { kind, change: readSchedulingChange(reader) }
    case 'changeNodes':
      return { kind, change: readNodeChange(reader) }
    case 'recordEvents':
      return { kind, batch: readEventBatch(reader) }
    case 'changeRegistry':
      return { kind, revision: reader.uint(), changes: readChanges(reader) }
    case 'labelStore':
      return { kind, storeId: storeId(reader.uint()), labels: readLabels(reader) }
    case 'etcd':
      return { kind, term: reader.uint(), command: readEtcdCommand(reader) }
    default:
      return unreachable(kind, 'command kind')
  }
}
