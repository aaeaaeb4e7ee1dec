/**
 * An S3 server on loopback with the responses of S3's API reference: objects, listings, permissions and errors. It
 * checks no signature.
 */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'

export interface Reply {
  readonly status: number
  readonly body: string | Buffer
  readonly headers?: Readonly<Record<string, string>>
}
export interface Seen {
  readonly action: 'put' | 'get' | 'list' | 'delete' | 'deleteMany' | 'headBucket' | 'objectLock'
  readonly key: string
  readonly request: IncomingMessage
  readonly body: Buffer
}
/** May replace the usual reply. If it returns undefined, it has to handle `response` itself, or leaves the client waiting. */
export type Fault = (seen: Seen, usual: Reply, response: ServerResponse) => Reply | void

/** The IAM action that each request needs. */
const permissionOf: Readonly<Record<Seen['action'], string>> = {
  put: 's3:PutObject',
  get: 's3:GetObject',
  list: 's3:ListBucket',
  delete: 's3:DeleteObject',
  deleteMany: 's3:DeleteObject',
  headBucket: 's3:ListBucket',
  objectLock: 's3:GetBucketObjectLockConfiguration',
}

function actionOf(method: string, key: string, query: URLSearchParams): Seen['action'] {
  if (key !== '') return method === 'PUT' ? 'put' : method === 'DELETE' ? 'delete' : 'get'
  if (method === 'POST') return 'deleteMany'
  return method === 'HEAD' ? 'headBucket' : query.has('object-lock') ? 'objectLock' : 'list'
}

export const accessKeyOf = ({ headers }: IncomingMessage): string =>
  /Credential=([^/]+)/.exec(headers.authorization ?? '')?.[1] ?? ''

/** A `pace` for a link of this many bytes a second. */
export const atRate =
  (bytesPerSecond: number) =>
  (bytes: number): Promise<void> =>
    sleep((1_000 * bytes) / bytesPerSecond)

export const bucket = 'backups'

