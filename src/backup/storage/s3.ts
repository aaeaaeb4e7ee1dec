import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { Readable } from 'node:stream'
import { GetObjectCommand, ListObjectsV2Command, PutObjectCommand, S3Client, S3ServiceException } from '@aws-sdk/client-s3'
import type { ListObjectsV2CommandOutput, S3ClientConfig } from '@aws-sdk/client-s3'
import { BackupError } from '../errors.js'
import type { BackupStorage } from './api.js'

export interface S3Options {
  readonly bucket: string
  /** Empty, or ending in `/`. */
  readonly prefix: string
  /** Of a server other than AWS. Its buckets are addressed by path. */
  readonly endpoint: string | undefined
  /** Default: us-east-1, unless the credential chain is used and its profile or instance has a region. */
  readonly region: string | undefined
  /** Default: the AWS credential chain. */
  readonly credentials: S3ClientConfig['credentials'] | undefined
  /** The time limit of one request with its retries. */
  readonly retryMs: number
}

const defaultRegion = 'us-east-1'
const pauseMsMax = 2_000
/** A connection that is silent for a third of the time limit, and at least for this long, is closed and its request is sent again. */
const silenceMsMin = 10_000
/** As many as `--concurrency` allows. */
const agent = { maxSockets: 64 }

type RetryStrategy = Extract<S3ClientConfig['retryStrategy'], { readonly acquireInitialRetryToken: unknown }>
type RetryToken = Awaited<ReturnType<RetryStrategy['acquireInitialRetryToken']>>

const retryToken = (count: number): RetryToken =>
  ({ getRetryCount: () => count, getRetryDelay: () => Math.min(pauseMsMax, 50 * 2 ** count) * (1 + Math.random()) / 2 })

/** The client's own strategies count attempts. This one retries what the client classifies as temporary until the request is aborted. */
const untilAborted: RetryStrategy = {
  acquireInitialRetryToken: () => Promise.resolve(retryToken(0)),
  refreshRetryTokenForRetry: (token, { errorType }) =>
    errorType === 'CLIENT_ERROR' ? Promise.reject(new Error('not temporary')) : Promise.resolve(retryToken(token.getRetryCount() + 1)),
  recordSuccess: () => {},
}

function openClient({ endpoint, region, credentials, retryMs }: S3Options): S3Client {
  // It warns of Node versions that its later releases will not support. This release is pinned.
  process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] ??= 'true'
  const silenceMs = Math.ceil(Math.max(silenceMsMin, retryMs / 3))
  let found: Promise<string> | undefined
  const findRegion = (): Promise<string> => found ??= new S3Client().config.region().catch(() => defaultRegion)
  return new S3Client({
    ...(endpoint !== undefined && { endpoint, forcePathStyle: true }), ...(credentials && { credentials }),
    region: region ?? (credentials === undefined ? findRegion : defaultRegion), retryStrategy: untilAborted,
    requestHandler: { connectionTimeout: silenceMs, socketTimeout: silenceMs, httpAgent: agent, httpsAgent: agent },
    // Many other servers lack these. Uploads carry Content-MD5, and every file of a backup has a checksum of its own.
    requestChecksumCalculation: 'WHEN_REQUIRED', responseChecksumValidation: 'WHEN_REQUIRED', expectContinueHeader: false,
  })
}

/** Of one request: its time limit, why its last attempt failed, and the object that it has read. */
interface Attempts { readonly abortSignal: AbortSignal; failure?: unknown; body?: Buffer }

const lastName = (key = ''): string => key.split('/').findLast(part => part !== '') ?? ''
const statusOf = (error: unknown): number | undefined => (error as Partial<S3ServiceException>).$metadata?.httpStatusCode

function reasonOf(error: unknown): string {
  const { name, message, code } = error as NodeJS.ErrnoException
  const text = message.split('\n')[0]! || (code ?? name)
  const [status, s3Code] = [statusOf(error), error instanceof S3ServiceException ? `${name} ` : '']
  return (status === undefined ? text : `HTTP ${status} ${s3Code}${text}`).replace(/[ .]+$/, '')
}

/** Runs around each attempt. It reads an object's body there, so that a connection that breaks during it is retried too. */
const watch = (attempts: Attempts) => <Args, Result extends { readonly output: object }>(next: (args: Args) => Promise<Result>) =>
  async (args: Args): Promise<Result> => {
    try {
      const result = await next(args)
      const { output } = result
      if ('Body' in output && output.Body instanceof Readable) attempts.body = Buffer.concat(await output.Body.toArray())
      return result
    } catch (error) {
      if (!attempts.abortSignal.aborted) attempts.failure = error
      throw error
    }
  }
const insideRetries = { step: 'finalizeRequest', priority: 'low' } as const

