/** The listener: TLS, the limits on connections, and a graceful stop. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { Server } from 'node:http'
import { createServer as createTlsServer, Server as TlsServer } from 'node:https'
import type { AddressInfo, Socket } from 'node:net'
import { getRequestListener } from '@hono/node-server'
import type { KarstClient } from '../client/client.js'
import { hostOf, isLoopback, portOf } from '../runtime/network/advertise.js'
import type { LogSink } from '../runtime/process/logging.js'
import { StartupError } from '../runtime/process/startup-error.js'
import type { Access } from './access.js'
import { App, errorResponse } from './app.js'
import { failureOf, invalid } from './errors.js'
import { apiLimits, capacities } from './limits.js'
import type { Capacities } from './limits.js'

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

/** A write that fails a check runs two transactions. */
const stopMsMax = 2 * apiLimits.requestMs + 1_000
const stopPollMs = 20

/** @throws StartupError */
export function checkListener(address: string, hasTls: boolean): void {
  if (hasTls || isLoopback(address)) return
  throw new StartupError(
    'config',
    `${address} is not a loopback address, so tokens would cross the network in plaintext: pass --https-cert and --https-key`,
  )
}

function createListener(app: App, https: HttpsKeys | undefined): Server {
  const { headersMs, stallMs, idleConnectionMs, connectionsMax } = apiLimits
  const listener = getRequestListener(app.hono.fetch, {
    errorHandler: () => errorResponse(failureOf(invalid('the URL or the Host header is not valid'))),
  })
  const timeouts = {
    headersTimeout: headersMs,
    requestTimeout: stallMs,
    keepAliveTimeout: idleConnectionMs,
    connectionsCheckingInterval: 1_000,
  }
  // A client with a token needs no certificate, so `Access` checks whether the handshake has verified one.
  const tls = https && {
    ...https,
    requestCert: https.ca !== undefined,
    rejectUnauthorized: false,
    handshakeTimeout: headersMs,
  }
  const server =
    tls === undefined ? createServer(timeouts, listener) : createTlsServer({ ...timeouts, ...tls }, listener)
  server.maxConnections = connectionsMax
  server.timeout = stallMs
  return server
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
