import { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { concatBytes } from '../../../common/encoding/bytes.js'
import { StorageError } from '../../../common/errors.js'
import { peerId, regionId } from '../../../common/ids.js'
import { readPeer, writePeer } from '../../../common/cluster/region-codec.js'
import type { Epoch, PeerRef } from '../../../common/cluster/region.js'
import { readF64, readU32, writeF64, writeU32 } from '../../../common/encoding/u32.js'
import { BatchOp } from '../../../engine/api.js'
import { EntryType, type Entry } from '../../../raft/types.js'
import type { SplitIds } from '../../../wire/messages.js'

/**
 * The payload of a normal Raft entry, little-endian:
 *   u8 kind, u8 flags, u16 requests, u32 confVer, u32 version, f64 wall ms of the proposer, then by kind:
 *   1 data: packed batch records (engine/api.ts). With the Conditional flag, a Section record precedes each request.
 *   2 split: the new regions in key order, each with its end key; the parent keeps the rightmost part
 *   3 to 5 merge: prepare, commit, rollback (merge-records.ts)
 *   6 consistency check: the horizon, a timestamp (check-points.ts)
 *   7 ingest: the names of staged files (ingest-entry.ts)
 * An entry with empty data is a no-op.
 */
export const EntryKind = {
  Data: 1,
  Split: 2,
  PrepareMerge: 3,
  CommitMerge: 4,
  RollbackMerge: 5,
  Check: 6,
  Ingest: 7,
} as const
export const EntryFlag = { Conditional: 1 } as const
export const entryHeaderBytes = 20

/** Whether the entry may change the epoch, so that writes that follow it in the log may turn out stale. */
export const endsEpoch = ({ type, data }: Entry): boolean =>
  type === EntryType.Normal && data.length > 0 && data[0] !== EntryKind.Data

export interface EntryHeader {
  readonly kind: number
  readonly flags: number
  readonly requests: number
  readonly epoch: Epoch
  readonly wallMs: number
}

/** Writes the header over the first bytes of `target`. */
export function writeEntryHeader(target: Uint8Array, header: EntryHeader): void {
  writeU32(target, 0, header.kind | (header.flags << 8) | (header.requests << 16))
  writeU32(target, 4, header.epoch.confVer)
  writeU32(target, 8, header.epoch.version)
  writeF64(target, 12, header.wallMs)
}

/** @throws StorageError('corruption') */
export function readEntryHeader(data: Uint8Array): EntryHeader {
  if (data.length < entryHeaderBytes) throw new StorageError('corruption', 'raft entry shorter than its header')
  return {
    kind: data[0]!,
    flags: data[1]!,
    requests: readU32(data, 0) >>> 16,
    epoch: { confVer: readU32(data, 4), version: readU32(data, 8) },
    wallMs: readF64(data, 12),
  }
}

/**
 * What a request's operations require of their entry. Conditional operations never share an entry with range deletes, because
 * the state machine would have to track every range that was deleted before them.
 */
export type RequestKind = 'plain' | 'ranges' | 'conditional'

/** Classifies packed records without allocating. */
export function requestKind(records: Uint8Array): RequestKind {
  let at = 0
  let kind: RequestKind = 'plain'
  while (at < records.length) {
    if (records[at]! > BatchOp.DeleteRange) return 'conditional'
    if (records[at] === BatchOp.DeleteRange) kind = 'ranges'
    at += 12 + readU32(records, at + 4) + readU32(records, at + 8)
  }
  return kind
}

export interface SplitPart {
  readonly ids: SplitIds
  /** Exclusive end of the new region. */
  readonly endKey: Uint8Array
}

export function encodeSplit(parts: readonly SplitPart[], epoch: Epoch, wallMs: number): Uint8Array {
  const writer = new ByteWriter('wide').uint(parts.length)
  for (const part of parts) {
    writer.uint(part.ids.regionId).bytes(part.endKey).uint(part.ids.peerIds.length)
    for (const id of part.ids.peerIds) writer.uint(id)
  }
  const data = concatBytes(new Uint8Array(entryHeaderBytes), writer.finish())
  writeEntryHeader(data, { kind: EntryKind.Split, flags: 0, requests: 1, epoch, wallMs })
  return data
}

/** @throws StorageError('corruption') */
export function decodeSplit(data: Uint8Array): readonly SplitPart[] {
  const reader = new ByteReader(data.subarray(entryHeaderBytes), 'split entry', 'wide')
  const parts = Array.from({ length: reader.uint() }, (): SplitPart => {
    const id = regionId(reader.uint())
    const endKey = reader.bytes()
    return {
      endKey,
      ids: { regionId: id, peerIds: Array.from({ length: reader.uint() }, () => peerId(reader.uint())) },
    }
  })
  reader.end()
  return parts
}

/** The context of a membership change: the affected peers, in the order of the changes, and the conf version at proposal. */
export interface MembersContext {
  readonly peers: readonly PeerRef[]
  readonly confVer: number
}

/** Encodes the context of a ConfChange entry, which has one change. */
export function encodePeerContext(peer: PeerRef, confVer: number): Uint8Array {
  return writePeer(new ByteWriter('wide'), peer).uint(confVer).finish()
}

/** Encodes the context of a ConfChangeV2 entry, which has any number of changes. */
export function encodeMembersContext({ peers, confVer }: MembersContext): Uint8Array {
  const writer = new ByteWriter('wide').uint(confVer).uint(peers.length)
  for (const peer of peers) writePeer(writer, peer)
  return writer.finish()
}

/** @throws StorageError('corruption') */
export function decodeMembersContext(type: EntryType, context: Uint8Array): MembersContext {
  const reader = new ByteReader(context, 'context of a configuration change', 'wide')
  const result =
    type === EntryType.ConfChange ? { peers: [readPeer(reader)], confVer: reader.uint() } : readMembers(reader)
  reader.end()
  return result
}

function readMembers(reader: ByteReader): MembersContext {
  const confVer = reader.uint()
  const peers: PeerRef[] = []
  for (let left = reader.uint(); left > 0; left--) peers.push(readPeer(reader))
  return { peers, confVer }
}
