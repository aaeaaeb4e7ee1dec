import {
  createServer,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type Server,
  type ServerResponse,
} from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { quotaOf } from '../common/flow/quota.js'
import { identityOf } from '../common/roles.js'
import type { Port } from '../gateway/keys/key-view.js'
import type { TlsAcceptor } from '../transport/tls/acceptor.js'
import { senderText } from '../meta/sender.js'
import { hostList } from '../runtime/network/host-list.js'
import { isLoopback, portOf } from '../runtime/network/advertise.js'
import { isCode } from '../runtime/files/files.js'
import { HttpConnections, httpHolderOf } from './http-connections.js'
import { isCalledLoopback, isCrossSite, trustOf, type Trust } from './http-trust.js'
import { isForAnyHost, pageHandlerOf, pageRoutes, routesAt, type PagesWith } from './routes.js'
import { routeDenial } from './tenant-routes.js'
import { toJson } from './json.js'
import { metricsContentType, type NodeMetrics } from '../metrics/metrics.js'
import { httpConnectionsMax, openFilesMax } from '../runtime/process/open-files.js'
import { StartupError } from '../runtime/process/startup-error.js'

export type NodeState = 'starting' | 'serving' | 'stopping'

export interface ReadyCheck {
  readonly name: string
  readonly ok: boolean
  readonly detail: string
}

export interface StatusPages {
  readonly metrics: Pick<NodeMetrics, 'text'>
  status(): unknown
  /** Readiness, for load balancers. A store is still ready while PD is unreachable. */
  ready(): readonly ReadyCheck[] | Promise<readonly ReadyCheck[]>
  /** Liveness, for supervisors that restart the process. */
  live?(): readonly ReadyCheck[]
  /** Whether the cluster keeps serving without this process. */
  canStop?(): Promise<readonly ReadyCheck[]>
  /** The response to `GET /config`. `POST /config` goes to `page`. */
  config(headers: IncomingHttpHeaders): unknown
  /** For a node that learns TiDB's hosts from PD: whether an address is one. Only `POST /config` asks. */
  readonly isTidbHost?: ((address: string) => Promise<boolean>) | undefined
  /** The pages specific to this kind of node. Returns undefined if there is no such page. */
  page?(request: StatusRequest): StatusPage | undefined | Promise<StatusPage | undefined>
}

/** The handlers of a node's pages, by the names of their routes. */
export type PageHandlers<Name extends string> = Readonly<Record<Name, NonNullable<StatusPages['page']>>>

export interface StatusRequest {
  /** HEAD is passed as GET. Other methods get here only from a trusted sender, and never from a cross-site page. */
  readonly method: string
  /** The request path, still percent-encoded. */
  readonly path: string
  /** The raw query with its `?`, because keys in it need not be UTF-8. */
  readonly search: string
  readonly query: URLSearchParams
  /** The request headers; empty when another member has forwarded the request. */
  readonly headers: IncomingHttpHeaders
  /** The request body: at most `bodyBytesMax`; empty with GET, except for the one route that needs it. */
  readonly body: string
  readonly trust: Trust
  /** Who sent a request other than GET, for the event history. */
  readonly sender?: string | undefined
  /** The port that the request came to, which decides the key view. Default: extra. */
  readonly port?: Port
  /** Requests the next piece of a long response. It is set by the server, never by the client. */
  readonly cursor?: string
}

export type StatusPage =
  | { readonly kind: 'json'; readonly body: unknown; readonly code?: number }
  | { readonly kind: 'html'; readonly body: string }
  | BytesPage

interface BytesPage {
  readonly kind: 'bytes'
  readonly body: Uint8Array
  readonly contentType: string
  readonly code?: number
  /** Response headers, which replace the default headers of the same names. */
  readonly headers?: Readonly<Record<string, string>>
  /** If not empty, the body is one piece. Once the client has read it, the page is requested again with this cursor. */
  readonly cursor?: string
}

export const jsonContentType = 'application/json; charset=utf-8'

export function bytesPage(page: StatusPage): BytesPage {
  if (page.kind === 'bytes') return page
  if (page.kind === 'html')
    return { kind: 'bytes', contentType: 'text/html; charset=utf-8', body: Buffer.from(page.body) }
  return { ...page, kind: 'bytes', contentType: jsonContentType, body: Buffer.from(`${toJson(page.body)}\n`) }
}

