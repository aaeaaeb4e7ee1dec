import type { Env } from '../../common/env.js'
import { attemptOf, expecting, type CallOptions, type CallResult, type RpcChannel } from '../../transport/api.js'
import type { Requests, RpcName } from '../../wire/messages.js'
import { rowOf } from '../../wire/requests.js'

/** Opens a channel to the node at `target`, through the node at `via` (transport/incoming/tunnel.ts). */
export type OpenTunnel = (via: string, target: string) => RpcChannel

export interface DetourParts {
  readonly env: Env
  readonly direct: RpcChannel
  readonly openTunnel: OpenTunnel
  /** The channels prove the cluster secret, so they keep their rights through a tunnel. */
  readonly isNode?: boolean | undefined
  /** The addresses of the nodes to try. */
  readonly vias: () => readonly string[]
  /** Called when a tunnel has been found. */
  readonly onFound: () => void
  readonly onRequest: () => void
}

/** The timeout of a ping that probes a route. It allows for the two handshakes of a tunnel. */
const searchMsMax = 4_000
/** The pause between searches, and between checks of the direct path while a tunnel is in use. */
const againMs = 1_000

/** A route to one node through another, used while the node does not respond directly. It sets no timer: requests drive it. */
export class Detour {
  readonly #parts: DetourParts
  /** Tunnels that are being tried, in use, or finishing their calls. */
  readonly #open = new Set<RpcChannel>()
  #tunnel: TunnelChannel | undefined
  #searchAtMs = -Infinity
  #checkAtMs = -Infinity
  /** Incremented when a search has its result, so that later responses to it are ignored. */
  #round = 0

  constructor(parts: DetourParts) {
    this.#parts = parts
  }

  get #nowMs(): number {
    return this.#parts.env.clock.monotonicMs()
  }

  /** The channel to use instead of the direct one, if any. */
  get channel(): RpcChannel | undefined {
    if (this.#tunnel?.isConnected === false) this.#retire()
    if (this.#tunnel !== undefined && this.#nowMs >= this.#checkAtMs) this.#checkDirect()
    return this.#tunnel
  }

  /** Pings the node directly and through other nodes. The first response decides. */
  search(): void {
    if (this.channel !== undefined || this.#nowMs < this.#searchAtMs) return
    const { direct, openTunnel, vias } = this.#parts
    const tunnels = vias().map(via => expecting(direct.expects, openTunnel(via, direct.address)))
    if (tunnels.length === 0) return
    const round = this.#round
    const decide = (winner: RpcChannel | undefined): void => {
      if (round !== this.#round) return
      this.#round++
      this.#searchAtMs = this.#nowMs + againMs
      for (const tunnel of tunnels) if (tunnel !== winner) this.#drop(tunnel)
      if (winner === undefined) return
      this.#tunnel = new TunnelChannel(this.#parts, winner, () => {
        this.#drop(winner)
      })
      this.#parts.onFound()
    }
    this.#searchAtMs = Infinity
    let left = tunnels.length
    this.#ping(direct, isUp => {
      if (isUp) decide(undefined)
    })
    for (const tunnel of tunnels) {
      this.#open.add(tunnel)
      this.#ping(tunnel, isUp => {
        if (isUp || --left === 0) decide(isUp ? tunnel : undefined)
      })
    }
  }

  close(): void {
    this.#round++
    this.#searchAtMs = Infinity
    this.#tunnel = undefined
    for (const tunnel of [...this.#open]) this.#drop(tunnel)
  }

  #checkDirect(): void {
    this.#checkAtMs = Infinity
    this.#ping(this.#parts.direct, isUp => {
      this.#checkAtMs = this.#nowMs + againMs
      if (isUp) this.#retire()
    })
  }

  #ping(channel: RpcChannel, done: (isUp: boolean) => void): void {
    channel.send('Ping', { sentAtMs: this.#nowMs }, attemptOf(searchMsMax), result => {
      done(result.answered)
    })
  }

  #retire(): void {
    this.#tunnel?.close()
    this.#tunnel = undefined
  }

  #drop(tunnel: RpcChannel): void {
    if (this.#open.delete(tunnel)) tunnel.close()
  }
}

/** A tunnel in use. It closes only after its last response, because closing would leave the outcome of writes unknown. */
class TunnelChannel implements RpcChannel {
  readonly #parts: DetourParts
  readonly #tunnel: RpcChannel
  readonly #onIdle: () => void
  #calls = 0
  #isClosing = false

  constructor(parts: DetourParts, tunnel: RpcChannel, onIdle: () => void) {
    this.#parts = parts
    this.#tunnel = tunnel
    this.#onIdle = onIdle
  }

  get address(): string {
    return this.#parts.direct.address
  }
  get isConnected(): boolean {
    return this.#tunnel.isConnected
  }
  get isUnproven(): boolean {
    return this.#tunnel.isUnproven === true
  }
  get rttMs(): number {
    return this.#tunnel.rttMs ?? 0
  }
  get remoteId(): number | undefined {
    return this.#tunnel.remoteId
  }
  redial(reason: string): void {
    this.#tunnel.redial?.(reason)
  }
  breakOff(reason: string): void {
    this.#tunnel.breakOff?.(reason)
  }

  call<N extends RpcName>(name: N, request: Requests[N], options: CallOptions): Promise<CallResult<N>> {
    return new Promise(resolve => {
      this.send(name, request, options, resolve)
    })
  }

  send<N extends RpcName>(
    name: N,
    request: Requests[N],
    options: CallOptions,
    done: (result: CallResult<N>) => void,
  ): void {
    // Send admin requests directly. Without TLS they are allowed only over the client's own loopback connection.
    if (this.#parts.isNode !== true && rowOf(name).role === 'admin')
      return this.#parts.direct.send(name, request, options, done)
    this.#calls++
    this.#parts.onRequest()
    this.#tunnel.send(name, request, options, result => {
      if (--this.#calls === 0 && this.#isClosing) this.#onIdle()
      done(result)
    })
  }

  close(): void {
    this.#isClosing = true
    if (this.#calls === 0) this.#onIdle()
  }
}
