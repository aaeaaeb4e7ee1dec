import {
  connect,
  constants,
  type ClientHttp2Session,
  type ClientHttp2Stream,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
} from 'node:http2'
import { connect as connectTcp, isIP } from 'node:net'
import { PassThrough } from 'node:stream'
import { connect as connectTls, type ConnectionOptions, type TLSSocket } from 'node:tls'
import type { Env, Timer } from '../../common/env.js'
import { overQuota, Quota, type Client } from '../../common/flow/quota.js'
import type { Identity } from '../../common/roles.js'
import { NameResolver } from '../../transport/sockets/name-resolver.js'
import { NamedDial, dialErrorText } from '../../transport/sockets/named-dial.js'
import { CallError, Status } from './call.js'
import { endStream } from './http2-call.js'
import { packFields, type Fields, type Http2Stream, type StreamListener } from './http2-stream.js'
import { keepAlive } from './keep-alive.js'

/** A client that cannot reach a store sends the call to another one, with the first one's address in this header. */
export const forwardedHostHeader = 'tikv-forwarded-host'

/**
 * The role and the base64 name of the client whose call is forwarded. The target sees the forwarding store's certificate,
 * and must still check each command of a batch against the client's role.
 */
const callerHeader = 'karst-forwarded-caller'

/** The header can only lower a role. */
export function callerOf(sender: Identity, headers: Fields): Identity {
  const caller = headers.get(callerHeader)
  if (caller === undefined) return sender
  const [role = '', name = ''] = caller.split(' ')
  return sender.actingFor(Buffer.from(name, 'base64').toString(), role)
}

export interface ForwarderTls {
  dialOptions(host: string): ConnectionOptions
  /** Lets the node close the connection when the server's certificate is withdrawn. */
  follow?(socket: TLSSocket): void
  /** Describes a connection failure. */
  problemOf(error: Error): string
}

interface Target {
  readonly session: ClientHttp2Session
  request(headers: OutgoingHttpHeaders): ClientHttp2Stream
}

/** A forwarded call holds no more memory than its two flow-control windows. */
const callsMax = 512
/** The windows for responses. HTTP/2's default of 64 KiB would cost a round trip for each 64 KiB. Only a stream's window holds memory. */
const windowBytes = { stream: 1 << 20, connection: 16 << 20 } as const
/** The stores are looked up at most this often. */
const lookUpMs = 1_000
/** A known address is used at once, and checked again in the background after this long. */
const knownMs = 10_000

/** How often the name of a session's target is resolved again. */
const nameCheckMs = 5_000

/** TiKV's connect timeout. A client may forward through a store that is also cut off from the target, and then tries the next. */
const connectMsMax = 3_000
/** client-go reopens a failed stream at once, for as long as it runs, so a call to a target that is down must not fail faster. */
const failMsMin = 250

/** Relays calls to other stores, byte for byte. It connects only to addresses that stores have registered with PD. */
export class Forwarder {
  readonly #env: Env
  readonly #lookUp: () => Promise<readonly string[]>
  readonly #keepAliveMs: number
  readonly #tls: ForwarderTls | undefined
  readonly #names: NameResolver
  readonly #sessions = new Map<string, Target>()
  /** Also holds the sessions that are finishing their calls. */
  readonly #open = new Set<ClientHttp2Session>()
  #addresses: ReadonlySet<string> = new Set()
  #latest = { atMs: -Infinity, done: Promise.resolve() }
  readonly #calls = new Quota(callsMax)

  constructor(env: Env, lookUp: () => Promise<readonly string[]>, keepAliveMs: number, tls?: ForwarderTls) {
    this.#tls = tls
    this.#env = env
    this.#names = new NameResolver(env, { forgetsUnknownNames: true })
    this.#lookUp = lookUp
    this.#keepAliveMs = keepAliveMs
  }

