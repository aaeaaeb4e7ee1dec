import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { physicalOf, tsLogicalBits, type Ts } from '../../common/ids.js'
import { isLimited } from '../../common/flow/quota.js'
import type { Identity } from '../../common/roles.js'
import type { PdClient } from '../../pd/api.js'
import type { RpcHandler } from '../../transport/api.js'
import {
  CallError,
  messageOverheadBytes,
  Status,
  type EncodedHandler,
  type MessageReceiver,
  type MessageStream,
} from '../grpc/call.js'
import { callErrorOf, checkCluster } from './pd-calls.js'
import { readTsoRequest, tsoResponse, type LastTimestamp, type TsoCall } from './tso-messages.js'

const logicalMask = (1n << tsLogicalBits) - 1n
const retryMs = 250
/** A stream is not read while this many of its requests wait. */
const pipelinedMax = 256
/** The most timestamps that requests are merged to, which is the most that `PdClient.tso` takes. */
const mergedCountMax = 10_000

/** Whether PD throttled the request. It also returns ServerIsBusy while it waits for the stores after a restart. */
const isThrottled = (error: ServerError): boolean =>
  error.kind === 'ServerIsBusy' && (error.estimatedWaitMs !== undefined || error.code === 'Throttled')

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

/**
 * Responds in request order, one batch at a time. A batch can take a quorum round, so the requests that a client pipelines meanwhile
 * are merged into the next.
 */
class TsoStream implements MessageReceiver {
  readonly #sources: TsoSources
  readonly #call: MessageStream
  /** The requests that have no response yet. */
  readonly #waiting: TsoCall[] = []
  /** What is wrong with the message that follows them. */
  #invalid: unknown
  /** The timestamps of the last batch that no response has taken yet: `#left` of them, up to `#last`. */
  #last: LastTimestamp = { physicalMs: 0, logical: 0 }
  #left = 0
  /** A batch is running, or a response has not left. */
  #isBusy = false
  #isServing = false
  #isHalfClosed = false

  constructor(sources: TsoSources, call: MessageStream) {
    this.#sources = sources
    this.#call = call
  }

  onMessage(message: Buffer): void {
    try {
      if (this.#invalid === undefined) this.#waiting.push(checked(readTsoRequest(message)))
    } catch (error) {
      this.#invalid = error
    }
    this.#call.release()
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
      while (!this.#isBusy && this.#waiting.length > 0) {
        this.#isBusy = true
        if (this.#left > 0) this.#respond(this.#waiting.shift()!)
        else this.#start(this.#batchCount())
      }
    } catch (error) {
      this.#fail(error)
    }
    this.#isServing = false
    this.#call.setPaused(this.#waiting.length >= pipelinedMax || this.#invalid !== undefined)
    this.#call.retain(Math.max(0, this.#waiting.length - 1) * messageOverheadBytes)
    if (this.#isBusy) return
    if (this.#invalid !== undefined) this.#fail(this.#invalid)
    else if (this.#isHalfClosed) this.#call.finish()
  }

  /** The number of timestamps for the first waiting request, and for those after it that fit into its batch. */
  #batchCount(): number {
    let total = 0
    for (const { count } of this.#waiting) {
      if (total > 0 && total + count > mergedCountMax) break
      total += count
    }
    return total
  }

  #start(count: number): void {
    const { env, pd, ownTso } = this.#sources
    // `pd` learns the cluster's id with its first request to the leader.
    if (ownTso === undefined || pd.clusterId === 0n) return this.#forward(count)
    const { remote, identity } = this.#call
    ownTso(
      { count },
      result => {
        if (result.ok) this.#onBatch(count, result.value)
        else if (isThrottled(result.error)) this.#retry(count)
        else this.#forward(count)
      },
      { remote, identity, role: 'client', nodeId: 0, features: 0n, arrivedAtMs: env.clock.monotonicMs() },
    )
  }

  /** As with TiKV's PD, a client that requests too many timestamps waits. */
  #retry(count: number): void {
    this.#sources.env.setTimer(retryMs, () => {
      if (!this.#call.isEnded) this.#start(count)
    })
  }

  #forward(count: number): void {
    const { pd, pdFor } = this.#sources
    const own = pd.clusterId !== 0n && isLimited(this.#call) ? pdFor?.(this.#call.identity!) : undefined
    fromLeader(own ?? pd, count).then(
      last => {
        this.#onBatch(count, last)
      },
      (error: unknown) => {
        this.#fail(error)
      },
    )
  }

  #onBatch(count: number, last: LastTimestamp): void {
    this.#last = last
    this.#left = count
    this.#resume()
  }

  #respond(request: TsoCall): void {
    const { pd } = this.#sources
    checkCluster(pd, request)
    this.#left -= request.count
    const last = { physicalMs: this.#last.physicalMs, logical: this.#last.logical - this.#left }
    if (this.#call.writeNow(tsoResponse(pd.clusterId, request.count, last), this.#resume)) this.#isBusy = false
  }

  readonly #resume = (): void => {
    this.#isBusy = false
    this.#serve()
  }

  #fail(error: unknown): void {
    this.#call.finish(callErrorOf(error))
  }
}

/** @throws CallError */
function checked(request: TsoCall): TsoCall {
  const { count, dcLocation } = request
  if (count === 0) throw new CallError(Status.INVALID_ARGUMENT, 'tso count should be positive')
  if (dcLocation !== '' && dcLocation !== 'global') {
    throw new CallError(
      Status.INVALID_ARGUMENT,
      `local timestamps (dc_location "${dcLocation}") are not supported: use "global"`,
    )
  }
  return request
}

async function fromLeader(pd: PdClient, count: number): Promise<LastTimestamp> {
  const last = ((await pd.tso(count)) + BigInt(count - 1)) as Ts
  return { physicalMs: physicalOf(last), logical: Number(last & logicalMask) }
}
