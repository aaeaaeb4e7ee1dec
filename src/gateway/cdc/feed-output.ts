/** The responses of one change feed stream: batches of rows, paced resolved timestamps, and backpressure. */
import { assert } from '../../common/assert.js'
import type { Env, Timer } from '../../common/env.js'
import { knob, knobValue } from '../../common/knobs.js'
import type { ChangeDataEvent, Event, Row } from '../../kvproto/generated/cdcpb.js'
import { messageOverheadBytes, type MessageStream } from '../grpc/call.js'
import { codecOf, type Sent } from '../../kvproto/proto-codec.js'
import type { FeedConnection, FeedConsumers, FeedFlow } from './feed-consumers.js'
import type { FeedError } from './feed-errors.js'

/** A subscription as the consumer names it. */
export interface Target {
  readonly regionId: bigint
  readonly requestId: bigint
}

/** `single`: an event for each subscription. `batched`: many regions in a message. `named`: the same, for each request id. */
export type ResolvedForm = 'single' | 'batched' | 'named'

/** The size limit of a response, well below the 4 MiB that gRPC clients accept by default. A wider row is sent alone. */
export const responseBytesMax = 1 << 20
const responseBytes = knob('gateway.cdc.response-bytes', { usual: responseBytesMax, least: 1 })
/** An upper bound of the encoded fields of a row or an event, besides keys and values. */
const fieldBytes = 64
/** The server stops reading requests while this much of their errors is unread. Rows do not count: a consumer may subscribe first. */
const errorBytesMax = 4 << 20
/** The server stops reading requests for this long after `server_is_busy`, because TiCDC repeats its request at once. */
const busyPauseMs = 100
/**
 * The pause after resolved timestamps have been sent. It grows with their number, so that a stream sends at most 10,000 messages with
 * 100,000 regions a second. Timestamps that arrive meanwhile replace each other.
 */
const resolvedPauseMs = { min: 5, perMessage: 0.1, perRegion: 0.01 }

const codec = codecOf<ChangeDataEvent>('cdcpb.ChangeDataEvent')

export class FeedOutput implements FeedFlow {
  isPaused = false
  resolvedForm: ResolvedForm = 'single'
  readonly connection: FeedConnection
  readonly #env: Env
  readonly #call: MessageStream
  readonly #consumers: FeedConsumers
  readonly #onPaused: (isPaused: boolean) => void
  readonly #responseBytes: number
  /** The next response. */
  #events: Sent<Event>[] = []
  #eventBytes = 0
  /** The rows of the last of `#events`, to which more can be added. */
  #last: { readonly target: Target; readonly entries: Sent<Row>[] } | undefined
  readonly #resolved = new Map<Target, bigint>()
  #resolvedTimer: Timer | undefined
  /** A pause has withheld resolved timestamps. They are sent after the resume, even if new rows have filled the stream again. */
  #isResolvedOwed = false
  #busyTimer: Timer | undefined
  #isFlushDeferred = false
  /** The bytes of `#events`, and of the responses that have not left. */
  #unreadBytes = 0
  #errorBytes = 0

  /** @param onPaused  stops or resumes the producer of rows and resolved timestamps */
  constructor(env: Env, call: MessageStream, consumers: FeedConsumers, onPaused: (isPaused: boolean) => void) {
    this.#env = env
    this.#call = call
    this.#consumers = consumers
    this.#onPaused = onPaused
    this.#responseBytes = knobValue(responseBytes, env.knobs)
    this.connection = consumers.join(call.remote, this)
    this.isPaused = this.connection.isFull
  }

  addRow(target: Target, row: Sent<Row>): void {
    const bytes = 2 * fieldBytes + (row.key?.length ?? 0) + (row.value?.length ?? 0) + (row.oldValue?.length ?? 0)
    this.#reserve(bytes)
    if (this.#last?.target !== target) {
      const entries: Sent<Row>[] = []
      this.#last = { target, entries }
      this.#events.push({ regionId: target.regionId, requestId: target.requestId, entries: { entries } })
    }
    this.#last.entries.push(row)
    this.#flushSoon()
  }

  addResolved(target: Target, ts: bigint): void {
    this.#resolved.set(target, ts)
    if (this.#resolvedTimer === undefined) this.#flushSoon()
  }

  /** Drops the resolved timestamp that waits. A new subscription with the same ids must not get it. */
  forget(target: Target): void {
    this.#resolved.delete(target)
  }

  /** Sends the last event of a subscription. */
  sendError(target: Target, error: FeedError): void {
    this.#flushEvents()
    // The consumer resumes from its last resolved timestamp, so a later one saves work.
    if (this.#resolved.has(target)) this.#flushResolved()
    this.#consumers.countError(Object.keys(error)[0]!)
    this.#write({ events: [{ regionId: target.regionId, requestId: target.requestId, error }] }, true)
    if (error.serverIsBusy !== undefined && !this.#call.isEnded) {
      this.#busyTimer ??= this.#env.setTimer(busyPauseMs, () => {
        this.#busyTimer = undefined
        this.#regulateInput()
      })
    }
    this.#regulateInput()
  }

