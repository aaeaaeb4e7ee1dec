/**
 * Relays a client's connection to a node that the client cannot reach:
 *
 *   client ── Hello(forwardTo) ──▶ this node ── Hello(forwardedFor) ──▶ target
 *          ◀───────────────────── the target's Hello, then all messages, unchanged ─────
 *
 * The target serves it as the client's own connection, so its roles, quotas and limits apply. If either half ends, the other is
 * closed, and the client treats what it has sent as after any lost connection. A node can be the client: its proof goes to the target.
 */
import type { Connection, ConnectionHandler, Env, Timer } from '../../common/env.js'
import { overQuota, Quota, type Share } from '../../common/flow/quota.js'
import { FrameDecoder, encodeHello } from '../../wire/codec.js'
import { FrameReader } from '../../wire/frame.js'
import { FrameWriter } from '../../wire/frame-writer.js'
import { FrameKind, type Hello } from '../../wire/messages.js'
import { encodeReceipt, hasSegments } from '../../wire/segments.js'
import { Counters } from '../counters.js'
import { setDeadline } from '../deadline.js'
import { transportLimits } from '../limits.js'
import { stillResolvingText } from '../address.js'

export const tunnelLimits = {
  tunnelsMax: 1_024,
  /** Unsent bytes of all tunnels of a server. A tunnel that exceeds its client's share is closed. */
  bytesMax: 128 << 20,
  /** The target is not read from while the client has this much unread. */
  pauseBytes: 1 << 20,
} as const

/** The identity of the client whose requests a connection carries. */
export type Caller = Pick<Connection, 'remote' | 'identity' | 'isLocal'>

/** `forwardedFor` can only lower a connection's rights. A relayed client is never local. */
export function callerOf(connection: Caller, { forwardedFor }: Hello): Caller {
  if (forwardedFor === undefined) return connection
  const [claimed = '', ...name] = forwardedFor.split(' ')
  const identity = connection.identity?.actingFor(name.join(' '), claimed)
  return { remote: connection.remote, identity, isLocal: false }
}

const outcomeCounter = (outcome: string): string => `transport_tunnels_total{outcome="${outcome}"}`

/** The tunnels of one server. */
export class Tunnels {
  readonly counters = new Counters(
    'transport_tunnel_bytes_total',
    ...['opened', 'refused', 'unreachable'].map(outcomeCounter),
  )
  readonly bytes = new Quota(tunnelLimits.bytesMax)
  readonly #slots = new Quota(tunnelLimits.tunnelsMax)
  readonly #isTarget: (address: string) => boolean

  /** @param isTarget  whether an address belongs to a node of this cluster. No other address is dialled. */
  constructor(
    readonly env: Env,
    isTarget: (address: string) => boolean,
  ) {
    this.#isTarget = isTarget
  }

  /** @param closeClient  must lead to the tunnel's `end` @returns the reason if it is refused */
  open(client: Connection, hello: Hello, closeClient: (reason: string) => void): Tunnel | string {
    const address = hello.forwardTo ?? ''
    const slot = !this.#isTarget(address)
      ? `cannot forward to "${address.slice(0, 256)}": use the address of another node of this kind, as PD lists it`
      : (this.#slots.take(client) ?? overQuota(client, 'forwarded connections', tunnelLimits.tunnelsMax))
    if (typeof slot !== 'string') return new Tunnel(this, client, hello, slot, closeClient)
    this.counters.add(outcomeCounter('refused'))
    return slot
  }

  metrics(): Record<string, number> {
    return { ...this.counters.read(), transport_tunnels: this.#slots.total }
  }
}

/** One relayed connection. As a ConnectionHandler it receives the events of the target's half. */
export class Tunnel implements ConnectionHandler {
  readonly #all: Tunnels
  readonly #client: Connection
  readonly #target: Connection
  readonly #hello: Hello
  readonly #slot: Share
  readonly #memory: Share
  readonly #closeClient: (reason: string) => void
  readonly #timer: Timer
  #state: 'dialling' | 'open' | 'ended' = 'dialling'
  #heldBytes = 0
  #isPaused = false
  #receiptAtMs = -Infinity

  constructor(all: Tunnels, client: Connection, hello: Hello, slot: Share, closeClient: (reason: string) => void) {
    const { identity } = client
    this.#all = all
    this.#client = client
    this.#hello = {
      ...hello,
      forwardTo: undefined,
      forwardedFor: identity === undefined ? '' : `${identity.standing} ${identity.commonName}`,
    }
    this.#slot = slot
    this.#memory = all.bytes.open(client)
    this.#closeClient = closeClient
    this.#timer = setDeadline(all.env, transportLimits.handshakeMsMax, () => {
      // The client tries other relays. A slow look-up goes on, and serves its next tunnel through this one.
      this.onClose(this.#target.resolvedAtMs === Infinity ? stillResolvingText(hello.forwardTo!) : 'no Hello in time')
    })
    this.#target = all.env.network.dial(hello.forwardTo!, this)
  }

