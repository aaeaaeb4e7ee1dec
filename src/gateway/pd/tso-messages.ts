/** The messages of the Tso stream. Nearly every SQL statement needs a timestamp, so the usual ones do without the general codec. */
import {
  RequestHeader,
  ResponseHeader,
  Timestamp,
  TsoRequest,
  TsoResponse,
} from '../../kvproto/generated/field-numbers.js'
import type * as pdpb from '../../kvproto/generated/pdpb.js'
import { BackwardWriter } from '../../kvproto/backward-writer.js'
import { decoded } from '../grpc/call.js'
import { codecOf } from '../../kvproto/proto-codec.js'
import { delimited, FastReader, giveUp, unusual, varint } from '../kv/fast-reader.js'

export interface TsoCall {
  /** 0 if the client named no cluster. */
  readonly clusterId: bigint
  readonly count: number
  readonly dcLocation: string
}

/** The last timestamp of a batch. */
export interface LastTimestamp {
  readonly physicalMs: number
  readonly logical: number
}

const responseBytesMax = 64
const requests = codecOf<pdpb.TsoRequest>('pdpb.TsoRequest')
const global = Buffer.from('global')

/** @throws CallError if the message is malformed */
// Hot path: measure changes with bench sql.
export function readTsoRequest(message: Uint8Array): TsoCall {
  try {
    return readUsual(new FastReader(message))
  } catch (error) {
    if (error !== unusual) throw error
    const { header, count, dcLocation } = decoded(requests, message)
    return { clusterId: header?.clusterId ?? 0n, count, dcLocation }
  }
}

function readUsual(reader: FastReader): TsoCall {
  let clusterId = 0n
  let count = 0
  while (reader.pos < reader.len) {
    const tag = reader.small()
    if (tag === delimited(TsoRequest.header)) clusterId = readClusterId(reader)
    else if (tag === varint(TsoRequest.count)) count = reader.small()
    else if (tag !== delimited(TsoRequest.dcLocation) || !global.equals(reader.bytes())) giveUp()
  }
  return { clusterId, count, dcLocation: '' }
}

function readClusterId(reader: FastReader): bigint {
  const end = reader.end()
  let clusterId = 0n
  while (reader.pos < end) {
    const tag = reader.small()
    if (tag === varint(RequestHeader.clusterId)) clusterId = reader.uint64()
    else if (
      tag === varint(RequestHeader.senderId) ||
      tag === delimited(RequestHeader.callerId) ||
      tag === delimited(RequestHeader.callerComponent)
    )
      reader.skip(tag)
    else giveUp()
  }
  return reader.pos === end ? clusterId : giveUp()
}

export function tsoResponse(clusterId: bigint, count: number, { physicalMs, logical }: LastTimestamp): Uint8Array {
  const writer = new BackwardWriter(responseBytesMax)
  writer.number(Timestamp.logical, logical)
  writer.number(Timestamp.physical, physicalMs)
  writer.wrap(TsoResponse.timestamp, responseBytesMax)
  writer.number(TsoResponse.count, count)
  const headerEnd = writer.at
  writer.number(ResponseHeader.clusterId, clusterId)
  writer.wrap(TsoResponse.header, headerEnd)
  return writer.written
}
