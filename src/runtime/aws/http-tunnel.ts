/** Opens a tunnel through an HTTP or HTTPS proxy. */
import { EventEmitter } from 'node:events'
import type { ClientRequest } from 'node:http'
import type { OnReadOpts, Socket, TcpNetConnectOpts } from 'node:net'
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

/** The limit of Node's own HTTP parser. */
const headBytesMax = 16 * 1_024
const notHttp = 'does not respond in HTTP'

/**
 * Checks a proxy's response before the library reads it. The library would buffer anything until a blank line arrives, and does not
 * expose its socket before that. `onread` is the one option that sees the data of both a TCP and a TLS socket.
 */
class HeadCheck {
  isComplete = false
  #text = ''

  /** @param refuse  closes the connection */
  onread(refuse: (problem: string) => void): OnReadOpts {
    const problemAfter = (chunk: Buffer): string | undefined => (this.isComplete ? undefined : this.#add(chunk))
    return {
      buffer: Buffer.alloc(headBytesMax),
      // Node calls this on the socket, in place of its own `push`, and reuses the buffer.
      callback(this: Socket, bytes, buffer) {
        const chunk = Buffer.from(buffer.subarray(0, bytes))
        const problem = problemAfter(chunk)
        if (problem !== undefined) refuse(problem)
        return problem === undefined && this.push(chunk)
      },
    }
  }

  /** @returns what is wrong with the head so far */
  #add(chunk: Buffer): string | undefined {
    this.#text += chunk.toString('latin1')
    const blankLineAt = this.#text.indexOf('\r\n\r\n')
    this.isComplete = blankLineAt >= 0
    const head = this.isComplete ? this.#text.substring(0, blankLineAt + 4) : this.#text
    if (!'HTTP/'.startsWith(head.substring(0, 5)) || /[^\r]\n/.test(head)) return notHttp
    return head.length > headBytesMax ? `sends a response head of more than ${headBytesMax} bytes` : undefined
  }
}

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
  const head = new HeadCheck()
  const options = {
    ...dialing,
    secureContext,
    signal: attempt.signal,
    keepAlive: true,
    headers: authorizationOf(proxy),
    onread: head.onread(problem => attempt.abort(new Error(`the proxy ${proxy.host} ${problem}`))),
  }
  // The library gets the URL without the credentials, because it logs it under DEBUG.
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
    if (head.isComplete) throw new Error(`the proxy ${proxy.host} ${notHttp}`, { cause: error })
    if (secureContext !== undefined) expireRoots()
    const { code, message } = error as NodeJS.ErrnoException
    throw code === undefined ? temporary(`the proxy ${proxy.host} cannot connect: ${message}`, 'ECONNRESET') : error
  } finally {
    clearTimeout(timer)
    closed.removeEventListener('abort', cancel)
  }
  // An error before the next step must not be uncaught. That step finds the socket closed.
  if (status === 200) return socket.on('error', () => {})
  const refusal = `the proxy ${proxy.host} ${status > 0 ? `responds with HTTP ${status}` : notHttp}`
  throw status >= 500 ? temporary(refusal, 'ECONNREFUSED') : new Error(refusal)
}