/** The limit on pages being built or unread, per trust level. The connection limit does not bound them, because of pipelining. */
export const pagesOpenMax = 64
/** A client that reads nothing for this long is disconnected, which frees its pages. */
const stallMsMax = 60_000
export const bodyBytesMax = 1 << 20
const commonPaths = pageRoutes.filter(({ response }) => response === 'probe').map(({ path }) => path)
const requestMsMax = 10_000
/** The limit per connection on pipelined requests to `commonPaths`. They have no shared limit, so that probes always get through. */
const commonPipelinedMax = 4
/** Security headers. Responses must not be cached, framed or sniffed, and may not load anything from another origin. */
const hardening = {
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
  'referrer-policy': 'no-referrer',
  'content-security-policy':
    "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; connect-src 'self'; frame-ancestors 'none'",
} as const

/** HTTP for people, Prometheus and health checks. Without TLS anybody may send GET, and other methods need trust (http-trust.ts). */
export class StatusServer {
  readonly #server: Server
  #pages: StatusPages | undefined
  readonly #token: string | undefined
  /** The host in the configured address, which may be a name. */
  readonly #host: string
  /** Connections that were accepted on another port, with that port's listen address. */
  readonly #accepted = new WeakMap<Socket, { readonly address: string; readonly port: Port }>()
  readonly #isTidbHost: (address: string) => boolean
  readonly #isAdminHost: (address: string) => boolean
  readonly #open: Partial<Record<Trust, { readonly holder: string; readonly isOver: () => boolean }[]>> = {}
  readonly #connections = new HttpConnections(httpConnectionsMax(openFilesMax()))

