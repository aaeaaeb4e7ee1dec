/**
 * Parses the most frequent batch commands straight into the store's requests. Only the common shape is recognized: any
 * field that could change the meaning of a request, and anything unknown or malformed, leaves the command to the general
 * path. The functions then return undefined or false, or throw `unusual`.
 */
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { PeerId, RegionId, Ts } from '../../common/ids.js'
import type { ReadAt } from '../../mvcc/read.js'
import type { RequestContext } from '../../wire/messages.js'
import {
  BatchedRequest,
  Context,
  GetRequest,
  Peer,
  RawGetRequest,
  RawPutRequest,
  RegionEpoch,
} from '../../kvproto/generated/field-numbers.js'
import { CommandPri } from '../../kvproto/generated/kvrpcpb.js'
import { delimited, giveUp, varint, type FastReader } from './fast-reader.js'
import { timeoutMsOf } from './store-calls.js'

/** The fields of a kvrpcpb.Context that the fast path uses. */
export interface ParsedContext {
  context: RequestContext | undefined
  storeId: number
  clusterId: bigint
  apiVersion: number
  isRetry: boolean
  /** The position of the value of `resource_group_tag`, or 0. Only a lock request reads it. */
  resourceGroupTagAt: number
}

/** The further fields of a kvrpcpb.Context that a coprocessor request uses. TiDB lists its own transaction as resolved. */
export interface ScanContext {
  readonly resolvedLocks: Ts[]
  /** `keyspace_id` is not that of DEFAULT. */
  hasKeyspaceId: boolean
  /** `not_fill_cache` */
  isOnce: boolean
}

export interface PointRequest extends ParsedContext {
  cmd: 'RawGet' | 'RawPut' | 'Get'
  key: Uint8Array
  value: Uint8Array
  version: Ts
}

/** Computed once: V8 does not fold imported constants. */
const tags = {
  value: delimited(RawPutRequest.value),
  version: varint(GetRequest.version),
  regionId: varint(Context.regionId),
  regionEpoch: delimited(Context.regionEpoch),
  peer: delimited(Context.peer),
  maxExecutionDurationMs: varint(Context.maxExecutionDurationMs),
  isRetryRequest: varint(Context.isRetryRequest),
  apiVersion: varint(Context.apiVersion),
  clusterId: varint(Context.clusterId),
  resourceGroupTag: delimited(Context.resourceGroupTag),
  priority: varint(Context.priority),
  resolvedLocks: delimited(Context.resolvedLocks),
  keyspaceId: varint(Context.keyspaceId),
  notFillCache: varint(Context.notFillCache),
  confVer: varint(RegionEpoch.confVer),
  epochVersion: varint(RegionEpoch.version),
  peerId: varint(Peer.id),
  storeId: varint(Peer.storeId),
}

/** The point commands by their field numbers in a batch, with the tags of their common fields. */
const commands: Readonly<
  Record<number, { readonly cmd: PointRequest['cmd']; readonly context: number; readonly key: number }>
> = {
  [BatchedRequest.Get]: { cmd: 'Get', context: delimited(GetRequest.context), key: delimited(GetRequest.key) },
  [BatchedRequest.RawGet]: {
    cmd: 'RawGet',
    context: delimited(RawGetRequest.context),
    key: delimited(RawGetRequest.key),
  },
  [BatchedRequest.RawPut]: {
    cmd: 'RawPut',
    context: delimited(RawPutRequest.context),
    key: delimited(RawPutRequest.key),
  },
}

/** Fields of kvrpcpb.Context on which no result of the fast path depends: hints (see load-hints.ts), diagnostics and the keyspace. */
const hints = [
  varint(Context.notFillCache),
  varint(Context.syncLog),
  varint(Context.recordTimeStat),
  varint(Context.recordScanStat),
  varint(Context.taskId),
  varint(Context.diskFullOpt),
  varint(Context.busyThresholdMs),
  varint(Context.requestOrigin),
  varint(Context.keyspaceId),
  varint(Context.bucketsVersion),
  varint(Context.traceControlFlags),
  delimited(Context.traceContext),
  delimited(Context.requestSource),
  delimited(Context.resourceControlContext),
  delimited(Context.keyspaceName),
  delimited(Context.sourceStmt),
  delimited(Context.traceId),
]
/** Indexed by tag, which is faster than a Set. */
const isHint = Array.from({ length: Math.max(...hints) + 1 }, (_, tag) => hints.includes(tag))

