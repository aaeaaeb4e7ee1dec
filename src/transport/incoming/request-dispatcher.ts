import { assert } from '../../common/assert.js'
import { copyBytes } from '../../common/encoding/bytes.js'
import { err, ok } from '../../common/result.js'
import { encodeErrorOfKind, encodeResponse } from '../../wire/codec.js'
import { FrameReader, frameHeaderBytes, type FrameError } from '../../wire/frame.js'
import type { Hello, RequestContext, Requests, RpcName, RpcResult } from '../../wire/messages.js'
import { requestKindOf } from '../../wire/kinds.js'
import { queueReportBits } from '../../wire/queue-report.js'
import { rowsByKind, type NamedRow } from '../../wire/requests.js'
import { serveTenant } from '../../wire/tenant-rules.js'
import { accessRefusal } from '../auth/access.js'
import { busyBackoffMs, withoutValues } from '../memory/response-memory.js'
import type { RpcHandler, RpcHandlerContext } from '../api.js'
import { CancelledRequests } from './cancelled-requests.js'
import type { ConnectionMemory } from '../memory/connection-memory.js'
import type { Inbox } from './inbox.js'
import { transportLimits } from '../limits.js'
import type { PacedInput } from '../segments/paced-input.js'
import type { ServerParts } from './server-parts.js'
import type { Caller } from './tunnel.js'
import { unitsOfBytes, type Schedulable } from './turns.js'
import { WaitingReads } from '../memory/waiting-reads.js'
import type { Outbox } from './outbox.js'

type Parts = Pick<ServerParts<never>, 'counters' | 'decoder' | 'env' | 'handlers' | 'turns'>
type Output = Pick<Outbox<never>, 'writer' | 'unsentBytes' | 'markDirty' | 'flushIfFull'>

/** The connection whose requests are dispatched. */
export interface DispatcherPorts {
  readonly owner: Schedulable
  readonly peer: Hello
  readonly caller: Caller
  readonly inbox: Pick<Inbox, 'arrivedAtMs'>
  readonly outbox: Output
  readonly memory: ConnectionMemory
  readonly paced: Pick<PacedInput, 'onPing'> | undefined
}

/**
 * The requests of one connection, after its handshake. It admits each within the limits and the caller's role, queues
 * large reads until their responses fit, calls the handler, and writes the response unless the request was cancelled.
 */
