/**
 * The fast path for the ten most frequent commands of a batch. It parses a command straight into the store's request
 * and encodes a successful result directly, with no decoded message and no promise, so a cached read is done before
 * `run` returns.
 *
 * The store runs each command once. Unless it succeeds or gets a region error, the general path takes over with that result
 * in place of its own first request, and translates the other errors, pages and retries. So the fast path must send
 * exactly the request that the general path would send first.
 *
 * It has no checks of its own. It calls those of the general path (request-checks.ts), and leaves it any command that they refuse.
 */
import { isRegionError, type ServerError } from '../../common/errors.js'
import { limits } from '../../common/flow/limits.js'
import type { Coprocessor, CoprocessorRequest } from '../../coprocessor/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { RequestContext, Requests, Responses } from '../../wire/messages.js'
import { BatchedRequest } from '../../kvproto/generated/field-numbers.js'
import { APIVersion } from '../../kvproto/generated/kvrpcpb.js'
import { CallError, logBug, type Caller } from '../grpc/call.js'
import { checkTxnKey } from '../keys/txn-keys.js'
import { batchedCommands, type Command } from '../methods.js'
import type { CommandResponse } from './batch-message.js'
import { CallRuns, handedOver } from './coprocessor.js'
import { FastCoprocessorRequest } from './fast-coprocessor.js'
import { delimited, FastReader, giveUp, unusual } from './fast-reader.js'
import {
  batchRead,
  committed,
  locked,
  prewritten,
  rawRead,
  rawScanned,
  rawWritten,
  read,
  rolledBack,
} from './fast-responses.js'
import { scanRequestOf } from './fast-scan.js'
import { isPointCommand, pointRequestOf, snapshotAt, type ParsedContext, type PointRequest } from './point-requests.js'
import { RefusalResponses, RegionErrorResponses } from './refusal-responses.js'
import { Refused } from './region-errors.js'
import { checkCommand } from './request-checks.js'
import type { RunningRequests } from './running-requests.js'
import { elapsedNs, retryMsOf, rpcOf, type StoreCalls, type StoreCallsOptions } from './store-calls.js'
import { TxnRequest, type StoredKey } from './txn-requests.js'

/**
 * Receives a command's response, or undefined if the general path has to make it.
 * @param leaderId  the peer that it names, if it is a NotLeader
 */
export type Done = (response: CommandResponse | undefined, leaderId?: number) => void

type Name =
  'RawGet' | 'RawPut' | 'RawScan' | 'KvGet' | 'KvPrewrite' | 'KvCommit' | 'KvBatchRollback' | 'KvPessimisticLock'
/** @returns undefined if the result is not a plain success */
type Encode<N extends Name> = (value: Responses[N], caller: Caller) => Uint8Array | undefined
type Call = {
  [N in Name]: {
    readonly name: N
    readonly handler: RpcHandler<N> | undefined
    readonly request: Requests[N]
    readonly encode: Encode<N>
  }
}[Name]

interface CoprocessorCall {
  readonly name: 'Coprocessor'
  readonly parsed: FastCoprocessorRequest
  readonly request: CoprocessorRequest
}

/** The rows of the commands, by their field numbers in a batch. */
const rows: Command[] = []
for (const [cmd, row] of Object.entries(batchedCommands))
  rows[BatchedRequest[cmd as keyof typeof batchedCommands]] = row

/** Reserves memory for a response of that size. */
const fits = ({ claim }: Caller, bytes: number): boolean => claim?.reach(bytes) !== false

const encodeRawGet: Encode<'RawGet'> = ({ value }, caller) =>
  fits(caller, value?.length ?? 0) ? rawRead(value) : undefined
const encodeRawPut: Encode<'RawPut'> = () => rawWritten

const leaderIdOf = (error: ServerError): number | undefined =>
  error.kind === 'NotLeader' ? error.leader?.peerId : undefined

export class FastPath {
  readonly #options: StoreCallsOptions
  readonly #calls: StoreCalls
  readonly #running: RunningRequests
  readonly #coprocessor: CallRuns | undefined
  readonly #refusals = new RefusalResponses()
  readonly #regionErrors: RegionErrorResponses

  constructor(
    options: StoreCallsOptions & { readonly coprocessor?: Coprocessor },
    calls: StoreCalls,
    running: RunningRequests,
  ) {
    this.#coprocessor = options.coprocessor && new CallRuns(options.coprocessor)
    this.#regionErrors = new RegionErrorResponses(options.v1Keys)
    this.#options = options
    this.#calls = calls
    this.#running = running
  }

