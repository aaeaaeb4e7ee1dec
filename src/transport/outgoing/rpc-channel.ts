import { copyBytes } from '../../common/encoding/bytes.js'
import type { Env, Timer } from '../../common/env.js'
import type { DialRefusal } from '../../common/errors.js'
import { err } from '../../common/result.js'
import { knobValue } from '../../common/knobs.js'
import { FrameDecoder, encodeCancel, encodeRequest } from '../../wire/codec.js'
import type { FrameError, FrameReader } from '../../wire/frame.js'
import { FrameWriter } from '../../wire/frame-writer.js'
import type { Hello, Requests, RpcName } from '../../wire/messages.js'
import { queueReportOf } from '../../wire/queue-report.js'
import type { CallFailure, CallOptions, CallResult, NodeRef, RpcChannel } from '../api.js'
import { AbortListeners } from './abort-listeners.js'
import { Backoff } from './backoff.js'
import { nodeMismatch, type ClusterSecret } from '../auth/handshake.js'
import { senderKnobs, transportLimits } from '../limits.js'
import { Link, type LinkOwner } from './link.js'
import { LinkLog } from '../link-log.js'
import { PeerPath } from '../peers/peer-path.js'
import type { Compression } from '../segments/compression.js'
import { Stream, smallBytesMax, streamFor, type Outgoing, type SegmentSender } from '../segments/segment-sender.js'
import { stillResolvingText } from '../address.js'

export interface ChannelOptions {
  readonly env: Env
  readonly address: string
  /** Returns this side's Hello. Called at every dial. */
  readonly hello: () => Hello
  /** Set for a store or PD member, which authenticates both itself and the server. */
  readonly secret?: ClusterSecret | undefined
  /** Listens to the calls' abort signals. Channels that use the same signals should share one. Default: a new one. */
  readonly aborts?: AbortListeners | undefined
  /** The path state, shared by a node's connections to one other node. Default: a new one. */
  readonly path?: PeerPath | undefined
  /** Compresses a node's requests to a node in another zone. */
  readonly compression?: Compression | undefined
}

/** Creates a channel. It connects on the first call. */
export function openChannel(options: ChannelOptions): RpcChannel {
  return new Channel(options)
}

interface Call {
  readonly id: number
  readonly name: RpcName
  /** When the call was made, or its last segment was sent. */
  sinceMs: number
  deadlineMs: number
  readonly timeoutMs: number
  /** How much later the deadline may still be set. */
  spareMs: number
  /** Whether the call's deadline has been extended once for an arriving frame, which might have been its response. */
  hadGrace: boolean
  readonly isBulk: boolean
  /** How far a look-up of the server's name may postpone the deadline. */
  readonly lookUpSpare: 'none' | 'spareMs' | 'any'
  done: (result: CallResult<RpcName>) => void
  /** The encoded request, while it waits for a connection or is being sent in segments. */
  frame: Uint8Array | undefined
  outgoing: Outgoing | undefined
  readonly upload: CallOptions['upload']
  signal: AbortSignal | undefined
  onAbort: (() => void) | undefined
}

/** The minimum interval between deadline checks. */
const sweepMsMin = 5
const timerMsMax = 2 ** 30
const answered = (): void => {}

/**
 * Makes calls to one address. Each is encoded immediately: into the writer if there is a connection, to be flushed at the end
 * of the event-loop iteration, or else into its own buffer until there is one. The caller may therefore change the request
 * afterwards, and a call that fails while it waits for a connection was certainly not executed. On a path that needs pacing, a large
 * request is sent in segments, which later calls overtake. It too was not executed unless its last segment was sent.
 */