export class RequestDispatcher {
  readonly #parts: Parts
  readonly #owner: Schedulable
  readonly #peer: Hello
  readonly #caller: Caller
  readonly #inbox: Pick<Inbox, 'arrivedAtMs'>
  readonly #outbox: Output
  readonly #memory: ConnectionMemory
  readonly #paced: Pick<PacedInput, 'onPing'> | undefined
  readonly #isPeer: boolean
  readonly #cancelled = new CancelledRequests()
  readonly #large = new WaitingReads()
  #context: RpcHandlerContext | undefined
  #cost = 0
  #inFlight = 0
  #isClosed = false
  readonly #hasClosed = (): boolean => this.#isClosed
  /** Whether the large reads wait for the client to consume responses, and when such a wait last ended. */
  #awaitsClient = false
  #resumedAtMs = -Infinity
  /** How long the request whose response comes next has waited for admission. */
  #admissionMs = 0
  readonly #reportWait = (ms: number): void => {
    this.#admissionMs = ms
  }

  constructor(parts: Parts, ports: DispatcherPorts) {
    this.#parts = parts
    this.#owner = ports.owner
    this.#peer = ports.peer
    this.#caller = ports.caller
    this.#inbox = ports.inbox
    this.#outbox = ports.outbox
    this.#memory = ports.memory
    this.#paced = ports.paced
    this.#isPeer = ports.owner.isPeer
  }

  get inFlight(): number {
    return this.#inFlight
  }
  get waitingReads(): number {
    return this.#large.size
  }

  /** The work units for the bytes of requests and responses since the last call. */
  takeCost(): number {
    const cost = this.#cost
    this.#cost = 0
    return cost
  }

  /** The next request belongs to another message, with its own arrival time. */
  endMessage(): void {
    this.#context = undefined
  }

  onRequest(frame: FrameReader): FrameError | undefined {
    const { counters } = this.#parts
    counters.add('transport_requests_total')
    const row = rowsByKind.of(frame)
    if (row === undefined) {
      this.#outbox.flushIfFull()
      const kind = requestKindOf(frame)
      encodeErrorOfKind(
        kind,
        frame.requestId,
        { kind: 'Unimplemented', what: `frame kind ${kind}` },
        this.#outbox.writer,
      )
      this.#outbox.markDirty()
      return undefined
    }
    const read = this.#parts.decoder.decodeRequest(frame)
    if (!read.ok) return read.error
    const { request } = read.value
    if (row.isEcho === true) this.#paced?.onPing()
    const frameBytes = frame.bodyEnd - frame.bodyStart + frameHeaderBytes
    this.#cost += unitsOfBytes(frameBytes)
    this.#inFlight++
    const busy =
      this.#inFlight + this.#large.size > transportLimits.requestsInFlightMax
        ? 'too many requests in flight'
        : this.#memory.busyReason(frameBytes, this.#outbox.unsentBytes)
    this.#memory.changeRequests(frameBytes)
    if (busy !== undefined) {
      this.#respondBusy(row, frame.requestId, frameBytes, busy)
      return undefined
    }
    const refusal = accessRefusal(row, request, this.#peer, this.#caller)
    if (refusal !== undefined) {
      counters.add('transport_denied_requests_total')
      this.#respond(row, frame.requestId, err(refusal), frameBytes, 0)
      return undefined
    }
    const reserveBytes = this.#isPeer ? 0 : (row.response.reserved?.(request) ?? 0)
    if (
      reserveBytes > 0 &&
      !(this.#large.size === 0 && this.#parts.turns.mayBeginLarge && this.#memory.reserve(reserveBytes))
    ) {
      this.#wait(row, frame, frameBytes, reserveBytes)
      return undefined
    }
    this.#dispatch(
      row,
      frame.requestId,
      request,
      frameBytes,
      reserveBytes,
      (this.#context ??= this.#contextAt(this.#inbox.arrivedAtMs)),
    )
    return undefined
  }

  beginLarge(): 'begun' | 'noRoom' | 'none' {
    const read = this.#large.first()
    if (read === undefined || this.#isClosed) return 'none'
    if (!this.#memory.reserve(read.reserveBytes)) {
      this.#awaitsClient ||= this.#memory.unreadBytes > 0
      return 'noRoom'
    }
    if (this.#awaitsClient) this.#resumedAtMs = this.#parts.env.clock.monotonicMs()
    this.#awaitsClient = false
    this.#large.delete(read.id)
    this.#inFlight++
    // Use a new reader, because the inbox's may be in the middle of a message.
    const reader = new FrameReader()
    reader.reset(read.frame)
    reader.next()
    const decoded = this.#parts.decoder.decodeRequest(reader)
    assert(decoded.ok, 'it was decoded before')
    if (decoded.ok) {
      this.#dispatch(
        read.row,
        read.id,
        decoded.value.request,
        read.frame.length,
        read.reserveBytes,
        this.#contextAt(read.arrivedAtMs, Math.max(read.arrivedAtMs, this.#resumedAtMs)),
      )
    }
    return 'begun'
  }

  onCancel(frame: FrameReader): FrameError | undefined {
    const read = this.#parts.decoder.decodeCancel(frame)
    if (!read.ok) return read.error
    const waitingBytes = this.#large.bytes
    if (this.#large.delete(frame.requestId)) {
      this.#memory.changeRequests(this.#large.bytes - waitingBytes)
      this.#parts.counters.add('transport_cancelled_requests_total')
      return undefined
    }
    if (this.#inFlight > 0 && this.#cancelled.add(frame.requestId))
      this.#parts.counters.add('transport_cancelled_requests_total')
    return undefined
  }

  /** Stops the requests that can be stopped. The others run on, and their responses are dropped. */
  stop(): void {
    this.#isClosed = true
    this.#cancelled.stopAll()
  }

  dropWaitingReads(): void {
    this.#memory.changeRequests(-this.#large.bytes)
    this.#large.clear()
  }

  #respondBusy(row: NamedRow, id: number, frameBytes: number, reason: string): void {
    this.#parts.counters.add('transport_busy_answers_total')
    this.#respond(row, id, err({ kind: 'ServerIsBusy', reason, backoffMs: busyBackoffMs }), frameBytes, 0)
  }

  /** Queues a large read until its response fits. The requests after it continue. */
  #wait(row: NamedRow, frame: FrameReader, frameBytes: number, reserveBytes: number): void {
    const copy = copyBytes(frame.bytes.subarray(frame.bodyStart - frameHeaderBytes, frame.bodyEnd))
    const isTaken = this.#large.push({
      row,
      id: frame.requestId,
      frame: copy,
      reserveBytes,
      arrivedAtMs: this.#inbox.arrivedAtMs,
    })
    if (!isTaken) return this.#respondBusy(row, frame.requestId, frameBytes, 'too many large reads are waiting')
    this.#inFlight--
    this.#parts.turns.addLarge(this.#owner)
  }

  #dispatch(
    row: NamedRow,
    id: number,
    request: Requests[RpcName],
    frameBytes: number,
    reserveBytes: number,
    context: RpcHandlerContext,
  ): void {
    const { name } = row
    const handler = this.#parts.handlers[name] as RpcHandler<RpcName> | undefined
    if (handler !== undefined) {
      // An exception from a handler means a broken invariant. It is not caught here, so the process exits.
      const own = row.work === 'job' ? this.#cancelled.stoppable(id, context) : context
      const wantsReport = (request as { readonly context?: RequestContext }).context?.limitMs !== undefined
      const respond = this.#responder(row, id, frameBytes, reserveBytes, wantsReport ? context.readyAtMs : undefined)
      if (context.identity?.standing !== 'tenant') return handler(request, respond, own)
      return serveTenant(context.identity, name, request, respond, (admitted, done) => {
        handler(admitted, done, own)
      })
    }
    if (row.isEcho === true) this.#respond(row, id, ok(request as Requests['Ping']), frameBytes, reserveBytes)
    else this.#respond(row, id, err({ kind: 'Unimplemented', what: name }), frameBytes, reserveBytes)
  }

  /** @param readyAtMs  set if the response has a queue report */
  #responder(
    row: NamedRow,
    id: number,
    frameBytes: number,
    reserveBytes: number,
    readyAtMs: number | undefined,
  ): (result: RpcResult<RpcName>) => void {
    let hasResponded = false
    return result => {
      assert(!hasResponded, () => `${row.name} was answered twice`)
      hasResponded = true
      this.#respond(row, id, result, frameBytes, reserveBytes, this.#takeReport(row, readyAtMs))
    }
  }

  /** Reports the wait for admission if that was most of the request's time. */
  #takeReport({ writes }: NamedRow, readyAtMs: number | undefined): number {
    const admissionMs = this.#admissionMs
    this.#admissionMs = 0
    if (readyAtMs === undefined) return 0
    const totalMs = this.#parts.env.clock.monotonicMs() - readyAtMs
    if (2 * admissionMs > totalMs) return queueReportBits('admission', admissionMs)
    return queueReportBits(writes ? 'write' : 'read', totalMs)
  }

  /** Creates the context that all requests of one message share. */
  #contextAt(arrivedAtMs: number, readyAtMs = arrivedAtMs): RpcHandlerContext {
    const [{ role, nodeId, clusterId, features, forwardedFor }, { remote, identity }] = [this.#peer, this.#caller]
    const isForwarded = forwardedFor !== undefined
    return {
      remote,
      identity,
      role,
      nodeId,
      clusterId,
      features: features ?? 0n,
      arrivedAtMs,
      readyAtMs,
      isClosed: this.#hasClosed,
      reportWait: this.#reportWait,
      isWrittenAtOnce: true,
      isForwarded,
    }
  }

  #respond(
    row: NamedRow,
    id: number,
    result: RpcResult<RpcName>,
    frameBytes: number,
    reserveBytes: number,
    reportBits = 0,
  ): void {
    this.#inFlight--
    this.#memory.changeRequests(-frameBytes)
    if (this.#isClosed) return
    if (!this.#cancelled.take(id, this.#inFlight === 0)) {
      const size = row.response
      const valueBytes = reserveBytes === 0 && result.ok ? (size.valueBytes?.(result.value) ?? 0) : 0
      const isOver = !this.#isPeer && this.#memory.isOutOfMemory(valueBytes)
      this.#write(row.name, id, isOver ? withoutValues(size, result) : result, reportBits)
    }
    if (reserveBytes > 0) this.#unreserve(reserveBytes)
  }

  #write(name: RpcName, id: number, result: RpcResult<RpcName>, reportBits: number): void {
    this.#outbox.flushIfFull()
    const writer = this.#outbox.writer
    const before = writer.length
    const excess = encodeResponse(name, id, result, writer, reportBits)
    if (excess !== undefined) encodeResponse(name, id, err(excess), writer)
    this.#cost += unitsOfBytes(writer.length - before)
    this.#outbox.markDirty()
  }

  /** Releases a reservation once the response has been sent or has turned out to be small. */
  #unreserve(reserveBytes: number): void {
    this.#outbox.flushIfFull()
    this.#memory.unreserve(reserveBytes)
    this.#parts.turns.memoryFreed()
  }
}
