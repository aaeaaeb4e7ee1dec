import { createHash, subtle } from 'node:crypto'
import { once } from 'node:events'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setImmediate as nextIteration } from 'node:timers/promises'
import {
  DeleteObjectCommand,
  DeleteObjectsCommand,
  GetObjectCommand,
  HeadObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3ServiceException,
  type ListObjectsV2CommandInput,
  type ListObjectsV2CommandOutput,
  type PutObjectCommandInput,
  type S3Client,
} from '@aws-sdk/client-s3'
import type { ByteRange } from '../../meta/files/external-storage.js'
import { limitedDocument, viaHeaders } from '../../runtime/aws/client-config.js'
import { notImplementedStatus, statusOf } from '../../runtime/aws/status.js'
import { TransferLimit } from '../../runtime/aws/transfer-limit.js'
import { BackupError, isArchived } from '../errors.js'
import type { BackupStorage, OnArchived, SharedLocation } from './api.js'
import { archiveProbeOf, type ArchiveProbe } from './s3-archives.js'
import { openClient, type ClientOptions } from './s3-client.js'
import { credentialCodes, exposeError, rightRegionOf } from './s3-errors.js'

export interface S3Options extends ClientOptions {
  readonly bucket: string
  /** Empty, or ending in `/`. */
  readonly prefix: string
  /** Options for written objects. An empty string leaves the bucket's default. */
  readonly upload?: Readonly<Record<'storageClass' | 'sse' | 'sseKmsKeyId' | 'acl', string>>
  /** Set if the location may only be read and pruned. */
  readonly writeRefusal?: BackupError | undefined
  /** What error messages tell the user to do. */
  readonly advice?: typeof commandAdvice
}

/** The limit of one DeleteObjects request, and the number of single requests at a time. */
const deletes = { batch: 1_000, lanes: 32 } as const
/** The statuses with which servers refuse to replace or delete an object. */
const protectedStatuses = [400, 403, 405, 409, 412]
/** The codes with which servers refuse a header that they do not support. */
const unsupportedCodes = ['NotImplemented', 'InvalidArgument', 'InvalidRequest']
const existsStatus = 412

/**
 * The locations that have taken a put only with `If-None-Match`. The process remembers them, because a store opens a client for each
 * request, and would otherwise upload most files twice.
 */
const conditionalPlaces = new Set<string>()
const conditionalPlacesMax = 64

const commandAdvice = {
  unavailable: 'Run the command again later, or raise --timeout',
  credentials: 'Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE',
}

/** The number of requests at a time that check what a listing has shown. */
const probeLanes = 16
/** The top-level folders that karst creates. A location may have others, which its credentials need not be able to list. */
const ownFolders = /^(log-|\d{8}-)/
const reasonCharsMax = 500
/** An upload reports its progress in steps of this size. */
const uploadStepBytes = 64 << 10

/** The state of one request: its time limit, why its last attempt failed, and the credentials that it has sent. */
interface Attempts {
  readonly abortSignal: AbortSignal
  readonly limit: TransferLimit
  readonly secrets: Set<string>
  failure?: unknown
}

/** @param hasLength  the response has declared its length, so it cannot go on for ever */
type Consume = (body: Readable, limit: TransferLimit, hasLength: boolean) => Promise<void>

interface AttemptOptions {
  /** Headers that are added to the signed request. */
  readonly headers: Readonly<Record<string, string>>
  readonly upload?: Uint8Array
  readonly consume?: Consume
}

const headersOf = (args: unknown): Record<string, string> =>
  (args as { request: { headers: Record<string, string> } }).request.headers

/** Computes an MD5 in slices, because hashing a large file at once would block the event loop of a store. */
async function md5Of(bytes: Uint8Array): Promise<string> {
  const hash = createHash('md5')
  const sliceBytes = 256 << 10
  for (let at = 0; at < bytes.length; at += sliceBytes) {
    if (at > 0) await nextIteration()
    hash.update(bytes.subarray(at, at + sliceBytes))
  }
  return hash.digest('base64')
}

async function* downloading(body: Readable, limit: TransferLimit): AsyncIterable<Buffer> {
  let position = 0
  for await (const chunk of body as AsyncIterable<Buffer>) {
    limit.moved((position += chunk.length), 'download')
    yield chunk
  }
}

