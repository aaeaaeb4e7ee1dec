/**
 * The fast path for the nine most frequent commands of a batch. It parses a command straight into the store's request
 * and encodes a successful result directly, with no decoded message and no promise, so a cached read is done before
 * `run` returns.
 *
 * The store runs each command once. If the result is not a plain success, the general path takes over with that result
 * in place of its own first request, and does all error translation, paging and retrying. So the fast path must send
 * exactly the request that the general path would send first.
 */
import type { Coprocessor, CoprocessorRequest } from '../../coprocessor/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { BatchedRequest } from '../../kvproto/generated/field-numbers.js'
import { APIVersion } from '../../kvproto/generated/kvrpcpb.js'
import { logBug } from '../grpc/call.js'
import type { Caller } from '../grpc/call.js'
import type { CommandResponse } from './batch-message.js'
import { CallRuns, handedOver } from './coprocessor.js'
import { FastCoprocessorRequest } from './fast-coprocessor.js'
import { delimited, FastReader, unusual } from './fast-reader.js'
import { batchRead, committed, locked, prewritten, rawRead, rawWritten, read, rolledBack } from './fast-responses.js'
import { isPointCommand, pointRequestOf, snapshotAt } from './point-requests.js'
import type { ParsedContext, PointRequest } from './point-requests.js'
import type { RunningRequests } from './running-requests.js'
import { elapsedNs, rpcOf } from './store-calls.js'
import type { StoreCalls, StoreCallsOptions } from './store-calls.js'
import { TxnRequest } from './txn-requests.js'
import type { StoredKey } from './txn-requests.js'

/** Receives a command's response, or undefined if the general path has to make it. */
export type Done = (response: CommandResponse | undefined) => void

type Name = 'RawGet' | 'RawPut' | 'KvGet' | 'KvPrewrite' | 'KvCommit' | 'KvBatchRollback' | 'KvPessimisticLock'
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

const [rawMode, txnMode, tidbMeta, tidbTable] = Buffer.from('rxmt')

/** Reserves memory for a response of that size. */
const fits = ({ claim }: Caller, bytes: number): boolean => claim?.reach(bytes) !== false

const encodeRawGet: Encode<'RawGet'> = ({ value }, caller) =>
  fits(caller, value?.length ?? 0) ? rawRead(value) : undefined
const encodeRawPut: Encode<'RawPut'> = () => rawWritten

export class FastPath {
  readonly #options: StoreCallsOptions
  readonly #calls: StoreCalls
  readonly #running: RunningRequests
  readonly #coprocessor: CallRuns | undefined

  constructor(
    options: StoreCallsOptions & { readonly coprocessor?: Coprocessor },
    calls: StoreCalls,
    running: RunningRequests,
  ) {
    this.#coprocessor = options.coprocessor && new CallRuns(options.coprocessor)
    this.#options = options
    this.#calls = calls
    this.#running = running
  }

  /** @param bytes  a tikvpb.BatchedRequest */
  // Hot path: measure changes with client-go raw get, client-go transactions.
  run(bytes: Uint8Array, caller: Caller, done: Done): void {
    const call = this.#parse(bytes, caller)
    if (call?.name === 'Coprocessor') return this.#runCoprocessor(call, caller, done)
    const handler = call?.handler as RpcHandler<Name> | undefined
    if (call === undefined || handler === undefined || !this.#running.enter(caller)) return done(undefined)
    handler(
      call.request,
      result => {
        this.#running.leave(caller)
        // An empty response tells the client that a write may have happened. The general path must not get this result:
        // if it refused the command for lack of memory, the client would conclude that nothing was written.
        if (!result.ok && result.error.kind === 'Undetermined') return done({})
        const response = result.ok ? (call.encode as Encode<Name>)(result.value, caller) : undefined
        if (response === undefined) this.#calls.handOver(caller, call.name, result)
        done(response)
      },
      rpcOf(caller),
    )
  }

  #runCoprocessor({ parsed, request }: CoprocessorCall, caller: Caller, done: Done): void {
    if (this.#coprocessor === undefined || !this.#running.enter(caller)) return done(undefined)
    this.#coprocessor.run(request, caller.call, result => {
      this.#running.leave(caller)
      const response = result.ok ? parsed.encode(result.value, request.codec, caller) : undefined
      if (response === undefined) handedOver.set(caller, result)
      done(response)
    })
  }

  /** A bug in the parser is logged. Nothing has run by then, so the general path can still serve the command. */
  #parse(bytes: Uint8Array, caller: Caller): Call | CoprocessorCall | undefined {
    try {
      const reader = new FastReader(bytes)
      const tag = reader.small()
      const command = tag >>> 3
      if (tag !== delimited(command) || reader.end() !== reader.len) return undefined
      if (command === BatchedRequest.Coprocessor)
        return this.#coprocessorCall(new FastCoprocessorRequest(reader), caller)
      const parsed = isPointCommand(command)
        ? pointRequestOf(command, reader)
        : TxnRequest.parse(command, reader, this.#storedTxnKey)
      if (parsed === undefined || !this.#isForThisStore(parsed)) return undefined
      return parsed instanceof TxnRequest ? this.#txnCall(parsed) : this.#pointCall(parsed)
    } catch (error) {
      if (error !== unusual) logBug(this.#options.env, 'BatchCommands', error)
      return undefined
    }
  }

  #coprocessorCall(parsed: FastCoprocessorRequest, caller: Caller): CoprocessorCall | undefined {
    const request = this.#isForThisStore(parsed) ? parsed.toRequest(this.#options.v1Keys, caller) : undefined
    return request && { name: 'Coprocessor', parsed, request }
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
    // The API version is checked along with the keys.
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

  #isForThisStore({ context, storeId, clusterId }: ParsedContext): boolean {
    return (
      context !== undefined &&
      storeId === this.#options.storeId() &&
      (clusterId === 0n || clusterId === this.#options.clusterId())
    )
  }

  readonly #storedTxnKey: StoredKey = (key, apiVersion) => this.#storedKey(true, key, apiVersion)

  /**
   * Translates a client's key.
   * @returns undefined if it is empty, outside the DEFAULT keyspace, or not valid in this port's key view
   */
  #storedKey(isTxn: boolean, key: Uint8Array, apiVersion: number): Uint8Array | undefined {
    const { v1Keys } = this.#options
    if (v1Keys !== undefined) {
      if (apiVersion !== APIVersion.V1 || key.length === 0 || v1Keys.api !== '1') return undefined
      return isTxn ? v1Keys.txn(key) : v1Keys.raw(key)
    }
    if (apiVersion === APIVersion.V1) return isTxn && (key[0] === tidbMeta || key[0] === tidbTable) ? key : undefined
    const isInDefault = key.length > 4 && key[0] === (isTxn ? txnMode : rawMode) && (key[1]! | key[2]! | key[3]!) === 0
    return apiVersion === APIVersion.V2 && isInDefault ? key : undefined
  }
}
