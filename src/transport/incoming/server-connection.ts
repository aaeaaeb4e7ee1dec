import type { Connection, ConnectionHandler, Timer } from '../../common/env.js'
import { isLimited } from '../../common/flow/quota.js'
import { encodeHello, encodeProtocolError } from '../../wire/codec.js'
import { FrameReader, describeFrameError, type FrameError } from '../../wire/frame.js'
import { FrameWriter } from '../../wire/frame-writer.js'
import { FrameKind, responseBit, type Hello } from '../../wire/messages.js'
import { hasSegments } from '../../wire/segments.js'
import { steadyFrameKind } from '../../wire/steady-frame.js'
import { nodeRefusal } from '../auth/access.js'
import { ConnectionMemory } from '../memory/connection-memory.js'
import { setDeadline } from '../deadline.js'
import { FrameJoiner } from '../frame-joiner.js'
import { AcceptorHandshake, staleText, type Refusal } from '../auth/handshake.js'
import { Inbox } from './inbox.js'
import { transportLimits } from '../limits.js'
import { deliverRaft } from '../peers/raft-input.js'
import { PacedInput } from '../segments/paced-input.js'
import { damageCounter, type ServerParts } from './server-parts.js'
import { Stall } from '../memory/stall.js'
import { callerOf, type Caller, type Tunnel } from './tunnel.js'
import { frameUnits, framesPerClockRead, unitsPerClockRead, type Schedulable } from './turns.js'
import type { Unfinished } from '../memory/partial-frames.js'
import { Outbox } from './outbox.js'
import { RequestDispatcher } from './request-dispatcher.js'

/** Frame kinds from this up to the response bit are requests. Lower ones are control frames. */
const requestKindMin = 16
/** The size of a store's input from which it waits for its turn on PD. */
const bulkyBytesMin = 16 << 10

/**
 * One accepted connection: its handshake, the routing of its frames, its flow control and its end. `RequestDispatcher`
 * runs its requests, and `Outbox` collects its output. `Turns` decides when and how much of its input is served.
 */
// Hot path: measure changes with bench get.
export class ServerConnection implements ConnectionHandler, Schedulable, Unfinished {
  readonly #parts: ServerParts<ServerConnection>
  readonly #connection: Connection
  /** The sender of the requests: the remote side, or on a relayed connection the original client. */
  #caller: Caller
  /** Set if this server only relays the connection. */
  #tunnel: Tunnel | undefined
  readonly #reader = new FrameReader()
  readonly #outbox: Outbox<ServerConnection>
  readonly #inbox: Inbox
  readonly #joiner: FrameJoiner
  /** Set if both sides have negotiated segments. */
  #paced: PacedInput | undefined
  /** Set once the handshake is complete. */
  #requests: RequestDispatcher | undefined
  deficit = 0
  /** The work units spent in the current call of `serve`. */
  #cost = 0
  readonly #memory: ConnectionMemory
  readonly #stall = new Stall()
  readonly #handshake: AcceptorHandshake
  #isPaused = false
  #helloTimer: Timer | undefined
  #leave: (() => void) | undefined
  #isClosed = false

