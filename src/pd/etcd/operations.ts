/** Single operations on the etcd store, with etcd's defaults for the fields that are left out. */
import { emptyBytes } from '../../common/encoding/bytes.js'
import {
  CompareResult,
  CompareTarget,
  type Compare,
  type DeleteRequest,
  type DeleteResponse,
  type PutRequest,
  type PutResponse,
  type RangeRequest,
  type RangeResponse,
  type RequestOp,
  type ResponseOp,
} from '../core/etcd/types.js'
import type { EtcdMember } from './etcd-replica.js'

type Keyed<Request> = Partial<Request> & { readonly key: Uint8Array }

// Destructuring, unlike a spread, also sees the defaults that a decoded protobuf message has on its prototype.
export function rangeOp(request: Keyed<RangeRequest>): RequestOp {
  const {
    key,
    rangeEnd = emptyBytes,
    limit = 0n,
    revision = 0n,
    sortOrder = 0,
    sortTarget = 0,
    keysOnly = false,
  } = request
  const {
    countOnly = false,
    minModRevision = 0n,
    maxModRevision = 0n,
    minCreateRevision = 0n,
    maxCreateRevision = 0n,
  } = request
  return {
    requestRange: {
      key,
      rangeEnd,
      limit,
      revision,
      sortOrder,
      sortTarget,
      keysOnly,
      countOnly,
      minModRevision,
      maxModRevision,
      minCreateRevision,
      maxCreateRevision,
    },
  }
}

export function putOp(request: Keyed<PutRequest>): RequestOp {
  const { key, value = emptyBytes, lease = 0n, prevKv = false, ignoreValue = false, ignoreLease = false } = request
  return { requestPut: { key, value, lease, prevKv, ignoreValue, ignoreLease } }
}

export const deleteOp = ({ key, rangeEnd = emptyBytes, prevKv = false }: Keyed<DeleteRequest>): RequestOp => ({
  requestDeleteRange: { key, rangeEnd, prevKv },
})

export const compareOf = (compare: Keyed<Compare>): Compare => ({
  rangeEnd: emptyBytes,
  result: CompareResult.equal,
  target: CompareTarget.version,
  version: 0n,
  createRevision: 0n,
  modRevision: 0n,
  value: emptyBytes,
  lease: 0n,
  ...compare,
})

const run = async (etcd: EtcdMember, op: RequestOp, isSerializable = false): Promise<ResponseOp> =>
  (await etcd.txn({ compare: [], success: [op], failure: [] }, isSerializable)).responses[0]!

export const readKeys = async (
  etcd: EtcdMember,
  request: Keyed<RangeRequest>,
  isSerializable = false,
): Promise<RangeResponse> => (await run(etcd, rangeOp(request), isSerializable)).responseRange!

export const putKey = async (etcd: EtcdMember, request: Keyed<PutRequest>): Promise<PutResponse> =>
  (await run(etcd, putOp(request))).responsePut!

export const deleteKeys = async (etcd: EtcdMember, request: Keyed<DeleteRequest>): Promise<DeleteResponse> =>
  (await run(etcd, deleteOp(request))).responseDeleteRange!

/** @returns false if the key does not exist */
export async function putKeyIfPresent(etcd: EtcdMember, request: Keyed<PutRequest>): Promise<boolean> {
  const exists = compareOf({ key: request.key, result: CompareResult.greater })
  return (await etcd.txn({ compare: [exists], success: [putOp(request)], failure: [] })).succeeded
}
