/** Turns a connection to a proxy into one to the destination. No error has the proxy's password. */
import { addAbortListener, once } from 'node:events'
import { maxHeaderSize, request, type IncomingMessage } from 'node:http'
import { isIPv6, type Socket } from 'node:net'
import { unescape } from 'node:querystring'
import { SocksClient } from 'socks'
import type { Destination } from './proxies.js'

/** `unescape` accepts a password with a bare `%`, on which `decodeURIComponent` throws. */
export function authorizationOf({ username, password }: URL): Record<string, string> {
  if (username + password === '') return {}
  return { 'proxy-authorization': `Basic ${Buffer.from(unescape(`${username}:${password}`)).toString('base64')}` }
}

/** @param code  the SDK retries an error with a code such as ECONNREFUSED */
const failure = (proxy: URL, problem: string, code?: string): Error =>
  Object.assign(new Error(`the proxy ${proxy.host} ${problem}`), { code })

export async function tunnelByHttp(
  socket: Socket,
  proxy: URL,
  { host, port }: Destination,
  signal: AbortSignal,
): Promise<void> {
  const path = `${isIPv6(host) ? `[${host}]` : host}:${port}`
  const headers = { host: path, connection: 'keep-alive', ...authorizationOf(proxy) }
  const sent = request({ method: 'CONNECT', path, headers, signal, createConnection: () => socket }).end()
  const [{ statusCode = 0 }] = (await once(sent, 'connect').catch(({ code, message }: NodeJS.ErrnoException) => {
    if (code === 'HPE_HEADER_OVERFLOW')
      throw failure(proxy, `sends a response head of more than ${maxHeaderSize} bytes`)
    if (code?.startsWith('HPE_')) throw failure(proxy, 'does not respond in HTTP')
    throw failure(proxy, `cannot connect: ${message}`, code)
  })) as [IncomingMessage]
  if (statusCode !== 200)
    throw failure(proxy, `responds with HTTP ${statusCode}`, statusCode >= 500 ? 'ECONNREFUSED' : undefined)
}

/** The proxy resolves the host's name, as it does for BR. */
export async function tunnelBySocks(
  socket: Socket,
  proxy: URL,
  { host, port }: Destination,
  signal: AbortSignal,
  silenceMs: number,
): Promise<void> {
  using _cancel = addAbortListener(signal, () => socket.destroy())
  const login = proxy.username !== '' && { userId: unescape(proxy.username), password: unescape(proxy.password) }
  await SocksClient.createConnection({
    command: 'connect',
    proxy: { type: 5, host: proxy.hostname, port: socket.remotePort ?? 0, ...login },
    destination: { host, port },
    existing_socket: socket,
    timeout: silenceMs,
  }).catch(({ message }: Error) => {
    // Keep only the message, because the library's error holds the password.
    const isFinal = /authentication|handshake|NotAllowed/i.test(message)
    throw failure(proxy, `cannot connect: ${message}`, isFinal ? undefined : 'ECONNREFUSED')
  })
}
