/** Configures the AWS SDK's client so that it reaches the servers that BR's client reaches. */
import { S3Client } from '@aws-sdk/client-s3'
import type { S3ClientConfig, S3ServiceException } from '@aws-sdk/client-s3'
import { s3Agent } from './s3-agents.js'
import { isTransient, notImplementedStatus, statusOf } from './s3-errors.js'
import { backoffMs } from '../../common/flow/backoffs.js'

export interface ClientOptions {
  /** The URL of a server other than AWS. */
  readonly endpoint: string | undefined
  /** Whether buckets are addressed by path. Default: only with `endpoint`. */
  readonly isPathStyle?: boolean
  /**
   * The AWS region. Default: us-east-1, unless the credential chain is used and its profile or instance has a region.
   */
  readonly region: string | undefined
  /** The credentials for S3. Default: the AWS credential chain. */
  readonly credentials: S3ClientConfig['credentials'] | undefined
  /** How long a request is retried without progress. */
  readonly retryMs: number
  /**
   * A remote client chose the endpoint, so the machine's AWS configuration cannot change it. Requests have a Via
   * header, so that a karst node never trusts them as its own machine's.
   */
  readonly isOnBehalf?: boolean
}

const defaultRegion = 'us-east-1'
const awsRegion = /^(?!.*fips)[a-z]+(-[a-z]+)+-\d+$/
const pauseMsMax = 2_000
/**
 * A connection that is silent for a third of the time limit, and at least for this long, is closed and its request is
 * sent again.
 */
const silenceMsMin = 10_000

/** While requests are refused, the credential chain starts again at most this often. It may have to call STS or the instance's metadata. */
const chainMsMin = 60_000

type RetryStrategy = Extract<S3ClientConfig['retryStrategy'], { readonly acquireInitialRetryToken: unknown }>
type RetryToken = Awaited<ReturnType<RetryStrategy['acquireInitialRetryToken']>>

const retryToken = (count: number, leastMs = 0): RetryToken => ({
  getRetryCount: () => count,
  getRetryDelay: () => Math.max(leastMs, backoffMs(50, pauseMsMax, count, Math.random())),
})

/**
 * The client's own strategies count attempts. This one retries transient errors until the request is aborted, and not before the time
 * of a `Retry-After` header. A pause of `retryMs` outlasts the request.
 */
const untilAborted = (retryMs: number): RetryStrategy => ({
  acquireInitialRetryToken: () => Promise.resolve(retryToken(0)),
  refreshRetryTokenForRetry: (token, { errorType, error, retryAfterHint }) => {
    if ((errorType === 'CLIENT_ERROR' && !isTransient(error)) || statusOf(error) === notImplementedStatus)
      return Promise.reject(new Error('not temporary'))
    const askedMs = Math.min((retryAfterHint?.getTime() ?? 0) - Date.now(), retryMs, 2 ** 30)
    return Promise.resolve(retryToken(token.getRetryCount() + 1, askedMs))
  },
  recordSuccess: () => {},
})

export function openClient(options: ClientOptions): S3Client {
  const { endpoint, region, credentials, retryMs, isPathStyle = endpoint !== undefined, isOnBehalf = false } = options
  // Silence the SDK's warning about Node versions that its later releases will not support. This release is pinned.
  process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] ??= 'true'
  const limits = { retryMs, silenceMs: Math.ceil(Math.min(Math.max(silenceMsMin, retryMs / 3), 2 ** 30)) }
  let found: Promise<string> | undefined
  const findRegion = (): Promise<string> => (found ??= new S3Client().config.region().catch(() => defaultRegion))
  // The SDK refuses or rewrites region names that AWS does not have. Other servers need the name only in the signature.
  // A name like AWS's stays the client's region, because the credential chain assumes roles there.
  const isOnlySigned = endpoint !== undefined && region !== undefined && !awsRegion.test(region)
  const client = new S3Client({
    ...(endpoint !== undefined && { endpoint, useFipsEndpoint: false, useDualstackEndpoint: false }),
    ...(isOnBehalf && { ignoreConfiguredEndpointUrls: true }),
    // Without `ignoreCache`, the credential chain reads its files only once for the whole process.
    ...(credentials ? { credentials } : { ignoreCache: true }),
    forcePathStyle: isPathStyle,
    region: isOnlySigned ? defaultRegion : (region ?? (credentials === undefined ? findRegion : defaultRegion)),
    retryStrategy: untilAborted(retryMs),
    requestHandler: {
      // The agents watch for silence.
      socketTimeout: 0,
      httpAgent: s3Agent(false, limits),
      httpsAgent: s3Agent(true, limits),
    },
    // Use the SDK's checksums only where required, because many other servers lack them. Uploads carry Content-MD5, and
    // every file of a backup has a checksum of its own.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    expectContinueHeader: false,
  })
  if (isOnlySigned) signFor(client, region)
  if (credentials === undefined) followRotations(client)
  // The SDK names the operation in the query. That is not part of S3's API, and BR does not send it.
  client.middlewareStack.add(
    next => args => {
      delete (args.request as { query: Record<string, string> }).query['x-id']
      return next(args)
    },
    { step: 'build' },
  )
  return client
}

/** S3 has refused the request, or the SDK had nothing valid to sign it with. */
const blamesCredentials = ({ message, $metadata }: Error & Partial<S3ServiceException>): boolean =>
  [400, 401, 403].includes($metadata?.httpStatusCode ?? 0) || /credential/i.test(message)

/**
 * The SDK's chain keeps credentials without an expiry for good, and also the source that it has chosen. A log backup keeps its client, so a
 * refusal starts a new chain. An outage does not, because it may have reached the source of the credentials too.
 */
function followRotations({ config, middlewareStack }: S3Client): void {
  let startedMs = performance.now()
  middlewareStack.add(
    next => args =>
      next(args).catch((error: unknown) => {
        if (blamesCredentials(error as Error) && performance.now() - startedMs >= chainMsMin) {
          startedMs = performance.now()
          // The field's setter builds the default chain when it gets no credentials.
          Object.assign(config, { credentials: undefined })
        }
        throw error
      }),
    { step: 'initialize' },
  )
}

function signFor({ config }: S3Client, signingRegion: string): void {
  const { signer } = config
  config.signer = async scheme => {
    const usual = await signer(scheme)
    return { sign: (request, options) => usual.sign(request, { ...options, signingRegion }) }
  }
}
