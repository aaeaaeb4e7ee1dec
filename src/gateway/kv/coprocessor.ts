/** TiDB's push-down requests. This file handles the kvproto envelope; the plan inside it is opaque here. */
import { InFlightSet } from '../../common/flow/in-flight.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { KeyCodec } from '../../common/keys/key-codec.js'
import { err, ok } from '../../common/result.js'
import { keyspaceIn, type Tenant } from '../../common/tenant.js'
import { shownError, shownKeyError } from '../../wire/tenant-views.js'
import {
  rangesMax,
  type Coprocessor,
  type CoprocessorData,
  type CoprocessorRequest,
  type CoprocessorResult,
  type ExecutionDetails,
} from '../../coprocessor/api.js'
import { describeKeyError } from '../../mvcc/text.js'
import type { RequestContext } from '../../wire/messages.js'
import type * as coprocessor from '../../kvproto/generated/coprocessor.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { CallContext, Caller, UnaryCalls } from '../grpc/call.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { txnCodecOf } from '../keys/request-codec.js'
import { lockOut } from './key-errors.js'
import { checkTimestamp, refuse, Refused } from './region-errors.js'
import { responseBytesMax, rpcOf, withRefusals, type StoreCalls } from './store-calls.js'
import { readTsOf } from '../keys/txn-keys.js'
import { scanAt } from './txn-reading.js'

type Response = Sent<coprocessor.Response>

/** Batched tasks beyond this number get no response, and TiDB sends them again on their own. */
const batchedTasksMax = 64
/** A new leader needs a timestamp from PD before it can read. Waiting here is much shorter than a client's back-off. */
const syncPauseMs = 5
const syncPausesMax = 400

/** The results of requests that the fast path has run. The general path takes one instead of running its request. */
export const handedOver = new WeakMap<Caller, CoprocessorResult>()

export function coprocessorCommands(
  calls: StoreCalls,
  service: Coprocessor | undefined,
): Pick<UnaryCalls<TikvService>, 'Coprocessor'> {
  const runs = service && new CallRuns(service)

  const runOnce = (request: CoprocessorRequest, caller: Caller): Promise<CoprocessorResult> =>
    new Promise(resolve => {
      const first = handedOver.get(caller)
      if (first !== undefined && handedOver.delete(caller)) resolve(first)
      else if (runs === undefined) refuse('this store has no coprocessor')
      else runs.run(request, caller, resolve)
    })

  const runTask = withRefusals(
    (otherError): Response => ({ otherError }),
    async (request: coprocessor.Request, caller): Promise<Response> => {
      const task = requestIn(calls, request, caller)
      const tenant = admittedTenant(caller, task.codec)
      let result = await runOnce(task, caller)
      for (
        let pauses = 0;
        !result.ok && result.error.kind === 'MaxTimestampNotSynced' && pauses < syncPausesMax;
        pauses++
      ) {
        await calls.pause(syncPauseMs)
        result = await runOnce(task, caller)
      }
      return responseOut(request, task.codec, tenant === undefined ? result : shownResult(tenant, result), caller)
    },
  )

  return {
    Coprocessor: async (request, caller) => {
      if (request.tasks.length === 0) return await runTask(request, caller)
      const tasks = request.tasks.slice(0, batchedTasksMax)
      const [first, ...rest] = await Promise.all(
        [request, ...tasks.map(task => batched(request, task))].map(one => runTask(one, caller)),
      )
      return { ...first, batchResponses: rest.map((response, at) => ({ ...response, taskId: tasks[at]!.taskId })) }
    },
  }
}

/** The codec keeps every range inside its keyspace, so a tenant needs only a grant for that. @throws Refused */
function admittedTenant({ call }: Caller, { layout }: KeyCodec): Tenant | undefined {
  const tenant = call?.identity?.tenant
  const lack = tenant?.lacks(keyspaceIn('txn', layout.prefix), 'read-only')
  if (lack === undefined) return tenant
  throw new Refused({ kind: 'PermissionDenied', reason: call!.identity!.tenantDenial('Coprocessor', lack) })
}

function shownResult(tenant: Tenant, result: CoprocessorResult): CoprocessorResult {
  if (!result.ok) return err(shownError(tenant, result.error))
  const { value } = result
  return value.kind === 'blocked' ? ok({ ...value, error: shownKeyError(tenant, value.error) }) : result
}

interface Cancellable {
  cancel: (() => void) | undefined
}

/** Runs requests, and cancels those of a call when it ends. The commands of a BatchCommands stream share one abort listener. */
export class CallRuns {
  readonly #pending = new WeakMap<CallContext, InFlightSet<Cancellable>>()

  constructor(readonly service: Coprocessor) {}

  run(request: CoprocessorRequest, caller: Caller, done: (result: CoprocessorResult) => void): void {
    const { call } = caller
    if (call?.isEnded === true) return done(err({ kind: 'DeadlineExceeded' }))
    const pending = call && this.#pendingOf(call)
    const entry: Cancellable = { cancel: undefined }
    pending?.add(entry)
    entry.cancel = this.service.run(
      request,
      result => {
        pending?.delete(entry)
        done(result)
      },
      rpcOf(caller),
    )
  }

