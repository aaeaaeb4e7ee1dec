import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { physicalOf, tsLogicalBits } from '../../common/ids.js'
import type { Ts } from '../../common/ids.js'
import { isLimited } from '../../common/flow/quota.js'
import { codeOf } from '../../common/old-messages.js'
import type { Identity } from '../../common/roles.js'
import type { PdClient } from '../../pd/api.js'
import type { RpcHandler } from '../../transport/api.js'
import { CallError, messageOverheadBytes, Status } from '../grpc/call.js'
import type { EncodedHandler, MessageReceiver, MessageStream } from '../grpc/call.js'
import { callErrorOf, checkCluster } from './pd-calls.js'
import { readTsoRequest, tsoResponse } from './tso-messages.js'
import type { LastTimestamp, TsoCall } from './tso-messages.js'

const logicalMask = (1n << tsLogicalBits) - 1n
const retryMs = 250

/** Whether PD throttled the request. It also returns ServerIsBusy while it waits for the stores after a restart. */
const isThrottled = (error: ServerError): boolean =>
  error.kind === 'ServerIsBusy' && (error.estimatedWaitMs !== undefined || codeOf(error) === 'Throttled')

export interface TsoSources {
  readonly env: Env
  readonly pd: PdClient
  /** This member's own handler. On the leader it saves a round trip through `pd`. */
  readonly ownTso?: RpcHandler<'Tso'> | undefined
  /** A client whose requests the leader counts against the quota of this certificate. Default: `pd`. */
  readonly pdFor?: ((identity: Identity) => PdClient) | undefined
}

export const tsoStream = (sources: TsoSources): EncodedHandler => ({
  serve: call => {
    call.receive(new TsoStream(sources, call))
  },
})

/** Responds in request order, one at a time: clients already merge the requests of many callers into one. */
class TsoStream implements MessageReceiver {
  readonly #sources: TsoSources
  readonly #call: MessageStream
  readonly #waiting: Buffer[] = []
  /** A request is running, or its response has not left. */
  #isBusy = false
  #isServing = false
  #isHalfClosed = false

  constructor(sources: TsoSources, call: MessageStream) {
    this.#sources = sources
    this.#call = call
  }

  onMessage(message: Buffer): void {
    this.#waiting.push(message)
    this.#serve()
  }

  onEnd(): void {
    this.#isHalfClosed = true
    this.#serve()
  }

  onClose(): void {
    this.#waiting.length = 0
  }

  // Hot path: measure changes with client-go transactions.
  #serve(): void {
    if (this.#isServing) return
    this.#isServing = true
    try {
      while (!this.#isBusy && this.#waiting.length > 0) this.#start(readTsoRequest(this.#waiting.shift()!))
    } catch (error) {
      this.#fail(error)
    }
    this.#isServing = false
    this.#call.setPaused(this.#waiting.length > 0)
    if (this.#waiting.length === 0) this.#call.release()
    // Count the input chunk too, because the waiting messages are views of it.
    this.#call.retain(this.#waiting.length * messageOverheadBytes + (this.#waiting[0]?.buffer.byteLength ?? 0))
    if (this.#isHalfClosed && !this.#isBusy) this.#call.finish()
  }

  #start(request: TsoCall): void {
    const { env, pd, ownTso } = this.#sources
    const { count, dcLocation } = request
    if (count === 0) throw new CallError(Status.INVALID_ARGUMENT, 'tso count should be positive')
    if (dcLocation !== '' && dcLocation !== 'global') {
      throw new CallError(
        Status.INVALID_ARGUMENT,
        `local timestamps (dc_location "${dcLocation}") are not supported: use "global"`,
      )
    }
    this.#isBusy = true
    // `pd` learns the cluster's id with its first request to the leader.
    if (ownTso === undefined || pd.clusterId === 0n) return this.#forward(request)
    const { remote, identity } = this.#call
    ownTso(
      { count },
      result => {
        if (result.ok) this.#respond(request, result.value)
        else if (isThrottled(result.error)) this.#retry(request)
        else this.#forward(request)
      },
      { remote, identity, role: 'client', nodeId: 0, features: 0n, arrivedAtMs: env.clock.monotonicMs() },
    )
  }

  /** As with TiKV's PD, a client that requests too many timestamps waits. */
  #retry(request: TsoCall): void {
    this.#sources.env.setTimer(retryMs, () => {
      if (!this.#call.isEnded) this.#start(request)
    })
  }

  #forward(request: TsoCall): void {
    const { pd, pdFor } = this.#sources
    const own = pd.clusterId !== 0n && isLimited(this.#call) ? pdFor?.(this.#call.identity!) : undefined
    fromLeader(own ?? pd, request.count).then(
      last => {
        this.#respond(request, last)
      },
      (error: unknown) => {
        this.#fail(error)
      },
    )
  }

  #respond(request: TsoCall, last: LastTimestamp): void {
    const { pd } = this.#sources
    try {
      checkCluster(pd, request)
      const response = tsoResponse(pd.clusterId, request.count, last)
      if (this.#call.writeNow(response, this.#onWritten)) this.#onWritten()
    } catch (error) {
      this.#fail(error)
    }
  }

  readonly #onWritten = (): void => {
    this.#isBusy = false
    this.#serve()
  }

  #fail(error: unknown): void {
    this.#call.finish(callErrorOf(error))
  }
}

async function fromLeader(pd: PdClient, count: number): Promise<LastTimestamp> {
  const last = ((await pd.tso(count)) + BigInt(count - 1)) as Ts
  return { physicalMs: physicalOf(last), logical: Number(last & logicalMask) }
}