  fromClient(bytes: Uint8Array): void {
    if (this.#state === 'open') this.#relay(bytes, this.#target)
    else this.#closeClient('a frame before the Hello of the target')
  }

  onOpen(): void {
    if (this.#state !== 'dialling') return
    const writer = new FrameWriter()
    encodeHello(this.#hello, writer)
    this.#target.send(writer.view())
  }

  onMessage(bytes: Uint8Array): void {
    if (this.#state === 'dialling') {
      // Close the tunnel if the target does not support forwarding: it would give the client the rights of this node.
      if (!acceptsForwarding(bytes)) return this.onClose('it does not accept forwarded connections')
      this.#state = 'open'
      this.#timer.cancel()
      this.#all.counters.add(outcomeCounter('opened'))
    }
    if (this.#state === 'open') this.#relay(bytes, this.#client)
  }

  /** Only whole frames are relayed. While a large one arrives, empty receipts show the client that the connection is alive. */
  onProgress(): void {
    const nowMs = this.#all.env.clock.monotonicMs()
    if (this.#state !== 'open' || !hasSegments(this.#hello) || nowMs - this.#receiptAtMs < transportLimits.receiptMs)
      return
    this.#receiptAtMs = nowMs
    const writer = new FrameWriter()
    encodeReceipt(0, 0, writer)
    this.#relay(writer.view(), this.#client)
  }

  /** Called when either half has drained. */
  onDrain(): void {
    if (this.#state === 'open') this.#account()
  }

  onClose(reason: string): void {
    if (this.#state === 'dialling') this.#all.counters.add(outcomeCounter('unreachable'))
    if (this.#state !== 'ended') this.#closeClient(`forwarding failed: ${reason}`)
  }

  /** Called when the client's half has ended. */
  end(): void {
    if (this.#state === 'ended') return
    this.#state = 'ended'
    this.#timer.cancel()
    this.#slot.change(-1)
    this.#memory.change(-this.#heldBytes)
    this.#memory.close()
    if (this.#isPaused) this.#target.pause?.(false)
    this.#target.close('the client has left')
  }

  #relay(bytes: Uint8Array, to: Connection): void {
    this.#all.counters.add('transport_tunnel_bytes_total', bytes.length)
    to.send(bytes)
    this.#account()
  }

  #account(): void {
    const unreadBytes = this.#client.bufferedBytes()
    const growth = unreadBytes + this.#target.bufferedBytes() - this.#heldBytes
    if (growth > 0 && !this.#memory.allows(growth)) return this.#closeClient('too many bytes wait to be forwarded')
    this.#memory.change(growth)
    this.#heldBytes += growth
    const isPaused = unreadBytes > tunnelLimits.pauseBytes
    if (isPaused !== this.#isPaused) this.#target.pause?.(isPaused)
    this.#isPaused = isPaused
  }
}

function acceptsForwarding(firstMessage: Uint8Array): boolean {
  const frame = new FrameReader()
  frame.reset(firstMessage)
  if (frame.next() !== 'frame' || frame.kind !== FrameKind.Hello) return false
  const hello = new FrameDecoder().decodeHello(frame)
  return hello.ok && hello.value.forwardedFor !== undefined
}
