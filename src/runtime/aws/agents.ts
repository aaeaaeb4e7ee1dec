/** The connections of a client of S3 or KMS: through the host's proxy, with the host's CAs, and closed when they fall silent. */
import { once, setMaxListeners } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import { connect, isIP, type Socket } from 'node:net'
import { connect as connectTls, type TLSSocket } from 'node:tls'
import { isSocks, proxyFor, type Destination } from './proxies.js'
import { drainMsOf } from './transfer-limit.js'
import { expireRoots, trustedRoots } from './trusted-roots.js'
import { authorizationOf, tunnelByHttp, tunnelBySocks } from './tunnels.js'

export interface AgentLimits {
  /** A connection that is silent for this long is closed, and its request is sent again. */
  readonly silenceMs: number
  readonly retryMs: number
}

interface Target {
  readonly host: string
  readonly port: number | string
}

/** The methods of an agent that Node calls, and that its type declarations leave out or get wrong. */
interface AgentHooks {
  addRequest(request: http.ClientRequest, target: Target): void
  createConnection(target: Target, done: (error: unknown, socket?: Socket) => void): void
  destroy(): void
}

/** Node's default gives each address of a host 250 ms, which is too short for a distant server. */
const dialing = { autoSelectFamilyAttemptTimeout: 2_500, noDelay: true }
/** Allows as many sockets as `--concurrency` can use. */
const pooling = { keepAlive: true, maxSockets: 64 }

const timedOut = (what: string): Error => Object.assign(new Error(what), { code: 'ETIMEDOUT' })

export function awsAgent(isTls: boolean, limits: AgentLimits): object {
  const agent = new (isTls ? https : http).Agent(pooling) as unknown as AgentHooks
  const addRequest = agent.addRequest.bind(agent)
  const destroy = agent.destroy.bind(agent)
  const destinationOf = ({ host, port }: Target): Destination => ({ isTls, host, port: Number(port) })
  const closed = new AbortController()
  setMaxListeners(0, closed.signal)

  agent.addRequest = (request, target) => {
    const proxy = proxyFor(destinationOf(target), process.env)
    if (proxy !== undefined && !isSocks(proxy) && !isTls) {
      request.path = `http://${String(request.getHeader('host'))}${request.path}`
      for (const [name, value] of Object.entries(authorizationOf(proxy))) request.setHeader(name, value)
    }
    const silenceMs = limits.silenceMs + drainMsOf(Number(request.getHeader('content-length') ?? 0), limits.retryMs)
    // Destroy the socket, because destroying the request would discard a complete response that is still being read.
    request.setTimeout(Math.ceil(silenceMs), () => request.socket?.destroy(timedOut('the connection is silent')))
    addRequest(request, target)
  }
  agent.createConnection = (target, done) => {
    dial(destinationOf(target), limits.silenceMs, closed.signal).then(socket => done(null, socket), done)
  }
  agent.destroy = () => {
    closed.abort()
    destroy()
  }
  return agent
}

/** @param tunnel  the connection on which TLS starts. Default: a new one */
async function open({ isTls, host, port }: Destination, signal: AbortSignal, tunnel?: Socket): Promise<Socket> {
  const options = { ...dialing, host, port }
  const socket = isTls
    ? connectTls({
        ...options,
        socket: tunnel,
        secureContext: await trustedRoots(process.env),
        ...(isIP(host) === 0 && { servername: host }),
      })
    : connect(options)
  // An error between two steps must not be uncaught. The next step finds the socket closed.
  socket.on('error', () => {})
  await once(socket, isTls ? 'secureConnect' : 'connect', { signal }).catch((error: unknown) => {
    if ((socket as Partial<TLSSocket>).authorizationError) expireRoots()
    socket.destroy()
    throw error
  })
  return socket
}

/**
 * Connects to the destination. For plain HTTP through an HTTP proxy it connects to the proxy, which takes requests with
 * absolute URLs.
 * @param silenceMs  the limit of each step @param closed  aborts when the client is closed
 */
async function dial(destination: Destination, silenceMs: number, closed: AbortSignal): Promise<Socket> {
  const proxy = proxyFor(destination, process.env)
  const silence = new AbortController()
  const signal = AbortSignal.any([closed, silence.signal])
  using timer = setTimeout(() => silence.abort(timedOut('connecting has timed out')), silenceMs)
  let socket: Socket | undefined
  try {
    if (proxy === undefined) return await open(destination, signal)
    socket = await open(addressOf(proxy), signal)
    timer.refresh()
    if (isSocks(proxy)) await tunnelBySocks(socket, proxy, destination, signal, silenceMs)
    else if (destination.isTls) await tunnelByHttp(socket, proxy, destination, signal)
    timer.refresh()
    return destination.isTls ? await open(destination, signal, socket) : socket
  } catch (error) {
    socket?.destroy()
    signal.throwIfAborted()
    throw error
  }
}

function addressOf(proxy: URL): Destination {
  const isTls = proxy.protocol === 'https:'
  const port = Number(proxy.port || (isSocks(proxy) ? 1080 : isTls ? 443 : 80))
  return { isTls, host: proxy.hostname.replace(/^\[|\]$/g, ''), port }
}