const noLocks: readonly Ts[] = []

/** The only kind of read that the fast path makes: snapshot isolation, on the leader. */
export const snapshotAt = (ts: Ts): ReadAt => ({
  ts,
  isolation: 'SI',
  resolvedLocks: noLocks,
  committedLocks: noLocks,
  isReplicaRead: false,
  needCommitTs: false,
  isIssued: true,
})

/** @param command  a field number of tikvpb.BatchedRequest */
export const isPointCommand = (command: number): boolean => commands[command] !== undefined

/** @param command  a point command @param reader  at the start of its message */
// Hot path: measure changes with client-go raw get.
export function pointRequestOf(command: number, reader: FastReader): PointRequest | undefined {
  const fields = commands[command]!
  const { cmd } = fields
  const request: PointRequest = {
    cmd,
    context: undefined,
    storeId: 0,
    clusterId: 0n,
    apiVersion: 0,
    isRetry: false,
    resourceGroupTagAt: 0,
    key: emptyBytes,
    value: emptyBytes,
    version: 0n as Ts,
  }
  while (reader.pos < reader.len) {
    const tag = reader.small()
    if (tag === fields.context && request.context === undefined) {
      if (!readContext(reader, request)) return undefined
    } else if (tag === fields.key) request.key = reader.bytes()
    else if (tag === tags.value && cmd === 'RawPut') request.value = reader.bytes()
    else if (tag === tags.version && cmd === 'Get') request.version = reader.uint64() as Ts
    else return undefined
  }
  return request
}

/** Reads a 64-bit id. One that is not a safe integer becomes 0, as in StoreCalls. */
function idOf(reader: FastReader): number {
  const id = reader.number()
  return Number.isSafeInteger(id) ? id : 0
}

/** Reads a message that has only the ids with these two tags. */
function readPair(reader: FastReader, first: number, second: number): readonly [number, number] {
  const pair: [number, number] = [0, 0]
  const end = reader.end()
  while (reader.pos < end) {
    const tag = reader.small()
    pair[tag === first ? 0 : tag === second ? 1 : giveUp()] = idOf(reader)
  }
  return reader.pos === end ? pair : giveUp()
}

function readTimestamps(reader: FastReader, list: Ts[]): void {
  const end = reader.end()
  while (reader.pos < end) list.push(reader.uint64() as Ts)
  if (reader.pos !== end) giveUp()
}

/** @returns false: the context is unusual */
export function readContext(reader: FastReader, request: ParsedContext, scan?: ScanContext): boolean {
  let regionId = 0
  let requestedMs = 0
  let epoch: readonly [number, number] | undefined
  let peer: readonly [number, number] | undefined
  const end = reader.end()
  while (reader.pos < end) {
    const tag = reader.small()
    if (tag === tags.regionId) regionId = idOf(reader)
    else if (tag === tags.regionEpoch) epoch = readPair(reader, tags.confVer, tags.epochVersion)
    else if (tag === tags.peer) peer = readPair(reader, tags.peerId, tags.storeId)
    else if (tag === tags.maxExecutionDurationMs) requestedMs = reader.number()
    else if (tag === tags.isRetryRequest) request.isRetry = reader.small() !== 0
    else if (tag === tags.apiVersion) request.apiVersion = reader.small()
    else if (tag === tags.clusterId) request.clusterId = reader.uint64()
    else if (tag === tags.resourceGroupTag) {
      request.resourceGroupTagAt = reader.pos
      reader.skip(tag)
    } else if (scan !== undefined && tag === tags.resolvedLocks) readTimestamps(reader, scan.resolvedLocks)
    else if (scan !== undefined && tag === tags.notFillCache) scan.isOnce = reader.small() !== 0
    else if (scan !== undefined && tag === tags.keyspaceId) {
      scan.hasKeyspaceId = reader.buf[reader.pos] !== 0
      reader.skip(tag)
    } else if (isHint[tag] === true) reader.skip(tag)
    else if (tag !== tags.priority || reader.small() !== CommandPri.High) return false
  }
  if (reader.pos !== end || epoch === undefined || peer === undefined) return false
  request.storeId = peer[1]
  request.context = {
    regionId: regionId as RegionId,
    peerId: peer[0] as PeerId,
    epoch: { confVer: epoch[0], version: epoch[1] },
    timeoutMs: timeoutMsOf(requestedMs),
    extras: undefined,
  }
  return true
}
