/**
 * The frame for the two messages of steady replication: an append within the leader's term, and its acknowledgement. Both peers already
 * know each other, so it omits the region's epoch and keys (docs/reference/wire-protocol.md, "Steady frames"). It has no FlatBuffers body.
 */
import { assert } from '../common/assert.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import { unboxed, type LogIndex, type PeerId, type RegionId, type StoreId, type Term } from '../common/ids.js'
import { err, ok, type Result } from '../common/result.js'
import type { Entry, Message } from '../raft/types.js'
import { BodyDamage } from './body-reader.js'
import type { FrameError, FrameReader } from './frame.js'
import type { FrameWriter, LimitExceeded } from './frame-writer.js'
import type { RaftEnvelope } from './raft-messages.js'

export const steadyFrameKind = 8

/** The size of the body's header, which holds the receiver's store id. */
const bodyHeaderBytes = 8
const recordBytes = 52
const entryHeaderBytes = 8
const paddingBytesMax = 7
/** The value of the entry count field that marks an acknowledgement. */
const acknowledgement = -1
/** These constants repeat the message and entry types of raft/types.ts. */
const [append, appendResponse, entryTypeMax] = [3, 4, 2] as const
const two32 = 0x1_0000_0000
/** The largest accepted term or index, as in other Raft frames. */
const numberMax = 2 ** 52

const noEntries: readonly Entry[] = []
const noResponses: readonly Message[] = []
const noEpoch = { confVer: 0, version: 0 }

/** @param envelopes  steady ones, for one store */
// Hot path: measure changes with bench put --regions 100.
export function encodeSteady(envelopes: readonly RaftEnvelope[], w: FrameWriter): LimitExceeded | undefined {
  begin(envelopes[0]!, w)
  for (let i = 0; i < envelopes.length; i++) {
    const envelope = envelopes[i]!
    const { entries } = envelope.message
    writeRecord(envelope, w)
    for (let n = 0; n < entries.length; n++) {
      writeEntryHeader(entries[n]!, w)
      w.append(entries[n]!.data)
    }
  }
  return w.endRawFrame()
}

/** Encodes a steady append with one entry. @returns the consecutive parts of its frame; one is the entry's data itself */
export function encodeSteadyInParts(envelope: RaftEnvelope, w: FrameWriter): readonly Uint8Array[] {
  const { entries } = envelope.message
  assert(entries.length === 1, 'a frame in parts has one entry')
  begin(envelope, w)
  writeRecord(envelope, w)
  writeEntryHeader(entries[0]!, w)
  return w.endRawFrameWith(entries[0]!.data)
}

function begin({ to }: RaftEnvelope, w: FrameWriter): void {
  w.beginRawFrame(steadyFrameKind)
  w.setU64(w.reserve(bodyHeaderBytes), to.storeId)
}

function writeRecord({ regionId, message }: RaftEnvelope, w: FrameWriter): void {
  const at = w.reserve(recordBytes)
  w.setU32(at, message.type === append ? message.entries.length : acknowledgement)
  w.setU64(at + 4, regionId)
  w.setU64(at + 12, message.from)
  w.setU64(at + 20, message.to)
  w.setU64(at + 28, message.term)
  w.setU64(at + 36, message.index)
  w.setU64(at + 44, message.commit)
}

function writeEntryHeader({ type, data }: Entry, w: FrameWriter): void {
  const at = w.reserve(entryHeaderBytes)
  w.setU32(at, data.length)
  w.setU32(at + 4, type)
}

/** @param sender  the store at the other end of the connection @returns envelopes whose entries are views into the frame */
// Hot path: measure changes with bench put --regions 100.
export function decodeSteady(frame: FrameReader, sender: StoreId): Result<readonly RaftEnvelope[], FrameError> {
  try {
    return ok(readRecords(frame, sender))
  } catch (error) {
    if (!(error instanceof BodyDamage)) throw error
    return err({ kind: 'BadBody', path: `Steady: ${error.path}` })
  }
}

function readRecords({ bytes, view, bodyStart, bodyEnd }: FrameReader, sender: StoreId): RaftEnvelope[] {
  if (bodyEnd - bodyStart < bodyHeaderBytes) throw new BodyDamage('store')
  const receiver = numberAt(view, bodyStart) as StoreId
  const envelopes: RaftEnvelope[] = []
  for (let at = bodyStart + bodyHeaderBytes; bodyEnd - at > paddingBytesMax;) {
    if (bodyEnd - at < recordBytes) throw new BodyDamage('record')
    const count = view.getInt32(at, true)
    const regionId = numberAt(view, at + 4) as RegionId
    const from = numberAt(view, at + 12) as PeerId
    const to = numberAt(view, at + 20) as PeerId
    const term = numberAt(view, at + 28) as Term
    const index = numberAt(view, at + 36) as LogIndex
    const commit = numberAt(view, at + 44) as LogIndex
    at += recordBytes
    if (from === 0 || to === 0 || term === 0) throw new BodyDamage('record.zero')
    if (count < acknowledgement || count * entryHeaderBytes > bodyEnd - at) throw new BodyDamage('record.entries')
    if (index + count > numberMax) throw new BodyDamage('record.index')
    const entries = count > 0 ? ([] as Entry[]) : undefined
    for (let n = 0; n < count; n++) {
      const start = at + entryHeaderBytes
      if (start > bodyEnd) throw new BodyDamage('entry')
      const length = view.getInt32(at, true)
      const type = view.getInt32(at + 4, true)
      if (length < 0 || length > bodyEnd - start || type < 0 || type > entryTypeMax) throw new BodyDamage('entry')
      at = start + length
      entries!.push({
        term,
        index: (index + 1 + n) as LogIndex,
        type: type as Entry['type'],
        data: bytes.subarray(start, at),
      })
    }
    const isAppend = count !== acknowledgement
    const message: Message = {
      type: isAppend ? append : appendResponse,
      to,
      from,
      term,
      logTerm: (isAppend ? term : 0) as Term,
      index,
      entries: entries ?? noEntries,
      commit,
      vote: 0 as PeerId,
      reject: false,
      rejectHint: 0 as LogIndex,
      context: emptyBytes,
      snapshot: undefined,
      responses: noResponses,
    }
    envelopes.push({
      regionId,
      epoch: noEpoch,
      from: { peerId: from, storeId: sender, role: 'voter' },
      to: { peerId: to, storeId: receiver, role: 'voter' },
      message,
      startKey: emptyBytes,
      endKey: emptyBytes,
      isTombstone: false,
      isSteady: true,
    })
  }
  return envelopes
}

function numberAt(view: DataView, at: number): number {
  const low = view.getInt32(at, true)
  return low >= 0 && view.getInt32(at + 4, true) === 0 ? low : largeNumberAt(view, at)
}

function largeNumberAt(view: DataView, at: number): number {
  const value = view.getUint32(at + 4, true) * two32 + view.getUint32(at, true)
  if (value > numberMax) throw new BodyDamage('number over 2^52')
  return unboxed(value)
}
