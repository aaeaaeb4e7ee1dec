import type { Env } from '../../common/env.js'
import { err, ok } from '../../common/result.js'
import type { CallFailure, CallOptions, CallResult, RpcChannel } from '../../transport/api.js'
import type { Requests, Responses, RpcName } from '../../wire/messages.js'
import { CallFailed, GrpcConnection } from './grpc-client.js'
import { Refusal } from './proto-errors.js'

/** Serves a request with gRPC calls. @throws Refusal, CallFailed */
export type Serve = (connection: GrpcConnection, timeoutMs: number) => Promise<Responses[RpcName]>

export interface KvprotoChannelOptions {
  readonly env: Env
  /** The node's address for karst's own protocol, by which the client knows it. */
  readonly address: string
  readonly grpcAddress: string
  /** @returns undefined for a request that `native` sends */
  readonly translate: (name: RpcName, request: Requests[RpcName]) => Serve | undefined
  readonly native?: RpcChannel
  /** Receives exceptions that are no failure of a call. They end the run. */
  readonly onBroken: (error: unknown) => void
}

/** A channel for karst's client that speaks kvproto. The client keeps its routing, its retries and its transaction protocol. */
export class KvprotoChannel implements RpcChannel {
  readonly address: string
  readonly #options: KvprotoChannelOptions
  #connection: GrpcConnection | undefined
  #isClosed = false

  constructor(options: KvprotoChannelOptions) {
    this.#options = options
    this.address = options.address
  }

  get isConnected(): boolean {
    return this.#connection?.state === 'open'
  }

  call<N extends RpcName>(name: N, request: Requests[N], options: CallOptions): Promise<CallResult<N>> {
    return new Promise(resolve => {
      this.send(name, request, options, resolve)
    })
  }

  send<N extends RpcName>(
    name: N,
    request: Requests[N],
    options: CallOptions,
    done: (result: CallResult<N>) => void,
  ): void {
    const { env, translate, native, onBroken } = this.#options
    const serve = translate(name, request)
    if (serve === undefined) return native!.send(name, request, options, done)
    const attempt = { sent: false, isOver: false }
    const end = (result: CallResult<N>): void => {
      if (attempt.isOver) return
      attempt.isOver = true
      timer.cancel()
      done(result)
    }
    const fail = (kind: CallFailure['kind'], reason: string): void => {
      end({ answered: false, failure: { kind, sent: attempt.sent, reason } })
    }
    const timer = env.setTimer(options.timeoutMs, () => {
      fail('Timeout', 'no response')
    })
    const run = async (): Promise<void> => {
      const connection = this.#connect()
      await connection?.dialled
      if (attempt.isOver) return
      if (connection?.state !== 'open') return fail('ConnectionLost', 'not connected')
      attempt.sent = true
      try {
        end({ answered: true, result: ok((await serve(connection, options.timeoutMs)) as Responses[N]) })
      } catch (error) {
        if (error instanceof Refusal) end({ answered: true, result: err(error.error) })
        else if (!(error instanceof CallFailed)) throw error
        else if (error.status === undefined) fail('ConnectionLost', error.message)
        else end({ answered: true, result: err({ kind: 'Undetermined', reason: error.message }) })
      }
    }
    run().catch(onBroken)
  }

  breakOff(reason: string): void {
    this.#connection?.close(reason)
    this.#options.native?.breakOff?.(reason)
  }

  close(): void {
    this.#isClosed = true
    this.#connection?.close('the client has closed')
    this.#options.native?.close()
  }

  #connect(): GrpcConnection | undefined {
    if (this.#isClosed) return undefined
    if (this.#connection === undefined || this.#connection.state === 'closed')
      this.#connection = new GrpcConnection(this.#options.env, this.#options.grpcAddress)
    return this.#connection
  }
}
