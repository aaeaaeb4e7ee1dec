import { emptyBytes, equalBytes, utf8 } from '../common/encoding/bytes.js'
import type { LogIndex, Term } from '../common/ids.js'
import { type Entry, type EntryType, type Message, type NodeId, type RaftSnapshot, MessageType } from './types.js'

/** The id that means no leader, no vote or no transferee. */
export const noNode = 0 as NodeId
/**
 * The id of the local log writer: `to` of StorageAppend and `from` of its response. Never sent over the network. It is a small
 * integer because one large number in these fields would make V8 box them in all messages.
 */
export const localAppendThread = -1 as NodeId
/** The id of the local applier: `to` of StorageApply and `from` of its response. */
export const localApplyThread = -2 as NodeId

export const noEntries: readonly Entry[] = []
const noResponses: readonly Message[] = []

/** `context` of a Vote that follows TimeoutNow. Such a vote request bypasses the vote guard (Ongaro §4.2.3, §3.10). */
export const campaignTransferContext: Uint8Array = utf8('CampaignTransfer')

export interface MessageFields {
  readonly type: MessageType
  readonly to?: number
  readonly from?: number
  readonly term?: number
  readonly logTerm?: number
  readonly index?: number
  readonly entries?: readonly Entry[]
  readonly commit?: number
  readonly vote?: number
  readonly reject?: boolean
  readonly rejectHint?: number
  readonly context?: Uint8Array
  readonly snapshot?: RaftSnapshot | undefined
  readonly responses?: readonly Message[]
}

export type Draft = { -readonly [Field in keyof Message]: Message[Field] }

/** Creates a message with empty fields for the caller to fill in. For hot paths: `stamped` sees too many object shapes to be fast. */
// Hot path: measure changes with bench put --regions 100.
export function draft(type: MessageType, from: NodeId, to: NodeId, term: number): Draft {
  return {
    type,
    to,
    from,
    term: term as Term,
    logTerm: 0 as Term,
    index: 0 as LogIndex,
    entries: noEntries,
    commit: 0 as LogIndex,
    vote: noNode,
    reject: false,
    rejectHint: 0 as LogIndex,
    context: emptyBytes,
    snapshot: undefined,
    responses: noResponses,
  }
}

/** Builds a message; absent fields are zero or empty. The field order matches `draft`, so all messages share one hidden class. */
export function stamped(fields: MessageFields, from: number, term: number): Message {
  return {
    type: fields.type,
    to: (fields.to ?? 0) as NodeId,
    from: from as NodeId,
    term: term as Term,
    logTerm: (fields.logTerm ?? 0) as Term,
    index: (fields.index ?? 0) as LogIndex,
    entries: fields.entries ?? noEntries,
    commit: (fields.commit ?? 0) as LogIndex,
    vote: (fields.vote ?? 0) as NodeId,
    reject: fields.reject ?? false,
    rejectHint: (fields.rejectHint ?? 0) as LogIndex,
    context: fields.context ?? emptyBytes,
    snapshot: fields.snapshot,
    responses: fields.responses ?? noResponses,
  }
}

export const message = (fields: MessageFields): Message => stamped(fields, fields.from ?? 0, fields.term ?? 0)

/** The only place raft builds an Entry. `data` is kept, not copied: it must not change afterwards. */
export function entry(at: { term: number; index: number }, type: EntryType, data: Uint8Array): Entry {
  return { term: at.term as Term, index: at.index as LogIndex, type, data }
}

/** Whether only the node itself or its storage creates this type. Such a message is rejected if it comes from another node. */
export function isLocalMessage(type: MessageType): boolean {
  switch (type) {
    case MessageType.Hup:
    case MessageType.Beat:
    case MessageType.Unreachable:
    case MessageType.SnapshotStatus:
    case MessageType.CheckQuorum:
    case MessageType.StorageAppend:
    case MessageType.StorageAppendResponse:
    case MessageType.StorageApply:
    case MessageType.StorageApplyResponse:
      return true
    default:
      return false
  }
}

/** Whether this type is a response. Responses from nodes outside the configuration are ignored. */
export function isResponse(type: MessageType): boolean {
  switch (type) {
    case MessageType.AppendResponse:
    case MessageType.VoteResponse:
    case MessageType.HeartbeatResponse:
    case MessageType.Unreachable:
    case MessageType.ReadIndexResponse:
    case MessageType.PreVoteResponse:
    case MessageType.StorageAppendResponse:
    case MessageType.StorageApplyResponse:
      return true
    default:
      return false
  }
}

export function isLocalTarget(id: number): boolean {
  return id === localAppendThread || id === localApplyThread
}

/** Whether this type promises that state is durable, so that it must wait for the preceding log writes. */
export function promisesDurability(type: MessageType): boolean {
  return (
    type === MessageType.AppendResponse || type === MessageType.VoteResponse || type === MessageType.PreVoteResponse
  )
}

export function isTransferCampaign(candidacy: Message): boolean {
  return candidacy.context.length !== 0 && equalBytes(candidacy.context, campaignTransferContext)
}

/** Bytes counted for an entry in addition to its data: index, term, type and lengths. */
const entryOverheadBytes = 24

export const entryBytes = (one: Entry): number => one.data.length + entryOverheadBytes

export function entriesBytes(entries: readonly Entry[]): number {
  let bytes = 0
  for (let i = 0; i < entries.length; i++) bytes += entries[i]!.data.length + entryOverheadBytes
  return bytes
}

/** Data only: empty entries (a new leader's, an automatic leave of a joint configuration) cost nothing. */
export function payloadBytes(entries: readonly Entry[]): number {
  let bytes = 0
  for (let i = 0; i < entries.length; i++) bytes += entries[i]!.data.length
  return bytes
}

/** How many of entries[from, to) fit into bytesMax; at least one unless the range is empty. */
export function countWithin(entries: readonly Entry[], from: number, to: number, bytesMax: number): number {
  if (from >= to) return 0
  let bytes = entryBytes(entries[from]!)
  let count = 1
  for (let at = from + 1; at < to; at++) {
    bytes += entryBytes(entries[at]!)
    if (bytes > bytesMax) break
    count++
  }
  return count
}
