import type { Env } from '../../common/env.js'
import { isRegionError, type ServerError } from '../../common/errors.js'
import type { KeyError } from '../../common/keys/key-error.js'
import type { PeerId, RegionId, StoreId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { err } from '../../common/result.js'
import type { ReadStatistics } from '../../mvcc/read.js'
import type { RpcHandler, RpcHandlerContext, RpcHandlers } from '../../transport/api.js'
import { noExtras } from '../../wire/context.js'
import type {
  PeerInfo,
  RequestContext,
  RequestExtras,
  Requests,
  Responses,
  RpcName,
  RpcResult,
} from '../../wire/messages.js'
import { rowOf } from '../../wire/requests.js'
import { serveTenant } from '../../wire/tenant-rules.js'
import type { V1Keys } from '../keys/v1-keys.js'
import { CommandPri } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import { CallError, Status, type Caller } from '../grpc/call.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import {
  checkTimestamp,
  finalOut,
  FutureTimestamp,
  lateOut,
  reasonOf,
  Refused,
  regionErrorOut,
} from './region-errors.js'
import { processNs } from './process-time.js'
import type * as errorpb from '../../kvproto/generated/errorpb.js'

/** The limit on one response, which clients cannot page. It covers one region, and by default a region splits at 384 MiB. */
export const responseBytesMax = 1 << 30
/** The heap that one pair of a response takes beside its bytes. */
const pairOverheadBytes = 192
/** A client that gets ServerIsBusy sleeps for seconds, so short waits happen here instead. */
const busyMsMax = 2_000
/** The pause between retries, as while a new leader gets its first timestamp from PD. */
const stepMs = 5
const timeoutMsDefault = 30_000
const timeoutMsMax = 10 * 60_000

export interface StoreCallsOptions {
  readonly env: Env
  /** This store's request handlers. */
  readonly handlers: RpcHandlers
  readonly storeId: () => StoreId | 0
  readonly clusterId: () => bigint
  /** Set if the port serves API V1. */
  readonly v1Keys?: V1Keys | undefined
}

export const timeoutMsOf = (requestedMs: number): number =>
  requestedMs === 0 ? timeoutMsDefault : Math.min(requestedMs, timeoutMsMax)

/** The pause before the gateway repeats a request; Infinity if it does not. One that admission has refused has had its wait. */
export function retryMsOf(error: ServerError): number {
  if (error.kind === 'ServerIsBusy' && error.estimatedWaitMs === undefined) return Math.max(1, error.backoffMs)
  return error.kind === 'MaxTimestampNotSynced' ? stepMs : Infinity
}

/** The handler context of a gRPC request. */
export const rpcOf = ({ remote, arrivedAtMs, call, hints }: Caller): RpcHandlerContext => ({
  remote,
  identity: call?.identity,
  role: 'client',
  nodeId: 0,
  features: 0n,
  arrivedAtMs,
  protocol: 'kvproto',
  call,
  hints,
})

/** Nanoseconds since the request arrived. */
export const elapsedNs = ({ clock }: Env, { arrivedAtMs }: Caller): number =>
  Math.round((clock.monotonicMs() - arrivedAtMs) * 1e6)

const idOf = (id: bigint | undefined): number =>
  id !== undefined && id <= BigInt(Number.MAX_SAFE_INTEGER) ? Number(id) : 0

/** The API version and the term of a context are checked before the command runs (request-checks.ts). */
function extrasOf(context: kvrpcpb.Context | undefined): RequestExtras | undefined {
  const priority = context?.priority === CommandPri.Low ? 'low' : 'normal'
  const readMode = context?.staleRead === true ? 'stale' : context?.replicaRead === true ? 'replica' : 'leader'
  return priority === 'normal' && readMode === 'leader' ? undefined : { ...noExtras, priority, readMode }
}

/** Calls this store's request handlers in process. A rejected request throws Refused, which ends the command. */
export class StoreCalls {
  readonly #options: StoreCallsOptions
  readonly #handedOver = new WeakMap<Caller, { readonly name: RpcName; readonly result: RpcResult<RpcName> }>()

  constructor(options: StoreCallsOptions) {
    this.#options = options
  }

