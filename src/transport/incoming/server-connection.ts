import { assert } from '../../common/assert.js'
import { copyBytes } from '../../common/bytes.js'
import type { Connection, ConnectionHandler, Timer } from '../../common/env.js'
import { isLimited } from '../../common/quota.js'
import { err, ok } from '../../common/result.js'
import { encodeErrorOfKind, encodeHello, encodeProtocolError, encodeResponse, rpcNameOf } from '../../wire/codec.js'
import { FrameReader, describeFrameError, frameHeaderBytes } from '../../wire/frame.js'
import type { FrameError } from '../../wire/frame.js'
import { FrameWriter } from '../../wire/frame-writer.js'
import { FrameKind, responseBit } from '../../wire/messages.js'
import type { Hello, Requests, RpcName, RpcResult } from '../../wire/messages.js'
import { hasSegments } from '../../wire/segments.js'
import { steadyFrameKind } from '../../wire/steady-frame.js'
import { accessRefusal, nodeRefusal } from '../auth/access.js'
import { busyBackoffMs, reservedBytes, unreservedBytes, withoutValues } from '../memory/response-memory.js'
import type { RpcHandler, RpcHandlerContext } from '../api.js'
import { CancelledRequests } from './cancelled-requests.js'
import { ConnectionMemory } from '../memory/connection-memory.js'
import { setDeadline } from '../deadline.js'
import { FrameJoiner } from '../frame-joiner.js'
import { AcceptorHandshake, staleText } from '../auth/handshake.js'
import type { Refusal } from '../auth/handshake.js'
import { Inbox } from './inbox.js'
import { transportLimits } from '../limits.js'
import { deliverRaft } from '../peers/raft-input.js'
import { PacedInput } from '../segments/paced-input.js'
import { damageCounter } from './server-parts.js'
import type { ServerParts } from './server-parts.js'
import { Stall } from '../memory/stall.js'
import { callerOf } from './tunnel.js'
import type { Caller, Tunnel } from './tunnel.js'
import { frameUnits, framesPerLook, unitsOfBytes, unitsPerLook } from './turns.js'
import type { Schedulable } from './turns.js'
import type { Unfinished } from '../memory/partial-frames.js'
import { WaitingReads } from '../memory/waiting-reads.js'

/** Frame kinds from this up to the response bit are requests. Lower ones are control frames. */
const requestKindMin = 16

/**
 * One accepted connection. After the handshake it receives requests and Raft messages, and sends the responses of each
 * event-loop iteration as one message. `Turns` decides when and how much of its input is served.
 */
// Hot path: measure changes with bench/micro/transport.ts.
export class ServerConnection implements ConnectionHandler, Schedulable, Unfinished {
  readonly #parts: ServerParts<ServerConnection>
  readonly #connection: Connection
  /** The sender of the requests: the remote side, or on a relayed connection the original client. */
  #caller: Caller
  /** Set if this server only relays the connection. */
  #tunnel: Tunnel | undefined
  readonly #reader = new FrameReader()
  /** The responses of the current event-loop iteration. */
  #written: FrameWriter | undefined
  readonly #cancelled = new CancelledRequests()
  readonly #inbox: Inbox
  readonly #joiner: FrameJoiner
  /** Set if both sides have negotiated segments. */
  #paced: PacedInput | undefined
  readonly #large = new WaitingReads()
  deficit = 0
  /** The work units spent in the current call of `serve`. */
  #cost = 0
  readonly #memory: ConnectionMemory
  #sentBytes = 0
  readonly #stall = new Stall()
  readonly #handshake: AcceptorHandshake
  #isPaused = false
  #context: RpcHandlerContext | undefined
  #helloTimer: Timer | undefined
  #leave: (() => void) | undefined
  #inFlight = 0
  #isDirty = false
  #isClosed = false

