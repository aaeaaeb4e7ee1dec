import type { LookupFunction, Socket } from 'node:net'
import type { Clock } from '../../common/env.js'
import type { NameResolver } from './name-resolver.js'

/** The look-up of one socket that dials a host name. Pass `options` to `connect`, and then the socket to `watch`. */
export class NamedDial {
  /** When the name was resolved; Infinity until then. */
  resolvedAtMs = Infinity
  /** The IP address that the socket has reached, or else the first that it tries. */
  ip: string | undefined
  /** With `autoSelectFamily`, Node.js tries each of the addresses in turn. */
  readonly options: { readonly autoSelectFamily: true; readonly lookup: LookupFunction }
  readonly #names: NameResolver
  readonly #address: string
  #ips: readonly string[] = []
  #cancel: (() => void) | undefined

  /** @param address  `host:port` */
  constructor(names: NameResolver, clock: Clock, address: string, onResolved: () => void) {
    this.#names = names
    this.#address = address
    const lookup: LookupFunction = (host, _options, done) => {
      this.#cancel = names.resolve(host, found => {
        if (!found.ok) return done(new Error(found.error), [])
        const ordered = names.inOrder(address, found.value)
        this.#ips = ordered.map(one => one.address)
        this.ip = this.#ips[0]
        this.resolvedAtMs = clock.monotonicMs()
        onResolved()
        done(null, ordered)
      })
    }
    this.options = { autoSelectFamily: true, lookup }
  }

  watch(socket: Socket): void {
    socket.once('connect', () => {
      this.ip = this.#ips.find(ip => ip === socket.remoteAddress) ?? this.ip
    })
    socket.once('close', () => this.#cancel?.())
  }

  /** Makes the next dials try the name's other addresses first. */
  avoid(): void {
    if (this.ip !== undefined) this.#names.avoid(this.#address, this.ip)
  }
}

/** The text of a socket's error. If all addresses of a name have failed, Node.js reports an error without a message of its own. */
export const dialErrorText = (error: Error): string =>
  error instanceof AggregateError ? (error.errors as Error[]).map(one => one.message).join('; ') : error.message
