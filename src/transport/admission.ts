/** Who answers those who connect, and how many may. */
export interface ListenerLimits {
  /** uWebSockets.js, or the `ws` package on node:http. auto: the first, where it can be loaded. */
  readonly sockets: 'auto' | 'uwebsockets' | 'ws'
  readonly connectionsMax: number
  readonly connectionsPerAddressMax: number
  /** Connections that may send WebSocket messages above 16 KiB (large-messages.ts). */
  readonly largeMessageConnectionsMax: number
  /** With so many files open nobody is let in any more: the log and the engine need theirs. Infinity: it is not looked at. */
  readonly filesMax: number
}

export const defaultListenerLimits: ListenerLimits = {
  sockets: 'auto', connectionsMax: 10_000, connectionsPerAddressMax: 4_096, largeMessageConnectionsMax: 32, filesMax: Infinity,
}

/** Of all connections, a tenth is kept for peers, but no more than this. */
const reservedFor = ({ connectionsMax }: ListenerLimits): number => Math.min(256, Math.floor(connectionsMax / 10))

/**
 * Who a connection is: before its Hello (and, of a peer, its proof) was understood, a stranger. One that was refused is gone for
 * its address, and holds a place among all until its socket has ended.
 */
export type Standing = 'stranger' | 'client' | 'peer' | 'refused'

/** Above the share of clients so many may still come, to prove that they are peers, in the time that a Hello has. */
export const provingMax = 64

/**
 * Who may connect: so many in all, of which a share is kept for stores and PD, and so many from one address, peers apart.
 * Those who are too many are refused before anything is kept for them.
 */
export class Admission {
  readonly #limits: ListenerLimits
  readonly #counts = { stranger: 0, client: 0, peer: 0, refused: 0 }
  /** Strangers and clients, by address. */
  readonly #ofAddress = new Map<string, number>()
  #refused = 0

  constructor(limits: ListenerLimits) { this.#limits = limits }

  metrics(): Record<string, number> {
    const { stranger, client, peer } = this.#counts
    return {
      transport_strangers: stranger, transport_clients: client, transport_peers: peer, transport_refused_connections_total: this.#refused,
    }
  }

  /** @returns false: there is no room for it */
  comes(address: string): boolean {
    const { stranger, client, peer, refused } = this.#counts
    const isFull = stranger + client + peer + refused >= this.#limits.connectionsMax
    const mayProve = stranger < provingMax
    if (isFull || (!mayProve && this.#isOver(address, 1))) {
      this.#refused++
      return false
    }
    this.#counts.stranger++
    this.#ofAddress.set(address, (this.#ofAddress.get(address) ?? 0) + 1)
    return true
  }

  /** A stranger has said who it is. @returns refused: of its kind there are too many */
  admit(address: string, who: 'client' | 'peer'): Standing {
    const standing = who === 'client' && this.#isOver(address, 0) ? 'refused' : who
    if (standing === 'refused') this.#refused++
    this.#counts.stranger--
    this.#counts[standing]++
    if (standing !== 'client') this.#forget(address)
    return standing
  }

  goes(address: string, standing: Standing): void {
    this.#counts[standing]--
    if (standing === 'stranger' || standing === 'client') this.#forget(address)
  }

  #isOver(address: string, more: number): boolean {
    const { connectionsMax, connectionsPerAddressMax } = this.#limits
    const { stranger, client } = this.#counts
    return stranger + client + more > connectionsMax - reservedFor(this.#limits)
      || (this.#ofAddress.get(address) ?? 0) + more > connectionsPerAddressMax
  }

  #forget(address: string): void {
    const left = (this.#ofAddress.get(address) ?? 1) - 1
    if (left > 0) this.#ofAddress.set(address, left)
    else this.#ofAddress.delete(address)
  }
}