export class S3Storage implements BackupStorage {
  readonly endpoint: string
  readonly #options: S3Options
  readonly #client: S3Client

  constructor(options: S3Options) {
    this.#options = options
    this.endpoint = options.endpoint?.replace(/\/+$/, '') ?? ''
    this.#client = openClient(options)
  }

  describe(path: string): string { return `s3://${this.#options.bucket}/${this.#options.prefix}${path}` }

  async write(path: string, body: Uint8Array): Promise<void> {
    const command = new PutObjectCommand({ ...this.#object(path), Body: body, ContentMD5: createHash('md5').update(body).digest('base64') })
    await this.#request('write', path, attempts => {
      command.middlewareStack.add(watch(attempts), insideRetries)
      return this.#client.send(command, attempts)
    })
  }

  read(path: string): Promise<Buffer | undefined> {
    const command = new GetObjectCommand(this.#object(path))
    return this.#request('read', path, attempts => {
      command.middlewareStack.add(watch(attempts), insideRetries)
      return this.#client.send(command, attempts).then(() => attempts.body!, (error: unknown) => {
        // Another 404, such as a proxy's, does not prove that the object is absent.
        if ((error as Error).name === 'NoSuchKey') return undefined
        throw error
      })
    })
  }

  async folders(): Promise<string[]> {
    return (await this.#list('')).flatMap(page => page.CommonPrefixes ?? []).map(({ Prefix: prefix }) => lastName(prefix))
  }

  async sizes(folder: string): Promise<Map<string, number>> {
    const objects = (await this.#list(`${folder}/`)).flatMap(page => page.Contents ?? [])
    return new Map(objects.map(({ Key: key, Size: size }) => [lastName(key), Number(size)]))
  }

  #object(path: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.#options.bucket, Key: this.#options.prefix + path }
  }

  /** The client's paginator ends without an error at a truncated page that lacks its token. */
  async #list(path: string): Promise<ListObjectsV2CommandOutput[]> {
    const { bucket, prefix } = this.#options
    const pages: ListObjectsV2CommandOutput[] = []
    const tokens = new Set<string>()
    for (let token: string | undefined; ;) {
      const command = new ListObjectsV2Command({ Bucket: bucket, Prefix: prefix + path, Delimiter: '/', ContinuationToken: token })
      const page = await this.#request('list', path, attempts => {
        command.middlewareStack.add(watch(attempts), insideRetries)
        return this.#client.send(command, attempts)
      })
      pages.push(page)
      token = page.NextContinuationToken
      if (page.IsTruncated === false) return pages
      if (page.IsTruncated === undefined) throw this.#malformed('list', path, 'it does not say whether the listing is complete')
      if (!token || tokens.has(token)) throw this.#malformed('list', path, 'the listing is truncated, and has no new continuation token')
      tokens.add(token)
    }
  }

  #malformed(action: string, path: string, reason: string): BackupError {
    return new BackupError('StorageRefused', `cannot ${action} ${this.describe(path)}: the response is cut short or is not S3's (${
      reason}). Check the endpoint, and run the command again`)
  }

  async #request<T>(action: string, path: string, send: (attempts: Attempts) => Promise<T>): Promise<T> {
    const { retryMs } = this.#options
    const controller = new AbortController()
    const timer = setTimeout(() => { controller.abort() }, Math.min(retryMs, 2 ** 31 - 1))
    const attempts: Attempts = { abortSignal: controller.signal }
    try {
      // The signal does not reach every source of credentials.
      return await Promise.race([send(attempts), once(controller.signal, 'abort').then(() => Promise.reject(new Error('no response')))])
    } catch (cause) {
      const failed = `cannot ${action} ${this.describe(path)}`
      const status = statusOf(cause)
      if (controller.signal.aborted || (status === undefined && cause === attempts.failure)) {
        const reason = attempts.failure === undefined ? `no response within ${retryMs} ms` : reasonOf(attempts.failure)
        throw new BackupError('StorageUnavailable', `${failed}: S3 at ${this.endpoint || 'AWS'} is unavailable (${reason}). `
          + 'Run the command again later, or raise --timeout', { cause })
      }
      if (status !== undefined && status < 300) throw this.#malformed(action, path, reasonOf(cause))
      if ((cause as Error).name === 'CredentialsProviderError') {
        throw new BackupError('InvalidLocation', `${failed}: no S3 credentials (${reasonOf(cause)}). Set AWS_ACCESS_KEY_ID and `
          + 'AWS_SECRET_ACCESS_KEY, or AWS_PROFILE', { cause })
      }
      throw new BackupError('StorageRefused', `${failed}: ${reasonOf(cause)}. Check the bucket, the region and the credentials`, { cause })
    } finally {
      clearTimeout(timer)
    }
  }
}
