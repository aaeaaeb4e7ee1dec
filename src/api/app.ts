/** Takes a request through access control and admission to its handler, and turns any failure into a response. */
import { hash } from 'node:crypto'
import type { Socket } from 'node:net'
import type { HttpBindings } from '@hono/node-server'
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response'
import { Hono, type Context } from 'hono'
import type { KarstClient } from '../client/client.js'
import { exposition } from '../runtime/metrics/exposition.js'
import type { LogSink } from '../runtime/process/logging.js'
import { authorize, refuseOtherOrigins, type Access, type Caller } from './access.js'
import { Admission, type Ticket } from './admission.js'
import { parseBody, receiveBody, validated } from './body.js'
import { ApiError, failureOf, invalid, statuses, type Failure } from './errors.js'
import { Keyspaces } from './keyspaces.js'
import type { Capacities } from './limits.js'
import { RequestMetrics } from './metrics.js'
import { openApiDocument } from './openapi.js'
import { read } from './reads.js'
import { routes, type Route, type RouteName } from './routes.js'
import { ReadRequest, WatchParameters, WriteRequest } from './schemas.js'
import { eventText, sendChanges } from './watches.js'
import { write } from './writes.js'

type Http = Context<{ Bindings: HttpBindings }>

/** A request that has been authorized. */
interface Call {
  readonly http: Http
  readonly caller: Caller
  readonly keyspace: string
  readonly ticket: Ticket
}

const readyMs = 2_000
const anonymous: Caller = { name: '', keyspaces: new Map() }

const json = (status: number, body: object, headers?: Readonly<Record<string, string>>): Response =>
  new Response(`${JSON.stringify(body)}\n`, {
    status,
    headers: { 'Content-Type': 'application/json', 'Cache-Control': 'no-store', ...headers },
  })

export function errorResponse(error: Failure, headers?: Readonly<Record<string, string>>): Response {
  const status = statuses[error.code]
  return json(
    status,
    { error },
    {
      ...((status === 429 || status === 503) && { 'Retry-After': '1' }),
      ...(status === 401 && { 'WWW-Authenticate': 'Bearer', Connection: 'close' }),
      ...headers,
    },
  )
}

export class App {
  readonly hono = new Hono<{ Bindings: HttpBindings }>()
  readonly #keyspaces: Keyspaces
  readonly #admission: Admission
  readonly #metrics = new RequestMetrics()
  readonly #watches = new Set<AbortController>()
  /** For each connection, what to call when it closes. */
  readonly #unfinished = new WeakMap<Socket, Set<() => void>>()
  #document: object | undefined
  #isStopping = false

