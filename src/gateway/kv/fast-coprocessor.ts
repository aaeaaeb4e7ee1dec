/**
 * The fast path (fast-path.ts) of coprocessor requests. It leaves batched tasks, other keyspaces than DEFAULT, and all reads but those
 * under snapshot isolation on the leader to the general path (coprocessor.ts).
 */
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { KeyCodec } from '../../common/keys/key-codec.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import type { CoprocessorData, CoprocessorRequest, CoprocessorResponse } from '../../coprocessor/api.js'
import {
  BatchCommandsResponse,
  BatchedResponse,
  ExecDetailsV2,
  ScanDetailV2,
  TimeDetail,
  TimeDetailV2,
} from '../../kvproto/generated/field-numbers.js'
import { APIVersion } from '../../kvproto/generated/kvrpcpb.js'
import { BackwardWriter } from '../../kvproto/backward-writer.js'
import type { Caller } from '../grpc/call.js'
import type { V1Keys } from '../keys/v1-keys.js'
import { readTsOf } from '../keys/txn-keys.js'
import { checkCoprocessorRequest, coveredRange, deadlineOf } from './coprocessor.js'
import { delimited, giveUp, varint, type FastReader } from './fast-reader.js'
import { readContext, type ParsedContext, type ScanContext } from './point-requests.js'

/** The tags of coprocessor.Request and coprocessor.KeyRange. */
const tags = {
  context: delimited(1),
  type: varint(2),
  plan: delimited(3),
  range: delimited(4),
  isCacheEnabled: varint(5),
  cachedVersion: varint(6),
  startTs: varint(7),
  schemaVersion: varint(8),
  pagingSize: varint(10),
  connectionId: varint(12),
  connectionAlias: delimited(13),
  start: delimited(1),
  end: delimited(2),
}
/** The fields of coprocessor.Response and coprocessor.KeyRange. */
const Field = { data: 1, range: 5, isCacheHit: 7, version: 8, canBeCached: 9, details: 11, start: 1, end: 2 } as const

/** Larger requests and responses gain nothing here. The general path has the limits for them, and does not copy a response. */
export const fastRangesMax = 4_096
export const fastDataBytesMax = 64 << 10
/** An upper bound of a response beside its data and keys. */
const envelopeBytes = 192

const defaultKeyspace = KeyCodec.keyspace(0)
const noLocks: readonly Ts[] = []

/** A coprocessor.Request in its usual shape. */
// Hot path: measure changes with bench sql.
export class FastCoprocessorRequest implements ParsedContext, ScanContext {
  context: ParsedContext['context'] = undefined
  storeId = 0
  clusterId = 0n
  apiVersion = 0
  isRetry = false
  resourceGroupTagAt = 0
  readonly resolvedLocks: Ts[] = []
  hasKeyspaceId = false
  isOnce = false
  readonly ranges: KeyRange[] = []
  #type = 0
  #plan: Uint8Array = emptyBytes
  #startTs = 0n
  #pagingSize = 0
  #isCacheEnabled = false
  #cachedVersion = 0

  /** @param reader  at the start of the message @throws unusual */
  constructor(reader: FastReader) {
    while (reader.pos < reader.len) {
      const tag = reader.small()
      if (tag === tags.range && this.ranges.length < fastRangesMax) this.ranges.push(readRange(reader))
      else if (tag === tags.context && this.context === undefined) {
        if (!readContext(reader, this, this)) giveUp()
      } else if (tag === tags.type) this.#type = reader.small()
      else if (tag === tags.plan) this.#plan = reader.bytes()
      else if (tag === tags.isCacheEnabled) this.#isCacheEnabled = reader.small() !== 0
      else if (tag === tags.cachedVersion) this.#cachedVersion = reader.number()
      else if (tag === tags.startTs) this.#startTs = reader.uint64()
      else if (tag === tags.pagingSize) this.#pagingSize = reader.number()
      else if (tag === tags.schemaVersion || tag === tags.connectionId || tag === tags.connectionAlias) reader.skip(tag)
      else giveUp()
    }
  }