// Hot path: measure changes with bench get.
class Channel implements RpcChannel, LinkOwner {
  readonly address: string
  onSilent: (() => void) | undefined
  expects: NodeRef | undefined
  readonly #env: Env
  readonly #unpacedBytesMax: number
  readonly #hello: () => Hello
  readonly #secret: ClusterSecret | undefined
  readonly #backoff: Backoff
  readonly #aborts: AbortListeners
  readonly #writer = new FrameWriter()
  readonly #decoder = new FrameDecoder()
  readonly #log: LinkLog
  readonly #path: PeerPath
  readonly #compression: Compression | undefined
  #link: Link | undefined
  #remoteId = 0
  #dialTimer: Timer | undefined
  /** The pending calls, in order. Those without a `frame` are sent or in the writer. */
  #calls = new Map<number, Call>()
  #waitingBytes = 0
  #nextId = 1
  /** Calls up to this id may have reached the server, unless they still have their frame. */
  #flushedId = 0
  #bufferedBytes = 0
  #isFlushDue = false
  #sweepTimer: Timer | undefined
  #sweepAtMs = Infinity
  /** When the server's queue for admission will have drained, by its reports. Repeating a call before then would lengthen it. */
  #queueEndsAtMs = 0
  #isClosed = false

  constructor(options: ChannelOptions) {
    this.#env = options.env
    this.#unpacedBytesMax = knobValue(senderKnobs.unpacedBytesMax, options.env.knobs)
    this.address = options.address
    this.#hello = options.hello
    this.#secret = options.secret
    this.#backoff = new Backoff(options.env)
    this.#log = new LinkLog(options.env, options.address)
    this.#path = options.path ?? new PeerPath()
    this.#compression = options.compression
    this.#aborts = options.aborts ?? new AbortListeners()
  }

  get isConnected(): boolean {
    return this.#link !== undefined && this.#link.isReady
  }
  get remoteId(): number | undefined {
    return this.isConnected ? this.#remoteId : undefined
  }
  get isResolving(): boolean {
    return this.#link?.resolvedAtMs === Infinity
  }
  get isSilent(): boolean {
    return this.#link?.isSilent === true && this.#calls.size > 0
  }

  get isUnproven(): boolean {
    return this.#link?.isUnproven === true
  }

  get bulkAtMs(): number {
    return this.#link?.segments?.movedAtMs ?? -Infinity
  }

  get rttMs(): number {
    return this.#path.rttMs
  }

  call<N extends RpcName>(name: N, request: Requests[N], options: CallOptions): Promise<CallResult<N>> {
    return new Promise(resolve => this.send(name, request, options, resolve))
  }

