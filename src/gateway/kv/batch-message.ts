import * as fields from '../../kvproto/generated/field-numbers.js'
import type { BatchCommandsResponse, BatchedResponse, UnsupportedResponse } from '../../kvproto/generated/tikvpb.js'
import { BackwardWriter } from '../../kvproto/backward-writer.js'
import { CallError, decoded, Status } from '../grpc/call.js'
import { codecOf, WideReader, type Sent } from '../../kvproto/proto-codec.js'
import { delimited, varint } from './fast-reader.js'
import { inRegionError } from './store-calls.js'

/** Commands in one BatchCommands message. client-go sends at most `max-batch-size`, 128 by default. */
export const messageCommandsMax = 65_536

export type CommandId = number | bigint

export interface UnparsedCommand {
  readonly id: CommandId
  readonly arrivedAtMs: number
  /** A tikvpb.BatchedRequest; shares the memory of the message. */
  readonly bytes: Uint8Array
}

export interface CommandVisitor {
  /** Receives a tikvpb.BatchedRequest, as two positions in `bytes`. */
  onCommand(bytes: Uint8Array, start: number, end: number, id: CommandId): void
}

/** The tags of a message's `requests`, and of its `request_ids` packed and unpacked. */
const tags = {
  request: delimited(fields.BatchCommandsRequest.requests),
  ids: delimited(fields.BatchCommandsRequest.requestIds),
  id: varint(fields.BatchCommandsRequest.requestIds),
}

/**
 * Splits a BatchCommandsRequest into its commands without parsing them. A message can be far larger than any command, and parsing
 * all of it at once would take heap in proportion.
 * @param bytes  has the message between `start` and `end`
 * @throws CallError, before any command has been visited
 */
export function visitCommands(bytes: Uint8Array, start: number, end: number, visitor: CommandVisitor): void {
  const usualCount = splitUsual(bytes, start, end)
  for (let at = 0; at < usualCount; at++)
    visitor.onCommand(bytes, usualBounds[2 * at]!, usualBounds[2 * at + 1]!, usualIds[at]!)
  if (usualCount > 0) return
  const { bounds, ids } = decoded(splitter, bytes.subarray(start, end))
  const count = bounds.length / 2
  if (count > messageCommandsMax || ids.length > messageCommandsMax) {
    throw new CallError(
      Status.RESOURCE_EXHAUSTED,
      `a message has more than ${messageCommandsMax} commands: lower max-batch-size`,
    )
  }
  if (count !== ids.length) {
    throw new CallError(Status.INVALID_ARGUMENT, `${ids.length} request_ids for ${count} requests: send one for each`)
  }
  for (const [at, id] of ids.entries())
    visitor.onCommand(
      bytes,
      start + bounds[2 * at]!,
      start + bounds[2 * at + 1]!,
      id <= Number.MAX_SAFE_INTEGER ? Number(id) : id,
    )
}

/** The result of `splitUsual`. No visitor reads another message, so all streams share it. */
const usualCommandsMax = 1_024
const usualBounds = new Int32Array(2 * usualCommandsMax)
const usualIds = new Float64Array(usualCommandsMax)

/**
 * Splits a message whose commands are followed only by one packed list of as many ids, as TiKV's clients send them.
 * @returns the number of commands; 0 for any other message
 */
// Hot path: measure changes with client-go raw get.
function splitUsual(bytes: Uint8Array, start: number, end: number): number {
  for (let at = start, count = 0; at < end; count++) {
    const tag = bytes[at++]!
    let length = 0
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      if (at === end || shift > 21) return 0
      byte = bytes[at++]!
      length |= (byte & 0x7f) << shift
    }
    if (tag !== tags.request)
      return tag === tags.ids && at + length === end && readIds(bytes, at, end) === count ? count : 0
    if (count === usualCommandsMax) return 0
    usualBounds[2 * count] = at
    usualBounds[2 * count + 1] = at += length
  }
  return 0
}

/** @returns their number; -1 if one is incomplete or has more than 49 bits */
function readIds(bytes: Uint8Array, start: number, end: number): number {
  let count = 0
  for (let at = start; at < end; count++) {
    let low = 0
    let high = 0
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      if (at === end || shift > 42) return -1
      byte = bytes[at++]!
      if (shift < 28) low |= (byte & 0x7f) << shift
      else high |= (byte & 0x7f) << (shift - 28)
    }
    if (count === usualCommandsMax) return -1
    usualIds[count] = high * 2 ** 28 + low
  }
  return count
}

