import { equalBytes, utf8 } from '../../common/encoding/bytes.js'
import {
  deleteKeys,
  putKey,
  putOp,
  readKeys,
  sizeOf,
  type KeyValue,
  type RangeResponse,
  type ResponseOp,
  type TxnResponse,
} from '../../pd/api.js'
import type { KVService, RangeRequest, TxnRequest } from '../../kvproto/generated/etcdserverpb.js'
import { CallError, Status, type Caller, type UnaryCalls } from '../grpc/call.js'
import { safePointIn, savedSafePoint, savedSafePointKey } from '../pd/pd-safe-points.js'
import type { EtcdAccess, EtcdOptions } from './etcd-access.js'
import { isPlainPut, saveCopy } from './store-copies.js'
import type { WithValues } from './task-view.js'

const safePointKey = utf8(savedSafePointKey)
const txnResponseBytesMax = 64 << 20

export function kvCalls(access: EtcdAccess, options: EtcdOptions): UnaryCalls<KVService> {
  const { etcd } = access
  const headed = <Response extends Pick<TxnResponse, 'header'> & WithValues>(response: Response, { call }: Caller) => ({
    ...access.viewOf(call).response(response),
    header: access.header(response.header.revision),
  })

  return {
    Range: access.serve(async (request, caller) => {
      access.viewOf(caller.call).checkReads([{ requestRange: request }])
      const response = await readKeys(etcd, request, request.serializable)
      if (!isPlainGet(request)) return headed(claimed(response, caller), caller)
      return headed(
        equalBytes(request.key, safePointKey) ? await withSafePoint(options, request, response) : response,
        caller,
      )
    }),
    Put: access.serve(async (request, caller) => {
      await access.checkWrites(caller.call, [putOp(request)])
      const response = await putKey(etcd, request)
      if (options.savesCopies && isPlainPut(request)) await saveCopy(options, request.key, response.header.revision)
      return headed(response, caller)
    }),
    DeleteRange: access.serve(async (request, caller) => headed(await deleteKeys(etcd, request), caller)),
    Txn: access.serve(async (request, caller) => {
      await access.checkWrites(caller.call, [{ requestTxn: request }])
      const response = await etcd.txn(request, isSerializable(request))
      const bytes = responseBytes(response.responses)
      if (bytes <= txnResponseBytesMax) return headed(response, caller)
      throw new CallError(
        Status.RESOURCE_EXHAUSTED,
        `the transaction was applied, but its response has ${bytes} bytes, and the limit is ` +
          `${txnResponseBytesMax}: read fewer keys at a time`,
      )
    }),
    Compact: access.serve(async ({ revision }) => ({
      header: access.header((await etcd.propose({ kind: 'compact', revision })).revision),
    })),
  }
}

/** Whether a Range reads the latest version of one key. Such a read needs no reserved memory. */
const isPlainGet = (request: RangeRequest): boolean =>
  request.rangeEnd.length === 0 &&
  request.revision <= 0n &&
  [request.minModRevision, request.maxModRevision, request.minCreateRevision, request.maxCreateRevision].every(
    bound => bound === 0n,
  )

/** The safe point that an external collector has written to the store; 0: none. */
export const readSavedSafePoint = (access: EtcdAccess): Promise<bigint> =>
  access.serve(async () => safePointIn((await readKeys(access.etcd, { key: safePointKey })).kvs[0]?.value))()

/**
 * Reserves response memory for a range result. Otherwise many concurrent reads of a large range would all be encoded.
 * @throws CallError
 */
export function claimed(response: RangeResponse, { claim }: Caller): RangeResponse {
  const bytes = bytesOf(response.kvs)
  if (claim?.reach(bytes) !== false) return response
  throw new CallError(
    Status.RESOURCE_EXHAUSTED,
    `there is no memory for a response of ${bytes} bytes now: retry, or set a limit`,
  )
}

function isSerializable({ success, failure }: TxnRequest): boolean {
  const ops = [...success, ...failure]
  return ops.length > 0 && ops.every(op => op.requestRange?.serializable === true)
}

const bytesOf = (kvs: readonly KeyValue[] = []): number => kvs.reduce((sum, kv) => sum + sizeOf(kv), 0)
const responseBytes = (ops: readonly ResponseOp[] = []): number =>
  ops.reduce(
    (sum, op) =>
      sum +
      bytesOf(op.responseRange?.kvs ?? op.responseDeleteRange?.prevKvs) +
      responseBytes(op.responseTxn?.responses),
    0,
  )

/** client-go polls this key to check its reads, so it also shows the safe point of karst's own collector. */
async function withSafePoint(
  { pd }: EtcdOptions,
  { key, keysOnly, countOnly }: RangeRequest,
  found: RangeResponse,
): Promise<RangeResponse> {
  const [stored] = found.kvs
  const value = await savedSafePoint(pd, stored?.value)
  if (value === undefined) return found
  const kv = {
    key,
    createRevision: 1n,
    modRevision: 1n,
    version: 1n,
    lease: 0n,
    ...stored,
    value: keysOnly ? value.subarray(0, 0) : value,
  }
  return { ...found, kvs: countOnly ? [] : [kv], count: 1n }
}