  send<N extends RpcName>(
    name: N,
    request: Requests[N],
    options: CallOptions,
    done: (result: CallResult<N>) => void,
  ): void {
    const onResult = done as (result: CallResult<RpcName>) => void
    const obstacle = this.#obstacle(options)
    if (obstacle !== undefined) return this.#later(onResult, { answered: false, failure: obstacle })
    const writer = this.#writer
    const isConnected = this.isConnected
    if (isConnected && writer.length >= transportLimits.messageBytesSoft) this.#flush()
    const id = this.#nextId
    const start = writer.length
    const excess = encodeRequest(name, id, request, writer)
    if (excess !== undefined) return this.#later(onResult, { answered: true, result: err(excess) })
    this.#nextId++
    const { timeoutMs, limitMs } = options
    const sinceMs = this.#env.clock.monotonicMs()
    const call: Call = {
      id,
      name,
      sinceMs,
      deadlineMs: sinceMs + timeoutMs,
      timeoutMs,
      spareMs: limitMs === undefined ? 0 : limitMs - timeoutMs,
      hadGrace: false,
      isBulk: options.isBulk === true,
      lookUpSpare: options.countsLookUp === true ? 'none' : limitMs === undefined ? 'any' : 'spareMs',
      done: onResult,
      frame: undefined,
      outgoing: undefined,
      upload: options.upload,
      signal: undefined,
      onAbort: undefined,
    }
    this.#calls.set(id, call)
    if (call.deadlineMs < this.#sweepAtMs) this.#armSweep(call.deadlineMs, timeoutMs)
    if (options.signal !== undefined) this.#listen(call, options.signal)
    if (!isConnected) return this.#wait(call)
    const segments = this.#segmentsFor(call, writer.length - start)
    if (segments !== undefined) {
      this.#park(call, start)
      this.#enqueue(call, segments)
    }
    this.#scheduleFlush()
  }

  breakOff(reason: string): void {
    if (this.#link === undefined) return
    this.#link.close(reason)
    this.onDown(reason, 1)
  }

  redial(reason: string): void {
    const link = this.#link
    if (link === undefined || link.aliveMs < transportLimits.stableMs) return
    const { aliveMs } = link
    link.avoid()
    link.close(reason)
    this.onDown(reason, aliveMs)
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#link?.close('closed by its owner')
    this.#link = undefined
    this.#dialTimer?.cancel()
    this.#sweepTimer?.cancel()
    this.#writer.reset()
    const calls = this.#calls
    this.#calls = new Map()
    this.#waitingBytes = 0
    for (const call of calls.values()) {
      this.#forget(call)
      this.#later(call.done, failed('Closed', this.#isSent(call), 'the channel was closed'))
    }
  }

  // ---- LinkOwner

  refuses(theirs: Hello): string | undefined {
    return this.expects && nodeMismatch(this.expects, theirs)
  }

  onReady(theirs: Hello): void {
    this.#remoteId = theirs.nodeId
    for (const call of this.#calls.values()) {
      if (call.frame === undefined) continue
      const segments = this.#segmentsFor(call, call.frame.length)
      if (segments !== undefined) {
        this.#enqueue(call, segments)
        continue
      }
      if (this.#writer.length >= transportLimits.messageBytesSoft) this.#flush()
      this.#writer.append(call.frame)
      this.#unpark(call)
    }
    this.#flush()
  }

  onFrame(frame: FrameReader): FrameError | undefined {
    const call = this.#calls.get(frame.requestId)
    // The call was cancelled while its response was in flight.
    if (call === undefined) return undefined
    const result = this.#decoder.decodeResponse(call.name, frame)
    if (!result.ok) return result.error
    if (call.frame !== undefined) return { kind: 'BadBody', path: 'a response to a request that was not sent' }
    this.#calls.delete(call.id)
    if (call.signal !== undefined) this.#forget(call)
    // Clear `done`: a long-lived Map's outgrown tables keep their entries, and so the caller's closure, until a full GC.
    const { done } = call
    call.done = answered
    const queued = queueReportOf(frame.flags)
    if (queued?.cause === 'admission')
      this.#queueEndsAtMs = Math.max(this.#queueEndsAtMs, this.#env.clock.monotonicMs() + queued.ms)
    done(queued ? { answered: true, result: result.value, queued } : { answered: true, result: result.value })
    return undefined
  }

  onDown(reason: string, aliveMs: number, refusal?: DialRefusal): void {
    this.#link = undefined
    this.#backoff.onDown(aliveMs)
    this.#writer.reset()
    this.#bufferedBytes = 0
    const calls = this.#calls
    this.#calls = new Map()
    this.#waitingBytes = 0
    for (const call of calls.values()) {
      this.#forget(call)
      call.done(failed(aliveMs > 0 ? 'ConnectionLost' : 'Refused', this.#isSent(call), reason, refusal))
    }
  }

  expectsResponses(): boolean {
    return this.#calls.size > 0
  }

  // ---- sending

  #obstacle(options: CallOptions): CallFailure | undefined {
    if (this.#isClosed) return { kind: 'Closed', sent: false, reason: 'the channel is closed' }
    if (options.signal?.aborted) return { kind: 'Aborted', sent: false, reason: 'aborted before it was sent' }
    const { requestsInFlightMax, channelBytesMax } = transportLimits
    if (this.#calls.size >= requestsInFlightMax) {
      return { kind: 'QueueFull', sent: false, reason: `${requestsInFlightMax} calls are under way` }
    }
    if (this.#waitingBytes + this.#bufferedBytes + this.#writer.length > channelBytesMax) {
      this.#bufferedBytes = this.#link?.bufferedBytes() ?? 0
      if (this.#waitingBytes + this.#bufferedBytes + this.#writer.length > channelBytesMax) {
        return { kind: 'QueueFull', sent: false, reason: `${channelBytesMax} bytes are waiting` }
      }
    }
    return undefined
  }

  /** Parks a call until there is a connection. The writer holds only this call's frame. */
  #wait(call: Call): void {
    this.#park(call, 0)
    this.#dialWhenDue()
  }

  /** Moves the call's frame, which is the writer's last, into a buffer of its own. */
  #park(call: Call, start: number): void {
    call.frame = copyBytes(this.#writer.view(start))
    if (start === 0) this.#writer.reset()
    else this.#writer.dropFrame()
    this.#waitingBytes += call.frame.length
    if (call.upload !== undefined) call.upload.isUploading = true
  }

  #unpark(call: Call): void {
    this.#waitingBytes -= call.frame!.length
    call.frame = call.outgoing = undefined
    if (call.upload !== undefined) call.upload.isUploading = false
  }

  /** @returns the link's segments, if the call is to be sent in them */
  #segmentsFor({ isBulk }: Call, bytes: number): SegmentSender | undefined {
    if (bytes <= smallBytesMax && !isBulk) return undefined
    const segments = this.#link?.segments
    const nowMs = this.#env.clock.monotonicMs()
    const isPaced =
      bytes > this.#unpacedBytesMax || (isBulk ? this.#path.needsPacing(nowMs) : this.#path.isFarOrSlow(nowMs))
    return isPaced || (isBulk && segments?.isEmpty(Stream.Large) === false) ? segments : undefined
  }

  #enqueue(call: Call, segments: SegmentSender): void {
    const frame = call.frame!
    call.outgoing = {
      frame: () => [frame],
      onWritten: () => {
        this.#unpark(call)
        this.#flushedId = Math.max(this.#flushedId, call.id)
        call.sinceMs = this.#env.clock.monotonicMs()
      },
    }
    // Earlier bulk calls may still be in the writer.
    if (call.isBulk) this.#flushWriter()
    segments.enqueue(call.isBulk ? Stream.Large : streamFor(frame.length), call.outgoing)
  }

  #dialWhenDue(): void {
    if (this.#link !== undefined || this.#dialTimer !== undefined) return
    const waitMs = this.#backoff.waitMs()
    if (waitMs <= 0) return this.#dial()
    this.#dialTimer = this.#env.setTimer(waitMs, () => {
      this.#dialTimer = undefined
      if (this.#calls.size > 0 && this.#link === undefined) this.#dial()
    })
  }

