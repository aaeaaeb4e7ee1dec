/** An S3 server on loopback with the responses of S3's API reference: PutObject, GetObject, ListObjectsV2 and errors. It checks no signature. */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'

export interface Reply {
  readonly status: number
  readonly body: string | Buffer
}
export interface Seen {
  readonly action: 'put' | 'get' | 'list'
  readonly key: string
  readonly request: IncomingMessage
}
/** May replace the usual reply. If it returns undefined, it has to handle `response` itself, or leaves the client waiting. */
export type Fault = (seen: Seen, usual: Reply, response: ServerResponse) => Reply | void

export const bucket = 'backups'

const escaped = (text: string): string =>
  text.replace(
    /[&<>"']|[^ -~]/gu,
    char =>
      ({ '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' })[char] ?? `&#x${char.codePointAt(0)!.toString(16)};`,
  )
const element = (tag: string, text: string | number | boolean): string => `<${tag}>${escaped(String(text))}</${tag}>`
const declaration = '<?xml version="1.0" encoding="UTF-8"?>\n'

export const errorReply = (status: number, code: string, message = 'The request failed.'): Reply => ({
  status,
  body: `${declaration}<Error>${element('Code', code)}${element('Message', message)}<RequestId>1</RequestId></Error>`,
})

export class S3Server {
  readonly objects = new Map<string, Buffer>()
  readonly seen: Seen[] = []
  pageKeys = 1_000
  fault: Fault | undefined
  readonly #server = createServer((request, response) => {
    buffer(request).then(
      body => {
        this.#serve(request, body, response)
      },
      () => response.destroy(),
    )
  })

  static async start(): Promise<S3Server> {
    const server = new S3Server()
    await once(server.#server.listen(0, '127.0.0.1'), 'listening')
    return server
  }

  get endpoint(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  /** All that a client needs, so that it looks for nothing elsewhere. */
  get environment(): Record<string, string> {
    return {
      AWS_ENDPOINT_URL_S3: this.endpoint,
      AWS_REGION: 'eu-test-1',
      AWS_ACCESS_KEY_ID: 'test-key',
      AWS_SECRET_ACCESS_KEY: 'test-secret',
      ...isolation,
    }
  }

  close(): void {
    this.#server.close().closeAllConnections()
  }

  #serve(request: IncomingMessage, body: Buffer, response: ServerResponse): void {
    const { pathname, searchParams: query } = new URL(request.url!, this.endpoint)
    const [, name, ...path] = pathname.split('/').map(decodeURIComponent)
    const action = request.method === 'PUT' ? 'put' : query.get('list-type') === '2' ? 'list' : 'get'
    const seen: Seen = { action, key: action === 'list' ? (query.get('prefix') ?? '') : path.join('/'), request }
    this.seen.push(seen)
    const usual =
      name !== bucket
        ? errorReply(404, 'NoSuchBucket', 'The specified bucket does not exist')
        : action === 'list'
          ? this.#list(query)
          : action === 'get'
            ? this.#get(seen.key)
            : request.headers['content-md5'] === createHash('md5').update(body).digest('base64')
              ? { status: 200, body: '' }
              : errorReply(400, 'BadDigest')
    const reply = this.fault === undefined ? usual : this.fault(seen, usual, response)
    if (reply === undefined) return
    if (action === 'put' && reply.status === 200) this.objects.set(seen.key, body)
    response.writeHead(reply.status, { 'content-length': Buffer.byteLength(reply.body) }).end(reply.body)
  }

  #get(key: string): Reply {
    const body = this.objects.get(key)
    return body === undefined
      ? errorReply(404, 'NoSuchKey', 'The specified key does not exist.')
      : { status: 200, body }
  }

  #list(query: URLSearchParams): Reply {
    const [prefix, token] = [query.get('prefix') ?? '', query.get('continuation-token')]
    // Tokens are opaque, and may have characters that XML and URLs escape.
    const [, position] = token === null ? ['', '0'] : (/^1\/a\+b=&<'(\d+)$/.exec(token) ?? [])
    if (position === undefined)
      return errorReply(400, 'InvalidArgument', 'The continuation token provided is incorrect')
    const rolledUp = (key: string): string =>
      key.includes('/', prefix.length) ? key.slice(0, key.indexOf('/', prefix.length) + 1) : key
    const all = [...new Set([...this.objects.keys()].filter(key => key.startsWith(prefix)).map(rolledUp))].sort()
    const end = Number(position) + this.pageKeys
    const page = all.slice(Number(position), end)
    const entries = page.map(key =>
      key.endsWith('/')
        ? `<CommonPrefixes>${element('Prefix', key)}</CommonPrefixes>`
        : `<Contents>${element('Key', key)}${element('ETag', '"0"')}${element('Size', this.objects.get(key)!.length)}</Contents>`,
    )
    const fields = [
      element('Name', bucket),
      element('Prefix', prefix),
      element('KeyCount', page.length),
      element('MaxKeys', 1_000),
      element('Delimiter', '/'),
      element('IsTruncated', end < all.length),
      ...(end < all.length ? [element('NextContinuationToken', `1/a+b=&<'${end}`)] : []),
      ...entries,
    ]
    return {
      status: 200,
      body: `${declaration}<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">${fields.join('\n')}</ListBucketResult>`,
    }
  }
}

/** Keeps an S3 client from instance metadata and from the user's files. The client reads these from `process.env`. */
export const isolation = {
  AWS_EC2_METADATA_DISABLED: 'true',
  AWS_CONFIG_FILE: '/dev/null',
  AWS_SHARED_CREDENTIALS_FILE: '/dev/null',
}

export function isolateProcess(): void {
  for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) delete process.env[name]
  Object.assign(process.env, isolation)
}