  #pendingOf(call: CallContext): InFlightSet<Cancellable> {
    const known = this.#pending.get(call)
    if (known !== undefined) return known
    const pending = new InFlightSet<Cancellable>()
    this.#pending.set(call, pending)
    call.signal.addEventListener(
      'abort',
      () => {
        for (const { cancel } of pending) cancel?.()
      },
      { once: true },
    )
    return pending
  }
}

/** Returns a decoded message with some fields replaced. A spread would lose the inherited defaults of fields that were not sent. */
const withFields = <Message extends object>(message: Message, fields: Partial<Message>): Message =>
  Object.assign(Object.create(message) as Message, fields)

/** The request for one batched task. Paging and caching are off, because its response has no fields for them. */
function batched(
  request: coprocessor.Request,
  { regionId, regionEpoch, peer, ranges }: coprocessor.StoreBatchTask,
): coprocessor.Request {
  const context = request.context && withFields(request.context, { regionId, regionEpoch, peer })
  return withFields(request, { context, ranges, pagingSize: 0n, isCacheEnabled: false })
}

export const deadlineOf = ({ timeoutMs }: RequestContext, { arrivedAtMs, call }: Caller): number =>
  Math.min(arrivedAtMs + timeoutMs, call?.deadlineAtMs ?? Infinity)

/** The checks of a coprocessor request, for the general and the fast path. @throws Refused */
export function checkCoprocessorRequest(startTs: bigint, ranges: number): void {
  if (startTs === 0n) refuse('the coprocessor request has no start_ts: set it in the request, not in the plan')
  if (ranges > rangesMax)
    throw new Refused({ kind: 'LimitExceeded', limit: 'rangesMax', actual: ranges, max: rangesMax })
}

/** @throws Refused */
function requestIn(calls: StoreCalls, request: coprocessor.Request, caller: Caller): CoprocessorRequest {
  const { tp, data, ranges, startTs, pagingSize, isCacheEnabled, cacheIfMatchVersion } = request
  const codec = txnCodecOf(calls.v1Keys, request.context)
  const context = calls.contextOf(request.context)
  checkCoprocessorRequest(startTs, ranges.length)
  return {
    client: caller.call,
    context,
    at: scanAt(request.context, readTsOf(startTs)),
    codec,
    ranges: ranges.map(({ start, end }) => codec.engineRange(start, end)),
    program: { format: 'tipb', type: Number(tp), bytes: data },
    pagingSize: Number(pagingSize),
    cachedVersion: isCacheEnabled ? Number(cacheIfMatchVersion) : undefined,
    deadlineAtMs: deadlineOf(context, caller),
  }
}

/** @throws Refused */
function responseOut(
  request: coprocessor.Request,
  codec: KeyCodec,
  result: CoprocessorResult,
  { claim }: Caller,
): Response {
  if (!result.ok) throw new Refused(result.error)
  const response = result.value
  if (response.kind === 'cacheHit') return { isCacheHit: true, cacheLastVersion: BigInt(response.dataVersion) }
  if (response.kind === 'blocked') {
    const { error } = response
    checkTimestamp(error)
    if (error.kind === 'Locked') return { locked: lockOut(codec.clientLock(error.lock)) }
    // TiDB retries the statement if it finds these words.
    return { otherError: `${error.kind === 'WriteConflict' ? 'write conflict: ' : ''}${describeKeyError(error)}` }
  }
  // Batched tasks share one response, so their sizes add up.
  const bytes = (claim?.bytes ?? 0) + response.data.length
  if (bytes > responseBytesMax)
    refuse(`the response has ${bytes} bytes; the limit is ${responseBytesMax}: enable paging (tidb_enable_paging)`)
  if (claim?.reach(bytes) === false) {
    throw new Refused({ kind: 'ServerIsBusy', reason: 'responses are not being read', backoffMs: 1_000 })
  }
  const version = request.isCacheEnabled ? response.dataVersion : undefined
  return {
    data: response.data,
    range: coveredRange(request.ranges, codec, response),
    execDetailsV2: detailsOut(response.details),
    canBeCached: version !== undefined,
    cacheLastVersion: BigInt(version ?? 0),
  }
}

/** The part of the request's ranges that a page covers. Undefined: all of them. */
export function coveredRange(
  ranges: readonly coprocessor.KeyRange[],
  codec: KeyCodec,
  { resume }: CoprocessorData,
): coprocessor.KeyRange | undefined {
  if (resume === undefined) return undefined
  const bound = codec.clientBound(resume.key)
  return resume.descending
    ? { start: bound, end: ranges.at(-1)?.end ?? emptyBytes }
    : { start: ranges[0]?.start ?? emptyBytes, end: bound }
}

function detailsOut({ waitMs, processMs, rows, bytes, versions }: ExecutionDetails): Sent<kvrpcpb.ExecDetailsV2> {
  const nanos = (ms: number): bigint => BigInt(Math.round(ms * 1e6))
  return {
    timeDetail: { waitWallTimeMs: BigInt(Math.floor(waitMs)), processWallTimeMs: BigInt(Math.floor(processMs)) },
    timeDetailV2: {
      waitWallTimeNs: nanos(waitMs),
      processWallTimeNs: nanos(processMs),
      totalRpcWallTimeNs: nanos(waitMs + processMs),
    },
    scanDetailV2: {
      processedVersions: BigInt(rows),
      processedVersionsSize: BigInt(bytes),
      totalVersions: BigInt(versions),
    },
  }
}
