/** Opens a tunnel through a SOCKS5 proxy. */
import type { Socket } from 'node:net'
import { unescape } from 'node:querystring'
import { SocksClient } from 'socks'
import type { Destination } from './proxies.js'

/** The proxy resolves the host's name, as it does for BR. @param socket  connected to the proxy */
export async function connectBySocks(
  socket: Socket,
  proxy: URL,
  { host, port }: Destination,
  { silenceMs, closed }: { readonly silenceMs: number; readonly closed: AbortSignal },
): Promise<void> {
  const cancel = (): void => {
    socket.destroy()
  }
  closed.throwIfAborted()
  closed.addEventListener('abort', cancel)
  const login = proxy.username !== '' && { userId: unescape(proxy.username), password: unescape(proxy.password) }
  const failure = await SocksClient.createConnection({
    command: 'connect',
    proxy: { type: 5, host: proxy.hostname, port: socket.remotePort ?? 0, ...login },
    destination: { host, port },
    existing_socket: socket,
    timeout: silenceMs,
  }).then(
    () => undefined,
    // Keep only the message, because the library's error holds the password.
    ({ message }: Error) => message,
  )
  closed.removeEventListener('abort', cancel)
  if (failure === undefined) return
  // The SDK retries an error with this code.
  const temporary = !/authentication|handshake|NotAllowed/i.test(failure) && { code: 'ECONNREFUSED' }
  throw Object.assign(new Error(`the proxy ${proxy.host} cannot connect: ${failure}`), temporary)
}
