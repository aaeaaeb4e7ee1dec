import type { KeyError } from '../../common/key-error.js'
import type { RpcHandler } from '../../transport/api.js'
import type { Requests, Responses } from '../../wire/messages.js'
import type { Caller } from '../grpc/call.js'
import type { CommandResponse } from './batch-message.js'
import type { Addressee } from './point-requests.js'
import type { RunningRequests } from './running-requests.js'
import { elapsedNs, rpcOf } from './store-calls.js'
import type { StoreCallsOptions } from './store-calls.js'
import { TxnCommand, TxnRequest } from './txn-requests.js'
import type { StoredKey } from './txn-requests.js'
import { batchRead, committed, locked, prewritten, rolledBack } from './fast-responses.js'

/** Receives a command's response, or undefined if the command had no effect and the general path has to run it. */
export type Done = (response: CommandResponse | undefined) => void

/** @param ns  the time since the command arrived */
type Encode<N extends Name> = (value: Responses[N], ns: number) => Uint8Array | undefined
type Name = 'KvGet' | 'KvPrewrite' | 'KvCommit' | 'KvBatchRollback' | 'KvPessimisticLock'
type Call = { [N in Name]: { readonly name: N; readonly request: Requests[N]; readonly encode: Encode<N> } }[Name]

export interface TxnCommandPorts {
  readonly options: StoreCallsOptions
  readonly running: RunningRequests
  readonly storedKey: StoredKey
  readonly isForThisStore: (addressee: Addressee) => boolean
}

/**
 * The fast path for BatchGet, Prewrite, Commit, BatchRollback and PessimisticLock in a batch. Like PointCommands it handles only success:
 * a transactional command that fails has changed nothing, so the general path can run it again.
 */
// Hot path: measure changes with client-go transactions.
export class TxnCommands {
  readonly #ports: TxnCommandPorts

  constructor(ports: TxnCommandPorts) {
    this.#ports = ports
  }

  /** @param bytes  a tikvpb.BatchedRequest */
  run(bytes: Uint8Array, caller: Caller, done: Done): void {
    const {
      options: { handlers, env },
      running,
    } = this.#ports
    const call = this.#callOf(bytes, caller)
    const handler = call && (handlers[call.name] as RpcHandler<Name> | undefined)
    if (call === undefined || handler === undefined || !running.enter(caller)) return done(undefined)
    handler(
      call.request,
      result => {
        running.leave(caller)
        // An empty response tells the client that the write may have happened.
        if (!result.ok) return done(result.error.kind === 'Undetermined' ? {} : undefined)
        if ((result.value.errors as readonly KeyError[]).length > 0) return done(undefined)
        done((call.encode as Encode<Name>)(result.value, elapsedNs(env, caller)))
      },
      rpcOf(caller),
    )
  }

  #callOf(bytes: Uint8Array, { claim }: Caller): Call | undefined {
    try {
      const parsed = TxnRequest.parse(bytes, this.#ports.storedKey)
      if (parsed === undefined || !this.#ports.isForThisStore(parsed)) return undefined
      if (parsed.command === TxnCommand.Prewrite)
        return { name: 'KvPrewrite', request: parsed.prewrite(), encode: prewritten }
      // The API version is checked along with the keys.
      if (parsed.command !== TxnCommand.PessimisticLock && parsed.keys.length === 0) return undefined
      if (parsed.command === TxnCommand.BatchRollback) {
        return { name: 'KvBatchRollback', request: parsed.rollback(), encode: (_, ns) => rolledBack(ns) }
      }
      if (parsed.command === TxnCommand.Commit) {
        const request = parsed.commit()
        return { name: 'KvCommit', request, encode: (_, ns) => committed(request, ns) }
      }
      if (parsed.command === TxnCommand.PessimisticLock) {
        const request = parsed.lock()
        return { name: 'KvPessimisticLock', request, encode: (value, ns) => locked(request, value, ns) }
      }
      const request = parsed.batchGet()
      const encode: Encode<'KvGet'> = (value, ns) =>
        value.keysRead < request.keys.length || claim?.reach(value.rows.bytes.length) === false
          ? undefined
          : batchRead(value, request.keys, parsed.keys, ns)
      return { name: 'KvGet', request, encode }
    } catch {
      return undefined
    }
  }
}
