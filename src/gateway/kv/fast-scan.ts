/** The fast path's form of a forward raw scan. */
import { emptyBytes } from '../../common/encoding/bytes.js'
import { RawScanRequest } from '../../kvproto/generated/field-numbers.js'
import { delimited, varint, type FastReader } from './fast-reader.js'
import { readContext, type ParsedContext } from './point-requests.js'

export interface ScanRequest extends ParsedContext {
  startKey: Uint8Array
  endKey: Uint8Array
  limit: number
  keysOnly: boolean
}

const tags = {
  context: delimited(RawScanRequest.context),
  startKey: delimited(RawScanRequest.startKey),
  endKey: delimited(RawScanRequest.endKey),
  limit: varint(RawScanRequest.limit),
  keyOnly: varint(RawScanRequest.keyOnly),
}

/** @param reader  at the start of a kvrpcpb.RawScanRequest @returns undefined if it is unusual */
// Hot path: measure changes with client-go scan-large.
export function scanRequestOf(reader: FastReader): ScanRequest | undefined {
  const request: ScanRequest = {
    context: undefined,
    storeId: 0,
    clusterId: 0n,
    apiVersion: 0,
    isRetry: false,
    resourceGroupTagAt: 0,
    startKey: emptyBytes,
    endKey: emptyBytes,
    limit: 0,
    keysOnly: false,
  }
  while (reader.pos < reader.len) {
    const tag = reader.small()
    if (tag === tags.context && request.context === undefined) {
      if (!readContext(reader, request)) return undefined
    } else if (tag === tags.startKey) request.startKey = reader.bytes()
    else if (tag === tags.endKey) request.endKey = reader.bytes()
    else if (tag === tags.limit) request.limit = reader.small()
    else if (tag === tags.keyOnly) request.keysOnly = reader.small() !== 0
    else return undefined
  }
  return request.limit > 0 ? request : undefined
}
