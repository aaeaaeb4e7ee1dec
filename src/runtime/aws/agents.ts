/** The connections of a client of S3 or KMS: through the host's proxy, with the host's CAs, and closed when they fall silent. */
import { once, setMaxListeners } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import { connect, isIP } from 'node:net'
import type { Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import type { ConnectionOptions, TLSSocket } from 'node:tls'
import { authorizationOf, connectByHttp } from './http-tunnel.js'
import { isSocks, proxyFor } from './proxies.js'
import type { Destination } from './proxies.js'
import { connectBySocks } from './socks.js'
import { drainMsOf } from './transfer-limit.js'
import { expireRoots, trustedRoots } from './trusted-roots.js'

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
  const [addRequest, destroy] = [agent.addRequest.bind(agent), agent.destroy.bind(agent)]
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
    dial(destinationOf(target), { silenceMs: limits.silenceMs, closed: closed.signal }).then(
      socket => done(null, socket),
      done,
    )
  }
  agent.destroy = () => {
    closed.abort()
    destroy()
  }
  return agent
}

interface Patience {
  readonly silenceMs: number
  /** Aborts when the client is closed. */
  readonly closed: AbortSignal
}

/** Waits for a step in setting up a connection, and destroys the connection if the step fails. */
async function step(subject: Socket, event: string, patience: Patience): Promise<void> {
  const timer = setTimeout(() => subject.destroy(timedOut('connecting has timed out')), patience.silenceMs)
  try {
    await once(subject, event, { signal: patience.closed })
  } catch (error) {
    subject.destroy()
    throw error
  } finally {
    clearTimeout(timer)
  }
}

async function open({ isTls, host, port }: Destination, more: ConnectionOptions, patience: Patience): Promise<Socket> {
  const options = { ...dialing, ...more, host, port }
  const socket = isTls
    ? connectTls({
        ...options,
        secureContext: await trustedRoots(process.env),
        ...(isIP(host) === 0 && { servername: host }),
      })
    : connect(options)
  // An error between two steps must not be uncaught. The next step finds the socket closed.
  socket.on('error', () => {})
  await step(socket, isTls ? 'secureConnect' : 'connect', patience).catch((error: unknown) => {
    if ((socket as Partial<TLSSocket>).authorizationError) expireRoots()
    throw error
  })
  return socket
}

/**
 * Connects to the destination. For plain HTTP through an HTTP proxy it connects to the proxy, which takes requests with
 * absolute URLs.
 */
async function dial(destination: Destination, patience: Patience): Promise<Socket> {
  const proxy = proxyFor(destination, process.env)
  if (proxy === undefined) return await open(destination, {}, patience)
  const socket =
    destination.isTls && !isSocks(proxy)
      ? await connectByHttp(proxy, destination, dialing, patience)
      : await open(addressOf(proxy), {}, patience)
  try {
    if (isSocks(proxy)) await connectBySocks(socket, proxy, destination, patience)
  } catch (error) {
    socket.destroy()
    throw error
  }
  return destination.isTls ? await open(destination, { socket }, patience) : socket
}

function addressOf(proxy: URL): Destination {
  const isTls = proxy.protocol === 'https:'
  const port = Number(proxy.port || (isSocks(proxy) ? 1080 : isTls ? 443 : 80))
  return { isTls, host: proxy.hostname.replace(/^\[|\]$/g, ''), port }
}