  /** Forwards a call to another store. Never rejects. */
  async forward(stream: Http2Stream, received: Fields, client: Client): Promise<void> {
    const caller = client.identity
    const { [forwardedHostHeader]: host, ...headers } = Object.fromEntries(received)
    headers[':scheme'] = this.#tls === undefined ? 'http' : 'https'
    // Mark the call as proxied. Without TLS, the target would otherwise give the client the trust that it has in this store's address.
    headers['via'] = '2 karst'
    if (caller !== undefined)
      headers[callerHeader] = `${caller.standing} ${Buffer.from(caller.commonName).toString('base64')}`
    const share = this.#calls.take(client)
    const relay = new Relay(this.#env, stream, () => {
      share?.change(-1)
    })
    const address = String(host)
    try {
      if (share === undefined)
        throw new CallError(Status.RESOURCE_EXHAUSTED, overQuota(client, 'forwarded calls', callsMax))
      // Never forward diagnostics. Without TLS they trust the caller's address, which would be this store's.
      if (headers[':path']?.startsWith('/diagnosticspb.') === true) {
        throw new CallError(Status.PERMISSION_DENIED, `diagnostics are not forwarded: call ${address} directly`)
      }
      if (!(await this.#isStore(address))) {
        throw new CallError(
          Status.PERMISSION_DENIED,
          `${forwardedHostHeader} "${address}" is not a store of this cluster: use an address that PD returns`,
        )
      }
      if (!stream.isEnded) relay.start(this.#sessionTo(address).request({ ...headers, ':authority': address }), address)
    } catch (error) {
      endStream(stream, error instanceof CallError ? error : unavailable(address, error))
    }
  }

  async #isStore(address: string): Promise<boolean> {
    const isKnown = this.#addresses.has(address)
    const nowMs = this.#env.clock.monotonicMs()
    if (nowMs - this.#latest.atMs >= (isKnown ? knownMs : lookUpMs)) {
      this.#latest = {
        atMs: nowMs,
        done: this.#lookUp().then(addresses => {
          this.#addresses = new Set(addresses)
        }),
      }
      // While PD is unavailable, the known stores stay valid.
      this.#latest.done.catch(() => {})
    }
    if (!isKnown) await this.#latest.done
    return this.#addresses.has(address)
  }

  #sessionTo(address: string): Target {
    const known = this.#sessions.get(address)
    if (known !== undefined && !known.session.closed && !known.session.destroyed) return known
    const colon = address.lastIndexOf(':')
    const host = address.slice(0, colon).replace(/^\[|\]$/g, '')
    const port = Number(address.slice(colon + 1))
    const tls = this.#tls
    let timer: Timer | undefined
    const awaitSettings = (): void => {
      timer = this.#env.setTimer(connectMsMax, () => {
        named?.avoid()
        session.destroy(new Error(`no response within ${connectMsMax} ms`))
        socket.destroy()
      })
    }
    const named = isIP(host) === 0 ? new NamedDial(this.#names, this.#env.clock, address, awaitSettings) : undefined
    const socket =
      tls === undefined
        ? connectTcp({ host, port, ...named?.options })
        : connectTls({ ...tls.dialOptions(host), port, ...named?.options, ALPNProtocols: ['h2'] })
    if (named === undefined) awaitSettings()
    else named.watch(socket)
    if (tls !== undefined) {
      tls.follow?.(socket as TLSSocket)
      socket.once('error', error => {
        this.#env.log('warn', 'gateway.forward-failed', { remote: address, reason: tls.problemOf(error) })
      })
    }
    const session: ClientHttp2Session = connect(`http://${address}`, {
      createConnection: () => socket,
      maxSessionMemory: Number.MAX_SAFE_INTEGER,
      settings: { initialWindowSize: windowBytes.stream },
    }).once('connect', () => {
      if (!session.destroyed) session.setLocalWindowSize(windowBytes.connection)
    })
    const ping = (): void => {
      if (!session.destroyed) session.ping(() => {})
    }
    const stopPinging = keepAlive(
      {
        get bytesRead() {
          return socket.bytesRead
        },
        ping,
      },
      this.#keepAliveMs,
      () => {
        this.#env.log('info', 'gateway.ping-timeout', { remote: address })
        // Destroy the socket as well, because the session alone would wait for it to drain.
        session.destroy()
        socket.destroy()
      },
    )
    // gRPC has no Hello that names the store, so the session follows the name. A wrong store refuses requests by their store id.
    let calls = 0
    let mayCheck = false
    const followName = (): void => {
      if (!mayCheck) return
      mayCheck = false
      timer = this.#env.setTimer(nameCheckMs, () => {
        const cancel = this.#names.resolve(host, found => {
          // Let the calls finish, because a name may return only some of its addresses each time.
          if (found.ok && !found.value.some(one => one.address === named?.ip)) return session.close()
          mayCheck = true
          if (calls > 0) followName()
        })
        timer = { cancel }
      })
    }
    session.once('remoteSettings', () => {
      timer?.cancel()
      mayCheck = named !== undefined
      followName()
    })
    // Ignore the session's error, because its streams report it.
    session
      .on('error', () => {})
      .once('close', () => {
        timer?.cancel()
        stopPinging()
        this.#open.delete(session)
        if (this.#sessions.get(address)?.session === session) this.#sessions.delete(address)
      })
    const request: Target['request'] = headers => {
      const stream = session.request(headers).once('close', () => {
        calls--
      })
      calls++
      followName()
      return stream
    }
    const target = { session, request }
    this.#open.add(session)
    this.#sessions.set(address, target)
    return target
  }

  close(): void {
    for (const session of this.#open) session.destroy()
  }
}

