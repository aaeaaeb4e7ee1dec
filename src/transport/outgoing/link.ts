import type { Connection, ConnectionHandler, Env, Timer } from '../../common/env.js'
import { copyBytes } from '../../common/encoding/bytes.js'
import type { DialRefusal } from '../../common/errors.js'
import { FrameDecoder, encodeHello, encodeProof, encodeProtocolError, encodeRequest } from '../../wire/codec.js'
import { FrameReader, describeFrameError, type FrameError } from '../../wire/frame.js'
import { FrameWriter } from '../../wire/frame-writer.js'
import { FrameKind, responseBit, type Hello } from '../../wire/messages.js'
import { rowOf } from '../../wire/requests.js'
import {
  Framing,
  PacingKind,
  ReceiptFlag,
  encodeReceipt,
  hasSegments,
  hasZstd,
  receiptLagShift,
} from '../../wire/segments.js'
import { setDeadline } from '../deadline.js'
import { DiallerHandshake, type ClusterSecret } from '../auth/handshake.js'
import type { LinkLog } from '../link-log.js'
import { transportLimits } from '../limits.js'
import type { PeerPath } from '../peers/peer-path.js'
import type { Compression } from '../segments/compression.js'
import { SegmentSender } from '../segments/segment-sender.js'

export interface LinkOwner {
  /** Checks that the remote node is the intended one. @returns the reason if it is not */
  refuses(theirs: Hello): string | undefined
  /** Called when the handshake is complete. */
  onReady(theirs: Hello): void
  /** Handles a frame that the link does not handle itself; its bytes are owned. @returns the error if it is damaged */
  onFrame(frame: FrameReader): FrameError | undefined
  /** Called last, and exactly once unless the owner closed the link. `aliveMs` counts from onReady; 0 if it was never ready. */
  onDown(reason: string, aliveMs: number, refusal?: DialRefusal): void
  /** Whether the owner is waiting for responses. If so, the link sends pings and treats silence as a failure. */
  expectsResponses(): boolean
  /** Called when a ping has had no response for half an interval, and again at each interval. */
  onSilent?: (() => void) | undefined
}

export interface LinkParts {
  readonly env: Env
  readonly address: string
  /** Returns this side's Hello. Called at the dial, and again until the cluster id is known. */
  readonly hello: () => Hello
  /** The cluster secret. Only nodes have it; undefined for a client. */
  readonly secret: ClusterSecret | undefined
  /** The failure log, shared by all of the owner's connections to this address. */
  readonly log: LinkLog
  readonly path: PeerPath
  /** Compresses segments to another zone, if the other side supports it too. */
  readonly compression?: Compression | undefined
}

/** The request id of the link's own pings. Callers' ids start at 1. */
const pingId = 0
const pongKind = rowOf('Ping').kind | responseBit
const pingsTrackedMax = 256
/** The path is slow if this many receipts arrive ahead of one late ping. A single one may follow a pause of the server. */
const lateReceiptsMin = 2
/** A tick that is this late, by either clock, shows that the process was suspended. */
const suspendedMs = 5_000

/**
 * One outgoing connection: its handshake, keep-alive pings and protocol errors. A link never redials; its owner creates a new one.
 *
 *   dialling → (open) → greeting → (their Hello) → ready → down
 */
export class Link implements ConnectionHandler {
  /** Set once the link is ready, if the other side accepts segments. */
  segments: SegmentSender | undefined
  /** The last time at which something that holds up all calls made progress: the dial, a backlog, or the server's replication. */
  progressAtMs = -Infinity
  readonly #env: Env
  readonly #owner: LinkOwner
  readonly #log: LinkLog
  readonly #path: PeerPath
  readonly #compression: Compression | undefined
  readonly #handshake: DiallerHandshake
  readonly #connection: Connection
  readonly #reader = new FrameReader()
  readonly #decoder = new FrameDecoder()
  #state: 'dialling' | 'greeting' | 'ready' | 'down' = 'dialling'
  #timer: Timer | undefined
  #greetedAtMs = 0
  #readyAtMs = 0
  #hasReceived = false
  #isPingLate = false
  #isPinged = false
  #silentTicks = 0
  #tickAtMs = 0
  #tickAtWallMs = 0
  /** When a tick found that the process had been suspended. Cleared by the response to a ping from then or later. */
  #wokeAtMs: number | undefined
  #pings: FrameWriter | undefined
  /** When the unanswered pings were sent, oldest first. */
  readonly #pingTimes: number[] = []
  #lateReceipts = 0
  #receivedBytes = 0
  /** The bytes that have arrived of an incomplete frame. */
  #pendingBytes = 0
  #backlogBytes = 0
  #sentBytes = 0
  #drainedBytes = 0

