import { assert } from '../../../common/assert.js'
import { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { StorageError } from '../../../common/errors.js'
import {
  logIndex,
  peerId,
  regionId,
  term,
  ts,
  type LogIndex,
  type PeerId,
  type RegionId,
  type Term,
  type Ts,
} from '../../../common/ids.js'
import { decodeIngestHistory, encodeIngestHistory, type IngestHistory } from '../../../meta/files/ingest-history.js'
import { readRegion, writeRegion } from '../../../common/cluster/region-codec.js'
import type { Region } from '../../../common/cluster/region.js'
import { tsZero } from '../../../common/keys/ts-codec.js'
import { writeBigU32, writeF64 } from '../../../common/encoding/u32.js'
import { noMerges, readMergeFacts, writeMergeFacts, type MergeFacts } from './merge-records.js'

/**
 * The persistent state of a replica.
 *
 *   engine, CF raft   applyKey  → ApplyState       in the same batch as the data that it covers
 *                     regionKey → Region           in the batch of the entry that changed it
 *                     mergeKey  → MergeFacts       likewise; only for regions with a merge history
 *                     ingestKey → IngestHistory    likewise; only for regions into which versions were ingested
 *   Raft log          LogStateKind.Region → LogRecord    the peer's lifecycle state
 */
export interface ApplyState {
  readonly index: LogIndex
  readonly term: Term
}

/**
 * A peer's lifecycle state, stored in the Raft log.
 * - `created`: a peer with this id exists, perhaps without data.
 * - `initial`: like `created`, plus the bootstrap region, in case the engine loses it in a crash.
 * - `applying`: a Raft snapshot is being installed. The region's data in the engine is valid only if it is at `index`.
 *   `absorbed` lists the peers of regions that were merged into this one, which are deleted with its old rows.
 * - `tombstone`: this peer id and all lower ones are destroyed permanently. `into` is the region that it was merged into, if any.
 * - `invited`: a message from a region at `confVer` created the peer, and it has no data yet.
 * - `ending`: unsafe recovery is about to give its rows to new regions (unsafe-recovery.ts). The peer exists as long as the engine has
 *   its metadata.
 */
export type LogRecord =
  | { readonly state: 'created' | 'ending'; readonly peerId: PeerId }
  | { readonly state: 'initial'; readonly peerId: PeerId; readonly region: Region }
  | {
      readonly state: 'applying'
      readonly peerId: PeerId
      readonly index: LogIndex
      readonly term: Term
      readonly region: Region
      readonly absorbed?: readonly AbsorbedPeer[]
    }
  | { readonly state: 'tombstone'; readonly peerId: PeerId; readonly into?: RegionId | undefined }
  | { readonly state: 'invited'; readonly peerId: PeerId; readonly confVer: number }

export type AbsorbedPeer = Pick<DestroyedPeer, 'regionId' | 'peerId'>

/** A destroyed peer whose rows, metadata or log are not fully deleted yet. */
export interface DestroyedPeer {
  readonly regionId: RegionId
  readonly peerId: PeerId
  readonly region: Region | undefined
  /** The region that it was merged into, according to the local log or another peer. */
  readonly into?: RegionId | undefined
}

/** The contents of `RaftSnapshot.data`: the region at the snapshot's index, and the id of the stream that carries the rows. */
export interface SnapshotData {
  readonly snapshotId: string
  readonly region: Region
  /** The sender's GC safe point: older versions may be missing from the rows. 0 if none are. */
  readonly safePoint: Ts
  readonly merge: MergeFacts
  readonly ingests: IngestHistory
}

const recordVersion = 1
/** Each version of a snapshot's data adds one part. Stores write the last, but a Raft log may hold a snapshot of any. */
const snapshotVersions = { safePoint: 2, merge: 3, ingests: 4 } as const
const states = ['created', 'initial', 'applying', 'tombstone', 'invited', 'merged', 'swallowing', 'ending'] as const

const applyKind = 1
const regionKind = 2
const keyPrefix = 1
/** Prefix 2 holds the store's identity (datadir/store-identity.ts). */
const mergePrefix = 3
const ingestPrefix = 4

function raftKey(id: RegionId, kind: number, prefix = keyPrefix): Uint8Array {
  const key = new Uint8Array(10)
  key[0] = prefix
  writeBigU32(key, 1, Math.floor(id / 2 ** 32))
  writeBigU32(key, 5, id % 2 ** 32)
  key[9] = kind
  return key
}

export const applyKey = (id: RegionId): Uint8Array => raftKey(id, applyKind)
export const regionKey = (id: RegionId): Uint8Array => raftKey(id, regionKind)
export const mergeKey = (id: RegionId): Uint8Array => raftKey(id, 1, mergePrefix)
export const ingestKey = (id: RegionId): Uint8Array => raftKey(id, 1, ingestPrefix)
/** The range of CF raft that holds every region's apply state and descriptor. */
export const raftKeysStart: Uint8Array = Uint8Array.of(keyPrefix)
export const raftKeysEnd: Uint8Array = Uint8Array.of(keyPrefix + 1)
export const mergeKeysStart: Uint8Array = Uint8Array.of(mergePrefix)
export const mergeKeysEnd: Uint8Array = Uint8Array.of(mergePrefix + 1)
export const ingestKeysStart: Uint8Array = Uint8Array.of(ingestPrefix)
export const ingestKeysEnd: Uint8Array = Uint8Array.of(ingestPrefix + 1)

/** @throws StorageError('corruption') */
export function decodeRaftKey(key: Uint8Array): { readonly regionId: RegionId; readonly isApply: boolean } {
  if (key.length !== 10 || (key[0] !== keyPrefix && key[0] !== mergePrefix && key[0] !== ingestPrefix))
    throw new StorageError('corruption', 'foreign key in CF raft')
  const view = new DataView(key.buffer, key.byteOffset, key.length)
  return { regionId: regionId(view.getUint32(1) * 2 ** 32 + view.getUint32(5)), isApply: key[9] === applyKind }
}

export function encodeApplyState(state: ApplyState): Uint8Array {
  const bytes = new Uint8Array(16)
  writeF64(bytes, writeF64(bytes, 0, state.index), state.term)
  return bytes
}

/** @throws StorageError('corruption') */
export function decodeApplyState(bytes: Uint8Array): ApplyState {
  if (bytes.length !== 16) throw new StorageError('corruption', 'apply state of a wrong length')
  const view = new DataView(bytes.buffer, bytes.byteOffset, 16)
  return { index: logIndex(view.getFloat64(0, true)), term: term(view.getFloat64(8, true)) }
}

export function encodeRegion(region: Region): Uint8Array {
  return writeRegion(new ByteWriter('wide').u8(recordVersion), region).finish()
}

/** @throws StorageError('corruption') */
export function decodeRegion(bytes: Uint8Array): Region {
  const reader = new ByteReader(bytes, 'region record', 'wide')
  reader.version(recordVersion)
  const region = readRegion(reader)
  reader.end()
  return region
}

export function encodeLogRecord(record: LogRecord): Uint8Array {
  const { state, peerId } = record
  const absorbed = state === 'applying' ? (record.absorbed ?? []) : []
  const into = state === 'tombstone' ? record.into : undefined
  const written = into !== undefined ? 'merged' : absorbed.length > 0 ? 'swallowing' : state
  const writer = new ByteWriter('wide').u8(recordVersion).u8(states.indexOf(written)).uint(peerId)
  if (state === 'applying') writer.uint(record.index).uint(record.term)
  if (state === 'invited') writer.uint(record.confVer)
  if (state === 'initial' || state === 'applying') writeRegion(writer, record.region)
  if (into !== undefined) writer.uint(into)
  if (absorbed.length > 0) writer.uint(absorbed.length)
  for (const one of absorbed) writer.uint(one.regionId).uint(one.peerId)
  return writer.finish()
}

/** @returns undefined when there is no record @throws StorageError('corruption') */
export function decodeLogRecord(bytes: Uint8Array | undefined): LogRecord | undefined {
  if (bytes === undefined || bytes.length === 0) return undefined
  const reader = new ByteReader(bytes, 'peer record of the raft log', 'wide')
  reader.version(recordVersion)
  const state = states[reader.u8()]
  const id = peerId(reader.uint())
  const record = readRest(reader, state, id)
  reader.end()
  return record
}

function readRest(reader: ByteReader, state: (typeof states)[number] | undefined, id: PeerId): LogRecord {
  switch (state) {
    case 'created':
    case 'ending':
    case 'tombstone':
      return { state, peerId: id }
    case 'invited':
      return { state, peerId: id, confVer: reader.uint() }
    case 'initial':
      return { state, peerId: id, region: readRegion(reader) }
    case 'merged':
      return { state: 'tombstone', peerId: id, into: regionId(reader.uint()) }
    case 'applying':
    case 'swallowing': {
      const record = {
        state: 'applying',
        peerId: id,
        index: logIndex(reader.uint()),
        term: term(reader.uint()),
        region: readRegion(reader),
      } as const
      return state === 'applying' ? record : { ...record, absorbed: readAbsorbed(reader) }
    }
    default:
      throw new StorageError('corruption', 'peer record of an unknown state')
  }
}

function readAbsorbed(reader: ByteReader): AbsorbedPeer[] {
  const all: AbsorbedPeer[] = []
  for (let left = reader.uint(); left > 0; left--)
    all.push({ regionId: regionId(reader.uint()), peerId: peerId(reader.uint()) })
  return all
}

export function encodeSnapshotData({ snapshotId, region, safePoint, merge, ingests }: SnapshotData): Uint8Array {
  const writer = writeRegion(new ByteWriter('wide').u8(snapshotVersions.ingests).text(snapshotId), region)
  return writeMergeFacts(writer.u64(safePoint), merge).bytes(encodeIngestHistory(ingests)).finish()
}

/** Decodes snapshot data from another store. @returns undefined if it is malformed */
export function decodeSnapshotData(bytes: Uint8Array): SnapshotData | undefined {
  try {
    const reader = new ByteReader(bytes, 'snapshot data', 'wide')
    const version = reader.version(snapshotVersions.ingests)
    const snapshotId = reader.text()
    const region = readRegion(reader)
    const safePoint = version < snapshotVersions.safePoint ? tsZero : ts(reader.u64())
    const merge = version < snapshotVersions.merge ? noMerges : readMergeFacts(reader)
    const ingests = decodeIngestHistory(version < snapshotVersions.ingests ? undefined : reader.bytes())
    reader.end()
    return { snapshotId, region, safePoint, merge, ingests }
  } catch (error) {
    assert(error instanceof StorageError, 'decoding fails in one way only')
    return undefined
  }
}