const unavailable = (address: string, cause: unknown): CallError =>
  new CallError(
    Status.UNAVAILABLE,
    `cannot forward to ${address}: ${cause instanceof Error ? dialErrorText(cause) : 'the connection was closed'}`,
  )

/** Joins a client's stream to one that leads to the target store, with backpressure in both directions. */
class Relay implements StreamListener {
  readonly #env: Env
  readonly #client: Http2Stream
  readonly #onClosed: () => void
  /** Holds the start of the request until the target is known. */
  readonly #request = new PassThrough()
  #store: ClientHttp2Stream | undefined

  constructor(env: Env, client: Http2Stream, onClosed: () => void) {
    this.#env = env
    this.#client = client
    this.#onClosed = onClosed
    this.#request.on('drain', () => {
      client.setPaused(false)
    })
    client.listener = this
  }

  start(store: ClientHttp2Stream, address: string): void {
    const client = this.#client
    let trailers: string | undefined
    let failure: unknown
    const failAtMs = this.#env.clock.monotonicMs() + failMsMin
    const end = (): void => {
      if (trailers !== undefined || client.isEnded) return endStream(client, trailers ?? unavailable(address, failure))
      this.#env.setTimer(Math.max(0, failAtMs - this.#env.clock.monotonicMs()), () => {
        endStream(client, unavailable(address, failure))
      })
    }
    store.on('response', (response, flags) => {
      client.respond(packFields(response), (flags & constants.NGHTTP2_FLAG_END_STREAM) !== 0)
    })
    store
      .on('trailers', (received: IncomingHttpHeaders) => {
        trailers = packFields(received)
      })
      .on('error', error => {
        failure = error
      })
    store
      .on('data', (chunk: Buffer) => {
        if (client.write(chunk, 0)) store.pause()
      })
      .once('end', end)
      .once('close', end)
    this.#store = this.#request.pipe(store)
  }

  // The copy keeps a small chunk from holding the whole event buffer.
  onData(chunk: Buffer): void {
    if (!this.#request.write(Buffer.from(chunk))) this.#client.setPaused(true)
  }
  onEnd(): void {
    this.#request.end()
  }
  onWritten(): void {
    this.#store?.resume()
  }
  isStalledSince(): boolean {
    return this.#store?.isPaused() === true
  }

  finish(error: unknown): void {
    endStream(this.#client, error as CallError)
    this.#store?.destroy()
  }

  onClose(): void {
    this.#store?.destroy()
    this.#onClosed()
  }
}