  /** @returns the request that the general path would send, or undefined if it must decide @throws Refused */
  toRequest(v1Keys: V1Keys | undefined, caller: Caller): CoprocessorRequest | undefined {
    const codec = this.#codecOf(v1Keys)
    const context = this.context!
    if (codec === undefined) return undefined
    checkCoprocessorRequest(this.#startTs, this.ranges.length)
    const ranges: KeyRange[] = []
    for (const { start, end } of this.ranges) ranges.push(codec.engineRange(start, end))
    return {
      client: caller.call,
      context,
      at: {
        ts: readTsOf(this.#startTs),
        isolation: 'SI',
        resolvedLocks: this.resolvedLocks,
        committedLocks: noLocks,
        isReplicaRead: false,
        needCommitTs: false,
        isIssued: true,
        ...(this.isOnce && { isOnce: true }),
      },
      codec,
      ranges,
      program: { format: 'tipb', type: this.#type, bytes: this.#plan },
      pagingSize: this.#pagingSize,
      cachedVersion: this.#isCacheEnabled ? this.#cachedVersion : undefined,
      deadlineAtMs: deadlineOf(context, caller),
    }
  }

  /** @returns a BatchCommandsResponse without an id, or undefined if the general path must make the response */
  encode(response: CoprocessorResponse, codec: KeyCodec, { claim }: Caller): Uint8Array | undefined {
    let writer: BackwardWriter
    if (response.kind === 'blocked') return undefined
    if (response.kind === 'cacheHit') {
      writer = new BackwardWriter(envelopeBytes)
      writer.number(Field.version, response.dataVersion)
      writer.flag(Field.isCacheHit, true)
    } else {
      const { length } = response.data
      if (length > fastDataBytesMax || claim?.reach(length) === false) return undefined
      writer = this.#encodeData(response, codec)
    }
    writer.wrap(BatchedResponse.Coprocessor, writer.bytesMax)
    writer.wrap(BatchCommandsResponse.responses, writer.bytesMax)
    return writer.written
  }

  #encodeData(response: CoprocessorData, codec: KeyCodec): BackwardWriter {
    const { data, dataVersion } = response
    const range = coveredRange(this.ranges, codec, response)
    const writer = new BackwardWriter(envelopeBytes + data.length + (range ? range.start.length + range.end.length : 0))
    writeDetails(writer, response)
    if (this.#isCacheEnabled && dataVersion !== undefined) {
      writer.flag(Field.canBeCached, true)
      writer.number(Field.version, dataVersion)
    }
    if (range !== undefined) {
      const end = writer.at
      writer.bytes(Field.end, range.end)
      writer.bytes(Field.start, range.start)
      writer.wrap(Field.range, end)
    }
    writer.bytes(Field.data, data)
    return writer
  }

  #codecOf(v1Keys: V1Keys | undefined): KeyCodec | undefined {
    if (v1Keys !== undefined) return this.apiVersion === APIVersion.V1 && v1Keys.api === '1' ? KeyCodec.v1 : undefined
    if (this.apiVersion === APIVersion.V1) return KeyCodec.unprefixed
    return this.apiVersion === APIVersion.V2 && !this.hasKeyspaceId ? defaultKeyspace : undefined
  }
}

/** Reads a range in the client's keys. */
function readRange(reader: FastReader): KeyRange {
  const limit = reader.end()
  let start: Uint8Array = emptyBytes
  let end = start
  while (reader.pos < limit) {
    const tag = reader.small()
    if (tag === tags.start) start = reader.bytes()
    else end = tag === tags.end ? reader.bytes() : giveUp()
  }
  return reader.pos === limit ? { start, end } : giveUp()
}

function writeDetails(writer: BackwardWriter, { details }: CoprocessorData): void {
  const { waitMs, processMs, rows, bytes, versions } = details
  const end = writer.at
  writer.number(TimeDetailV2.totalRpcWallTimeNs, Math.round((waitMs + processMs) * 1e6))
  writer.number(TimeDetailV2.processWallTimeNs, Math.round(processMs * 1e6))
  writer.number(TimeDetailV2.waitWallTimeNs, Math.round(waitMs * 1e6))
  writer.wrap(ExecDetailsV2.timeDetailV2, end)
  const scanEnd = writer.at
  writer.number(ScanDetailV2.processedVersionsSize, bytes)
  writer.number(ScanDetailV2.totalVersions, versions)
  writer.number(ScanDetailV2.processedVersions, rows)
  writer.wrap(ExecDetailsV2.scanDetailV2, scanEnd)
  const timeEnd = writer.at
  writer.number(TimeDetail.processWallTimeMs, Math.floor(processMs))
  writer.number(TimeDetail.waitWallTimeMs, Math.floor(waitMs))
  writer.wrap(ExecDetailsV2.timeDetail, timeEnd)
  writer.wrap(Field.details, end)
}
