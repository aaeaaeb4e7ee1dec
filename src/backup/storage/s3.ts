import { createHash, subtle } from 'node:crypto'
import { once } from 'node:events'
import { Readable } from 'node:stream'
import { setImmediate as nextIteration } from 'node:timers/promises'
import {
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3Client,
  S3ServiceException,
} from '@aws-sdk/client-s3'
import type { ListObjectsV2CommandOutput, PutObjectCommandInput, S3ClientConfig } from '@aws-sdk/client-s3'
import { BackupError } from '../errors.js'
import type { BackupStorage, SharedLocation } from './api.js'

export interface S3Options {
  readonly bucket: string
  /** Empty, or ending in `/`. */
  readonly prefix: string
  /** The URL of a server other than AWS. */
  readonly endpoint: string | undefined
  /** Whether the buckets of a custom endpoint are addressed by path. Default: true. */
  readonly isPathStyle?: boolean
  /** The AWS region. Default: us-east-1, unless the credential chain is used and its profile or instance has a region. */
  readonly region: string | undefined
  /** The credentials for S3. Default: the AWS credential chain. */
  readonly credentials: S3ClientConfig['credentials'] | undefined
  /** The time limit of one request with its retries. For `stream`, it starts again with each new chunk. */
  readonly retryMs: number
  /** Options for written objects. An empty string leaves the bucket's default. */
  readonly upload?: Readonly<Record<'storageClass' | 'sse' | 'sseKmsKeyId' | 'acl', string>>
  /** A remote client chose the endpoint. Requests then have a Via header, so that a karst node never trusts them as its own machine's. */
  readonly isOnBehalf?: boolean
  /** What error messages tell the user to do. */
  readonly advice?: typeof commandAdvice
}

const commandAdvice = {
  unavailable: 'Run the command again later, or raise --timeout',
  credentials: 'Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE',
}

const defaultRegion = 'us-east-1'
const pauseMsMax = 2_000
/** A connection that is silent for a third of the time limit, and at least for this long, is closed and its request is sent again. */
const silenceMsMin = 10_000
/** The size limit of any response but an object. A page of a listing has up to about 1.5 MiB. */
const documentBytesMax = 8 << 20
const reasonCharsMax = 500
/** Allows as many sockets as `--concurrency` can use. */
const agent = { maxSockets: 64 }

type RetryStrategy = Extract<S3ClientConfig['retryStrategy'], { readonly acquireInitialRetryToken: unknown }>
type RetryToken = Awaited<ReturnType<RetryStrategy['acquireInitialRetryToken']>>

const retryToken = (count: number): RetryToken => ({
  getRetryCount: () => count,
  getRetryDelay: () => (Math.min(pauseMsMax, 50 * 2 ** count) * (1 + Math.random())) / 2,
})

/** The client's own strategies count attempts. This one retries what the client classifies as temporary until the request is aborted. */
const untilAborted: RetryStrategy = {
  acquireInitialRetryToken: () => Promise.resolve(retryToken(0)),
  refreshRetryTokenForRetry: (token, { errorType }) =>
    errorType === 'CLIENT_ERROR'
      ? Promise.reject(new Error('not temporary'))
      : Promise.resolve(retryToken(token.getRetryCount() + 1)),
  recordSuccess: () => {},
}

function openClient({ endpoint, region, credentials, retryMs, isPathStyle = true }: S3Options): S3Client {
  // Silence the SDK's warning about Node versions that its later releases will not support. This release is pinned.
  process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] ??= 'true'
  const silenceMs = Math.ceil(Math.max(silenceMsMin, retryMs / 3))
  let found: Promise<string> | undefined
  const findRegion = (): Promise<string> => (found ??= new S3Client().config.region().catch(() => defaultRegion))
  return new S3Client({
    ...(endpoint !== undefined && { endpoint, forcePathStyle: isPathStyle }),
    ...(credentials && { credentials }),
    region: region ?? (credentials === undefined ? findRegion : defaultRegion),
    retryStrategy: untilAborted,
    requestHandler: { connectionTimeout: silenceMs, socketTimeout: silenceMs, httpAgent: agent, httpsAgent: agent },
    // Use the SDK's checksums only where required, because many other servers lack them. Uploads carry Content-MD5, and every file of a
    // backup has a checksum of its own.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    expectContinueHeader: false,
  })
}

