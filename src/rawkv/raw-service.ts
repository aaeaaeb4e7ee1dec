import { ByteSlab, slabPieceBytesMax } from '../common/encoding/byte-slab.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import type { Env } from '../common/env.js'
import type { RequestError, ServerError } from '../common/errors.js'
import { rangeOfKeys, rangeOfPackedKeys, singleKey } from '../common/keys/request-range.js'
import { err, ok, type Result } from '../common/result.js'
import { knobValues } from '../common/knobs.js'
import { allocateRecords, localTtlClock, type RegionStore, type TtlClock } from '../store/api.js'
import { handlersOf, type RpcHandlerContext } from '../transport/api.js'
import type { RawPair, RequestContext, RpcName, RpcResult, Requests, Responses } from '../wire/messages.js'
import { engineKeyOf, engineKeysOf, entryTtlMax, roundedDown } from './codec.js'
import { decodeCasResult, foundMalformed } from './evaluator.js'
import {
  checkBatch,
  checkEntry,
  checkKey,
  checkKeys,
  checkRange,
  checkRows,
  checkTtl,
  turnKnobs,
  type TurnLimits,
} from './limits.js'
import { deleteRawRange } from './range-delete.js'
import { malformedValue, readBatch, readTtl, readValue } from './raw-reads.js'
import { casBytes, deleteBytes, putBytes, recordKey, writeCas, writeDelete, writePut } from './records.js'
import { RawScanJob } from './scan-job.js'

type Respond<N extends RpcName> = (result: RpcResult<N>) => void

const done = ok({})
const late: Result<never, ServerError> = err({ kind: 'DeadlineExceeded' })
const busy = (reason = 'the store is overloaded'): Result<never, ServerError> =>
  err({ kind: 'ServerIsBusy', reason, backoffMs: 20 })
const unconfirmed: Result<never, ServerError> = err({
  kind: 'ServerIsBusy',
  reason: 'the store has not yet compared its clock with that of PD or another store',
  backoffMs: 20,
})
const valueBytes = ({ value }: Responses['RawGet']): number => value?.length ?? 0

/**
 * The raw API of one store. It validates every request before Raft sees it, and converts wire keys to engine keys. A range's
 * start key must be in the request's region, and its end is clipped to the region and the keyspace.
 */
export function createRawHandlers(store: RegionStore, env: Env, ttlClock = localTtlClock(env)) {
  const service = new RawService(store, env, ttlClock)
  return handlersOf({
    RawGet: (request, respond, context) => service.get(request, respond, context),
    RawPut: (request, respond, context) => service.put(request, respond, context),
    RawDelete: (request, respond, context) => service.delete(request, respond, context),
    RawBatchGet: (request, respond, context) => service.batchGet(request, respond, context),
    RawBatchPut: (request, respond, context) => service.batchPut(request, respond, context),
    RawBatchDelete: (request, respond, context) => service.batchDelete(request, respond, context),
    RawScan: (request, respond, context) => service.scan(request, respond, context),
    RawDeleteRange: (request, respond, context) => service.deleteRange(request, respond, context),
    RawCas: (request, respond, context) => service.compareAndSwap(request, respond, context),
    RawGetTtl: (request, respond, context) => service.getTtl(request, respond, context),
  })
}

class RawService {
  readonly #store: RegionStore
  readonly #env: Env
  readonly #turn: TurnLimits
  readonly #ttlClock: TtlClock
  readonly #slab = new ByteSlab()

  constructor(store: RegionStore, env: Env, ttlClock: TtlClock) {
    this.#store = store
    this.#env = env
    this.#turn = knobValues(turnKnobs, env.knobs)
    this.#ttlClock = ttlClock
  }

