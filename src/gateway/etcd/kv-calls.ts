import { equalBytes, utf8 } from '../../common/encoding/bytes.js'
import { deleteKeys, putKey, putOp, readKeys, sizeOf } from '../../pd/api.js'
import type { KeyValue, RangeResponse, ResponseOp, TxnResponse } from '../../pd/api.js'
import type { KVService, RangeRequest, TxnRequest } from '../../kvproto/generated/etcdserverpb.js'
import { CallError, Status } from '../grpc/call.js'
import type { Caller, UnaryCalls } from '../grpc/call.js'
import { safePointIn, savedSafePoint, savedSafePointKey } from '../pd/pd-safe-points.js'
import { etcdCallError } from './etcd-access.js'
import type { EtcdAccess, EtcdOptions } from './etcd-access.js'
import { isLegacyPut, isLegacyRange, legacyPut, legacyRange, revisionBytes } from './legacy-keys.js'
import { rangeFor } from './log-tasks.js'
import { saveCopy } from './store-copies.js'

const safePointKey = utf8(savedSafePointKey)
const txnResponseBytesMax = 64 << 20

export function kvCalls(access: EtcdAccess, options: EtcdOptions): UnaryCalls<KVService> {
  const { etcd } = access
  const headed = <Response extends Pick<TxnResponse, 'header'>>(response: Response) => ({
    ...response,
    header: access.header(response.header.revision),
  })

  const failed = (error: unknown): never => {
    throw etcdCallError(error)
  }
  const range = (request: RangeRequest): Promise<RangeResponse> => readKeys(etcd, request, request.serializable)

  return {
    Range: async (request, caller) => {
      if (!isLegacyRange(request)) return headed(claimed(await access.serve(range)(request), caller))
      const response = await beforeImport(
        access,
        () => legacyRange(options, request),
        () => range(request),
      ).catch(failed)
      return headed(
        equalBytes(request.key, safePointKey)
          ? await withSafePoint(options, request, response).catch(failed)
          : rangeFor(caller.call, response),
      )
    },
    Put: async (request, caller) => {
      await access.checkWrites(caller.call, [putOp(request)])
      const put = () => putKey(etcd, request)
      if (!isLegacyPut(request)) return headed(await access.serve(put)())
      const putAndCopy = async () => {
        const response = await put()
        if (options.savesCopies) await saveCopy(options, request.key, response.header.revision)
        return response
      }
      return headed(await beforeImport(access, () => legacyPut(options, request), putAndCopy).catch(failed))
    },
    DeleteRange: access.serve(async request => headed(await deleteKeys(etcd, request))),
    Txn: access.serve(async (request, caller) => {
      await access.checkWrites(caller.call, [{ requestTxn: request }])
      const response = await etcd.txn(request, isSerializable(request))
      const bytes = responseBytes(response.responses)
      if (bytes <= txnResponseBytesMax) return headed(response)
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

/** Runs `legacy` until the old keys are imported, then `current`. If a member imports them during `legacy`, both run, to lose nothing. */
async function beforeImport<T>(access: EtcdAccess, legacy: () => Promise<T>, current: () => Promise<T>): Promise<T> {
  if (await access.isOpen()) return await current()
  const response = await legacy()
  await access.etcd.sync()
  return (await access.isOpen()) ? await current() : response
}

/** The safe point that an external collector has written to the store; 0: none. */
export function readSavedSafePoint(access: EtcdAccess, { kept }: EtcdOptions): Promise<bigint> {
  const legacy = async () => (await kept.getEtcd(safePointKey))?.subarray(revisionBytes)
  const current = async () => (await readKeys(access.etcd, { key: safePointKey })).kvs[0]?.value
  return beforeImport(access, legacy, current).then(safePointIn, (error: unknown) => {
    throw etcdCallError(error)
  })
}

/**
 * Reserves response memory for a range result. Otherwise many concurrent reads of a large range would all be encoded.
 * @returns the result as the caller may see it @throws CallError
 */
export function claimed(response: RangeResponse, { claim, call }: Caller): RangeResponse {
  const bytes = bytesOf(response.kvs)
  if (claim?.reach(bytes) !== false) return rangeFor(call, response)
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
