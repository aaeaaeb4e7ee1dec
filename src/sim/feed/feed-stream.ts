/** A consumer's side of one `EventFeed` call. */
import type { ChangeDataEvent, ChangeDataRequest, Error as FeedError, Event } from '../../kvproto/generated/cdcpb.js'
import { Status } from '../../gateway/grpc/call.js'
import { codecOf, type Sent } from '../../kvproto/proto-codec.js'
import type { ConsumerStyle } from '../cluster/plan.js'
import { OracleFailure } from '../failure.js'
import type { GrpcConnection } from '../gateway/grpc-client.js'
import { feedRules, type FeedHistory } from './feed-history.js'

const file = 'sim/feed/feed-stream.ts'
const requests = codecOf<ChangeDataRequest>('cdcpb.ChangeDataRequest')
const responses = codecOf<ChangeDataEvent>('cdcpb.ChangeDataEvent')

export interface StreamOwner {
  readonly style: ConsumerStyle
  /** A key of a row as the workloads name it. */
  textOf(key: Uint8Array): string
  guarded(run: () => void): void
}

interface Subscribed {
  readonly history: FeedHistory
  readonly end: (error?: FeedError) => void
}

export class FeedStream {
  isEnded = false
  readonly #owner: StreamOwner
  readonly #send: (message?: Uint8Array) => void
  /** The subscriptions by region, and then by request id. */
  readonly #regions = new Map<bigint, Map<bigint, Subscribed>>()
  /** Lower request ids have been deregistered, and events for them may still arrive. */
  #firstRequestId = 1n
  #lastRequestId = 1n

  constructor(owner: StreamOwner, connection: GrpcConnection) {
    this.#owner = owner
    const path = `/cdcpb.ChangeData/${owner.style === 'ticdc' ? 'EventFeedV2\nfeatures=stream-multiplexing' : 'EventFeed'}`
    this.#send = connection.open(path, {
      onMessage: message => {
        owner.guarded(() => {
          this.#onResponse(responses.decode(message))
        })
      },
      onEnd: ({ status, message }) => {
        owner.guarded(() => {
          if (status !== undefined && !(status === Status.OK && this.isEnded))
            throw new OracleFailure(feedRules.gap, file, `a stream ended with status ${status}: ${message}`)
        })
        this.isEnded = true
        this.#endAll()
      },
    })
  }

  /** @returns resolves when the subscription ends, with the store's error if there is one */
  subscribe(request: Sent<ChangeDataRequest>, history: FeedHistory): Promise<FeedError | undefined> {
    const regionId = BigInt(history.regionId)
    const ofRegion = this.#regions.get(regionId) ?? new Map<bigint, Subscribed>()
    this.#regions.set(regionId, ofRegion)
    // After a merge, the consumer follows one region several times.
    let requestId = this.#firstRequestId
    while (ofRegion.has(requestId)) requestId++
    if (requestId > this.#lastRequestId) this.#lastRequestId = requestId
    this.#send(requests.encode({ ...request, regionId, requestId }))
    return new Promise(end => ofRegion.set(requestId, { history, end }))
  }

  /** Ends all subscriptions, one at a time or by request id. The stream stays open. */
  deregister(isByRegion: boolean): void {
    for (const [regionId, ofRegion] of this.#regions)
      for (const requestId of ofRegion.keys())
        this.#send(requests.encode({ requestId, regionId: isByRegion ? regionId : 0n, deregister: {} }))
    this.#firstRequestId = ++this.#lastRequestId
    this.#endAll()
  }

  halfClose(): void {
    if (!this.isEnded) this.#send()
    this.isEnded = true
    this.#endAll()
  }

  #endAll(): void {
    for (const ofRegion of this.#regions.values()) for (const { end } of ofRegion.values()) end()
    this.#regions.clear()
  }

  #onResponse({ events, resolvedTs }: ChangeDataEvent): void {
    if (this.isEnded) return
    for (const event of events) this.#onEvent(event)
    if (resolvedTs === undefined) return
    const { regions, requestId, ts } = resolvedTs
    if (events.length > 0 || this.#owner.style === 'old' || (requestId === 0n && this.#owner.style === 'ticdc'))
      throw new OracleFailure(
        feedRules.order,
        file,
        `a ${this.#owner.style} consumer cannot read this resolved timestamp`,
      )
    // Without a request id the timestamp is for the stream's only subscription, because such a consumer opens a stream for each.
    for (const regionId of regions) this.#find(regionId, requestId || this.#firstRequestId)?.history.onResolved(ts)
  }

  #onEvent({ regionId, requestId, entries, error, resolvedTs, event }: Event): void {
    const subscribed = this.#find(regionId, requestId)
    if (subscribed === undefined) return
    for (const row of entries?.entries ?? []) subscribed.history.onRow(this.#owner.textOf(row.key), row)
    if (event === 'resolvedTs') subscribed.history.onResolved(resolvedTs)
    if (error === undefined) return
    this.#regions.get(regionId)!.delete(requestId)
    subscribed.end(error)
  }

  /** @returns undefined if the subscription has been deregistered */
  #find(regionId: bigint, requestId: bigint): Subscribed | undefined {
    const found = this.#regions.get(regionId)?.get(requestId)
    if (found !== undefined || requestId < this.#firstRequestId) return found
    const facts = `an event for request ${requestId} in region ${regionId}, which is not subscribed`
    throw new OracleFailure(feedRules.order, file, facts, [Number(regionId)])
  }
}
