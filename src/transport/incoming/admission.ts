/** A listener's WebSocket library and connection limits. */
export interface ListenerLimits {
  /** uWebSockets.js, or the `ws` package on node:http. `auto` uses uWebSockets.js if it can be loaded. */
  readonly sockets: 'auto' | 'uwebsockets' | 'ws'
  readonly connectionsMax: number
  readonly connectionsPerAddressMax: number
  /** With this many open files no connection is accepted, because the log and the engine need descriptors. Infinity disables the check. */
  readonly filesMax: number
}

export const defaultListenerLimits: ListenerLimits = {
  sockets: 'auto',
  connectionsMax: 10_000,
  connectionsPerAddressMax: 4_096,
  filesMax: Infinity,
}

/** A tenth of all connections, but at most 256, is reserved for other nodes. */
const reservedFor = ({ connectionsMax }: ListenerLimits): number => Math.min(256, Math.floor(connectionsMax / 10))

/**
 * A connection's admission state. It is `handshaking` until its Hello, and for a node its proof, is accepted. A `refused` one no
 * longer counts for its address, but counts toward the total until its socket closes.
 */
export type AdmissionState = 'handshaking' | 'client' | 'peer' | 'refused'

/** This many unauthenticated connections are accepted beyond the clients' share, so that nodes can still complete their handshake. */
export const provingMax = 64

/**
 * Limits a listener's connections: in total, with a share reserved for stores and PD, and per address, except for nodes. Excess
 * connections are refused before any state is allocated for them.
 */
export class Admission {
  readonly #limits: ListenerLimits
  readonly #counts = { handshaking: 0, client: 0, peer: 0, refused: 0 }
  /** The number of unauthenticated and client connections, by address. */
  readonly #ofAddress = new Map<string, number>()
  #refused = 0

  constructor(limits: ListenerLimits) {
    this.#limits = limits
  }

  metrics(): Record<string, number> {
    const { handshaking, client, peer } = this.#counts
    return {
      transport_strangers: handshaking,
      transport_clients: client,
      transport_peers: peer,
      transport_refused_connections_total: this.#refused,
    }
  }

  /** Counts a new connection. @returns false if it exceeds a limit and must be refused */
  onOpen(address: string): boolean {
    const { handshaking, client, peer, refused } = this.#counts
    const isFull = handshaking + client + peer + refused >= this.#limits.connectionsMax
    const mayProve = handshaking < provingMax
    if (isFull || (!mayProve && this.#isOver(address, 1))) {
      this.#refused++
      return false
    }
    this.#counts.handshaking++
    this.#ofAddress.set(address, (this.#ofAddress.get(address) ?? 0) + 1)
    return true
  }

  /** Classifies a connection after its handshake. @returns `refused` if there are too many clients */
  admit(address: string, who: 'client' | 'peer'): AdmissionState {
    const state = who === 'client' && this.#isOver(address, 0) ? 'refused' : who
    if (state === 'refused') this.#refused++
    this.#counts.handshaking--
    this.#counts[state]++
    if (state !== 'client') this.#forget(address)
    return state
  }

  onClose(address: string, state: AdmissionState): void {
    this.#counts[state]--
    if (state === 'handshaking' || state === 'client') this.#forget(address)
  }

  #isOver(address: string, more: number): boolean {
    const { connectionsMax, connectionsPerAddressMax } = this.#limits
    const { handshaking, client } = this.#counts
    return (
      handshaking + client + more > connectionsMax - reservedFor(this.#limits) ||
      (this.#ofAddress.get(address) ?? 0) + more > connectionsPerAddressMax
    )
  }

  #forget(address: string): void {
    const left = (this.#ofAddress.get(address) ?? 1) - 1
    if (left > 0) this.#ofAddress.set(address, left)
    else this.#ofAddress.delete(address)
  }
}