  constructor(parts: ServerParts<ServerConnection>, connection: Connection) {
    this.#parts = parts
    this.#connection = this.#caller = connection
    this.#memory = new ConnectionMemory(parts)
    this.#inbox = new Inbox(parts.held, this.#reader)
    this.#joiner = new FrameJoiner(parts, this, this.#inbox)
    this.#handshake = new AcceptorHandshake(parts.env.random, parts.hello, parts.secret, parts.incarnations)
    this.#awaitHandshake('Hello')
  }

  /** Each of the handshake's two steps takes a round trip, and so has its own timeout. */
  #awaitHandshake(frame: 'Hello' | 'Proof'): void {
    const { env, budgets } = this.#parts
    this.#helloTimer?.cancel()
    this.#helloTimer = setDeadline(env, budgets.helloMsMax, () => this.#protocolError(`no ${frame} in time`))
  }

  get inFlight(): number {
    return this.#inFlight
  }
  get waitingReads(): number {
    return this.#large.size
  }
  get #writer(): FrameWriter {
    return (this.#written ??= this.#parts.writers.take())
  }
  get #peer(): Hello | undefined {
    return this.#handshake.peer
  }
  /** Whether the remote side is an authenticated node. Its claimed role does not count before the proof. */
  get isPeer(): boolean {
    return this.#peer !== undefined && this.#peer.role !== 'client'
  }
  get isLimited(): boolean {
    return isLimited(this.#caller)
  }
  get hasMore(): boolean {
    return !this.#inbox.isEmpty && !this.#isHeld
  }
  /** A client that reads no responses is not served at all, not even with errors. */
  get #isHeld(): boolean {
    return this.#memory.unreadBytes > transportLimits.unreadBytesHeld && !this.isPeer
  }

  bufferedBytes(): number {
    return this.#isClosed ? 0 : this.#connection.bufferedBytes()
  }

  onMessage(bytes: Uint8Array): void {
    const { counters, turns, env, held, budgets } = this.#parts
    counters.add('transport_received_bytes_total', bytes.length)
    if (this.#tunnel !== undefined) return this.#tunnel.fromClient(bytes)
    const mismatch = this.#handshake.recheck()
    if (mismatch !== undefined) return this.#refuse({ reason: mismatch, isForged: false })
    const isGreeting = this.#peer === undefined
    if (isGreeting && this.#inbox.bytes + this.#joiner.bytes + bytes.length > budgets.helloBytesMax) {
      return this.#protocolError(`${bytes.length} bytes before Hello; ${budgets.helloBytesMax} are allowed`)
    }
    const nowMs = env.clock.monotonicMs()
    this.#joiner.take(bytes, nowMs)
    this.#paced?.onBytes(nowMs)
    if (this.#joiner.bytes > 0) this.#parts.awaitRest()
    // Serve one frame at once, so that the handshake never waits behind other connections.
    if (isGreeting) this.serve(0)
    if (this.#isClosed) return
    turns.arrived(this)
    const waiting = this.#inbox.bytes
    if (waiting === 0 || this.#isClosed) return
    if (waiting > transportLimits.inboxPauseBytes && !this.isPeer) this.#pause(true)
    // An admin's connection is exempt from this budget: the server pauses it instead of closing it.
    const isOverBudget = held.inboxBytes > budgets.inboxBytesMax && this.#caller.identity?.role !== 'admin'
    if (waiting > transportLimits.inboxBytesMax || (isOverBudget && waiting > transportLimits.messageBytesSoft)) {
      counters.add('transport_overrun_connections_total')
      this.#protocolError(`${waiting} bytes of requests are queued: they arrive faster than they can be served`)
    }
  }

  giveUp(reason: string): void {
    this.#parts.counters.add('transport_unfinished_connections_total')
    this.#protocolError(reason)
  }

  serve(limit: number): number {
    const { work } = this.#parts
    const isPeer = limit === Infinity
    const startMs = isPeer ? 0 : work.now()
    let lookedAt = 0
    this.#cost = 0
    for (let frames = 1; !this.#isClosed && !this.#isHeld; frames++) {
      const next = this.#reader.next()
      if (next === 'end') {
        this.#context = undefined
        if (!this.#inbox.advance()) break
        continue
      }
      const error = next === 'damaged' ? this.#reader.error : this.#onFrame(this.#reader)
      if (error !== undefined) {
        this.#onDamage(error)
        break
      }
      if (this.#cost >= limit) break
      if (isPeer || (frames % framesPerLook !== 0 && this.#cost - lookedAt < unitsPerLook)) continue
      lookedAt = this.#cost
      if ((work.now() - startMs) * 1_000 >= limit) break
    }
    // Release a message that ended exactly at the limit.
    if (!this.#isClosed && this.#inbox.isEmpty) this.#inbox.advance()
    if (this.#inbox.isEmpty) this.#context = undefined
    if (this.#isPaused && this.#inbox.bytes < transportLimits.inboxPauseBytes / 2) this.#pause(false)
    return isPeer ? 0 : Math.max(this.#cost, (work.now() - startMs) * 1_000)
  }

  #pause(isPaused: boolean): void {
    if (this.#isPaused === isPaused || this.#connection.pause === undefined) return
    this.#isPaused = isPaused
    this.#connection.pause(isPaused)
    // A paused connection reports nothing, not even its close, so it must be checked periodically.
    if (isPaused) this.#parts.watch()
  }

  beginLarge(): 'begun' | 'noRoom' | 'none' {
    const read = this.#large.first()
    if (read === undefined || this.#isClosed) return 'none'
    if (!this.#memory.reserve(read.reserveBytes)) return 'noRoom'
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
        read.name,
        read.id,
        decoded.value.request,
        read.frame.length,
        read.reserveBytes,
        this.#contextAt(read.arrivedAtMs),
      )
    }
    return 'begun'
  }

  onDrain(): void {
    if (this.#isClosed) return
    if (this.#tunnel !== undefined) return this.#tunnel.onDrain()
    this.#accountUnread()
    this.#parts.turns.memoryFreed()
    if (this.hasMore) this.#parts.turns.arrived(this)
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  /**
   * Closes a connection that has stopped reading. Called once a second while large reads wait for memory or a connection is paused.
   * @param areOthersWaiting whether other connections need the memory that it holds
   */
  tick(areOthersWaiting: boolean): void {
    if (this.#isClosed) return
    // Skip the call for connections with nothing unread, of which there may be ten thousand.
    if (this.#memory.unreadBytes > 0) this.#accountUnread()
    const stalledMs = this.#stall.look(this.#sentBytes, this.#memory.unreadBytes)
    if (areOthersWaiting && stalledMs >= transportLimits.stalledMsMax)
      this.#dropSlow('responses are unread while others wait')
    else if (this.#isPaused && stalledMs >= transportLimits.pausedMsMax) this.#dropSlow('responses are not being read')
  }

  onClose(_reason: string): void {
    this.#end()
  }

  close(reason: string): void {
    if (this.#isClosed) return
    this.#connection.close(reason)
    this.#end()
  }

  /** Sends all responses of this event-loop iteration as one message. */
  flush(): void {
    this.#isDirty = false
    if (!this.#isClosed && this.#paced?.onFlush() === true) this.#paced.writeReceipt(this.#writer)
    const writer = this.#written
    if (this.#isClosed || writer === undefined) return
    this.#written = undefined
    const { counters, writers } = this.#parts
    counters.add('transport_sent_bytes_total', writer.length)
    this.#sentBytes += writer.length
    if (writer.length > 0) this.#connection.send(writer.view())
    writers.give(writer)
    this.#accountUnread()
    if (this.#memory.unreadBytes > transportLimits.unreadBytesMax) this.#dropSlow('responses are not being read')
  }

  #onFrame(frame: FrameReader): FrameError | undefined {
    const { kind } = frame
    this.#cost += frameUnits
    if (this.#peer === undefined) return this.#onHandshakeFrame(frame)
    if (kind >= requestKindMin && kind < responseBit) return this.#onRequest(frame)
    switch (kind) {
      case FrameKind.Raft:
      case steadyFrameKind:
        return deliverRaft(this.#parts, frame, this.#peer, this.#handshake.ownRole)
      case FrameKind.Cancel:
        return this.#onCancel(frame)
      case FrameKind.ProtocolError:
        return this.#onProtocolError(frame)
    }
    return this.#paced === undefined ? { kind: 'UnknownKind', frameKind: kind } : this.#paced.onFrame(frame)
  }

  /** Handles a frame that arrives before the handshake is complete. */
  #onHandshakeFrame(frame: FrameReader): FrameError | undefined {
    const { awaits } = this.#handshake
    if (frame.kind === FrameKind.ProtocolError) return this.#onProtocolError(frame)
    if (frame.kind === FrameKind.Hello && awaits === 'hello' && this.#tunnel === undefined) return this.#onHello(frame)
    if (frame.kind !== FrameKind.Proof || awaits !== 'proof') return { kind: 'UnknownKind', frameKind: frame.kind }
    const proof = this.#parts.decoder.decodeProof(frame)
    if (!proof.ok) return proof.error
    const refusal = this.#handshake.onProof(proof.value.proof)
    if (refusal !== undefined) this.#refuse(refusal)
    else this.#admitted()
    return undefined
  }

  #onHello(frame: FrameReader): FrameError | undefined {
    const hello = this.#parts.decoder.decodeHello(frame)
    if (!hello.ok) return hello.error
    if (hello.value.forwardTo !== undefined) {
      this.#forward(hello.value)
      return undefined
    }
    this.#caller = callerOf(this.#connection, hello.value)
    const outcome = nodeRefusal(hello.value, this.#caller) ?? this.#handshake.onHello(hello.value)
    if ('reason' in outcome) {
      this.#refuse(outcome)
      return undefined
    }
    encodeHello(outcome.answer, this.#writer)
    this.#markDirty()
    if (this.#peer === undefined) this.#awaitHandshake('Proof')
    else this.#admitted()
    return undefined
  }

  #forward(hello: Hello): void {
    const tunnel = this.#parts.tunnels.open(this.#connection, hello, reason => {
      this.close(reason)
    })
    // No warning: clients also try nodes that do not know the target yet.
    if (typeof tunnel === 'string') return this.#sayWhy(tunnel)
    this.#tunnel = tunnel
    this.#helloTimer?.cancel()
    this.#connection.admit?.(false)
  }

  #admitted(): void {
    this.#helloTimer?.cancel()
    this.#connection.admit?.(this.isPeer)
    const peer = this.#peer!
    this.#paced =
      !hasSegments(peer) || !hasSegments(this.#parts.hello())
        ? undefined
        : new PacedInput(this.#parts, {
            connection: this,
            stall: this.#stall,
            onDue: () => {
              if (!this.#isHeld) this.#markDirty()
            },
            onFrame: frame => this.#onFrame(frame),
          })
    this.#memory.admit({ remote: this.#connection.remote, identity: this.#caller.identity, role: peer.role })
    if (peer.role === this.#handshake.ownRole)
      this.#leave = this.#parts.incarnations?.enter(peer, () => {
        this.close(staleText(peer))
      })
  }

  #refuse({ reason, isForged }: Refusal): void {
    this.#parts.counters.add(isForged ? 'transport_forged_proofs_total' : 'transport_hello_mismatches_total')
    this.#protocolError(reason, 'transport.refuses')
  }

  #onRequest(frame: FrameReader): FrameError | undefined {
    const { counters } = this.#parts
    counters.add('transport_requests_total')
    const name = rpcNameOf(frame.kind)
    if (name === undefined) {
      this.#ensureRoom()
      encodeErrorOfKind(
        frame.kind,
        frame.requestId,
        { kind: 'Unimplemented', what: `frame kind ${frame.kind}` },
        this.#writer,
      )
      this.#markDirty()
      return undefined
    }
    const read = this.#parts.decoder.decodeRequest(frame)
    if (!read.ok) return read.error
    const { request } = read.value
    if (name === 'Ping') this.#paced?.onPing()
    const frameBytes = frame.bodyEnd - frame.bodyStart + frameHeaderBytes
    this.#cost += unitsOfBytes(frameBytes)
    this.#inFlight++
    const busy =
      this.#inFlight + this.#large.size > transportLimits.requestsInFlightMax
        ? 'too many requests in flight'
        : this.#memory.busyReason(frameBytes, this.#written?.length ?? 0)
    this.#memory.changeRequests(frameBytes)
    if (busy !== undefined) {
      this.#answerBusy(name, frame.requestId, frameBytes, busy)
      return undefined
    }
    const refusal = accessRefusal(name, request, this.#peer!, this.#caller)
    if (refusal !== undefined) {
      counters.add('transport_denied_requests_total')
      this.#answer(name, frame.requestId, err(refusal), frameBytes, 0)
      return undefined
    }
    const reserveBytes = this.isPeer ? 0 : reservedBytes(name, request)
    if (
      reserveBytes > 0 &&
      !(this.#large.size === 0 && this.#parts.turns.mayBeginLarge && this.#memory.reserve(reserveBytes))
    ) {
      this.#wait(name, frame, frameBytes, reserveBytes)
      return undefined
    }
    this.#dispatch(
      name,
      frame.requestId,
      request,
      frameBytes,
      reserveBytes,
      (this.#context ??= this.#contextAt(this.#inbox.arrivedAtMs)),
    )
    return undefined
  }

  #answerBusy(name: RpcName, id: number, frameBytes: number, reason: string): void {
    this.#parts.counters.add('transport_busy_answers_total')
    this.#answer(name, id, err({ kind: 'ServerIsBusy', reason, backoffMs: busyBackoffMs }), frameBytes, 0)
  }

  /** Queues a large read until its response fits. The requests after it continue. */
  #wait(name: RpcName, frame: FrameReader, frameBytes: number, reserveBytes: number): void {
    const copy = copyBytes(frame.bytes.subarray(frame.bodyStart - frameHeaderBytes, frame.bodyEnd))
    const isTaken = this.#large.push({
      name,
      id: frame.requestId,
      frame: copy,
      reserveBytes,
      arrivedAtMs: this.#inbox.arrivedAtMs,
    })
    if (!isTaken) return this.#answerBusy(name, frame.requestId, frameBytes, 'too many large reads are waiting')
    this.#inFlight--
    this.#parts.turns.addLarge(this)
  }

  #dispatch(
    name: RpcName,
    id: number,
    request: Requests[RpcName],
    frameBytes: number,
    reserveBytes: number,
    context: RpcHandlerContext,
  ): void {
    const handler = this.#parts.handlers[name] as RpcHandler<RpcName> | undefined
    if (handler !== undefined) {
      // An exception from a handler means a broken invariant. It is not caught here, so the process exits.
      const isStoppable = name === 'Query' || name === 'Export' || name === 'StageBackup'
      const own = isStoppable ? this.#cancelled.stoppable(id, context) : context
      handler(request, this.#responder(name, id, frameBytes, reserveBytes), own)
      return
    }
    if (name === 'Ping') this.#answer(name, id, ok(request as Requests['Ping']), frameBytes, reserveBytes)
    else this.#answer(name, id, err({ kind: 'Unimplemented', what: name }), frameBytes, reserveBytes)
  }

  #responder(
    name: RpcName,
    id: number,
    frameBytes: number,
    reserveBytes: number,
  ): (result: RpcResult<RpcName>) => void {
    let isAnswered = false
    return result => {
      assert(!isAnswered, () => `${name} was answered twice`)
      isAnswered = true
      this.#answer(name, id, result, frameBytes, reserveBytes)
    }
  }

  /** Creates the context that all requests of one message share. */
  #contextAt(arrivedAtMs: number): RpcHandlerContext {
    const [{ role, nodeId, features, forwardedFor }, { remote, identity }] = [this.#peer!, this.#caller]
    const isForwarded = forwardedFor !== undefined
    return { remote, identity, role, nodeId, features: features ?? 0n, arrivedAtMs, isWrittenAtOnce: true, isForwarded }
  }

  #answer(name: RpcName, id: number, result: RpcResult<RpcName>, frameBytes: number, reserveBytes: number): void {
    this.#inFlight--
    this.#memory.changeRequests(-frameBytes)
    if (this.#isClosed) return
    if (!this.#cancelled.take(id, this.#inFlight === 0)) {
      const isOver = !this.isPeer && this.#memory.isOutOfMemory(reserveBytes > 0 ? 0 : unreservedBytes(name, result))
      this.#write(name, id, isOver ? withoutValues(name, result) : result)
    }
    if (reserveBytes > 0) this.#giveBack(reserveBytes)
  }

  #write(name: RpcName, id: number, result: RpcResult<RpcName>): void {
    this.#ensureRoom()
    const writer = this.#writer
    const before = writer.length
    const excess = encodeResponse(name, id, result, writer)
    if (excess !== undefined) encodeResponse(name, id, err(excess), writer)
    this.#cost += unitsOfBytes(writer.length - before)
    this.#markDirty()
  }

  /** Releases a reservation once the response has been sent or has turned out to be small. */
  #giveBack(reserveBytes: number): void {
    this.#ensureRoom()
    this.#memory.unreserve(reserveBytes)
    this.#parts.turns.memoryFreed()
  }

  #accountUnread(): void {
    this.#memory.setUnread(this.#connection.bufferedBytes())
  }

  #onCancel(frame: FrameReader): FrameError | undefined {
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

  #onProtocolError(frame: FrameReader): FrameError | undefined {
    const said = this.#parts.decoder.decodeProtocolError(frame)
    if (!said.ok) return said.error
    this.#parts.warn('transport.refused', { remote: this.#connection.remote, reason: said.value.reason })
    this.close('refused by the other side')
    return undefined
  }

  #protocolError(reason: string, event = 'transport.damaged'): void {
    if (this.#isClosed) return
    this.#parts.warn(event, { remote: this.#connection.remote, reason })
    this.flush()
    this.#sayWhy(reason)
  }

  #sayWhy(reason: string): void {
    if (this.#isClosed) return
    const w = new FrameWriter()
    encodeProtocolError(reason, w)
    this.#connection.send(w.view())
    this.close(reason)
  }

  #onDamage(error: FrameError): void {
    this.#parts.counters.add(damageCounter(error.kind))
    this.#protocolError(describeFrameError(error))
  }

  /** Disconnects a client that is not reading. The reason is still sent, so that it is at the end of the unread data. */
  #dropSlow(reason: string): void {
    this.#parts.counters.add('transport_slow_clients_total')
    this.#parts.warn('transport.slow-client', {
      remote: this.#connection.remote,
      reason,
      unreadBytes: this.#memory.unreadBytes,
    })
    this.#sayWhy(reason)
  }

  #ensureRoom(): void {
    if (this.#written !== undefined && this.#written.length >= transportLimits.messageBytesSoft) this.flush()
  }

  #markDirty(): void {
    if (this.#isDirty) return
    this.#isDirty = true
    this.#parts.onDirty(this)
  }

  #end(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#tunnel?.end()
    this.#cancelled.stopAll()
    this.#helloTimer?.cancel()
    this.#leave?.()
    this.#joiner.clear()
    this.#paced?.close()
    this.#inbox.clear()
    this.#memory.changeRequests(-this.#large.bytes)
    this.#large.clear()
    const { turns, writers } = this.#parts
    if (this.#written !== undefined) writers.give(this.#written)
    this.#written = undefined
    this.#memory.close()
    turns.forget(this)
    turns.memoryFreed()
    this.#parts.onClosed(this)
  }
}
