import type { Socket } from 'node:net'

/**
 * Open TLS connections, each with what is known of its other side. Closing a connection is the one way to end a peer's rights in every
 * protocol at once: its streams and watches end with it, and a peer that connects again is checked again.
 */
export class OpenConnections<Peer> {
  readonly #peers = new Map<Socket, Peer>()

  add(socket: Socket, peer: Peer): void {
    if (socket.destroyed) return
    this.#peers.set(socket, peer)
    socket.once('close', () => this.#peers.delete(socket))
  }

  closeWhere(test: (peer: Peer) => boolean): void {
    for (const [socket, peer] of this.#peers) if (!socket.destroyed && test(peer)) socket.destroy()
  }
}
