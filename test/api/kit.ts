/** Servers of `karst api` on a cluster in this process, and a client that speaks plain HTTP to them. */
import { once } from 'node:events'
import { request as httpRequest, type IncomingHttpHeaders, type IncomingMessage } from 'node:http'
import { request as httpsRequest, type RequestOptions } from 'node:https'
import { text } from 'node:stream/consumers'
import { Access, digestOfToken } from '../../src/api/access.js'
import type { Failure } from '../../src/api/errors.js'
import type { Shape } from '../../src/api/schemas.js'
import { startApi, type ApiOptions, type ApiServer } from '../../src/api/server.js'
import type { KarstClient } from '../../src/client/client.js'
import { noLog } from '../../src/runtime/process/logging.js'
import type { Cluster } from '../../src/server/cluster.js'
import type { Owner } from '../cli/kit.js'

/** A caller's token is its name. */
export const callers = {
  app: { 'token-sha256': [digestOfToken('app')], 'read-write': ['DEFAULT', 'shop', 'later'] },
  other: { 'token-sha256': [digestOfToken('other')], 'read-write': ['DEFAULT', 'mail'] },
  reader: { 'token-sha256': [digestOfToken('reader')], 'read-only': ['DEFAULT'] },
}

export interface Reply {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly text: string
  readonly body: Partial<Shape<'ReadResponse'>> & { readonly error?: Failure }
}

export interface ServerEvent {
  readonly event: string
  readonly id: string | undefined
  readonly data: Partial<Shape<'Change'>> & { readonly error?: Failure }
}

export async function* eventsOf(response: IncomingMessage): AsyncGenerator<ServerEvent, void> {
  let rest = ''
  for await (const chunk of response.setEncoding('utf8')) {
    const blocks = (rest + (chunk as string)).split('\n\n')
    rest = blocks.pop()!
    for (const block of blocks) {
      const field = (name: string): string | undefined => new RegExp(`^${name}: ([^\n]*)`, 'm').exec(block)?.[1]
      yield { event: field('event')!, id: field('id'), data: JSON.parse(field('data')!) as ServerEvent['data'] }
    }
  }
}

export class Caller {
  constructor(
    readonly url: string,
    readonly token: string | null = 'app',
    readonly keyspace = 'DEFAULT',
    readonly options: RequestOptions = {},
  ) {}

  as(token: string | null, keyspace = this.keyspace): Caller {
    return new Caller(this.url, token, keyspace, this.options)
  }

  /** @param path  below the keyspace, unless it begins with a slash */
  start(method: string, path: string, headers: Record<string, string> = {}): ReturnType<typeof httpRequest> {
    const url = this.url + (path.startsWith('/') ? path : `/v1/keyspaces/${this.keyspace}/${path}`)
    const all = { ...(this.token !== null && { Authorization: `Bearer ${this.token}` }), ...headers }
    return (url.startsWith('https') ? httpsRequest : httpRequest)(url, {
      agent: false,
      ...this.options,
      method,
      headers: all,
    })
  }

  /** Posts `body`, or gets the path without one. */
  async open(path: string, body?: unknown, headers?: Record<string, string>): Promise<IncomingMessage> {
    const request = this.start(body === undefined ? 'GET' : 'POST', path, headers)
    request.end(typeof body === 'string' || body instanceof Uint8Array ? body : JSON.stringify(body))
    const [response] = (await once(request, 'response')) as [IncomingMessage]
    // The server may close the connection before it has read all of a body that it refuses.
    request.on('error', () => {})
    return response
  }

  async send(path: string, body?: unknown, headers?: Record<string, string>): Promise<Reply> {
    return await replyOf(await this.open(path, body, headers))
  }

  /** @throws unless the read succeeds */
  async read(read: object, snapshot?: string): Promise<Shape<'ReadResult'>> {
    const reply = await this.send('read', { reads: [read], snapshot })
    if (reply.status !== 200) throw new Error(`${reply.status} ${reply.text}`)
    return reply.body.results![0]!
  }

  write(writes: readonly object[], checks?: readonly object[], idempotencyKey?: string): Promise<Reply> {
    return this.send(
      'write',
      { checks, writes },
      idempotencyKey === undefined ? {} : { 'Idempotency-Key': idempotencyKey },
    )
  }
}

export async function replyOf(response: IncomingMessage): Promise<Reply> {
  const { statusCode, headers } = response
  const received = await text(response)
  const isJson = headers['content-type'] === 'application/json' && received !== ''
  return { status: statusCode!, headers, text: received, body: isJson ? (JSON.parse(received) as Reply['body']) : {} }
}

/** Such as `409 CheckFailed checks[0]`. */
export const outcomeOf = ({ status, body: { error } }: Reply): string =>
  [status, error?.code ?? [], error?.at ?? []].flat().join(' ')

export const put = (key: unknown, value: unknown = 'v'): object => ({ type: 'put', key, value })
export const key = (name: unknown): object => ({ type: 'key', key: name })

export async function serveApi(
  t: Owner,
  cluster: Cluster,
  options: Partial<ApiOptions> = {},
): Promise<{ readonly server: ApiServer; readonly api: Caller; readonly client: KarstClient }> {
  // Hono's adapter replaces these with faster subclasses.
  const { Request, Response } = globalThis
  const { client = cluster.client() } = options
  const server = await startApi({ access: new Access(callers), address: '127.0.0.1:0', log: noLog, ...options, client })
  t.teardown(async () => {
    await server.close()
    Object.assign(globalThis, { Request, Response })
  })
  return { server, api: new Caller(server.url), client }
}
