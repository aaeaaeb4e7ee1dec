/**
 * Parses the most frequent batch commands straight into the store's requests. Only the common shape is recognized: any field that
 * could change the meaning of a request, and anything unknown or malformed, leaves the command to the general path.
 */
import { emptyBytes } from '../../common/bytes.js'
import type { PeerId, RegionId, Ts } from '../../common/ids.js'
import type { RequestContext } from '../../wire/messages.js'
import { CommandPri } from '../generated/kvrpcpb.js'
import { WideReader } from '../grpc/proto-codec.js'
import { timeoutMsOf } from './store-calls.js'

/** The fields of a kvrpcpb.Context that address a request to a store and a region. */
export interface Addressee {
  context: RequestContext | undefined
  storeId: number
  clusterId: bigint
  apiVersion: number
  isRetry: boolean
}

export interface PointRequest extends Addressee {
  cmd: 'RawGet' | 'RawPut' | 'Get'
  key: Uint8Array
  value: Uint8Array
  version: Ts
}

const varint = (field: number): number => field << 3
const delimited = (field: number): number => (field << 3) | 2

const commands = new Map<number, PointRequest['cmd']>([
  [delimited(1), 'Get'],
  [delimited(13), 'RawGet'],
  [delimited(15), 'RawPut'],
])
/** Fields of kvrpcpb.Context on which no command of the fast path depends: hints, diagnostics and the name of the keyspace. */
const hints = new Set([
  ...[8, 9, 10, 11, 16, 19, 27, 29, 32, 33, 37].map(varint),
  ...[18, 23, 24, 28, 31, 34, 36].map(delimited),
])

/** @param bytes  a tikvpb.BatchedRequest */
// Hot path: measure changes with client-go raw get.
export function pointRequestOf(bytes: Uint8Array): PointRequest | undefined {
  const reader = new WideReader(bytes)
  try {
    const cmd = commands.get(reader.uint32())
    if (cmd === undefined || endOf(reader) !== reader.len) return undefined
    const request: PointRequest = {
      cmd,
      context: undefined,
      storeId: 0,
      clusterId: 0n,
      apiVersion: 0,
      isRetry: false,
      key: emptyBytes,
      value: emptyBytes,
      version: 0n as Ts,
    }
    while (reader.pos < reader.len) {
      const tag = reader.uint32()
      if (tag === delimited(1) && request.context === undefined) {
        if (!readContext(reader, request)) return undefined
      } else if (tag === delimited(2)) request.key = reader.bytes()
      else if (tag === delimited(3) && cmd === 'RawPut') request.value = reader.bytes()
      else if (tag === varint(3) && cmd === 'Get') request.version = reader.uint64() as unknown as Ts
      else return undefined
    }
    return reader.pos === reader.len ? request : undefined
  } catch {
    return undefined
  }
}

const endOf = (reader: WideReader): number => reader.uint32() + reader.pos

/** Reads a 64-bit id. One that is not a safe integer becomes 0, as in StoreCalls. */
function idOf(reader: WideReader): number {
  const id = Number(reader.wide())
  return Number.isSafeInteger(id) ? id : 0
}

/** The two ids of a metapb.RegionEpoch or metapb.Peer. */
function readPair(reader: WideReader): readonly [number, number] | undefined {
  const pair: [number, number] = [0, 0]
  const end = endOf(reader)
  while (reader.pos < end) {
    const tag = reader.uint32()
    if (tag !== varint(1) && tag !== varint(2)) return undefined
    pair[(tag >>> 3) - 1] = idOf(reader)
  }
  return reader.pos === end ? pair : undefined
}

/** @returns false: the context is unusual */
export function readContext(reader: WideReader, request: Addressee): boolean {
  let regionId = 0
  let askedMs = 0
  let epoch: readonly [number, number] | undefined
  let peer: readonly [number, number] | undefined
  const end = endOf(reader)
  while (reader.pos < end) {
    const tag = reader.uint32()
    if (tag === varint(1)) regionId = idOf(reader)
    else if (tag === delimited(2)) epoch = readPair(reader)
    else if (tag === delimited(3)) peer = readPair(reader)
    else if (tag === varint(14)) askedMs = Number(reader.wide())
    else if (tag === varint(20)) request.isRetry = reader.bool()
    else if (tag === varint(21)) request.apiVersion = reader.int32()
    else if (tag === varint(35)) request.clusterId = reader.uint64() as unknown as bigint
    else if (hints.has(tag)) reader.skipType(tag & 7)
    else if (tag !== varint(6) || reader.int32() !== CommandPri.High) return false
    if ((tag === delimited(2) && epoch === undefined) || (tag === delimited(3) && peer === undefined)) return false
  }
  if (reader.pos !== end || epoch === undefined || peer === undefined) return false
  request.storeId = peer[1]
  request.context = {
    regionId: regionId as RegionId,
    peerId: peer[0] as PeerId,
    epoch: { confVer: epoch[0], version: epoch[1] },
    timeoutMs: timeoutMsOf(askedMs),
    extras: undefined,
  }
  return true
}