  constructor({ env, address, hello, secret, log, path, compression }: LinkParts, owner: LinkOwner) {
    this.#compression = compression
    this.#path = path
    this.#log = log
    this.#env = env
    this.#owner = owner
    this.#handshake = new DiallerHandshake(env.random, () => ({ framing: Framing.Segments, ...hello() }), secret)
    this.#awaitStep()
    this.#connection = env.network.dial(address, this)
  }

  get isReady(): boolean {
    return this.#state === 'ready'
  }
  /** When the host name was resolved: Infinity until then, and -Infinity if the address has no name. */
  get resolvedAtMs(): number {
    return this.#connection.resolvedAtMs ?? -Infinity
  }
  /** How long the link has been ready; 0 if it is not. */
  get aliveMs(): number {
    return this.#state === 'ready' ? Math.max(1, this.#env.clock.monotonicMs() - this.#readyAtMs) : 0
  }
  get isMidFrame(): boolean {
    return this.#pendingBytes > 0
  }
  /** On a long path, a ping is not late until it has taken longer than the distance explains. */
  get isSilent(): boolean {
    return (this.#silentTicks > 0 || this.#isPingLate) && !this.#hasReceived && this.#isBacklogged()
  }

  /** This process was suspended, so the connection may be long dead. Input proves nothing: it may have waited in the kernel. */
  get isUnproven(): boolean {
    return this.#wokeAtMs !== undefined || this.#isTickOverdue()
  }

  #isTickOverdue(): boolean {
    const { clock } = this.#env
    return clock.monotonicMs() - this.#tickAtMs > suspendedMs || clock.wallMs() - this.#tickAtWallMs > suspendedMs
  }

