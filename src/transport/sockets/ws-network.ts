import type { Connection, ConnectionHandler, Env, Listener, Network } from '../../common/env.js'
import { formatAddress, parseAddress, type HostAndPort } from '../address.js'
import { defaultListenerLimits, type ListenerLimits } from '../incoming/admission.js'
import type { TlsAcceptor } from '../tls/acceptor.js'
import type { TlsCredentials } from '../tls/credentials.js'
import { UwsListener } from './uws-listener.js'
import { WsListener } from './ws-listener.js'
import { DialNetwork } from './dial.js'
import { fallbackAdvice } from './fallback-advice.js'
import { socketLibrary } from './server-library.js'
import { probe } from './port-probe.js'

const listenAttemptsMax = 5

export interface NetworkTls {
  readonly credentials: TlsCredentials
  readonly acceptor: TlsAcceptor
}

export interface WsNetworkHandle extends Network {
  metrics(): Record<string, number>
  close(): void
}

/**
 * The production network. uWebSockets.js or `ws` accepts connections, and plain sockets dial. Messages are binary and
 * uncompressed, and those to a server are split to the size that it accepts. Received bytes are borrowed: uWebSockets.js reuses
 * its buffer when the callback returns, so the RPC classes copy them once. After close(), nothing keeps the process alive.
 */
export function createWsNetwork(
  env: Env,
  limits: ListenerLimits = defaultListenerLimits,
  tls?: NetworkTls,
): WsNetworkHandle {
  return new WsNetwork(env, limits, tls)
}

class WsNetwork implements WsNetworkHandle {
  readonly #env: Env
  readonly #limits: ListenerLimits
  readonly #listeners = new Set<UwsListener | WsListener>()
  readonly #outgoing: DialNetwork
  readonly #acceptor: TlsAcceptor | undefined
  #isClosed = false

  /** The Env may still be under construction, so it is only stored here. */
  constructor(env: Env, limits: ListenerLimits, tls: NetworkTls | undefined) {
    this.#env = env
    this.#limits = limits
    this.#outgoing = new DialNetwork(env, tls?.credentials)
    this.#acceptor = tls?.acceptor
  }

  async listen(address: string, accept: (connection: Connection) => ConnectionHandler): Promise<Listener> {
    const place = parseAddress(address)
    if (place === undefined) throw new Error(`cannot listen on '${address}': an address is host:port, IPv6 in brackets`)
    for (let attempt = 1; ; attempt++) {
      const port = await probe(place, this.#env.random)
      if (this.#isClosed) throw new Error(`cannot listen on ${address}: the network is closed`)
      const listener = this.#listenerAt({ host: place.host, port }, accept)
      if (await listener.listen()) {
        this.#listeners.add(listener)
        return listener
      }
      // Another process took the port after the probe.
      if (attempt === listenAttemptsMax) throw new Error(`cannot listen on ${address}: the port is taken`)
    }
  }

  #listenerAt(place: HostAndPort, accept: (connection: Connection) => ConnectionHandler): UwsListener | WsListener {
    // uWebSockets.js cannot require client certificates.
    const sockets = this.#acceptor === undefined ? this.#limits.sockets : 'ws'
    const { library, reason, uws } = socketLibrary(sockets)
    if (uws === undefined && sockets === 'uwebsockets') {
      throw new Error(
        `cannot listen on ${formatAddress(place)}: ${reason}; set sockets = "ws" to run without uWebSockets.js`,
      )
    }
    const fields = { address: formatAddress(place), sockets: library, why: reason }
    if (uws === undefined && sockets === 'auto')
      this.#env.log('warn', 'transport.sockets', { ...fields, advice: fallbackAdvice() })
    else this.#env.log('info', 'transport.sockets', fields)
    const onGone = (): void => {
      this.#listeners.delete(listener)
    }
    const listener =
      uws === undefined
        ? new WsListener(this.#env, this.#limits, place, accept, onGone, this.#acceptor)
        : new UwsListener(this.#env, uws, this.#limits, place, accept, onGone)
    return listener
  }

  metrics(): Record<string, number> {
    const sum: Record<string, number> = {}
    for (const listener of this.#listeners) {
      for (const [name, value] of Object.entries(listener.metrics())) sum[name] = (sum[name] ?? 0) + value
    }
    return sum
  }

  dial(address: string, handler: ConnectionHandler): Connection {
    return this.#outgoing.dial(address, handler)
  }

  close(): void {
    this.#isClosed = true
    for (const listener of this.#listeners) listener.close()
    this.#acceptor?.close()
    this.#outgoing.close()
  }
}