  constructor(parts: ServerParts<ServerConnection>, connection: Connection) {
    this.#parts = parts
    this.#connection = this.#caller = connection
    this.#memory = new ConnectionMemory(parts)
    this.#outbox = new Outbox<ServerConnection>(parts, this)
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
    return this.#requests?.inFlight ?? 0
  }
  get waitingReads(): number {
    return this.#requests?.waitingReads ?? 0
  }
  get #peer(): Hello | undefined {
    return this.#handshake.peer
  }
  /** Whether the remote side is an authenticated node. Its claimed role does not count before the proof. */
  get isPeer(): boolean {
    return this.#peer !== undefined && this.#peer.role !== 'client'
  }
  /**
   * All stores may send PD large reports at the same moment, and timestamps must not wait until all are decoded. While much input is
   * queued nothing more waits, so that no store's connection is closed for that.
   */
  get isBulky(): boolean {
    if (this.#inbox.bytes < bulkyBytesMin || this.#handshake.ownRole !== 'pd') return false
    return this.#peer?.role === 'store' && this.#parts.held.inboxBytes <= this.#parts.budgets.inboxBytesMax / 8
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
    let costAtClockRead = 0
    this.#cost = 0
    // Responses that were written since the last call are not charged.
    this.#requests?.takeCost()
    for (let frames = 1; !this.#isClosed && !this.#isHeld; frames++) {
      const next = this.#reader.next()
      if (next === 'end') {
        this.#requests?.endMessage()
        if (!this.#inbox.advance()) break
        continue
      }
      const error = next === 'damaged' ? this.#reader.error : this.#onFrame(this.#reader)
      this.#cost += this.#requests?.takeCost() ?? 0
      if (error !== undefined) {
        this.#onDamage(error)
        break
      }
      if (this.#cost >= limit) break
      if (isPeer || (frames % framesPerClockRead !== 0 && this.#cost - costAtClockRead < unitsPerClockRead)) continue
      costAtClockRead = this.#cost
      if ((work.now() - startMs) * 1_000 >= limit) break
    }
    // Release a message that ended exactly at the limit.
    if (!this.#isClosed && this.#inbox.isEmpty) this.#inbox.advance()
    if (this.#inbox.isEmpty) this.#requests?.endMessage()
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
    return this.#requests?.beginLarge() ?? 'none'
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
    const stalledMs = this.#stall.sample(this.#outbox.sentBytes, this.#memory.unreadBytes)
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
    this.#outbox.markClean()
    if (!this.#isClosed && this.#paced?.onFlush() === true) this.#paced.writeReceipt(this.#outbox.writer)
    if (this.#isClosed || !this.#outbox.sendTo(this.#connection)) return
    this.#accountUnread()
    if (this.#memory.unreadBytes > transportLimits.unreadBytesMax) this.#dropSlow('responses are not being read')
  }

  #onFrame(frame: FrameReader): FrameError | undefined {
    const { kind } = frame
    this.#cost += frameUnits
    const requests = this.#requests
    if (requests === undefined) return this.#onHandshakeFrame(frame)
    if (kind >= requestKindMin && kind < responseBit) return requests.onRequest(frame)
    switch (kind) {
      case FrameKind.Raft:
      case steadyFrameKind:
        return deliverRaft(this.#parts, frame, this.#peer!, this.#handshake.ownRole)
      case FrameKind.Cancel:
        return requests.onCancel(frame)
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
    const notYet = this.#caller.identity?.tenant?.notYet
    if (notYet !== undefined) {
      // The client connects again after a close, whereas a denied request would be final.
      this.close(notYet)
      return undefined
    }
    const outcome = nodeRefusal(hello.value, this.#caller) ?? this.#handshake.onHello(hello.value)
    if ('reason' in outcome) {
      this.#refuse(outcome)
      return undefined
    }
    encodeHello(outcome.response, this.#outbox.writer)
    this.#outbox.markDirty()
    if (this.#peer === undefined) this.#awaitHandshake('Proof')
    else this.#admitted()
    return undefined
  }

  #forward(hello: Hello): void {
    const tunnel = this.#parts.tunnels.open(this.#connection, hello, reason => {
      this.close(reason)
    })
    // No warning: clients also try nodes that do not know the target yet.
    if (typeof tunnel === 'string') return this.#closeWithReason(tunnel)
    this.#tunnel = tunnel
    this.#helloTimer?.cancel()
    this.#connection.admit?.(false)
  }

  #admitted(): void {
    this.#helloTimer?.cancel()
    const peer = this.#peer!
    this.#paced =
      !hasSegments(peer) || !hasSegments(this.#parts.hello())
        ? undefined
        : new PacedInput(this.#parts, {
            connection: this,
            stall: this.#stall,
            onDue: () => {
              if (!this.#isHeld) this.#outbox.markDirty()
            },
            onFrame: frame => this.#onFrame(frame),
          })
    this.#requests = new RequestDispatcher(this.#parts, {
      owner: this,
      peer,
      caller: this.#caller,
      inbox: this.#inbox,
      outbox: this.#outbox,
      memory: this.#memory,
      paced: this.#paced,
    })
    this.#connection.admit?.(this.isPeer)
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

  #accountUnread(): void {
    this.#memory.setUnread(this.#connection.bufferedBytes())
  }

  #onProtocolError(frame: FrameReader): FrameError | undefined {
    const received = this.#parts.decoder.decodeProtocolError(frame)
    if (!received.ok) return received.error
    this.#parts.warn('transport.refused', { remote: this.#connection.remote, reason: received.value.reason })
    this.close('refused by the other side')
    return undefined
  }

  #protocolError(reason: string, event = 'transport.damaged'): void {
    if (this.#isClosed) return
    this.#parts.warn(event, { remote: this.#connection.remote, reason })
    this.flush()
    this.#closeWithReason(reason)
  }

  #closeWithReason(reason: string): void {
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
    this.#closeWithReason(reason)
  }

  #end(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#tunnel?.end()
    this.#requests?.stop()
    this.#helloTimer?.cancel()
    this.#leave?.()
    this.#joiner.clear()
    this.#paced?.close()
    this.#inbox.clear()
    this.#requests?.dropWaitingReads()
    this.#outbox.discard()
    const { turns } = this.#parts
    this.#memory.close()
    turns.forget(this)
    turns.memoryFreed()
    this.#parts.onClosed(this)
  }
}