const escaped = (text: string): string =>
  text.replace(
    /[&<>"']|[^ -~]/gu,
    char =>
      ({ '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' })[char] ?? `&#x${char.codePointAt(0)!.toString(16)};`,
  )
const entities: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" }
const unescaped = (text: string): string =>
  text.replace(/&(#x)?(\w+);/g, (_all, isHex: string | undefined, name: string) =>
    isHex ? String.fromCodePoint(Number.parseInt(name, 16)) : entities[name]!,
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
  /** How often each key was written: its versions, in a bucket that keeps them. */
  readonly versions = new Map<string, number>()
  /** Whether the bucket refuses to replace or delete an object. */
  isLocked: (key: string) => boolean = () => false
  /** Whether an object is in a storage class that cannot be read at once. */
  isArchived: (key: string) => boolean = () => false
  /** The class that a listing shows. An object of an archive class can be read while S3 has a restored copy. */
  classOf = (key: string): string => (this.isArchived(key) ? 'GLACIER' : 'STANDARD')
  /** When all objects were written. */
  modified = new Date(0)
  /** Like a bucket policy on `s3:if-none-match`, it denies every put without that header. */
  requiresCondition = false
  /** Like MinIO with versions, it lists the folders of deleted objects. */
  listsDeletedFolders = false
  pageKeys = 1_000
  fault: Fault | undefined
  /** The IAM actions of each access key. Default: everything is allowed. */
  permissions: Readonly<Record<string, readonly string[]>> | undefined
  /** Awaited for each chunk of a body, in both directions. */
  pace: ((bytes: number) => Promise<void> | void) | undefined
  /** Serves a request that another listener has received. */
  readonly handle = (request: IncomingMessage, response: ServerResponse): void => {
    void this.#receive(request).then(
      body => this.#serve(request, body, response),
      () => response.destroy(),
    )
  }
  readonly #server = createServer({ requestTimeout: 0 }, this.handle)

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

  store(key: string, body: Buffer): void {
    this.objects.set(key, body)
    this.versions.set(key, (this.versions.get(key) ?? 0) + 1)
  }

  close(): void {
    this.#server.close().closeAllConnections()
  }

  async #receive(request: IncomingMessage): Promise<Buffer> {
    const chunks: Buffer[] = []
    for await (const chunk of request as AsyncIterable<Buffer>) {
      chunks.push(chunk)
      await this.pace?.(chunk.length)
    }
    return Buffer.concat(chunks)
  }

  async #serve(request: IncomingMessage, body: Buffer, response: ServerResponse): Promise<void> {
    const { pathname, searchParams: query } = new URL(request.url!, this.endpoint)
    const [, name, ...path] = pathname.split('/').map(decodeURIComponent)
    const action = actionOf(request.method!, path.join('/'), query)
    const seen: Seen = { action, key: action === 'list' ? (query.get('prefix') ?? '') : path.join('/'), request, body }
    this.seen.push(seen)
    const usual =
      name === bucket
        ? this.#reply(seen, query, body)
        : errorReply(404, 'NoSuchBucket', 'The specified bucket does not exist')
    const reply = this.fault === undefined ? usual : this.fault(seen, usual, response)
    if (reply === undefined) return
    if (action === 'put' && reply.status === 200) this.store(seen.key, body)
    if (action === 'deleteMany' && reply.status === 200)
      for (const [, key] of String(reply.body).matchAll(/<Deleted><Key>(.*?)</g)) this.objects.delete(unescaped(key!))
    if (action === 'delete' && reply.status === 204) this.objects.delete(seen.key)
    const bytes = Buffer.from(reply.body)
    response.writeHead(reply.status, {
      'content-length': bytes.length,
      'x-amz-bucket-region': 'eu-test-1',
      ...reply.headers,
    })
    let at = 0
    for (
      ;
      this.pace !== undefined && request.method !== 'HEAD' && at < bytes.length && !response.destroyed;
      at += 1 << 16
    ) {
      const chunk = bytes.subarray(at, at + (1 << 16))
      await this.pace(chunk.length)
      response.write(chunk)
    }
    response.end(bytes.subarray(at))
  }

  #reply({ action, key, request }: Seen, query: URLSearchParams, body: Buffer): Reply {
    const may = (permission: string): boolean =>
      this.permissions === undefined || this.permissions[accessKeyOf(request)]?.includes(permission) === true
    // S3 tells only a client that may list the bucket that an object is missing.
    const isHidden = action === 'get' && !this.objects.has(key) && !may('s3:ListBucket')
    if (isHidden || !may(permissionOf[action])) return errorReply(403, 'AccessDenied', 'Access Denied')
    if (action === 'list') return this.#list(query)
    if (Buffer.byteLength(key) > 1_024) return errorReply(400, 'KeyTooLongError')
    if (action === 'put' && this.requiresCondition && request.headers['if-none-match'] === undefined)
      return errorReply(403, 'AccessDenied', 'Access Denied')
    if (action === 'get' && request.method === 'HEAD') return this.#head(key)
    if (action === 'get') return this.#get(key, request.headers.range)
    if (action === 'objectLock') return errorReply(404, 'ObjectLockConfigurationNotFoundError')
    if (
      ['put', 'deleteMany'].includes(action) &&
      request.headers['content-md5'] !== createHash('md5').update(body).digest('base64')
    )
      return errorReply(400, 'BadDigest')
    if (action === 'deleteMany') return this.#deleteMany(String(body))
    if (this.objects.has(key) && this.isLocked(key)) return errorReply(403, 'AccessDenied', 'Access Denied')
    if (this.objects.has(key) && request.headers['if-none-match'] === '*') return errorReply(412, 'PreconditionFailed')
    return { status: action === 'delete' ? 204 : 200, body: '' }
  }

  #deleteMany(request: string): Reply {
    const keys = [...request.matchAll(/<Key>(.*?)<\/Key>/g)].map(([, key]) => unescaped(key!))
    if (keys.length > 1_000) return errorReply(400, 'MalformedXML')
    const results = keys.map(key =>
      this.isLocked(key)
        ? `<Error>${element('Key', key)}${element('Code', 'AccessDenied')}</Error>`
        : `<Deleted>${element('Key', key)}</Deleted>`,
    )
    return { status: 200, body: `${declaration}<DeleteResult>${results.join('')}</DeleteResult>` }
  }

  #head(key: string): Reply {
    const isInArchiveTier = this.isArchived(key) && this.classOf(key) === 'INTELLIGENT_TIERING'
    const headers = isInArchiveTier ? { 'x-amz-archive-status': 'ARCHIVE_ACCESS' } : {}
    return { status: this.objects.has(key) ? 200 : 404, body: '', headers }
  }

  #get(key: string, range = ''): Reply {
    const body = this.objects.get(key)
    if (body === undefined) return errorReply(404, 'NoSuchKey', 'The specified key does not exist.')
    if (this.isArchived(key))
      return errorReply(403, 'InvalidObjectState', "The operation is not valid for the object's storage class")
    const [, start, end] = /^bytes=(\d+)-(\d+)$/.exec(range) ?? []
    if (start === undefined) return { status: 200, body }
    return Number(start) < body.length
      ? { status: 206, body: body.subarray(Number(start), Number(end) + 1) }
      : errorReply(416, 'InvalidRange', 'The requested range is not satisfiable')
  }

  #list(query: URLSearchParams): Reply {
    const prefix = query.get('prefix') ?? ''
    const token = query.get('continuation-token')
    // Tokens are opaque, and may have characters that XML and URLs escape.
    const [, position] = token === null ? ['', '0'] : (/^1\/a\+b=&<'(\d+)$/.exec(token) ?? [])
    if (position === undefined)
      return errorReply(400, 'InvalidArgument', 'The continuation token provided is incorrect')
    const rolledUp = (key: string): string =>
      query.has('delimiter') && key.includes('/', prefix.length)
        ? key.slice(0, key.indexOf('/', prefix.length) + 1)
        : key
    const namesOf = (keys: Iterable<string>): string[] => [...keys].filter(key => key.startsWith(prefix)).map(rolledUp)
    const deleted = this.listsDeletedFolders ? namesOf(this.versions.keys()).filter(name => name.endsWith('/')) : []
    const all = [...new Set([...namesOf(this.objects.keys()), ...deleted])].sort()
    const end = Number(position) + Math.min(this.pageKeys, Number(query.get('max-keys') ?? 1_000))
    const page = all.slice(Number(position), end)
    const entries = page.map(key =>
      key.endsWith('/')
        ? `<CommonPrefixes>${element('Prefix', key)}</CommonPrefixes>`
        : `<Contents>${element('Key', key)}${element('ETag', '"0"')}${element('Size', this.objects.get(key)!.length)}` +
          `${element('StorageClass', this.classOf(key))}${element('LastModified', this.modified.toISOString())}</Contents>`,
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
  for (const name of Object.keys(process.env)) if (/^AWS_|^(https?|no)_proxy$/i.test(name)) delete process.env[name]
  Object.assign(process.env, isolation)
}