  regulate(): void {
    const { streamBytesMax } = this.#consumers.limits
    const isPaused =
      this.connection.isFull || this.#unreadBytes >= (this.isPaused ? streamBytesMax / 2 : streamBytesMax)
    if (isPaused === this.isPaused || this.#call.isEnded) return
    this.isPaused = isPaused
    this.#onPaused(isPaused)
    if (isPaused || this.#resolved.size === 0) return
    this.#isResolvedOwed = true
    this.#flushSoon()
  }

  /** Called once, when the call has ended. */
  close(): void {
    this.#resolvedTimer?.cancel()
    this.#busyTimer?.cancel()
    this.#consumers.leave(this.#call.remote, this)
    this.connection.addUnread(-this.#unreadBytes)
  }

  /** Runs `work` outside a request handler. An exception ends only this call. */
  contained(work: () => void): void {
    if (this.#call.isEnded) return
    try {
      work()
    } catch (error) {
      this.#call.finish(error)
    }
  }

  #regulateInput(): void {
    this.#call.setPaused(this.#busyTimer !== undefined || this.#errorBytes >= errorBytesMax)
  }

  #addUnread(bytes: number): void {
    if (this.#call.isEnded) return
    this.#unreadBytes += bytes
    this.connection.addUnread(bytes)
    this.regulate()
  }

  /** Makes space in the next response. */
  #reserve(bytes: number): void {
    if (this.#eventBytes + bytes > this.#responseBytes) this.#flushEvents()
    this.#eventBytes += bytes
    this.#addUnread(bytes)
  }

  #flushSoon(): void {
    if (this.#isFlushDeferred) return
    this.#isFlushDeferred = true
    this.#env.defer(() => {
      this.#isFlushDeferred = false
      this.contained(() => {
        this.#flushEvents()
        if (this.#resolvedTimer === undefined && (!this.isPaused || this.#isResolvedOwed)) this.#flushResolved()
      })
    })
  }

  #flushEvents(): void {
    if (this.#events.length === 0) return
    const events = this.#events
    const bytes = this.#eventBytes
    this.#events = []
    this.#eventBytes = 0
    this.#last = undefined
    this.#write({ events })
    this.#addUnread(-bytes)
  }

  #flushResolved(): void {
    assert(this.#events.length === 0, 'a resolved timestamp is written after the rows that it covers')
    this.#isResolvedOwed = false
    const regions = this.#resolved.size
    if (regions === 0) return
    const messages = this.resolvedForm === 'single' ? this.#writeSingle() : this.#writeBatches()
    this.#resolved.clear()
    this.#resolvedTimer?.cancel()
    if (this.#call.isEnded) return
    const { min, perMessage, perRegion } = resolvedPauseMs
    this.#resolvedTimer = this.#env.setTimer(Math.max(min, messages * perMessage + regions * perRegion), () => {
      this.#resolvedTimer = undefined
      if (this.#resolved.size > 0) this.#flushSoon()
    })
  }

  /** @returns the number of events */
  #writeSingle(): number {
    for (const [{ regionId, requestId }, resolvedTs] of this.#resolved) {
      this.#reserve(fieldBytes)
      this.#events.push({ regionId, requestId, resolvedTs })
    }
    this.#flushEvents()
    return this.#resolved.size
  }

  /** @returns the number of messages */
  #writeBatches(): number {
    const batches = new Map<bigint, Map<bigint, bigint[]>>()
    for (const [target, ts] of this.#resolved) {
      const requestId = this.resolvedForm === 'named' ? target.requestId : 0n
      const byRequest = batches.get(ts) ?? batches.set(ts, new Map()).get(ts)!
      const regions = byRequest.get(requestId) ?? byRequest.set(requestId, []).get(requestId)!
      regions.push(target.regionId)
    }
    let messages = 0
    for (const [ts, byRequest] of batches) {
      for (const [requestId, regions] of byRequest) this.#write({ resolvedTs: { regions, ts, requestId } })
      messages += byRequest.size
    }
    return messages
  }

  #write(response: Sent<ChangeDataEvent>, isError = false): void {
    if (this.#call.isEnded) return
    const message = codec.encode(response)
    const bytes = message.length + messageOverheadBytes
    this.#consumers.bytesSent += message.length
    this.#addUnread(bytes)
    if (isError) this.#errorBytes += bytes
    this.#call.write(message, () => {
      this.#addUnread(-bytes)
      if (!isError) return
      this.#errorBytes -= bytes
      this.#regulateInput()
    })
  }
}