  /** @param access  may be replaced at any time */
  constructor(
    readonly client: KarstClient,
    public access: Access,
    readonly log: LogSink,
    capacities: Capacities,
  ) {
    this.#keyspaces = new Keyspaces(client)
    this.#admission = new Admission(capacities)
    for (const [name, route] of Object.entries(routes))
      this.hono.all(route.path.replace('{keyspace}', ':keyspace'), http => this.#serve(name as RouteName, route, http))
    const paths = Object.values(routes).map(({ path }) => path)
    this.hono.notFound(() => errorResponse(failureOf(new ApiError('NotFound', `the paths are ${paths.join(', ')}`))))
  }

  /** No read or write is running, and the responses of all have been sent. */
  get isIdle(): boolean {
    return this.#admission.used.requests === 0
  }

  /** Ends the watches, and refuses new requests. */
  stop(): void {
    this.#isStopping = true
    for (const watch of this.#watches) watch.abort()
  }

  async #serve(name: RouteName, route: Route, http: Http): Promise<Response> {
    const { incoming, outgoing } = http.env
    const startMs = performance.now()
    let ticket: Ticket | undefined
    let response: Response
    try {
      if (incoming.method !== route.method) throw new ApiError('MethodNotAllowed', `this path takes ${route.method}`)
      refuseOtherOrigins(incoming)
      const keyspace = http.req.param('keyspace') ?? ''
      const caller = this.#authorized(route, http, keyspace)
      if (this.#isStopping && name !== 'live') throw new ApiError('Unavailable', 'the server is stopping: use another')
      checkParameters(route, http)
      ticket = this.#admission.ticket(caller.name)
      // The health pages and the metrics must respond during an overload.
      if (keyspace !== '') ticket.take(name === 'watch' ? 'watches' : 'requests', 1)
      response = await this.#handlers[name]({ http, caller, keyspace, ticket })
    } catch (error) {
      const failure = this.#failureOf(error, name)
      response = errorResponse(failure, failure.code === 'MethodNotAllowed' ? { Allow: route.method } : undefined)
    }
    if (this.#isStopping) outgoing.shouldKeepAlive = false
    this.#metrics.record(name, response.status, performance.now() - startMs)
    if (ticket !== undefined) this.#whenFinished(http, ticket.release)
    return response
  }

  #authorized({ needs }: Route, http: Http, keyspace: string): Caller {
    if (needs === 'nothing') return anonymous
    const caller = this.access.authenticate(http.env.incoming)
    if (needs !== 'any caller') authorize(caller, keyspace, needs)
    return caller
  }

  #failureOf(error: unknown, route: RouteName): Failure {
    const failure = failureOf(error, route === 'write')
    if (failure.code === 'Internal' || failure.isUndetermined)
      this.log('api', 'error', 'api.failed', {
        route,
        error: error instanceof Error ? String(error.stack) : String(error),
      })
    return failure
  }

  /** Calls back when the response has been sent, or never will be. Node emits no `close` for one that is queued behind another. */
  #whenFinished({ env: { incoming, outgoing } }: Http, callback: () => void): void {
    const { socket } = incoming
    if (socket.destroyed || outgoing.closed) return callback()
    const unfinished = this.#unfinished.getOrInsertComputed(socket, () => {
      const callbacks = new Set<() => void>()
      socket.once('close', () => callbacks.forEach(one => one()))
      return callbacks
    })
    const finish = (): void => {
      if (unfinished.delete(finish)) callback()
    }
    unfinished.add(finish)
    outgoing.once('close', finish)
  }

  readonly #handlers: Readonly<Record<RouteName, (call: Call) => Promise<Response> | Response>> = {
    read: async ({ http, keyspace, ticket }) => {
      const request = parseBody(ReadRequest, await receiveBody(http.env.incoming, ticket))
      return json(200, await this.#keyspaces.use(keyspace, open => read(open, request, ticket)))
    },
    write: async ({ http, caller, keyspace, ticket }) => {
      const bytes = await receiveBody(http.env.incoming, ticket)
      const request = parseBody(WriteRequest, bytes)
      const key = http.req.header('Idempotency-Key')
      const call = key === undefined ? undefined : { caller: caller.name, key, digest: hash('sha256', bytes) }
      const { status, body } = await this.#keyspaces.use(keyspace, open => write(open, request, ticket, call))
      return json(status, body)
    },
    watch: call => this.#watch(call),
    tables: async ({ keyspace }) => json(200, await this.#keyspaces.use(keyspace, ({ tables }) => tables.list())),
    openapi: () => json(200, (this.#document ??= openApiDocument())),
    metrics: async ({ http }) => {
      const values = { ...this.client.metrics(), ...this.#metrics.values(this.#admission.used) }
      return http.text(await exposition(values, {}))
    },
    live: ({ http }) => http.text('ok\n'),
    ready: async ({ http }) => {
      const { promise, resolve } = Promise.withResolvers<boolean>()
      const timer = setTimeout(resolve, readyMs, false)
      void this.client.pd.tso(1).then(
        () => resolve(true),
        () => resolve(false),
      )
      const isReady = await promise
      clearTimeout(timer)
      if (!isReady) throw new ApiError('PdUnavailable', 'PD does not respond')
      return http.text('ok\n')
    },
  }

  async #watch({ http, keyspace, ticket }: Call): Promise<Response> {
    const { outgoing } = http.env
    const given = validated(WatchParameters, { ...http.req.query() })
    const parameters = { ...given, from: http.req.header('Last-Event-ID') || given.from }
    const ending = new AbortController()
    const stream = {
      outgoing,
      ticket,
      signal: ending.signal,
      authorize: () => void this.#authorized(routes.watch, http, keyspace),
    }
    this.#watches.add(ending)
    this.#whenFinished(http, () => ending.abort())
    try {
      await this.#keyspaces.use(keyspace, open => sendChanges(open, parameters, stream))
    } catch (thrown) {
      const error = ending.signal.aborted ? new ApiError('Unavailable', 'the server is stopping: use another') : thrown
      if (!outgoing.headersSent) throw error
      outgoing.end(eventText('error', { error: this.#failureOf(error, 'watch') }))
    } finally {
      this.#watches.delete(ending)
    }
    return RESPONSE_ALREADY_SENT
  }
}

/** A parameter that the server ignored could change what a request means. */
function checkParameters({ query, headers = {}, path }: Route, { req, env }: Http): void {
  for (const [name, { about, pattern }] of Object.entries(headers)) {
    const value = req.header(name)
    if (value !== undefined && !pattern.test(value)) throw invalid(`the header ${name} is not valid. ${about}`)
  }
  if (!env.incoming.url!.includes('?') || !path.includes('{keyspace}')) return
  for (const [name, values] of Object.entries(req.queries()))
    if (query === undefined || values!.length > 1)
      throw invalid(`the URL must not have ${query ? 'a second' : 'the'} parameter ${name}`)
}