  get(request: Requests['RawGet'], respond: Respond<'RawGet'>, rpc: RpcHandlerContext): void {
    const refusal = checkKey(request.key)
    if (refusal) return respond(err(refusal))
    if (this.#isLate(request.context, rpc, request.context.trace?.sinceMs)) return respond(late)
    const key = engineKeyOf(request.key)
    this.#store.readPoint(request.context, singleKey(key), {
      serve: (view, done) => readValue(view, key, done),
      bytesOf: valueBytes,
      respond,
    })
  }

  put(request: Requests['RawPut'], respond: Respond<'RawPut'>, rpc: RpcHandlerContext): void {
    const { key, value, ttlSeconds } = request
    const bytes = putBytes(key, value, ttlSeconds)
    const refusal = checkKey(key) ?? checkTtl(ttlSeconds) ?? checkEntry(bytes)
    if (refusal) return respond(err(refusal))
    if (this.#isLate(request.context, rpc, request.context.trace?.sinceMs)) return respond(late)
    if (this.#isBusyFor(request.context)) return respond(busy(this.#store.busyReason))
    if (ttlSeconds > 0 && !this.#ttlClock.isConfirmed) return respond(unconfirmed)
    // Small records are copied again into the turn's Raft entry. Large ones get headroom, which avoids that copy.
    const records = bytes <= slabPieceBytesMax ? this.#slab.take(bytes) : allocateRecords(bytes)
    writePut(records, 0, key, value, this.#entryTtl(ttlSeconds, rpc))
    this.#store.write(request.context, singleKey(recordKey(records, 0, key)), records, result =>
      respond(result.ok ? done : result),
    )
  }

  delete(request: Requests['RawDelete'], respond: Respond<'RawDelete'>, rpc: RpcHandlerContext): void {
    const refusal = checkKey(request.key)
    if (!this.#mayWrite(refusal, request.context, respond, rpc)) return
    const records = new Uint8Array(deleteBytes(request.key))
    writeDelete(records, 0, request.key)
    this.#store.write(request.context, singleKey(recordKey(records, 0, request.key)), records, result =>
      respond(result.ok ? done : result),
    )
  }

  compareAndSwap(request: Requests['RawCas'], respond: Respond<'RawCas'>, rpc: RpcHandlerContext): void {
    const bytes = casBytes(request.key, request)
    const refusal = checkKey(request.key) ?? checkTtl(request.ttlSeconds) ?? checkEntry(bytes)
    if (!this.#mayWrite(refusal, request.context, respond, rpc)) return
    if (!this.#ttlClock.isConfirmed) return respond(unconfirmed)
    const records = new Uint8Array(bytes)
    writeCas(records, 0, request.key, { ...request, ttlSeconds: this.#entryTtl(request.ttlSeconds, rpc) })
    const key = recordKey(records, 0, request.key)
    this.#store.write(request.context, singleKey(key), records, result => {
      if (!result.ok) return respond(result)
      const [outcome = emptyBytes] = result.value
      if (!foundMalformed(outcome)) return respond(ok(decodeCasResult(outcome)))
      this.#store.read(request.context, singleKey(key), viewed => {
        respond(viewed.ok ? err(malformedValue(viewed.value, key)) : viewed)
      })
    })
  }

  getTtl(request: Requests['RawGetTtl'], respond: Respond<'RawGetTtl'>, rpc: RpcHandlerContext): void {
    const refusal = checkKey(request.key)
    if (refusal) return respond(err(refusal))
    if (this.#isLate(request.context, rpc)) return respond(late)
    const key = engineKeyOf(request.key)
    this.#store.readPoint(request.context, singleKey(key), {
      serve: (view, done) => readTtl(view, key, done, rpc.protocol === 'kvproto' ? Math.ceil : Math.floor),
      bytesOf: () => 0,
      respond,
    })
  }

  batchGet(request: Requests['RawBatchGet'], respond: Respond<'RawBatchGet'>, rpc: RpcHandlerContext): void {
    const refusal = checkBatch(request.keys.length) ?? checkKeys(request.keys)
    if (refusal) return respond(err(refusal))
    if (this.#isLate(request.context, rpc)) return respond(late)
    const keys = engineKeysOf(request.keys)
    this.#store.readPoint(request.context, rangeOfPackedKeys(keys), {
      serve: (view, done) => readBatch(view, keys, request.prefixWelcome, this.#turn, done),
      bytesOf: ({ values }) => values.reduce((sum, value) => sum + (value?.length ?? 0), 0),
      respond,
    })
  }

  batchPut(request: Requests['RawBatchPut'], respond: Respond<'RawBatchPut'>, rpc: RpcHandlerContext): void {
    const { pairs } = request
    let bytes = 0
    for (const pair of pairs) bytes += putBytes(pair.key, pair.value, pair.ttlSeconds)
    const refusal = checkBatch(pairs.length) ?? firstPairRefusal(pairs) ?? checkEntry(bytes)
    if (!this.#mayWrite(refusal, request.context, respond, rpc)) return
    if (!this.#ttlClock.isConfirmed && pairs.some(pair => pair.ttlSeconds > 0)) return respond(unconfirmed)
    const records = allocateRecords(bytes)
    const keys: Uint8Array[] = []
    let at = 0
    for (const pair of pairs) {
      keys.push(recordKey(records, at, pair.key))
      at = writePut(records, at, pair.key, pair.value, this.#entryTtl(pair.ttlSeconds, rpc))
    }
    this.#store.write(request.context, rangeOfKeys(keys), records, result => respond(result.ok ? done : result))
  }

  batchDelete(request: Requests['RawBatchDelete'], respond: Respond<'RawBatchDelete'>, rpc: RpcHandlerContext): void {
    let bytes = 0
    for (const key of request.keys) bytes += deleteBytes(key)
    const refusal = checkBatch(request.keys.length) ?? firstRefusal(request.keys) ?? checkEntry(bytes)
    if (!this.#mayWrite(refusal, request.context, respond, rpc)) return
    const records = new Uint8Array(bytes)
    const keys: Uint8Array[] = []
    let at = 0
    for (const key of request.keys) {
      keys.push(recordKey(records, at, key))
      at = writeDelete(records, at, key)
    }
    this.#store.write(request.context, rangeOfKeys(keys), records, result => respond(result.ok ? done : result))
  }

  scan(request: Requests['RawScan'], respond: Respond<'RawScan'>, rpc: RpcHandlerContext): void {
    const refusal = checkRange(request.start, request.end) ?? checkRows(request.rowsMax)
    if (refusal) return respond(err(refusal))
    const caller = {
      isLate: () => this.#isLate(request.context, rpc),
      isWrittenAtOnce: rpc.isWrittenAtOnce === true,
      turn: this.#turn,
    }
    new RawScanJob(this.#store, this.#env, request, respond, caller).run()
  }

  deleteRange(request: Requests['RawDeleteRange'], respond: Respond<'RawDeleteRange'>, rpc: RpcHandlerContext): void {
    const refusal = checkRange(request.start, request.end)
    if (!this.#mayWrite(refusal, request.context, respond, rpc)) return
    deleteRawRange(
      this.#store,
      request,
      () => this.#isLate(request.context, rpc),
      result => {
        respond(result.ok ? done : result)
      },
    )
  }

  /** The TTL to write into the Raft entry. It is padded, because the clock that stamps the entry may be behind. */
  #entryTtl(ttlSeconds: number, { protocol }: RpcHandlerContext): number {
    if (ttlSeconds === 0) return 0
    const padded = Math.min(ttlSeconds + this.#ttlClock.paddingSeconds(), entryTtlMax)
    return protocol === 'kvproto' ? roundedDown(padded) : padded
  }

  /** Responds with an error if the write must not start. @returns false if it has responded */
  #mayWrite(
    refusal: RequestError | undefined,
    context: RequestContext,
    respond: (result: Result<never, ServerError>) => void,
    rpc: RpcHandlerContext,
  ): boolean {
    if (refusal) respond(err(refusal))
    else if (this.#isLate(context, rpc)) respond(late)
    else if (this.#isBusyFor(context)) respond(busy(this.#store.busyReason))
    else return true
    return false
  }

  #isBusyFor({ regionId }: RequestContext): boolean {
    return this.#store.isBusy && this.#store.leads(regionId)
  }

  /** @param nowMs  the current time, if the caller has just read the clock */
  #isLate(context: RequestContext, rpc: RpcHandlerContext, nowMs?: number): boolean {
    return context.timeoutMs > 0 && (nowMs ?? this.#env.clock.monotonicMs()) - rpc.arrivedAtMs >= context.timeoutMs
  }
}

function firstRefusal(keys: readonly Uint8Array[]): RequestError | undefined {
  for (const key of keys) {
    const refusal = checkKey(key)
    if (refusal) return refusal
  }
  return undefined
}

function firstPairRefusal(pairs: readonly RawPair[]): RequestError | undefined {
  for (const pair of pairs) {
    const refusal = checkKey(pair.key) ?? checkTtl(pair.ttlSeconds)
    if (refusal) return refusal
  }
  return undefined
}