  private constructor(
    host: string,
    pages: StatusPages | undefined,
    token: string | undefined,
    tidbHosts: readonly string[],
    adminHosts: readonly string[],
  ) {
    this.#host = host.toLowerCase()
    this.#isTidbHost = hostList(tidbHosts)
    this.#isAdminHost = hostList(adminHosts)
    this.#token = token
    this.#pages = pages
    this.#server = createServer(
      { requestTimeout: requestMsMax, headersTimeout: requestMsMax, keepAliveTimeout: 5_000 },
      (request, response) => {
        this.#respond(request, response)
      },
    )
    this.#server.timeout = stallMsMax
    this.#server.on('clientError', (error, socket) => {
      // Browsers open connections in advance, and would mistake a timeout response for the response to their first request.
      const isSilent = isCode(error, 'ERR_HTTP_REQUEST_TIMEOUT')
      if (socket.writable && !isSilent) socket.end('HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\n')
      else socket.destroy()
    })
  }

  /** @param pages  undefined: requests other than `/live` get 503 until `serve` @throws StartupError('addressInUse') */
  static async listen(
    address: string,
    pages: StatusPages | undefined,
    token?: string,
    tidbHosts: readonly string[] = [],
    tls?: TlsAcceptor,
    adminHosts: readonly string[] = [],
  ): Promise<StatusServer> {
    const at = address.lastIndexOf(':')
    const host = address.substring(0, at).replace(/^\[|\]$/g, '')
    const status = new StatusServer(host, pages, token, tidbHosts, adminHosts)
    tls?.protect(status.#server)
    status.#server.prependListener('connection', socket => {
      status.#connections.add(socket)
    })
    await new Promise<void>((resolve, reject) => {
      status.#server.once('error', error => {
        const why = isCode(error, 'EADDRINUSE') ? 'is taken by another program' : `cannot be used: ${error.message}`
        reject(
          new StartupError(
            'addressInUse',
            `status address ${address} ${why}; choose another --status-addr (port 0: any free one)`,
            { cause: error },
          ),
        )
      })
      status.#server.listen(Number(address.substring(at + 1)), host, resolve)
    })
    status.#server.unref()
    return status
  }

  get address(): string {
    const { address, port, family } = this.#server.address() as AddressInfo
    return family === 'IPv6' ? `[${address}]:${port}` : `${address}:${port}`
  }

  serve(pages: StatusPages): void {
    this.#pages = pages
  }

  /** Serves pages on a connection that another listener has accepted. */
  accept(connection: Socket, listenAddress: string, port: Port): void {
    this.#accepted.set(connection, { address: listenAddress, port })
    this.#server.emit('connection', connection)
  }

  close(): void {
    this.#server.close()
    this.#server.closeAllConnections()
  }

  #respond(request: IncomingMessage, response: ServerResponse): void {
    const earlier = this.#connections.begin(request, response)
    if (earlier === undefined) return
    for (const [name, value] of Object.entries(hardening)) response.setHeader(name, value)
    let url: URL
    try {
      url = new URL(request.url ?? '/', 'http://node')
    } catch {
      return sendJson(response, 400, { error: 'the request path is not a valid URL' })
    }
    if (earlier >= commonPipelinedMax && commonPaths.includes(url.pathname)) {
      return sendJson(response, 429, {
        error: `too many pipelined requests (limit ${commonPipelinedMax}): read the responses first`,
      })
    }
    this.#admit(url, request, response).catch((error: unknown) => {
      // Close the connection, so that a truncated response does not look complete.
      if (response.headersSent) response.destroy()
      else sendJson(response, 500, { error: String(error) })
    })
  }

  async #admit(
    { pathname: path, search, searchParams: query }: URL,
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<void> {
    const { headers, method = 'GET' } = request
    const identity = identityOf(request.socket)
    const routed = method === 'HEAD' ? 'GET' : method
    const denial = identity && routeDenial(identity, { method: routed, path })
    if (denial !== undefined) return sendJson(response, 403, { code: 'PermissionDenied', error: denial })
    const isLocal = identity === undefined && isLoopback(this.#accepted.get(request.socket)?.address ?? this.address)
    // The operator chose this name and it resolved to loopback, so it is as good as localhost.
    const isOwnName = isLocal && headers.host?.toLowerCase() === `${this.#host}:${portOf(this.address)}`
    const named = isOwnName ? { ...headers, host: 'localhost' } : headers
    const remote = request.socket.remoteAddress ?? ''
    let trust = identity?.role ?? trustOf(remote, named, this.#token, this.#isTidbHost, this.#isAdminHost)
    if (trust === 'none' && method === 'POST' && path === '/config' && (await this.#pages?.isTidbHost?.(remote)))
      trust = trustOf(remote, named, undefined, () => true)
    // A web page can point its own name at loopback (DNS rebinding), and must not read what only this machine can reach.
    if (isLocal && !isCalledLoopback(named) && trust !== 'token' && !isForAnyHost(path)) {
      const advice = 'use 127.0.0.1 or localhost, or have the reverse proxy send this address as the Host'
      return sendJson(response, 421, { error: `Host "${headers.host ?? ''}" is not a loopback name: ${advice}` })
    }
    const parsed = { path, search, query, headers, trust, port: this.#accepted.get(request.socket)?.port ?? 'extra' }
    // PD's client sends the ids of region label rules in the body of a GET.
    const hasBody =
      method === 'GET' && trust !== 'none' && path.startsWith('/pd/') && path.endsWith('/region-label/rules/ids')
    if (!hasBody && (method === 'GET' || method === 'HEAD'))
      return this.#route({ ...parsed, method: 'GET', body: '' }, response)
    const methods = routesAt(path).flatMap(route => (route.method === 'GET' ? ['GET', 'HEAD'] : [route.method]))
    if (commonPaths.includes(path) && !methods.includes(method)) {
      const allowed = methods.join(', ')
      return sendJson(response.setHeader('allow', allowed), 405, { error: `${path} accepts ${allowed}, not ${method}` })
    }
    if (isCrossSite(headers)) return sendJson(response, 403, { error: 'cross-site requests cannot make changes' })
    if (trust === 'none') {
      const advice = path.endsWith('/config')
        ? ', or list the sender in security.admin-hosts'
        : path.startsWith('/pd/')
          ? ", or list TiDB's host in PD's security.tidb-hosts"
          : ''
      return sendJson(response, 403, {
        error: `${method} is accepted from this machine only: send it to 127.0.0.1 or localhost${advice}`,
      })
    }
    const body = await readBody(request)
    if (body === undefined)
      return sendJson(response, 413, { error: `the request body exceeds the limit of ${bodyBytesMax} bytes` })
    const sender = senderText({ remote: request.socket.remoteAddress ?? '', identity })
    return this.#route({ ...parsed, method, body, sender }, response)
  }

  async #route(request: StatusRequest, response: ServerResponse): Promise<void> {
    const pages = this.#pages
    // A new PD member may wait for the others for any time, and restarting it would not help.
    if (pages === undefined && request.path === '/live')
      return sendChecks(
        response,
        'live',
        [{ name: 'state', ok: true, detail: 'starting' }],
        request.query.has('verbose'),
      )
    if (pages === undefined) return sendJson(response, 503, { error: 'the server is starting' })
    const probe = pageHandlerOf(probes, request)
    return probe === undefined ? this.#sendPage(request, response) : probe(pages, request, response)
  }

  async #sendPage(request: StatusRequest, response: ServerResponse): Promise<void> {
    const { method, path, trust } = request
    const open = (this.#open[trust] = this.#open[trust]?.filter(({ isOver }) => !isOver()) ?? [])
    const { socket } = response.req
    const holder = httpHolderOf(socket)
    const own = open.filter(one => one.holder === holder).length
    if (own >= quotaOf(pagesOpenMax, { total: open.length, limited: 0 }, own, false)) {
      return sendJson(response.setHeader('retry-after', 1), 429, {
        error: `too many concurrent requests (limit ${pagesOpenMax})`,
      })
    }
    let isMade = false
    open.push({ holder, isOver: () => isMade && (response.writableFinished || socket.destroyed) })
    const page = await this.#page(request).finally(() => {
      isMade = true
    })
    if (page === undefined) {
      return sendJson(response, 404, {
        error: `no page for ${method} ${path}; there are ${commonPaths.join(' ')} and /`,
      })
    }
    response.writeHead(page.code ?? 200, { 'content-type': page.contentType, ...page.headers })
    if (page.cursor && response.req.method !== 'HEAD') await pipeline(this.#pieces(request, page, socket), response)
    else response.end(page.body)
  }

  async #page(request: StatusRequest): Promise<BytesPage | undefined> {
    const page = await this.#pages?.page?.(request)
    return page && bytesPage(page)
  }

  async *#pieces(request: StatusRequest, first: BytesPage, socket: Socket): AsyncGenerator<Uint8Array> {
    for (let page: BytesPage | undefined = first; ; page = await this.#page({ ...request, cursor: page.cursor })) {
      if (page === undefined || (page.code ?? 200) !== 200 || socket.destroyed)
        throw new Error('the response was interrupted')
      yield page.body
      if (!page.cursor) return
    }
  }
}

