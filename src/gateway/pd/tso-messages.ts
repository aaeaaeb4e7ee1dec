/** The messages of the Tso stream. Nearly every SQL statement needs a timestamp, so the usual ones do without the general codec. */
import type { TsoRequest } from '../generated/pdpb.js'
import { BackwardWriter } from '../grpc/backward-writer.js'
import { decoded } from '../grpc/call.js'
import { codecOf } from '../grpc/proto-codec.js'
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

/** The fields of pdpb.TsoRequest and TsoResponse, of their headers, and of pdpb.Timestamp. */
const Field = { header: 1, count: 2, dcLocation: 3, timestamp: 3, clusterId: 1, physical: 1, logical: 2 } as const
const responseBytesMax = 64
const requests = codecOf<TsoRequest>('pdpb.TsoRequest')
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
  let [clusterId, count] = [0n, 0]
  while (reader.pos < reader.len) {
    const tag = reader.small()
    if (tag === delimited(Field.header)) clusterId = readClusterId(reader)
    else if (tag === varint(Field.count)) count = reader.small()
    else if (tag !== delimited(Field.dcLocation) || !global.equals(reader.bytes())) giveUp()
  }
  return { clusterId, count, dcLocation: '' }
}

function readClusterId(reader: FastReader): bigint {
  const end = reader.end()
  let clusterId = 0n
  while (reader.pos < end) {
    const tag = reader.small()
    if (tag === varint(Field.clusterId)) clusterId = reader.uint64()
    else if (tag === varint(2) || tag === delimited(3) || tag === delimited(4)) reader.skip(tag)
    else giveUp()
  }
  return reader.pos === end ? clusterId : giveUp()
}

export function tsoResponse(clusterId: bigint, count: number, { physicalMs, logical }: LastTimestamp): Uint8Array {
  const writer = new BackwardWriter(responseBytesMax)
  writer.number(Field.logical, logical)
  writer.number(Field.physical, physicalMs)
  writer.wrap(Field.timestamp, responseBytesMax)
  writer.number(Field.count, count)
  const headerEnd = writer.at
  writer.number(Field.clusterId, clusterId)
  writer.wrap(Field.header, headerEnd)
  return writer.written
}