  #dial(): void {
    const parts = {
      env: this.#env,
      address: this.address,
      hello: this.#hello,
      secret: this.#secret,
      log: this.#log,
      path: this.#path,
    }
    this.#link = new Link({ ...parts, compression: this.#compression }, this)
  }

  #scheduleFlush(): void {
    if (this.#isFlushDue) return
    this.#isFlushDue = true
    this.#env.defer(this.#flushDue)
  }

  readonly #flushDue = (): void => {
    this.#isFlushDue = false
    if (this.isConnected) this.#flush()
  }

  #flush(): void {
    this.#flushWriter()
    this.#link?.segments?.pump()
  }

  #flushWriter(): void {
    const link = this.#link
    if (link === undefined || this.#writer.length === 0) return
    // If the connection is lost, flushedId stays, so these calls count as not sent. onDown follows.
    if (link.send(this.#writer.view())) this.#flushedId = this.#nextId - 1
    this.#writer.reset()
    this.#bufferedBytes = link.bufferedBytes()
  }

  // ---- ending calls

  #isSent(call: Call): boolean {
    return call.frame === undefined && call.id <= this.#flushedId
  }

  /** Ends a call that timed out or was aborted, and sends the server a Cancel. */
  #giveUp(call: Call, kind: 'Timeout' | 'Aborted', reason: string): CallResult<RpcName> {
    this.#calls.delete(call.id)
    this.#forget(call)
    if (call.frame !== undefined) {
      if (call.outgoing !== undefined) this.#link?.segments?.withdraw(call.outgoing)
      this.#unpark(call)
      return failed(kind, false, reason)
    }
    // The request is in the writer or already sent.
    if (this.isConnected) {
      encodeCancel(call.id, this.#writer)
      this.#scheduleFlush()
    }
    return failed(kind, true, reason)
  }

  #listen(call: Call, signal: AbortSignal): void {
    call.signal = signal
    call.onAbort = () => {
      if (this.#calls.get(call.id) === call)
        this.#later(call.done, this.#giveUp(call, 'Aborted', 'aborted by the caller'))
    }
    this.#aborts.add(signal, call.onAbort)
  }

  #forget(call: Call): void {
    if (call.signal === undefined || call.onAbort === undefined) return
    this.#aborts.remove(call.signal, call.onAbort)
    call.signal = undefined
  }

  #later(done: (result: CallResult<RpcName>) => void, result: CallResult<RpcName>): void {
    this.#env.defer(() => done(result))
  }

  // ---- deadlines: one timer for the earliest; answered calls leave it armed, so it is armed about once per time-out

  #armSweep(atMs: number, inMs: number): void {
    this.#sweepTimer?.cancel()
    this.#sweepAtMs = atMs
    this.#sweepTimer = this.#env.setTimer(Math.min(Math.max(inMs, sweepMsMin), timerMsMax), this.#sweep)
  }

  /** Starts a call's timeout when the server's name has been resolved. */
  #awaitLookUp(call: Call, nowMs: number): void {
    const untilMs = Math.min(nowMs, this.#link?.resolvedAtMs ?? -Infinity) + call.timeoutMs
    if (call.lookUpSpare === 'spareMs') this.#postpone(call, untilMs)
    else if (call.lookUpSpare === 'any') call.deadlineMs = Math.max(call.deadlineMs, untilMs)
  }

  #extend(call: Call, nowMs: number): void {
    const link = this.#link
    if (link === undefined) return
    const movedAtMs = Math.max(
      link.progressAtMs,
      call.sinceMs,
      call.outgoing === undefined ? -Infinity : link.segments!.movedAtMs,
    )
    const queueMs = Math.max(0, this.#queueEndsAtMs - nowMs)
    this.#postpone(call, movedAtMs + queueMs + call.timeoutMs + this.#path.rttMs)
    if (call.deadlineMs <= nowMs && link.isMidFrame && !call.hadGrace) {
      // Extend the deadline once, until a ping has had time to show whether there is a backlog.
      call.hadGrace = true
      this.#postpone(call, nowMs + 2 * (transportLimits.tickMs + this.#path.rttMs))
    }
    if (call.deadlineMs > nowMs) this.#path.extensions++
  }

  #postpone(call: Call, untilMs: number): void {
    const byMs = Math.min(untilMs - call.deadlineMs, call.spareMs)
    if (!(byMs > 0)) return
    call.deadlineMs += byMs
    call.spareMs -= byMs
  }

  readonly #sweep = (): void => {
    const nowMs = this.#env.clock.monotonicMs()
    const expired: Call[] = []
    let nextMs = Infinity
    for (const call of this.#calls.values()) {
      if (call.deadlineMs <= nowMs) this.#awaitLookUp(call, nowMs)
      if (call.deadlineMs <= nowMs && call.spareMs > 0) this.#extend(call, nowMs)
      if (call.deadlineMs <= nowMs) expired.push(call)
      else if (call.deadlineMs < nextMs) nextMs = call.deadlineMs
    }
    this.#sweepAtMs = Infinity
    if (nextMs < Infinity) this.#armSweep(nextMs, nextMs - nowMs)
    const reason = this.isResolving ? stillResolvingText(this.address) : 'no response in time'
    for (const call of expired) {
      // An earlier call's callback may have ended this one.
      if (this.#calls.get(call.id) !== call) continue
      call.done(this.#giveUp(call, 'Timeout', reason))
    }
  }
}

function failed(kind: CallFailure['kind'], sent: boolean, reason: string, refusal?: DialRefusal): CallResult<RpcName> {
  return { answered: false, failure: { kind, sent, reason, ...(refusal && { refusal }) } }
}