  get v1Keys(): V1Keys | undefined {
    return this.#options.v1Keys
  }
  get #nowMs(): number {
    return this.#options.env.clock.monotonicMs()
  }

  /** @throws CallError when the request is addressed to another cluster */
  checkCluster(context: Pick<kvrpcpb.Context, 'clusterId'> | undefined): void {
    const clusterId = context?.clusterId
    if (clusterId === undefined || clusterId === 0n) return
    const ownCluster = this.#options.clusterId()
    if (ownCluster !== 0n && clusterId !== ownCluster) {
      throw new CallError(Status.INVALID_ARGUMENT, `this is cluster ${ownCluster}, not ${clusterId}`)
    }
  }

  /** @param requested  0: any store @throws Refused when the request is addressed to another store */
  checkStore(requested: number): void {
    const own = this.#options.storeId()
    if (requested !== 0 && requested !== own) {
      throw new Refused({ kind: 'StoreNotMatch', requestStoreId: requested as StoreId, actualStoreId: own as StoreId })
    }
  }

  /** @throws Refused, CallError */
  contextOf(context: kvrpcpb.Context | undefined): RequestContext {
    const { regionId, regionEpoch, peer } = context ?? {}
    this.checkCluster(context)
    // Check the store id here, because a command's first request may not be addressed to a region.
    this.checkStore(idOf(peer?.storeId))
    const requestedMs = Number(context?.maxExecutionDurationMs ?? 0n)
    return {
      regionId: idOf(regionId) as RegionId,
      peerId: idOf(peer?.id) as PeerId,
      epoch: { confVer: idOf(regionEpoch?.confVer), version: idOf(regionEpoch?.version) },
      timeoutMs: timeoutMsOf(requestedMs),
      extras: extrasOf(context),
    }
  }

  /** This store's replica of the region. @throws Refused */
  async peer({ regionId }: RequestContext, caller: Caller): Promise<PeerInfo> {
    const { peers } = await this.send('ListPeers', { regionId }, caller)
    const peer = peers.find(({ region }) => region.regionId === regionId)
    if (peer === undefined) throw new Refused({ kind: 'RegionNotFound', regionId })
    return peer
  }

  /** The region's bounds, for clipping a range. @throws Refused */
  async region(context: RequestContext, caller: Caller): Promise<Region> {
    const { region } = await this.peer(context, caller)
    // A replica that lags may catch up before the read, which would then pass the epoch check with outdated bounds.
    if (region.epoch.version < context.epoch.version)
      throw new Refused({ kind: 'EpochNotMatch', currentRegions: [region] })
    return region
  }

  /** Sends a request, retrying while the store is briefly unable to serve it. @throws Refused */
  async send<N extends RpcName>(name: N, request: Requests[N], caller: Caller): Promise<Responses[N]> {
    const { hints } = caller
    const { priority } = rowOf(name)
    // An import's stream may have been open for minutes, which is no waiting time.
    const isImport = hints === undefined && priority === 'background'
    const rpc = rpcOf(isImport ? { ...caller, arrivedAtMs: this.#nowMs } : caller)
    const busyUntilMs = this.#nowMs + busyMsMax
    for (;;) {
      const result = this.#takeHandedOver(name, caller) ?? (await this.#once(name, request, rpc))
      if (result.ok) {
        if (hints !== undefined && priority !== 'exempt') hints.hasStarted = true
        checkTimestamp((result.value as { readonly errors?: readonly KeyError[] }).errors?.[0])
        return result.value
      }
      const { error } = result
      const waitMs = retryMsOf(error)
      if (this.#nowMs + waitMs > busyUntilMs) throw new Refused(error)
      await this.pause(waitMs)
      if (caller.call?.isEnded === true && hints?.hasStarted !== true && priority !== 'finishing')
        throw new Refused(error)
    }
  }

  /** Keeps the result of a request that the fast path has run. The command's first request gets it instead of running. */
  handOver<N extends RpcName>(caller: Caller, name: N, result: RpcResult<N>): void {
    this.#handedOver.set(caller, { name, result })
  }

  #takeHandedOver<N extends RpcName>(name: N, caller: Caller): RpcResult<N> | undefined {
    const first = this.#handedOver.get(caller)
    if (first === undefined) return undefined
    this.#handedOver.delete(caller)
    if (first.name !== name)
      throw new Error(`the fast path ran ${first.name}, but the general path starts with ${name}`)
    return first.result as RpcResult<N>
  }

  pause(ms: number): Promise<void> {
    return new Promise(resolve => {
      this.#options.env.setTimer(ms, resolve)
    })
  }

  #once<N extends RpcName>(name: N, request: Requests[N], rpc: RpcHandlerContext): Promise<RpcResult<N>> {
    const handler = this.#options.handlers[name] as RpcHandler<N> | undefined
    if (handler === undefined) return Promise.resolve(err<ServerError>({ kind: 'Unimplemented', what: name }))
    return new Promise(resolve => {
      if (rpc.identity?.standing !== 'tenant') return handler(request, resolve, rpc)
      serveTenant(rpc.identity, name, request, resolve, (admitted, done) => {
        handler(admitted, done, rpc)
      })
    })
  }

  /** Execution details for TiDB's EXPLAIN ANALYZE and slow log. */
  execDetails(caller: Caller, statistics?: ReadStatistics): Sent<kvrpcpb.ExecDetailsV2> {
    const ns = elapsedNs(this.#options.env, caller)
    const busyNs = processNs(ns, statistics)
    return {
      timeDetailV2: {
        waitWallTimeNs: BigInt(ns - busyNs),
        processWallTimeNs: BigInt(busyNs),
        totalRpcWallTimeNs: BigInt(ns),
      },
      scanDetailV2: statistics && {
        processedVersions: BigInt(statistics.processedVersions),
        processedVersionsSize: BigInt(statistics.processedVersionsSize),
        totalVersions: BigInt(statistics.totalVersions),
      },
    }
  }

  /** Checks between two pages that the client's deadline has not passed. @throws Refused */
  checkTime({ timeoutMs }: RequestContext, { arrivedAtMs }: Caller): void {
    if (this.#nowMs - arrivedAtMs > timeoutMs) throw new Refused({ kind: 'DeadlineExceeded' })
  }
}

const overloadBackoffMs = 1_000

/** Reserves memory for a response that has grown to `bytes` in `pairs`. @throws Refused */
export function checkResponseBytes(bytes: number, { claim }: Caller, pairs = 0): void {
  const actual = bytes + pairs * pairOverheadBytes
  if (actual > responseBytesMax)
    throw new Refused({ kind: 'LimitExceeded', limit: 'answerBytesMax', actual, max: responseBytesMax })
  if (claim?.reach(bytes) === false) {
    throw new Refused({ kind: 'ServerIsBusy', reason: 'responses are not being read', backoffMs: overloadBackoffMs })
  }
}

// --- where each response carries a request error -----------------

export interface WithRegionError {
  readonly regionError?: Sent<errorpb.Error> | undefined
}

export const inKeyError = (reason: string): { readonly error: Sent<kvrpcpb.KeyError> } => ({ error: { abort: reason } })
export const inKeyErrors = (reason: string): { readonly errors: readonly Sent<kvrpcpb.KeyError>[] } => ({
  errors: [{ abort: reason }],
})
export const inText = (reason: string): { readonly error: string } => ({ error: reason })
export const inRegionError = (reason: string): WithRegionError => ({ regionError: finalOut(reason) })

/**
 * For a command whose key error misleads client-go. It ignores that of CheckSecondaryLocks, and would roll back a committed
 * transaction. It takes that of a Commit as proof of failure, even if an earlier attempt got no response and has committed.
 */
export const inBothErrors = (reason: string): ReturnType<typeof inKeyError> & WithRegionError => ({
  ...inKeyError(reason),
  ...inRegionError(reason),
})

/** Wraps a command so that a refusal becomes part of its response. An undetermined outcome fails the call instead. */
export function withRefusals<Request, Response, Refusal>(
  refuse: (reason: string) => Refusal,
  run: (request: Request, caller: Caller) => Promise<Response>,
): (request: Request, caller: Caller) => Promise<Response | Refusal | WithRegionError> {
  return async (request, caller) => {
    try {
      return await run(request, caller)
    } catch (error) {
      if (!(error instanceof Refused)) throw error
      const { refusal } = error
      if (isRegionError(refusal)) {
        return { ...(error instanceof FutureTimestamp && refuse(error.abort)), regionError: regionErrorOut(refusal) }
      }
      if (refusal.kind === 'DeadlineExceeded') return { regionError: lateOut }
      // A client treats a failed call as undetermined: the write may have been applied.
      if (refusal.kind === 'Undetermined')
        throw new CallError(Status.UNAVAILABLE, `the outcome is not known: ${refusal.reason}`)
      return refuse(reasonOf(refusal))
    }
  }
}
