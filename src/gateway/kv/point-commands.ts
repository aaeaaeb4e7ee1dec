import type { Ts } from '../../common/ids.js'
import { APIVersion } from '../generated/kvrpcpb.js'
import type { Caller } from '../grpc/call.js'
import { rawRead, rawWritten, read } from './fast-responses.js'
import { pointRequestOf } from './point-requests.js'
import type { Addressee, PointRequest } from './point-requests.js'
import type { RunningRequests } from './running-requests.js'
import { elapsedNs, rpcOf } from './store-calls.js'
import type { StoreCallsOptions } from './store-calls.js'
import { TxnCommands } from './txn-commands.js'
import type { Done } from './txn-commands.js'

const [rawMode, txnMode, tidbMeta, tidbTable] = Buffer.from('rxmt')
const noLocks: readonly Ts[] = []

/**
 * The fast path for RawGet, RawPut and Get in a batch: no decoded message and no promise, so a cached read is done before `run`
 * returns. It handles only success. The general path runs a refused command again, and does all waiting and error translation.
 */
export class PointCommands {
  readonly #options: StoreCallsOptions
  readonly #running: RunningRequests
  readonly #txns: TxnCommands

  constructor(options: StoreCallsOptions, running: RunningRequests) {
    this.#options = options
    this.#running = running
    this.#txns = new TxnCommands({
      options,
      running,
      storedKey: (key, apiVersion) => this.#storedKey(true, key, apiVersion),
      isForThisStore: one => this.#isForThisStore(one),
    })
  }

  /** @param bytes  a tikvpb.BatchedRequest */
  // Hot path: measure changes with client-go raw get.
  run(bytes: Uint8Array, caller: Caller, done: Done): void {
    const request = pointRequestOf(bytes)
    if (request === undefined) return this.#txns.run(bytes, caller, done)
    const key = this.#isForThisStore(request)
      ? this.#storedKey(request.cmd === 'Get', request.key, request.apiVersion)
      : undefined
    if (key === undefined || !this.#running.enter(caller)) return done(undefined)
    const leave: Done = response => {
      this.#running.leave(caller)
      done(response)
    }
    if (request.cmd === 'RawGet') this.#rawGet(request, key, caller, leave)
    else if (request.cmd === 'RawPut') this.#rawPut(request, key, caller, leave)
    else this.#get(request, key, caller, leave)
  }

  #isForThisStore({ context, storeId, clusterId }: Addressee): boolean {
    return (
      context !== undefined &&
      storeId === this.#options.storeId() &&
      (clusterId === 0n || clusterId === this.#options.clusterId())
    )
  }

  /** Translates a client's key. @returns undefined if it is empty, outside the DEFAULT keyspace, or not valid in this port's key view */
  #storedKey(isTxn: boolean, key: Uint8Array, apiVersion: number): Uint8Array | undefined {
    const { bareKeys } = this.#options
    if (bareKeys !== undefined) {
      if (apiVersion !== APIVersion.V1 || key.length === 0 || bareKeys.api !== '1') return undefined
      return isTxn ? bareKeys.txn(key) : bareKeys.raw(key)
    }
    if (apiVersion === APIVersion.V1) return isTxn && (key[0] === tidbMeta || key[0] === tidbTable) ? key : undefined
    const isInDefault = key.length > 4 && key[0] === (isTxn ? txnMode : rawMode) && (key[1]! | key[2]! | key[3]!) === 0
    return apiVersion === APIVersion.V2 && isInDefault ? key : undefined
  }

  #rawGet({ context }: PointRequest, key: Uint8Array, caller: Caller, done: Done): void {
    const handler = this.#options.handlers.RawGet
    if (handler === undefined) return done(undefined)
    handler(
      { context: context!, key },
      result => {
        if (!result.ok) return done(undefined)
        const { value } = result.value
        done(caller.claim?.reach(value?.length ?? 0) === false ? undefined : rawRead(value))
      },
      rpcOf(caller),
    )
  }

  #rawPut({ context, value }: PointRequest, key: Uint8Array, caller: Caller, done: Done): void {
    const handler = this.#options.handlers.RawPut
    if (handler === undefined) return done(undefined)
    handler(
      { context: context!, key, value, ttlSeconds: 0 },
      result => {
        // A write of unknown outcome must not run again. An empty response tells the client that it may have happened.
        done(result.ok ? rawWritten : result.error.kind === 'Undetermined' ? {} : undefined)
      },
      rpcOf(caller),
    )
  }

  #get({ context, version }: PointRequest, key: Uint8Array, caller: Caller, done: Done): void {
    const handler = this.#options.handlers.KvGet
    if (handler === undefined) return done(undefined)
    const at = {
      ts: version,
      isolation: 'SI',
      resolvedLocks: noLocks,
      committedLocks: noLocks,
      isReplicaRead: false,
      needCommitTs: false,
    } as const
    handler(
      { context: context!, at, keys: [key] },
      result => {
        if (
          !result.ok ||
          result.value.errors.length > 0 ||
          caller.claim?.reach(result.value.rows.bytes.length) === false
        ) {
          return done(undefined)
        }
        done(read(result.value, elapsedNs(this.#options.env, caller)))
      },
      rpcOf(caller),
    )
  }
}
