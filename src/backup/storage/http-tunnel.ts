/** Opens a tunnel through an HTTP or HTTPS proxy. */
import { EventEmitter } from 'node:events'
import type { ClientRequest } from 'node:http'
import type { Socket, TcpNetConnectOpts } from 'node:net'
import { unescape } from 'node:querystring'
import { HttpsProxyAgent } from 'https-proxy-agent'
import type { Destination } from './proxies.js'
import { expireRoots, trustedRoots } from './trusted-roots.js'

/** The library's own decoding throws on a password with a bare `%`. */
export function authorizationOf({ username, password }: URL): Record<string, string> {
  if (username + password === '') return {}
  return { 'proxy-authorization': `Basic ${Buffer.from(unescape(`${username}:${password}`)).toString('base64')}` }
}

/** The SDK retries an error with one of these codes. */
const temporary = (message: string, code: 'ETIMEDOUT' | 'ECONNRESET' | 'ECONNREFUSED'): Error =>
  Object.assign(new Error(message), { code })

/** @returns a connection to the destination, on which the caller starts TLS */
export async function connectByHttp(
  proxy: URL,
  { host, port }: Destination,
  dialing: Partial<TcpNetConnectOpts>,
  { silenceMs, closed }: { readonly silenceMs: number; readonly closed: AbortSignal },
): Promise<Socket> {
  const secureContext = proxy.protocol === 'https:' ? await trustedRoots(process.env) : undefined
  closed.throwIfAborted()
  const attempt = new AbortController()
  const cancel = (): void => attempt.abort(closed.reason)
  const timer = setTimeout(() => attempt.abort(temporary('connecting has timed out', 'ETIMEDOUT')), silenceMs)
  closed.addEventListener('abort', cancel)
  // The library gets the URL without the credentials, because it logs it under DEBUG.
  const options = {
    ...dialing,
    secureContext,
    signal: attempt.signal,
    keepAlive: true,
    headers: authorizationOf(proxy),
  }
  const agent = new HttpsProxyAgent<'https:'>(new URL(proxy.origin), options as object)
  // The library reports the proxy's response to the request for which it connects. Here the pool has not chosen that request yet.
  let status = 0
  const request = new EventEmitter().on('proxyConnect', ({ statusCode }: { readonly statusCode: number }) => {
    status = statusCode
  })
  let socket: Socket
  try {
    socket = await agent.connect(request as ClientRequest, { host, port, secureEndpoint: false })
  } catch (error) {
    attempt.signal.throwIfAborted()
    if (secureContext !== undefined) expireRoots()
    const { code, message } = error as NodeJS.ErrnoException
    throw code === undefined ? temporary(`the proxy ${proxy.host} cannot connect: ${message}`, 'ECONNRESET') : error
  } finally {
    clearTimeout(timer)
    closed.removeEventListener('abort', cancel)
  }
  // An error before the next step must not be uncaught. That step finds the socket closed.
  if (status === 200) return socket.on('error', () => {})
  const refusal = `the proxy ${proxy.host} ${status > 0 ? `responds with HTTP ${status}` : 'does not respond in HTTP'}`
  throw status >= 500 ? temporary(refusal, 'ECONNREFUSED') : new Error(refusal)
}