type Probe = (pages: StatusPages, request: StatusRequest, response: ServerResponse) => void | Promise<void>

const probes: Readonly<Record<PagesWith<{ response: 'probe' }>, Probe>> = {
  'GET /status': (pages, _request, response) => {
    sendJson(response, 200, pages.status())
  },
  'GET /config': async (pages, { headers }, response) => {
    sendJson(response, 200, await pages.config(headers))
  },
  'GET /ready': async (pages, { query }, response) => {
    sendChecks(response, 'ready', await pages.ready(), query.has('verbose'))
  },
  'GET /live': (pages, { query }, response) => {
    sendChecks(response, 'live', pages.live?.() ?? [], query.has('verbose'))
  },
  'GET /can-stop': async (pages, _request, response) => {
    const checks = (await pages.canStop?.()) ?? [{ name: 'state', ok: false, detail: 'this process cannot tell' }]
    sendChecks(response, 'safe to stop', checks, false)
  },
  'GET /metrics': async ({ metrics }, _request, response) => {
    const text = await metrics.text()
    response.writeHead(200, { 'content-type': metricsContentType }).end(text)
  },
}

/** @returns undefined if the body is too long. The rest is still read, or the sender would get a reset instead of the response. */
async function readBody(request: AsyncIterable<Buffer>): Promise<string | undefined> {
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of request) if ((bytes += chunk.length) <= bodyBytesMax) chunks.push(chunk)
  return bytes > bodyBytesMax ? undefined : Buffer.concat(chunks).toString()
}

function sendChecks(response: ServerResponse, word: string, checks: readonly ReadyCheck[], isVerbose: boolean): void {
  const isReady = checks.every(check => check.ok)
  const lines = checks.map(check => `[${check.ok ? '+' : '-'}] ${check.name} ${check.detail}`)
  const head = isReady ? word : `not ${word}`
  response
    .writeHead(isReady ? 200 : 503, { 'content-type': 'text/plain; charset=utf-8' })
    .end(`${[head, ...(isVerbose || !isReady ? lines : [])].join('\n')}\n`)
}

function sendJson(response: ServerResponse, code: number, body: unknown): void {
  response.writeHead(code, { 'content-type': jsonContentType }).end(`${toJson(body)}\n`)
}
