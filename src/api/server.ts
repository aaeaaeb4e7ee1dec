/** The listener: TLS, the limits on connections, and a graceful stop. */
import { once } from 'node:events'
import { createServer, maxHeaderSize, STATUS_CODES, type Server, type ServerResponse } from 'node:http'
import { createServer as createTlsServer, Server as TlsServer } from 'node:https'
import type { AddressInfo, Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { getRequestListener } from '@hono/node-server'
import type { KarstClient } from '../client/client.js'
import { hostOf, isLoopback, portOf } from '../runtime/network/advertise.js'
import type { LogSink } from '../runtime/process/logging.js'
import { StartupError } from '../runtime/process/startup-error.js'
import type { Access } from './access.js'
import { App, errorResponse } from './app.js'
import { ApiError, failureOf, invalid, statuses } from './errors.js'
import { apiLimits, capacities, type Capacities } from './limits.js'

/** PEM text. With `ca`, clients may present a certificate that it has signed. */
export interface HttpsKeys {
  readonly cert: string
  readonly key: string
  readonly ca?: string | undefined
}

export interface ApiSettings {
  readonly access: Access
  readonly https?: HttpsKeys | undefined
}

export interface ApiOptions extends ApiSettings {
  /** The server uses the keyspaces that this client's certificate may use. It does not close the client. */
  readonly client: KarstClient
  /** `host:port`. */
  readonly address: string
  readonly log: LogSink
  readonly capacities?: Capacities
}

export interface ApiServer {
  readonly url: string
  /** Applies to the next request or event, and `https` to the next connection. */
  reload(settings: ApiSettings): void
  /** Ends the watches, lets running requests finish, and closes all connections. */
  close(): Promise<void>
}

/** A write that fails a check may run two transactions. */
const stopMsMax = 2 * apiLimits.requestMs + 1_000
const stopPollMs = 20
/** How often Node looks for requests that arrive too slowly. */
const checkMs = 1_000

/** @throws StartupError */
export function checkListener(address: string, hasTls: boolean): void {
  if (hasTls || isLoopback(address)) return
  throw new StartupError(
    'config',
    `${address} is not a loopback address, so tokens would cross the network in plaintext: pass --https-cert and --https-key`,
  )
}

function malformed({ code, message }: NodeJS.ErrnoException): ApiError {
  const { headersMs, stallMs } = apiLimits
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT')
    return new ApiError(
      'RequestTimeout',
      `a request has ${headersMs} ms for its headers, and ${stallMs} ms in all: retry`,
    )
  if (code === 'HPE_HEADER_OVERFLOW')
    return new ApiError('LimitExceeded', `the URL and the headers have more than ${maxHeaderSize} bytes`)
  return invalid(`this is not an HTTP/1.1 request: ${message}`)
}

/**
 * Responds to a request that Node's parser has refused. If an earlier request of the connection is still running, this only closes it:
 * the client would take the error for the outcome of that request, which may be a write. Node has no public name for `_httpMessage`.
 */
function refuseMalformed(cause: Error, socket: Duplex & { readonly _httpMessage?: ServerResponse | null }): void {
  const unfinished = socket._httpMessage
  if (socket.writable && !unfinished?.headersSent && !unfinished?.req.complete) {
    const error = failureOf(malformed(cause))
    const status = statuses[error.code]
    const body = `${JSON.stringify({ error })}\n`
    const headers = `Content-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\nConnection: close`
    socket.write(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${headers}\r\n\r\n${body}`)
  }
  socket.destroy()
}

function createListener(app: App, https: HttpsKeys | undefined): Server {
  const { headersMs, stallMs, idleConnectionMs, connectionsMax } = apiLimits
  const listener = getRequestListener(app.hono.fetch, {
    errorHandler: () => errorResponse(failureOf(invalid('the URL or the Host header is not valid'))),
  })
  const options = {
    // Hono refuses a request without it, in the JSON form.
    requireHostHeader: false,
    headersTimeout: headersMs,
    requestTimeout: stallMs,
    keepAliveTimeout: idleConnectionMs,
    connectionsCheckingInterval: checkMs,
  }
  // A client with a token needs no certificate, so `Access` checks whether the handshake has verified one.
  const tls = https && {
    ...https,
    requestCert: https.ca !== undefined,
    rejectUnauthorized: false,
    handshakeTimeout: headersMs,
  }
  const server = tls === undefined ? createServer(options, listener) : createTlsServer({ ...options, ...tls }, listener)
  server.maxConnections = connectionsMax
  // A stalled request gets its 408 first.
  server.timeout = stallMs + 2 * checkMs
  return server.on('clientError', refuseMalformed)
}

/** @throws StartupError */
export async function startApi(options: ApiOptions): Promise<ApiServer> {
  const { client, access, address, https, log } = options
  checkListener(address, https !== undefined)
  const app = new App(client, access, log, options.capacities ?? capacities)
  const server = createListener(app, https)
  // Node's own list of connections lacks those that are still in their TLS handshake.
  const sockets = new Set<Socket>()
  server.on('connection', (socket: Socket) => {
    sockets.add(socket)
    socket.once('close', () => sockets.delete(socket))
  })
  const host = hostOf(address)
  await once(server.listen(portOf(address), host.replace(/^\[|\]$/g, '')), 'listening').catch((cause: Error) => {
    throw new StartupError('addressInUse', `cannot listen on ${address}: ${cause.message}`, { cause })
  })
  server.on('error', error => log('api', 'warn', 'api.accept-failed', { error: error.message }))
  return {
    url: `${https ? 'https' : 'http'}://${host}:${(server.address() as AddressInfo).port}`,
    reload: settings => {
      if (server instanceof TlsServer) server.setSecureContext(settings.https!)
      app.access = settings.access
    },
    close: async () => {
      const closed = new Promise(resolve => server.close(resolve))
      app.stop()
      const endMs = performance.now() + stopMsMax
      const timer = setInterval(() => {
        if (app.isIdle || performance.now() > endMs) for (const socket of sockets) socket.destroy()
      }, stopPollMs)
      await closed
      clearInterval(timer)
    },
  }
}