/** The state of one request: its time limit, why its last attempt failed, and the credentials that it has sent. */
interface Attempts {
  readonly abortSignal: AbortSignal
  readonly extendLimit: () => void
  readonly secrets: Set<string>
  failure?: unknown
}

interface AttemptOptions {
  /** Headers that are added to the signed request. */
  readonly headers: Readonly<Record<string, string>>
  readonly consume?: (body: Readable) => Promise<void>
}

const headersOf = (args: unknown): Record<string, string> =>
  (args as { request: { headers: Record<string, string> } }).request.headers

/** Computes an MD5 in slices, because hashing a large file at once would block the event loop of a store. */
async function md5Of(bytes: Uint8Array): Promise<string> {
  const [hash, sliceBytes] = [createHash('md5'), 256 << 10]
  for (let at = 0; at < bytes.length; at += sliceBytes) {
    if (at > 0) await nextIteration()
    hash.update(bytes.subarray(at, at + sliceBytes))
  }
  return hash.digest('base64')
}

/** Enforces `documentBytesMax`, because the SDK collects a document in memory, however long it is. */
async function* limitedDocument(body: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  let bytes = 0
  for await (const chunk of body) {
    bytes += chunk.length
    if (bytes > documentBytesMax) throw new Error(`the response has more than ${documentBytesMax} bytes`)
    yield chunk
  }
}

const lastName = (key = ''): string => key.split('/').findLast(part => part !== '') ?? ''
const statusOf = (error: unknown): number | undefined =>
  (error as Partial<S3ServiceException>).$metadata?.httpStatusCode

function reasonOf(error: unknown): string {
  const { name, message, code } = error as NodeJS.ErrnoException
  const text = message.split('\n')[0]! || (code ?? name)
  const [status, s3Code] = [statusOf(error), error instanceof S3ServiceException ? `${name} ` : '']
  return (status === undefined ? text : `HTTP ${status} ${s3Code}${text}`).replace(/[ .]+$/, '')
}

/** Runs around each attempt, after signing. It reads an object's body there, so that a connection that breaks during it is retried too. */
const watch =
  (attempts: Attempts, { headers, consume }: AttemptOptions) =>
  <Args, Result extends { readonly output?: object }>(next: (args: Args) => Promise<Result>) =>
  async (args: Args): Promise<Result> => {
    const { authorization = '', 'x-amz-security-token': token } = Object.assign(headersOf(args), headers)
    const signing = /Credential=([^/]+).*Signature=(\w+)/.exec(authorization)?.slice(1) ?? []
    for (const secret of [token, ...signing]) if (secret) attempts.secrets.add(secret)
    try {
      const result = await next(args)
      const { output = {} } = result
      if ('Body' in output && output.Body instanceof Readable) await consume?.(output.Body)
      return result
    } catch (error) {
      if (!attempts.abortSignal.aborted) attempts.failure = error
      throw error
    }
  }
const aroundSending = { step: 'deserialize', priority: 'high' } as const

export class S3Storage implements BackupStorage {
  readonly endpoint: string
  readonly #options: S3Options
  readonly #client: S3Client
  /** The host of the last request. */
  #host = ''

