import type { Connection, ConnectionHandler, Env, Listener, Network } from '../../common/env.js'
import { parseAddress } from '../address.js'
import type { TlsCredentials } from '../tls/credentials.js'
import { DialledSocket } from './client-socket.js'
import { NameResolver } from './name-resolver.js'

/** The outgoing half of the real network, which is all that a client needs. */
export class DialNetwork implements Network {
  readonly #env: Env
  readonly #tls: TlsCredentials | undefined
  readonly #names: NameResolver
  readonly #sockets = new Set<DialledSocket>()
  #isClosed = false

  /** The Env may still be under construction, so it is only stored here. */
  constructor(env: Env, tls?: TlsCredentials) {
    this.#env = env
    this.#tls = tls
    this.#names = new NameResolver(env)
  }

  listen(address: string): Promise<Listener> {
    return Promise.reject(new Error(`cannot listen on ${address}: a client's network only dials`))
  }

  dial(address: string, handler: ConnectionHandler): Connection {
    const place = this.#isClosed ? undefined : parseAddress(address)
    const socket = new DialledSocket(this.#env, address, handler, () => {
      this.#sockets.delete(socket)
    })
    if (place === undefined) socket.refuse(this.#isClosed ? 'the network is closed' : `not an address: ${address}`)
    else {
      this.#sockets.add(socket)
      socket.dial(place, this.#names, this.#tls)
    }
    return socket
  }

  close(): void {
    this.#isClosed = true
    for (const socket of this.#sockets) socket.terminate()
  }
}