/** Yields a body as fast as the connection takes it. */
function* uploading(bytes: Uint8Array, moved: (position: number) => void): Iterable<Uint8Array> {
  for (let at = 0; at < bytes.length; at += uploadStepBytes) {
    moved(Math.min(at + uploadStepBytes, bytes.length))
    yield bytes.subarray(at, at + uploadStepBytes)
  }
}

const lastName = (key = ''): string => key.split('/').findLast(part => part !== '') ?? ''
const statusBehind = (error: unknown): number => statusOf((error as Error).cause) ?? 0
const codeBehind = (error: unknown): string => ((error as Error).cause as Error | undefined)?.name ?? ''
const mayBeProtected = (error: unknown): boolean =>
  protectedStatuses.includes(statusBehind(error)) && !credentialCodes.includes(codeBehind(error))

const mayLackFeature = (error: unknown): boolean =>
  statusBehind(error) === notImplementedStatus ||
  (statusBehind(error) === 400 && unsupportedCodes.includes(codeBehind(error)))

async function inBatches<Item>(
  items: readonly Item[],
  size: number,
  task: (item: Item) => Promise<void>,
): Promise<void> {
  for (let at = 0; at < items.length; at += size) await Promise.all(items.slice(at, at + size).map(task))
}

function reasonOf(error: unknown): string {
  const { name, message, code } = error as NodeJS.ErrnoException
  const text = message.split('\n')[0]! || (code ?? name)
  const status = statusOf(error)
  const s3Code = error instanceof S3ServiceException ? `${name} ` : ''
  return (status === undefined ? text : `HTTP ${status} ${s3Code}${text}`).replace(/[ .]+$/, '')
}

/**
 * Runs around each attempt, after signing. It reads an object's body there, so that a connection that breaks during it
 * is retried too. An upload becomes a stream only there, because the SDK does not retry a request that it knows to have
 * one.
 */
const watch =
  (attempts: Attempts, { headers, upload, consume }: AttemptOptions) =>
  <Args, Result extends { readonly output?: object }>(next: (args: Args) => Promise<Result>) =>
  async (args: Args): Promise<Result> => {
    const { authorization = '', 'x-amz-security-token': token } = Object.assign(headersOf(args), headers)
    const signing = /Credential=([^/]+).*Signature=(\w+)/.exec(authorization)?.slice(1) ?? []
    for (const secret of [token, ...signing]) if (secret) attempts.secrets.add(secret)
    let isOver = false
    const moved = (position: number): void => {
      // A server may respond before it has read the whole body.
      if (!isOver) attempts.limit.moved(position, 'upload')
    }
    try {
      const { request } = args as { request: object }
      const body = upload && Readable.from(uploading(upload, moved), { highWaterMark: 1 })
      const result = await next(
        body ? { ...args, request: Object.assign(Object.create(request), request, { body }) as object } : args,
      )
      const { output = {} } = result
      if ('Body' in output && output.Body instanceof Readable)
        await consume?.(output.Body, attempts.limit, 'ContentLength' in output && output.ContentLength !== undefined)
      return result
    } catch (error) {
      if (!attempts.abortSignal.aborted) attempts.failure = error
      attempts.limit.failed()
      throw error
    } finally {
      isOver = true
    }
  }
const aroundSending = { step: 'deserialize', priority: 'high' } as const

export class S3Storage implements BackupStorage {
  readonly endpoint: string
  readonly mayArchive = true
  readonly #options: S3Options
  readonly #client: S3Client
  /** The host of the last request. */
  #host = ''
  /** False once the server has refused such a request as a whole. */
  readonly #supports = { conditions: true, batches: true }
  /** The top-level folders in which this client has seen an object since its last deletion. */
  readonly #filled = new Set<string>()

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
          const response = result.response as { statusCode: number; body: Readable }
          if (commandName === 'GetObjectCommand' && response.statusCode < 300) return result
          response.body = Readable.from(limitedDocument(response.body))
          await exposeError(response)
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
    // A store without the profile's endpoint would send the files to AWS.
    if (this.endpoint === '' && !this.#isAws) return undefined
    const { config } = this.#client
    const { accessKeyId: accessKey, secretAccessKey, sessionToken = '' } = await config.credentials()
    const region = this.#options.region ?? (await config.region())
    return {
      directory: '',
      s3: { bucket, prefix, endpoint: this.endpoint, region, accessKey, secretAccessKey, sessionToken },
    }
  }