  constructor(options: S3Options) {
    this.#options = options
    this.endpoint = options.endpoint?.replace(/\/+$/, '') ?? ''
    this.#client = openClient(options)
    this.#client.middlewareStack.add(
      next => args => {
        this.#host = (args.request as { hostname: string }).hostname
        return next(args)
      },
      { step: 'finalizeRequest' },
    )
    this.#client.middlewareStack.add(
      (next, { commandName }) =>
        async args => {
          const result = await next(args)
          const response = result.response as { readonly statusCode: number; body: Readable }
          if (commandName !== 'GetObjectCommand' || response.statusCode >= 300)
            response.body = Readable.from(limitedDocument(response.body))
          return result
        },
      { step: 'deserialize', priority: 'low' },
    )
  }

  describe(path: string): string {
    return `s3://${this.#options.bucket}/${this.#options.prefix}${path}`
  }

  async location(): Promise<SharedLocation | undefined> {
    const { bucket, prefix } = this.#options
    // A profile may name another server. A store without that endpoint would send the files to AWS.
    if (this.endpoint === '' && !/\.amazonaws\.com(\.cn)?$/.test(this.#host)) return undefined
    const { config } = this.#client
    const { accessKeyId: accessKey, secretAccessKey, sessionToken = '' } = await config.credentials()
    const region = await config.region()
    return {
      directory: '',
      s3: { bucket, prefix, endpoint: this.endpoint, region, accessKey, secretAccessKey, sessionToken },
    }
  }

  async write(path: string, body: Uint8Array, signal?: AbortSignal): Promise<void> {
    const { storageClass, sse, sseKmsKeyId, acl } = this.#options.upload ?? {}
    const given = Object.entries({
      StorageClass: storageClass,
      ServerSideEncryption: sse,
      SSEKMSKeyId: sseKmsKeyId,
      ACL: acl,
    })
    const [md5, sha256] = await Promise.all([md5Of(body), subtle.digest('SHA-256', body)])
    const command = new PutObjectCommand({
      ...(Object.fromEntries(given.filter(([, value]) => value)) as Partial<PutObjectCommandInput>),
      ...this.#object(path),
      Body: body,
      ContentMD5: md5,
    })
    // Without this header, the client would hash the body on the event loop.
    command.middlewareStack.add(
      next => args => {
        headersOf(args)['x-amz-content-sha256'] = Buffer.from(sha256).toString('hex')
        return next(args)
      },
      { step: 'build' },
    )
    await this.#request(
      'write',
      path,
      attempts => {
        command.middlewareStack.add(watch(attempts, { headers: this.#headers }), aroundSending)
        return this.#client.send(command, attempts)
      },
      signal,
    )
  }

  async read(path: string): Promise<Buffer | undefined> {
    let bytes: Buffer | undefined
    await this.#get(path, async body => {
      bytes = Buffer.concat(await body.toArray())
    })
    return bytes
  }

  /** @param consume  is called again, from the object's start, after a broken connection @returns false: there is no such object */
  stream(
    path: string,
    consume: (chunks: AsyncIterable<Buffer>) => Promise<void>,
    signal: AbortSignal,
  ): Promise<boolean> {
    let furthest = 0
    async function* extending(body: Readable, { extendLimit }: Attempts): AsyncIterable<Buffer> {
      let position = 0
      for await (const chunk of body as AsyncIterable<Buffer>) {
        position += chunk.length
        if (position > furthest) extendLimit()
        furthest = Math.max(furthest, position)
        yield chunk
      }
    }
    return this.#get(path, (body, attempts) => consume(extending(body, attempts)), signal)
  }

  close(): void {
    this.#client.destroy()
  }

  #get(
    path: string,
    consume: (body: Readable, attempts: Attempts) => Promise<void>,
    signal?: AbortSignal,
  ): Promise<boolean> {
    const command = new GetObjectCommand(this.#object(path))
    return this.#request(
      'read',
      path,
      attempts => {
        command.middlewareStack.add(
          watch(attempts, { headers: this.#headers, consume: body => consume(body, attempts) }),
          aroundSending,
        )
        return this.#client.send(command, attempts).then(
          () => true,
          (error: unknown) => {
            // Another 404, such as a proxy's, does not prove that the object is absent.
            if ((error as Error).name === 'NoSuchKey') return false
            throw error
          },
        )
      },
      signal,
    )
  }

  get #headers(): Record<string, string> {
    return this.#options.isOnBehalf === true ? { via: '1.1 karst' } : {}
  }

  async folders(): Promise<string[]> {
    return (await this.#list(''))
      .flatMap(page => page.CommonPrefixes ?? [])
      .map(({ Prefix: prefix }) => lastName(prefix))
  }

  async sizes(folder: string): Promise<Map<string, number>> {
    const objects = (await this.#list(`${folder}/`)).flatMap(page => page.Contents ?? [])
    return new Map(objects.map(({ Key: key, Size: size }) => [lastName(key), Number(size)]))
  }

  #object(path: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.#options.bucket, Key: this.#options.prefix + path }
  }

  /**
   * Lists objects page by page. The SDK's paginator is not used, because it ends without an error at a truncated page that lacks its
   * token.
   */
  async #list(path: string): Promise<ListObjectsV2CommandOutput[]> {
    const { bucket, prefix } = this.#options
    const pages: ListObjectsV2CommandOutput[] = []
    const tokens = new Set<string>()
    for (let token: string | undefined; ; ) {
      const command = new ListObjectsV2Command({
        Bucket: bucket,
        Prefix: prefix + path,
        Delimiter: '/',
        ContinuationToken: token,
      })
      const page = await this.#request('list', path, attempts => {
        command.middlewareStack.add(watch(attempts, { headers: this.#headers }), aroundSending)
        return this.#client.send(command, attempts)
      })
      pages.push(page)
      token = page.NextContinuationToken
      if (page.IsTruncated === false) return pages
      if (page.IsTruncated === undefined)
        throw this.#malformed('list', path, 'it does not say whether the listing is complete')
      if (!token || tokens.has(token))
        throw this.#malformed('list', path, 'the listing is truncated, and has no new continuation token')
      tokens.add(token)
    }
  }

  #malformed(action: string, path: string, reason: string): BackupError {
    return new BackupError(
      'StorageRefused',
      `cannot ${action} ${this.describe(path)}: the response is cut short or is not S3's (${
        reason
      }). Check the endpoint, and run the command again`,
    )
  }

  async #request<T>(
    action: string,
    path: string,
    send: (attempts: Attempts) => Promise<T>,
    signal?: AbortSignal,
  ): Promise<T> {
    const { retryMs, credentials } = this.#options
    const controller = new AbortController()
    const abort = (): void => {
      controller.abort()
    }
    const timer = setTimeout(abort, Math.min(retryMs, 2 ** 31 - 1))
    const secrets = new Set(typeof credentials === 'object' ? [credentials.secretAccessKey] : [])
    const attempts: Attempts = {
      abortSignal: controller.signal,
      extendLimit: () => {
        timer.refresh()
      },
      secrets,
    }
    signal?.addEventListener('abort', abort)
    try {
      signal?.throwIfAborted()
      // Race against the abort signal, because it does not reach every source of credentials.
      return await Promise.race([
        send(attempts),
        once(controller.signal, 'abort').then(() => Promise.reject(new Error('no response'))),
      ])
    } catch (cause) {
      if (signal?.aborted !== true) throw this.#failure(action, path, cause, attempts)
      throw new BackupError('StorageUnavailable', `cannot ${action} ${this.describe(path)}: the request was cancelled`)
    } finally {
      clearTimeout(timer)
      signal?.removeEventListener('abort', abort)
    }
  }

  #failure(action: string, path: string, cause: unknown, { abortSignal, failure, secrets }: Attempts): BackupError {
    const { retryMs, advice = commandAdvice } = this.#options
    // The reason for a failure, without credentials: a server may quote the request in its error.
    const reasonFor = (error: unknown): string =>
      [...secrets]
        .reduce((text, secret) => text.replaceAll(secret, '***'), reasonOf(error))
        .substring(0, reasonCharsMax)
    const failed = `cannot ${action} ${this.describe(path)}`
    const status = statusOf(cause)
    if (abortSignal.aborted || (status === undefined && cause === failure)) {
      const reason = failure === undefined ? `no response within ${retryMs} ms` : reasonFor(failure)
      return new BackupError(
        'StorageUnavailable',
        `${failed}: S3 at ${this.endpoint || 'AWS'} is unavailable (${reason}). ${advice.unavailable}`,
        { cause },
      )
    }
    if (status !== undefined && status < 300) return this.#malformed(action, path, reasonFor(cause))
    if ((cause as Error).name === 'CredentialsProviderError') {
      return new BackupError(
        'InvalidLocation',
        `${failed}: no S3 credentials (${reasonFor(cause)}). ${advice.credentials}`,
        { cause },
      )
    }
    return new BackupError(
      'StorageRefused',
      `${failed}: ${reasonFor(cause)}. Check the bucket, the region and the credentials`,
      { cause },
    )
  }
}