/** Finds the start and the end of each command, and the ids. Stops as soon as there are more than `messageCommandsMax` of either. */
function split(message: Uint8Array): { readonly bounds: readonly number[]; readonly ids: readonly CommandId[] } {
  const reader = new WideReader(message)
  const bounds: number[] = []
  const ids: CommandId[] = []
  while (reader.pos < reader.len && Math.max(bounds.length / 2, ids.length) <= messageCommandsMax) {
    const tag = reader.uint32()
    if (tag === tags.request) {
      const length = reader.uint32()
      bounds.push(reader.pos, reader.skip(length).pos)
    } else if (tag === tags.id) ids.push(reader.wide())
    else if (tag !== tags.ids) reader.skipType(tag & 7)
    else
      for (const end = reader.uint32() + reader.pos; reader.pos < end && ids.length <= messageCommandsMax;)
        ids.push(reader.wide())
  }
  return { bounds, ids }
}

const splitter = { decode: split }

/** A command's response: an object, or an encoded BatchCommandsResponse that holds one response and no id. */
export type CommandResponse = Sent<BatchedResponse> | Uint8Array

interface IdentifiedResponse {
  readonly id: CommandId
  readonly response: CommandResponse
}

const responses = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse')
const refusals = codecOf<UnsupportedResponse>('tikvpb.UnsupportedResponse')

const isDeclared = (response: CommandResponse): response is Sent<BatchedResponse> => !(response instanceof Uint8Array)

/** client-go updates a store's slow score from the message's own `health_feedback`, not from the response that it asked for. */
const encodeDeclared = (all: readonly Sent<BatchedResponse>[], requestIds?: readonly bigint[]): Uint8Array =>
  responses.encode({
    responses: all,
    requestIds,
    healthFeedback: all.findLast(one => one.GetHealthFeedback !== undefined)?.GetHealthFeedback?.healthFeedback,
  })

/** Encodes a response in advance, so that many commands can share it. */
export const encodedResponse = (response: Sent<BatchedResponse>): Uint8Array => encodeDeclared([response])

/** The maximum size of an id, and of the header of the id list. */
const varintBytes = 10

/** Concatenated protobuf messages parse as one, with their repeated fields joined. */
// Hot path: measure changes with client-go raw get.
export function encodeResponses(completed: readonly IdentifiedResponse[]): Uint8Array {
  let bytesMax = varintBytes
  for (const { response } of completed) {
    if (isDeclared(response)) return encodeWithDeclared(completed)
    bytesMax += response.length + varintBytes
  }
  const writer = new BackwardWriter(bytesMax)
  for (let at = completed.length - 1; at >= 0; at--) writer.varint(completed[at]!.id)
  writer.wrap(fields.BatchCommandsResponse.requestIds, writer.bytesMax)
  for (let at = completed.length - 1; at >= 0; at--) writer.encoded(completed[at]!.response as Uint8Array)
  return writer.written
}

function encodeWithDeclared(completed: readonly IdentifiedResponse[]): Uint8Array {
  const all = completed.map(({ response }) => response)
  // Large responses come from the general path, and are encoded without another copy.
  if (all.every(isDeclared))
    return encodeDeclared(
      all,
      completed.map(({ id }) => BigInt(id)),
    )
  return encodeResponses(
    completed.map(({ id, response }) => ({
      id,
      response: isDeclared(response) ? encodedResponse(response) : response,
    })),
  )
}

/**
 * A final error for a command that is newer than our .proto. In kvproto a response has the field number of its request, and
 * `region_error` is its first field. Bytes that hold no command get an empty response.
 */
export function undeclaredResponse(command: Uint8Array): CommandResponse {
  let tag: number
  try {
    tag = new WideReader(command).uint32()
  } catch {
    return {}
  }
  if (tag >>> 3 === 0 || (tag & 7) !== 2) return {}
  const refusal = refusals.encode(
    inRegionError(`command ${tag >>> 3} of BatchCommandsRequest is not supported: use an older client`),
  )
  const writer = new BackwardWriter(refusal.length + 2 * varintBytes)
  writer.item(tag >>> 3, refusal)
  writer.wrap(fields.BatchCommandsResponse.responses, writer.bytesMax)
  return writer.written
}