  /** @param isNew  the server must not replace an object, if it supports that condition */
  async write(path: string, body: Uint8Array, signal?: AbortSignal, isNew = false): Promise<void> {
    if (this.#options.writeRefusal !== undefined) throw this.#options.writeRefusal
    try {
      await (isNew ? this.#create(path, body, signal) : this.#createOrReplace(path, body, signal))
    } catch (error) {
      // The response to an earlier attempt may have been lost.
      if (!mayBeProtected(error) || !(await this.#holds(path, body, signal))) throw error
    }
  }

  async #create(path: string, body: Uint8Array, signal: AbortSignal | undefined): Promise<void> {
    const isConditional = this.#supports.conditions
    await this.#put(path, body, signal, isConditional).catch(async (error: unknown) => {
      if (!isConditional || !mayLackFeature(error)) throw error
      await this.#put(path, body, signal, false)
      this.#supports.conditions = false
    })
  }

  /**
   * A bucket's policy may deny every put without the condition, while some servers refuse every put with it. So a put has the condition
   * only once one without it was denied.
   */
  async #createOrReplace(path: string, body: Uint8Array, signal: AbortSignal | undefined): Promise<void> {
    const place = `${this.endpoint} ${this.describe('')}`
    const failureOf = (put: Promise<void>): Promise<BackupError | void> => put.catch((error: BackupError) => error)
    const putPlainly = (): Promise<BackupError | void> => failureOf(this.#put(path, body, signal, false))
    let denial: BackupError | void = undefined
    if (!conditionalPlaces.has(place)) {
      denial = await putPlainly()
      if (denial === undefined) return
      if (codeBehind(denial) !== 'AccessDenied' || !this.#supports.conditions) throw denial
    }
    const failure = await failureOf(this.#create(path, body, signal))
    if (failure === undefined) {
      if (conditionalPlaces.size >= conditionalPlacesMax) conditionalPlaces.clear()
      conditionalPlaces.add(place)
      return
    }
    if (statusBehind(failure) !== existsStatus) throw failure
    denial ??= await putPlainly()
    if (denial === undefined) return
    if (codeBehind(denial) !== 'AccessDenied') throw denial
    throw new BackupError(
      'StorageRefused',
      `cannot write ${this.describe(path)}: it exists with other contents, and the bucket does not allow replacing it ` +
        '(AccessDenied). Delete it, or allow puts without If-None-Match',
      { cause: denial.cause },
    )
  }

  async #holds(path: string, bytes: Uint8Array, signal: AbortSignal | undefined): Promise<boolean> {
    let isEqual = false
    const compare: Consume = async (body, limit) => {
      let at = 0
      for await (const chunk of downloading(body, limit))
        if (!chunk.equals(bytes.subarray(at, (at += chunk.length)))) return
      isEqual = at === bytes.length
    }
    return (await this.#get(path, compare, signal).catch(() => false)) && isEqual
  }

  async #put(path: string, body: Uint8Array, signal: AbortSignal | undefined, isConditional: boolean): Promise<void> {
    const { storageClass, sse, sseKmsKeyId, acl } = this.#options.upload ?? {}
    const given = Object.entries({
      StorageClass: storageClass,
      ServerSideEncryption: sse,
      SSEKMSKeyId: sseKmsKeyId,
      ACL: acl,
    })
    const [md5, sha256] = await Promise.all([md5Of(body), subtle.digest('SHA-256', body as NodeJS.BufferSource)])
    const command = new PutObjectCommand({
      ...(Object.fromEntries(given.filter(([, value]) => value)) as Partial<PutObjectCommandInput>),
      ...this.#object(path),
      Body: body,
      ContentMD5: md5,
      ...(isConditional && { IfNoneMatch: '*' }),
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
        command.middlewareStack.add(watch(attempts, { headers: this.#headers, upload: body }), aroundSending)
        return this.#client.send(command, attempts)
      },
      signal,
    )
  }

  async read(path: string): Promise<Buffer | undefined> {
    let bytes: Buffer | undefined
    await this.#get(path, async (body, limit, hasLength) => {
      bytes = await buffer(hasLength ? downloading(body, limit) : body)
    })
    return bytes
  }

  /** @param consume  is called again, from the object's start, after a broken connection @returns false: there is no such object */
  stream(
    path: string,
    consume: (chunks: AsyncIterable<Buffer>) => Promise<void>,
    signal: AbortSignal,
    range?: ByteRange,
  ): Promise<boolean> {
    return this.#get(path, (body, limit) => consume(downloading(body, limit)), signal, range)
  }

  close(): void {
    this.#client.destroy()
  }

  #get(path: string, consume: Consume, signal?: AbortSignal, range?: ByteRange): Promise<boolean> {
    const command = new GetObjectCommand({ ...this.#object(path), Range: range && `bytes=${range.start}-${range.end}` })
    return this.#request(
      'read',
      path,
      attempts => {
        command.middlewareStack.add(watch(attempts, { headers: this.#headers, consume }), aroundSending)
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
    return viaHeaders(this.#options)
  }

  /** A profile may name another server than AWS, so this is known only after a request. */
  get #isAws(): boolean {
    return /\.amazonaws\.com(\.cn)?$/.test(this.#host)
  }

  /** In a bucket with versions, MinIO and SeaweedFS also list a folder whose objects all have delete markers. This leaves it out. */
  async folders(): Promise<string[]> {
    const names: string[] = []
    for await (const page of this.#list('', { Delimiter: '/' }))
      names.push(...(page.CommonPrefixes ?? []).map(one => lastName(one.Prefix)))
    const isDoubtful = (name: string): boolean => !this.#isAws && ownFolders.test(name) && !this.#filled.has(name)
    const empty = new Set<string>()
    await inBatches(names.filter(isDoubtful), probeLanes, async name => {
      ;((await this.#hasObjects(name)) ? this.#filled : empty).add(name)
    })
    return names.filter(name => !empty.has(name))
  }

  async #hasObjects(folder: string): Promise<boolean> {
    for await (const { Contents = [] } of this.#list(`${folder}/`, { MaxKeys: 10 }))
      if (Contents.length > 0) return true
    return false
  }

  async sizes(folder: string, onArchived?: OnArchived): Promise<Map<string, number>> {
    const sizes = new Map<string, number>()
    for await (const page of this.#list(`${folder}/`, { Delimiter: '/' })) {
      for (const { Key: key, Size: size } of page.Contents ?? []) sizes.set(lastName(key), Number(size))
      if (onArchived !== undefined) await this.#findArchived(folder, page, onArchived)
    }
    return sizes
  }

  async *files(folder: string, isShallow = false, onArchived?: OnArchived): AsyncGenerator<string, void> {
    const prefixLength = `${this.#options.prefix}${folder}/`.length
    for await (const page of this.#list(`${folder}/`, isShallow ? { Delimiter: '/' } : {})) {
      if (onArchived !== undefined) await this.#findArchived(folder, page, onArchived)
      for (const { Prefix: prefix } of page.CommonPrefixes ?? []) yield Buffer.from(`${lastName(prefix)}/`).toString()
      // Copy each name, because a substring would keep its whole page in memory.
      for (const { Key: key = '' } of page.Contents ?? []) yield Buffer.from(key.slice(prefixLength)).toString()
    }
  }

  async #findArchived(folder: string, page: ListObjectsV2CommandOutput, onArchived: OnArchived): Promise<void> {
    const nowMs = Date.now()
    const doubtful = (page.Contents ?? []).flatMap(object => {
      const probe = archiveProbeOf(object, nowMs)
      // An empty object has no first byte to read.
      return probe === undefined || object.Size === 0
        ? []
        : { probe, path: object.Key!.slice(this.#options.prefix.length) }
    })
    await inBatches(doubtful, probeLanes, async ({ probe, path }) => {
      if (await this.#isArchived(path, probe)) onArchived(path.slice(folder.length + 1), this.#archived('read', path))
    })
  }

  /** An object that was deleted after the listing is not archived. */
  async #isArchived(path: string, probe: ArchiveProbe): Promise<boolean> {
    try {
      if (probe === 'read') {
        await this.#get(path, async body => void (await buffer(body)), undefined, { start: 0, end: 0 })
        return false
      }
      const command = new HeadObjectCommand(this.#object(path))
      const { ArchiveStatus } = await this.#request('read', path, attempts => {
        command.middlewareStack.add(watch(attempts, { headers: this.#headers }), aroundSending)
        return this.#client.send(command, attempts)
      })
      return ArchiveStatus !== undefined
    } catch (error) {
      if (!isArchived(error) && statusBehind(error) !== 404) throw error
      return isArchived(error)
    }
  }

  async delete(paths: readonly string[], onRefused?: (error: BackupError) => void): Promise<void> {
    const refuse = (error: BackupError): void => {
      if (onRefused === undefined) throw error
      onRefused(error)
    }
    this.#filled.clear()
    for (let at = 0; at < paths.length; at += deletes.batch) {
      const left = await this.#deleteBatch(paths.slice(at, at + deletes.batch), refuse)
      await inBatches(left, deletes.lanes, path => this.#deleteOne(path, refuse))
    }
  }

  /** @returns the paths that the server has neither deleted nor refused */
  async #deleteBatch(paths: string[], refuse: (error: BackupError) => void): Promise<string[]> {
    if (paths.length === 1 || !this.#supports.batches) return paths
    const left = new Map(paths.map(path => [this.#object(path).Key, path]))
    const objects = [...left.keys()].map(key => ({ Key: key }))
    const command = new DeleteObjectsCommand({ Bucket: this.#options.bucket, Delete: { Objects: objects } })
    // The SDK sends only a CRC32, which older servers do not take.
    command.middlewareStack.add(
      next => async args => {
        headersOf(args)['content-md5'] = await md5Of(Buffer.from((args.request as { body: string }).body))
        return await next(args)
      },
      { step: 'build' },
    )
    const result = await this.#request('delete', paths[0]!, attempts => {
      command.middlewareStack.add(watch(attempts, { headers: this.#headers }), aroundSending)
      return this.#client.send(command, attempts)
    }).catch((error: BackupError) => {
      if (error.code !== 'StorageRefused') throw error
      this.#supports.batches = false
      return undefined
    })
    for (const { Key: key = '' } of result?.Deleted ?? []) left.delete(key)
    for (const { Key: key = '', Code: code } of result?.Errors ?? []) {
      const path = left.get(key)
      if (path === undefined || code !== 'AccessDenied') continue
      left.delete(key)
      refuse(new BackupError('StorageRefused', `cannot delete ${this.describe(path)}: ${code}`))
    }
    return [...left.values()]
  }

  async #deleteOne(path: string, refuse: (error: BackupError) => void): Promise<void> {
    const command = new DeleteObjectCommand(this.#object(path))
    await this.#request('delete', path, attempts => {
      command.middlewareStack.add(watch(attempts, { headers: this.#headers }), aroundSending)
      return this.#client.send(command, attempts)
    }).catch((error: BackupError) => {
      // Google Cloud Storage reports a missing object, also after an attempt whose response was lost.
      if (codeBehind(error) === 'NoSuchKey') return
      if (!mayBeProtected(error)) throw error
      refuse(error)
    })
  }

  #object(path: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.#options.bucket, Key: this.#options.prefix + path }
  }

  /**
   * Lists objects page by page. The SDK's paginator is not used, because it ends without an error at a truncated page that lacks its
   * token.
   */
  async *#list(
    path: string,
    input: Pick<ListObjectsV2CommandInput, 'Delimiter' | 'MaxKeys'>,
  ): AsyncGenerator<ListObjectsV2CommandOutput, void> {
    const { bucket, prefix } = this.#options
    const tokens = new Set<string>()
    for (let token: string | undefined; ;) {
      const command = new ListObjectsV2Command({
        Bucket: bucket,
        Prefix: prefix + path,
        ...input,
        ContinuationToken: token,
      })
      const page = await this.#request('list', path, attempts => {
        command.middlewareStack.add(watch(attempts, { headers: this.#headers }), aroundSending)
        return this.#client.send(command, attempts)
      })
      yield page
      token = page.NextContinuationToken
      if (page.IsTruncated === false) return
      if (page.IsTruncated === undefined)
        throw this.#malformed('list', path, 'it does not say whether the listing is complete')
      if (!token || tokens.has(token))
        throw this.#malformed('list', path, 'the listing is truncated, and has no new continuation token')
      tokens.add(token)
    }
  }

  #archived(action: string, path: string, cause?: unknown): BackupError {
    const reason = 'it is archived (InvalidObjectState). Restore it in S3 first, or use another backup'
    return new BackupError('FileArchived', `cannot ${action} ${this.describe(path)}: ${reason}`, { cause })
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
    const limit = new TransferLimit(retryMs, abort)
    const secrets = new Set(typeof credentials === 'object' ? [credentials.secretAccessKey] : [])
    const attempts: Attempts = { abortSignal: controller.signal, limit, secrets }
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
      limit.close()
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
    if ((cause as Error).name === 'InvalidObjectState') return this.#archived(action, path, cause)
    const region = rightRegionOf(cause)
    const remedy = region
      ? `The bucket is in the region ${region}: give that one`
      : 'Check the bucket, the region and the credentials'
    return new BackupError('StorageRefused', `${failed}: ${reasonFor(cause)}. ${remedy}`, { cause })
  }
}