  #noteTick(): void {
    this.#tickAtMs = this.#env.clock.monotonicMs()
    this.#tickAtWallMs = this.#env.clock.wallMs()
  }

  /** @returns false if the connection is lost, in which case onDown follows */
  send(bytes: Uint8Array): boolean {
    this.#sentBytes += bytes.length
    this.#path.sentBytes += bytes.length
    return this.#connection.send(bytes)
  }

  bufferedBytes(): number {
    return this.#connection.bufferedBytes()
  }

  /** Makes the next dials try the host name's other IP addresses first. */
  avoid(): void {
    this.#connection.avoid?.()
  }

  /** Closes the link on behalf of its owner, without calling onDown. */
  close(reason: string): void {
    if (this.#state === 'down') return
    this.#end()
    this.#connection.close(reason)
  }

  onOpen(): void {
    if (this.#state !== 'dialling') return
    this.#state = 'greeting'
    this.#greetedAtMs = this.progressAtMs = this.#env.clock.monotonicMs()
    this.#awaitStep()
    const w = new FrameWriter()
    encodeHello(this.#handshake.greeting, w)
    this.#connection.send(w.view())
  }

  onProgress(pendingBytes: number): void {
    if (this.#state === 'dialling') {
      this.progressAtMs = this.#env.clock.monotonicMs()
      return this.#awaitStep()
    }
    this.#pendingBytes = pendingBytes
    this.#onInput()
  }

  #awaitStep(): void {
    this.#timer?.cancel()
    this.#timer = setDeadline(this.#env, transportLimits.handshakeMsMax, () => {
      // The look-up has its own time limit.
      if (this.resolvedAtMs === Infinity) this.#awaitStep()
      else this.#fail('no Hello in time')
    })
  }

  /** Input that arrives ahead of a late pong shows a backlog that is moving. */
  #onInput(): void {
    this.#hasReceived = true
    if (this.#pingTimes.length > 0 && this.#isBacklogged()) this.progressAtMs = this.#env.clock.monotonicMs()
  }

  #isBacklogged(): boolean {
    return (
      this.#env.clock.monotonicMs() - (this.#pingTimes[0] ?? Infinity) >
      transportLimits.pingLateMs + 2 * this.#path.rttMs
    )
  }

  onMessage(bytes: Uint8Array): void {
    this.#onInput()
    this.#pendingBytes = 0
    this.#receivedBytes += bytes.length
    this.#path.receivedBytes += bytes.length
    const mismatch = this.#handshake.recheck()
    if (mismatch !== undefined) return this.#protocolError(mismatch)
    const reader = this.#reader
    reader.reset(this.#connection.isGiving === true ? bytes : copyBytes(bytes))
    for (;;) {
      if (this.#state === 'down') return
      const next = reader.next()
      if (next === 'end') return
      const error = next === 'damaged' ? reader.error : this.#onFrame(reader)
      if (error !== undefined) return this.#protocolError(describeFrameError(error))
    }
  }

  onClose(reason: string, refusal?: DialRefusal): void {
    // Unlike a node that is down, a bad certificate needs an operator.
    if (this.#state === 'dialling' && refusal !== undefined) this.#log.failed('transport.tls-failed', reason)
    if (this.#state === 'dialling' && this.resolvedAtMs === Infinity)
      this.#log.failed('transport.lookup-failed', reason)
    this.#down(reason, refusal)
  }

  #onFrame(frame: FrameReader): FrameError | undefined {
    switch (frame.kind) {
      case FrameKind.Hello:
        return this.#onHello(frame)
      case FrameKind.ProtocolError:
        return this.#onProtocolError(frame)
      case PacingKind.Receipt:
        return this.#onReceipt(frame)
      case pongKind:
        if (frame.requestId === pingId) return this.#onPong(frame)
    }
    return this.#state === 'ready' ? this.#owner.onFrame(frame) : { kind: 'UnknownKind', frameKind: frame.kind }
  }

  #onReceipt({ kind, flags, requestId: count }: FrameReader): FrameError | undefined {
    if (this.#state !== 'ready') return { kind: 'UnknownKind', frameKind: kind }
    const nowMs = this.#env.clock.monotonicMs()
    if ((flags & ReceiptFlag.Replicating) !== 0) this.progressAtMs = nowMs
    if (this.#isBacklogged() && ++this.#lateReceipts >= lateReceiptsMin) this.#path.markSlow(nowMs)
    // A relaying node sends empty receipts even if the target does not support segments.
    const isValid = this.segments?.onReceipt(count, flags >>> receiptLagShift) ?? count === 0
    return isValid ? undefined : { kind: 'BadBody', path: `Receipt: ${count} segments were not sent` }
  }

  #onPong(frame: FrameReader): FrameError | undefined {
    const sentAtMs = this.#pingTimes.shift() ?? Infinity
    if (this.#wokeAtMs !== undefined && sentAtMs >= this.#wokeAtMs) this.#wokeAtMs = undefined
    this.#lateReceipts = 0
    const pong = this.#decoder.decodeResponse('Ping', frame)
    if (!pong.ok) return pong.error
    if (pong.value.ok) this.#path.addRtt(Math.max(0, this.#env.clock.monotonicMs() - pong.value.value.sentAtMs))
    return undefined
  }

  #onHello(frame: FrameReader): FrameError | undefined {
    if (this.#state !== 'greeting') return { kind: 'UnknownKind', frameKind: frame.kind }
    const hello = this.#decoder.decodeHello(frame)
    if (!hello.ok) return hello.error
    const outcome = this.#handshake.onHello(hello.value)
    const refusal = 'reason' in outcome ? outcome.reason : this.#owner.refuses(hello.value)
    if (refusal !== undefined || 'reason' in outcome) {
      // PD can name a new store to the others before that store has learnt its own id. It counts as not up yet.
      if (!('reason' in outcome) && hello.value.role === 'store' && hello.value.nodeId === 0) this.#fail(refusal!)
      else this.#protocolError(refusal ?? '', 'reason' in outcome ? outcome.code : undefined)
      return undefined
    }
    if (outcome.proof !== undefined) {
      const w = new FrameWriter()
      encodeProof(outcome.proof, w)
      this.send(w.view())
    }
    this.#state = 'ready'
    this.#noteTick()
    this.#readyAtMs = this.progressAtMs = this.#env.clock.monotonicMs()
    this.#path.addRtt(this.#readyAtMs - this.#greetedAtMs)
    this.#path.connections++
    if (hasSegments(hello.value) && hasSegments(this.#handshake.greeting)) {
      const compression = hasZstd(hello.value) ? this.#compression : undefined
      this.segments = new SegmentSender({
        env: this.#env,
        path: this.#path,
        compression,
        send: bytes => {
          this.send(bytes)
        },
      })
    }
    this.#timer?.cancel()
    this.#timer = this.#env.setTimer(transportLimits.tickMs, this.#tick, true)
    this.#log.ready()
    this.#owner.onReady(hello.value)
    return undefined
  }

  #onProtocolError(frame: FrameReader): FrameError | undefined {
    const received = this.#decoder.decodeProtocolError(frame)
    if (!received.ok) return received.error
    this.#log.failed('transport.refused', received.value.reason)
    this.#fail(`refused: ${received.value.reason}`)
    return undefined
  }

  #protocolError(reason: string, refusal?: DialRefusal): void {
    if (this.#state === 'down') return
    this.#log.failed(refusal === 'TooOld' ? 'transport.refused' : 'transport.damaged', reason)
    const w = new FrameWriter()
    encodeProtocolError(reason, w)
    this.#connection.send(w.view())
    this.#fail(reason, refusal)
  }

  /** Counts intervals instead of elapsed time, so that a local pause of a minute is one silent interval and not sixty. */
  readonly #tick = (): void => {
    if (this.#state !== 'ready') return
    if (this.#isTickOverdue()) this.#wokeAtMs = this.#env.clock.monotonicMs()
    this.#noteTick()
    const isDraining = this.#isDraining()
    this.#silentTicks = this.#hasReceived || !this.#isPinged || isDraining ? 0 : this.#silentTicks + 1
    this.#hasReceived = this.#isPingLate = false
    if (this.#silentTicks >= transportLimits.silentTicksMax) return this.#fail('no response to pings')
    this.#isPinged =
      this.#owner.expectsResponses() || this.segments?.awaitsReceipt === true || this.#wokeAtMs !== undefined
    if (this.#isPinged) this.#ping()
    if (this.#silentTicks > 0) this.#owner.onSilent?.()
    const isWatched = this.#isPinged && this.#backlogBytes === 0 && this.#owner.onSilent !== undefined
    this.#timer = isWatched
      ? this.#env.setTimer(transportLimits.tickMs / 2, this.#halfTick)
      : this.#env.setTimer(transportLimits.tickMs, this.#tick, true)
  }

  /** Reports silence early, at about the time when another store has been elected and the owner could use that instead. */
  readonly #halfTick = (): void => {
    this.#timer = this.#env.setTimer(transportLimits.tickMs / 2, this.#tick)
    this.#isPingLate = !this.#hasReceived
    if (this.#isPingLate && this.#silentTicks === 0) this.#owner.onSilent?.()
  }

  /** A draining send buffer shows that the other side is alive, even though pings are queued behind it. */
  #isDraining(): boolean {
    const backlogBytes = this.#connection.bufferedBytes()
    const drainedBytes = this.#sentBytes - backlogBytes
    // Without an earlier backlog, the bytes may have reached only the local kernel.
    const isDraining = this.#backlogBytes > 0 && drainedBytes > this.#drainedBytes
    this.#backlogBytes = backlogBytes
    this.#drainedBytes = drainedBytes
    return isDraining
  }

  #ping(): void {
    const w = (this.#pings ??= new FrameWriter())
    w.reset()
    const sentAtMs = this.#env.clock.monotonicMs()
    // The server is still sending what came before the last ping. Show it that this side is reading.
    if (this.segments !== undefined && this.#pingTimes.length > 0)
      encodeReceipt(0, this.#receivedBytes + this.#pendingBytes, w)
    if (this.#pingTimes.length < pingsTrackedMax) this.#pingTimes.push(sentAtMs)
    encodeRequest('Ping', pingId, { sentAtMs }, w)
    this.send(w.view())
  }

  #fail(reason: string, refusal?: DialRefusal): void {
    if (this.#state === 'down') return
    this.#connection.close(reason)
    this.#down(reason, refusal)
  }

  #down(reason: string, refusal?: DialRefusal): void {
    if (this.#state === 'down') return
    const { aliveMs } = this
    if (aliveMs === 0) this.avoid()
    this.#end()
    this.#owner.onDown(reason, aliveMs, refusal)
  }

  #end(): void {
    if (this.#state === 'ready') this.#path.connections--
    this.segments?.close()
    this.#state = 'down'
    this.#timer?.cancel()
    this.#timer = undefined
  }
}