  /** @param bytes  a tikvpb.BatchedRequest */
  // Hot path: measure changes with client-go raw get, client-go transactions.
  run(bytes: Uint8Array, caller: Caller, done: Done): void {
    const call = this.#parse(bytes, caller)
    if (call?.name === 'Coprocessor') return this.#runCoprocessor(bytes, call, caller, done)
    const handler = call?.handler as RpcHandler<Name> | undefined
    if (call === undefined || handler === undefined || !this.#running.enter(caller)) return done(undefined)
    handler(
      call.request,
      result => {
        this.#running.leave(caller)
        // An empty response tells the client that a write may have happened. The general path must not get this result:
        // if it refused the command for lack of memory, the client would conclude that nothing was written.
        if (!result.ok && result.error.kind === 'Undetermined') return done({})
        const response = result.ok
          ? (call.encode as Encode<Name>)(result.value, caller)
          : this.#refused(bytes, call.request.context, result.error)
        if (response === undefined) this.#calls.handOver(caller, call.name, result)
        done(response, result.ok ? undefined : leaderIdOf(result.error))
      },
      rpcOf(caller),
    )
  }

  #runCoprocessor(bytes: Uint8Array, { parsed, request }: CoprocessorCall, caller: Caller, done: Done): void {
    if (this.#coprocessor === undefined || !this.#running.enter(caller)) return done(undefined)
    this.#coprocessor.run(request, caller, result => {
      this.#running.leave(caller)
      const response = result.ok
        ? parsed.encode(result.value, request.codec, caller)
        : this.#refused(bytes, request.context, result.error)
      if (response === undefined) handedOver.set(caller, result)
      done(response, result.ok ? undefined : leaderIdOf(result.error))
    })
  }

  /** The response with a region error, unless the general path would try again, later or in parts. */
  #refused(bytes: Uint8Array, { regionId }: RequestContext, error: ServerError): Uint8Array | undefined {
    if (!isRegionError(error) || retryMsOf(error) < Infinity || error.kind === 'RaftEntryTooLarge') return undefined
    const row = rows[new FastReader(bytes).small() >>> 3]!
    return error.kind === 'ServerIsBusy' ? this.#refusals.of(row, error) : this.#regionErrors.of(row, regionId, error)
  }

  /** A bug in the parser is logged. Nothing has run by then, so the general path can still serve the command. */
  #parse(bytes: Uint8Array, caller: Caller): Call | CoprocessorCall | undefined {
    try {
      const reader = new FastReader(bytes)
      const tag = reader.small()
      const command = tag >>> 3
      if (tag !== delimited(command) || reader.end() !== reader.len) return undefined
      if (command === BatchedRequest.Coprocessor) {
        const parsed = new FastCoprocessorRequest(reader)
        this.#check(command, parsed, parsed.ranges[0]?.start, caller)
        const request = parsed.toRequest(this.#options.v1Keys, caller)
        return request && { name: 'Coprocessor', parsed, request }
      }
      if (command === BatchedRequest.RawScan) return this.#scanCall(reader, caller)
      const parsed = isPointCommand(command)
        ? pointRequestOf(command, reader)
        : TxnRequest.parse(command, reader, this.#storedTxnKey)
      if (parsed === undefined) return undefined
      const isTxn = parsed instanceof TxnRequest
      this.#check(command, parsed, isTxn ? parsed.firstKey : parsed.key, caller)
      return isTxn ? this.#txnCall(parsed) : this.#pointCall(parsed)
    } catch (error) {
      if (error !== unusual && !(error instanceof Refused || error instanceof CallError))
        logBug(this.#options.env, 'BatchCommands', error)
      return undefined
    }
  }

  /** @throws `unusual`, Refused, CallError */
  #check(command: number, parsed: ParsedContext, firstKey: Uint8Array | undefined, { call }: Caller): void {
    const row = rows[command]!
    // The general path reports a denial, so that it is logged once. It also serves tenants, whom no role allows anything.
    if (parsed.context === undefined || call?.identity?.allows(row.role) === false) giveUp()
    checkCommand(this.#calls, row, parsed, firstKey)
    this.#calls.checkStore(parsed.storeId)
  }

  #pointCall(parsed: PointRequest): Call | undefined {
    const { handlers } = this.#options
    const { cmd } = parsed
    const context = parsed.context!
    const key = this.#storedKey(cmd === 'Get', parsed.key, parsed.apiVersion)
    if (key === undefined) return undefined
    if (cmd === 'RawGet')
      return { name: 'RawGet', handler: handlers.RawGet, request: { context, key }, encode: encodeRawGet }
    if (cmd === 'RawPut')
      return {
        name: 'RawPut',
        handler: handlers.RawPut,
        request: { context, key, value: parsed.value, ttlSeconds: 0 },
        encode: encodeRawPut,
      }
    return {
      name: 'KvGet',
      handler: handlers.KvGet,
      request: { context, at: snapshotAt(parsed.version), keys: [key] },
      encode: this.#encodeGet,
    }
  }

  /** Only a scan that one page completes is encoded here. The general path reads any further pages. */
  #scanCall(reader: FastReader, caller: Caller): Call | undefined {
    const parsed = scanRequestOf(reader)
    if (parsed === undefined) return undefined
    const { startKey, endKey, limit, keysOnly } = parsed
    this.#check(BatchedRequest.RawScan, parsed, startKey, caller)
    const start = this.#storedKey(false, startKey, parsed.apiVersion)
    if (start === undefined) return undefined
    const { v1Keys, handlers } = this.#options
    const end = v1Keys?.end(endKey, v1Keys.raw) ?? endKey
    const rowsMax = Math.min(limit, limits.scanRowsMax)
    const request = { context: parsed.context!, start, end, rowsMax, keysOnly, reverse: false }
    const encode: Encode<'RawScan'> = ({ rows, more }) =>
      (!more || rows.length === limit) && fits(caller, rows.bytes.length)
        ? rawScanned(rows, start.length - startKey.length)
        : undefined
    return { name: 'RawScan', handler: handlers.RawScan, request, encode }
  }

  #txnCall(parsed: TxnRequest): Call | undefined {
    const { handlers } = this.#options
    const { command } = parsed
    if (command === BatchedRequest.Prewrite)
      return {
        name: 'KvPrewrite',
        handler: handlers.KvPrewrite,
        request: parsed.prewrite(),
        encode: this.#encodePrewrite,
      }
    if (command === BatchedRequest.PessimisticLock) {
      const request = parsed.lock()
      const encode: Encode<'KvPessimisticLock'> = (value, caller) =>
        value.errors.length === 0 &&
        fits(
          caller,
          value.locked.reduce((bytes, key) => bytes + (key.value?.length ?? 0), 0),
        )
          ? locked(request, value, this.#elapsedNs(caller))
          : undefined
      return { name: 'KvPessimisticLock', handler: handlers.KvPessimisticLock, request, encode }
    }
    // Without keys, the general path may send no request at all.
    if (parsed.keys.length === 0) return undefined
    if (command === BatchedRequest.BatchRollback)
      return {
        name: 'KvBatchRollback',
        handler: handlers.KvBatchRollback,
        request: parsed.rollback(),
        encode: this.#encodeRollback,
      }
    if (command === BatchedRequest.Commit) {
      const request = parsed.commit()
      const encode: Encode<'KvCommit'> = ({ errors }, caller) =>
        errors.length === 0 ? committed(request, this.#elapsedNs(caller)) : undefined
      return { name: 'KvCommit', handler: handlers.KvCommit, request, encode }
    }
    const request = parsed.batchGet()
    const encode: Encode<'KvGet'> = (value, caller) =>
      value.errors.length === 0 && value.keysRead >= request.keys.length && fits(caller, value.rows.bytes.length)
        ? batchRead(value, request.keys, parsed.keys, this.#elapsedNs(caller))
        : undefined
    return { name: 'KvGet', handler: handlers.KvGet, request, encode }
  }

  readonly #encodeGet: Encode<'KvGet'> = (value, caller) =>
    value.errors.length === 0 && fits(caller, value.rows.bytes.length)
      ? read(value, this.#elapsedNs(caller))
      : undefined

  readonly #encodePrewrite: Encode<'KvPrewrite'> = (value, caller) =>
    value.errors.length === 0 ? prewritten(value, this.#elapsedNs(caller)) : undefined

  readonly #encodeRollback: Encode<'KvBatchRollback'> = ({ errors }, caller) =>
    errors.length === 0 ? rolledBack(this.#elapsedNs(caller)) : undefined

  #elapsedNs(caller: Caller): number {
    return elapsedNs(this.#options.env, caller)
  }

  readonly #storedTxnKey: StoredKey = (key, apiVersion) => this.#storedKey(true, key, apiVersion)

  /**
   * Translates a client's key.
   * @returns undefined if it is unusual: empty, or in a cluster with TTL
   * @throws Refused
   */
  #storedKey(isTxn: boolean, key: Uint8Array, apiVersion: number): Uint8Array | undefined {
    const { v1Keys } = this.#options
    if (v1Keys !== undefined) {
      if (key.length === 0 || v1Keys.api !== '1') return undefined
      if (!isTxn) return v1Keys.raw(key)
      const stored = v1Keys.txn(key)
      checkTxnKey(APIVersion.V2, stored)
      return stored
    }
    if (isTxn) checkTxnKey(apiVersion, key)
    if (apiVersion !== APIVersion.V2) return isTxn ? key : undefined
    return key.length > 4 ? key : undefined
  }
}
