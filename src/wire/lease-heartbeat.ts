/**
 * The heartbeats of leases between stores (docs/design/store-leases.md), and their responses.
 *
 * They travel as Raft envelopes of region 0, so they share the connection and the priority of Raft's heartbeats. The envelope has the
 * tombstone flag. The context holds the fields, as little-endian u64. The horizon is the message's own field.
 */
import { emptyBytes } from '../common/encoding/bytes.js'
import {
  logIndex,
  peerId,
  regionId,
  term,
  type LogIndex,
  type PeerId,
  type RegionId,
  type StoreId,
  type Term,
} from '../common/ids.js'
import { MessageType } from '../raft/types.js'
import type { RaftEnvelope } from './raft-messages.js'

/** Requests or confirms the promise of a follower, and gives it the commit index. With term 0 it releases the promise instead. */
export interface Notice {
  readonly regionId: RegionId
  readonly leader: PeerId
  readonly follower: PeerId
  readonly term: Term
  readonly commit: LogIndex
}

interface Exchange {
  readonly session: number
  readonly sequence: number
  /** When the heartbeat was sent: on its sender's clock, and counted from the start of the session. */
  readonly sentMs: number
  /** The epoch of the support. A heartbeat has the last one that its sender has received, or 0. */
  readonly epoch: number
  /** The horizon that the heartbeat offers, at least 1. The response repeats it. */
  readonly horizonMs: number
}

export interface LeaseHeartbeat extends Exchange {
  readonly electionMs: number
  readonly notices: readonly Notice[]
}

export interface LeaseResponse extends Exchange {
  /** The longest lease that this response supports. */
  readonly guardMs: number
  /** The regions whose followers need Raft heartbeats. All other notices of the heartbeat were accepted, if it had this epoch. */
  readonly refused: readonly RegionId[]
}

export const noticesMax = 1_024
const headerFields = 5
const noticeFields = 5
export const leaseContextBytesMax = 8 * (headerFields + noticeFields * noticesMax)

export const releaseOf = (id: RegionId): Notice => ({
  regionId: id,
  leader: peerId(0),
  follower: peerId(0),
  term: term(0),
  commit: logIndex(0),
})

export const isLeaseEnvelope = (envelope: RaftEnvelope): boolean => envelope.isTombstone && envelope.regionId === 0

export function encodeLease(
  { from, to }: { readonly from: StoreId; readonly to: StoreId },
  body: LeaseHeartbeat | LeaseResponse,
): RaftEnvelope {
  const fields = [body.session, body.sequence, body.sentMs, body.epoch]
  if ('notices' in body) {
    fields.push(body.electionMs)
    for (const one of body.notices) fields.push(one.regionId, one.leader, one.follower, one.term, one.commit)
  } else fields.push(body.guardMs, ...body.refused)
  return {
    regionId: regionId(0),
    epoch: { confVer: 0, version: 0 },
    from: { peerId: peerId(from), storeId: from, role: 'voter' },
    to: { peerId: peerId(to), storeId: to, role: 'voter' },
    message: {
      type: 'notices' in body ? MessageType.Heartbeat : MessageType.HeartbeatResponse,
      to: peerId(to),
      from: peerId(from),
      term: term(1),
      logTerm: term(0),
      index: logIndex(0),
      entries: [],
      commit: logIndex(0),
      vote: peerId(0),
      reject: false,
      rejectHint: logIndex(0),
      context: encodeFields(fields),
      snapshot: undefined,
      responses: [],
      horizonMs: body.horizonMs,
    },
    startKey: emptyBytes,
    endKey: emptyBytes,
    isTombstone: true,
    isSteady: false,
  }
}

/** @returns undefined if the envelope is malformed */
export function decodeLease({ message }: RaftEnvelope): LeaseHeartbeat | LeaseResponse | undefined {
  const fields = decodeFields(message.context)
  if (fields === undefined || fields.length < headerFields) return undefined
  const [session = 0, sequence = 0, sentMs = 0, epoch = 0, durationMs = 0] = fields.splice(0, headerFields)
  const { horizonMs = 0 } = message
  if (message.type === MessageType.HeartbeatResponse && epoch !== 0)
    return { session, sequence, sentMs, epoch, horizonMs, guardMs: durationMs, refused: fields.map(id => regionId(id)) }
  if (message.type !== MessageType.Heartbeat || fields.length % noticeFields !== 0) return undefined
  const notices: Notice[] = []
  for (let at = 0; at < fields.length; at += noticeFields) {
    notices.push({
      regionId: regionId(fields[at]!),
      leader: peerId(fields[at + 1]!),
      follower: peerId(fields[at + 2]!),
      term: term(fields[at + 3]!),
      commit: logIndex(fields[at + 4]!),
    })
  }
  return { session, sequence, sentMs, epoch, horizonMs, electionMs: durationMs, notices }
}

function encodeFields(fields: readonly number[]): Uint8Array {
  const view = new DataView(new ArrayBuffer(8 * fields.length))
  for (let at = 0; at < fields.length; at++) {
    view.setUint32(8 * at, fields[at]! >>> 0, true)
    view.setUint32(8 * at + 4, Math.floor(fields[at]! / 2 ** 32), true)
  }
  return new Uint8Array(view.buffer)
}

function decodeFields(bytes: Uint8Array): number[] | undefined {
  if (bytes.length % 8 !== 0) return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const fields: number[] = []
  for (let at = 0; at < bytes.length; at += 8)
    fields.push(view.getUint32(at, true) + view.getUint32(at + 4, true) * 2 ** 32)
  return fields.every(Number.isSafeInteger) ? fields : undefined
}
