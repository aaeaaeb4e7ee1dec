/** The two long-lived streams of TiKV's clients: `BatchCommands` to a store, and `Tso` to PD. */
import type { Env } from '../../common/env.js'
import type { TsoRequest, TsoResponse } from '../../kvproto/generated/pdpb.js'
import type {
  BatchCommandsRequest,
  BatchCommandsResponse,
  BatchedRequest,
  BatchedResponse,
} from '../../kvproto/generated/tikvpb.js'
import { codecOf, type Sent } from '../../kvproto/proto-codec.js'
import { OracleFailure } from '../failure.js'
import type { CallFailed, GrpcConnection } from './grpc-client.js'

const file = 'sim/gateway/client-streams.ts'
const batchRequests = codecOf<BatchCommandsRequest>('tikvpb.BatchCommandsRequest')
const batchResponses = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse')
const tsoRequests = codecOf<TsoRequest>('pdpb.TsoRequest')
const tsoResponses = codecOf<TsoResponse>('pdpb.TsoResponse')

interface Pending<Response> {
  readonly resolve: (response: Response) => void
  readonly reject: (error: CallFailed) => void
}

/** Commands of one event-loop iteration share a message, and are matched to their responses by id. */
export class BatchStream {
  isEnded = false
  readonly #env: Env
  readonly #send: (message: Uint8Array) => void
  readonly #pending = new Map<bigint, Pending<BatchedResponse>>()
  #unsent: { readonly id: bigint; readonly command: Sent<BatchedRequest> }[] = []
  #lastId = 0n

  constructor(env: Env, connection: GrpcConnection) {
    this.#env = env
    this.#send = connection.open('/tikvpb.Tikv/BatchCommands', {
      onMessage: message => {
        this.#onMessage(batchResponses.decode(message))
      },
      onEnd: error => {
        this.isEnded = true
        for (const { reject } of this.#pending.values()) reject(error)
      },
    })
  }

  /** @throws CallFailed */
  call(command: Sent<BatchedRequest>): Promise<BatchedResponse> {
    const id = ++this.#lastId
    if (this.#unsent.push({ id, command }) === 1)
      this.#env.defer(() => {
        this.#flush()
      })
    return new Promise((resolve, reject) => this.#pending.set(id, { resolve, reject }))
  }

  #flush(): void {
    const unsent = this.#unsent
    this.#unsent = []
    this.#send(
      batchRequests.encode({ requests: unsent.map(one => one.command), requestIds: unsent.map(one => one.id) }),
    )
  }

  #onMessage({ requestIds, responses }: BatchCommandsResponse): void {
    for (const [at, id] of requestIds.entries()) {
      const pending = this.#pending.get(id)
      if (pending === undefined || responses.length !== requestIds.length)
        throw new OracleFailure('each command of a batch gets one response', file, `id ${id} of ${requestIds.join()}`)
      this.#pending.delete(id)
      pending.resolve(responses[at]!)
    }
  }
}

/** Responses come in the order of the requests. */
export class TsoStream {
  isEnded = false
  readonly #send: (message: Uint8Array) => void
  readonly #pending: Pending<TsoResponse>[] = []

  constructor(connection: GrpcConnection) {
    this.#send = connection.open('/pdpb.PD/Tso', {
      onMessage: message => {
        this.#pending.shift()!.resolve(tsoResponses.decode(message))
      },
      onEnd: error => {
        this.isEnded = true
        for (const { reject } of this.#pending) reject(error)
      },
    })
  }

  /** @throws CallFailed */
  call(count: number): Promise<TsoResponse> {
    this.#send(tsoRequests.encode({ count }))
    return new Promise((resolve, reject) => this.#pending.push({ resolve, reject }))
  }
}
