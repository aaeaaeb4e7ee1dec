/** What the clients of S3 and KMS have in common: their endpoint, credentials, connections and retries. */
import type { S3ClientConfig } from '@aws-sdk/client-s3'
import { backoffMs } from '../../common/flow/backoffs.js'
import { awsAgent, type AgentLimits } from './agents.js'
import { notImplementedStatus, requestTimeoutStatus, statusOf } from './status.js'

export interface AwsOptions {
  /** The URL of a server other than AWS. */
  readonly endpoint: string | undefined
  /** Default: the AWS credential chain. */
  readonly credentials: S3ClientConfig['credentials'] | undefined
  /** A remote client chose the endpoint, so the machine's AWS configuration cannot change it. */
  readonly isOnBehalf?: boolean | undefined
}

export interface RetryRules extends AgentLimits {
  /** Default: a request is retried until it is aborted. */
  readonly attemptsMax?: number
  /** The codes of transient errors that the SDK takes for mistakes of the client. */
  readonly transientCodes?: ReadonlySet<string>
}

type RetryStrategy = Extract<S3ClientConfig['retryStrategy'], { readonly acquireInitialRetryToken: unknown }>
type RetryToken = Awaited<ReturnType<RetryStrategy['acquireInitialRetryToken']>>

interface SharedConfig {
  readonly endpoint?: string
  readonly useFipsEndpoint?: boolean
  readonly useDualstackEndpoint?: boolean
  readonly ignoreConfiguredEndpointUrls?: boolean
  readonly credentials?: NonNullable<AwsOptions['credentials']>
  readonly ignoreCache?: boolean
  readonly retryStrategy: RetryStrategy
  readonly requestHandler: Record<string, unknown>
}

const pauseMsMax = 2_000
/** The size limit of any response but an object of S3. A page of a listing has up to about 1.5 MiB. */
const documentBytesMax = 8 << 20

/** The headers that are added to a signed request. With `Via`, a karst node never trusts a request as its own machine's. */
export const viaHeaders = ({ isOnBehalf }: Pick<AwsOptions, 'isOnBehalf'>): Record<string, string> =>
  isOnBehalf === true ? { via: '1.1 karst' } : {}

/** Enforces `documentBytesMax`, because the SDK collects a document in memory, however long it is. */
export async function* limitedDocument(body: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  let bytes = 0
  for await (const chunk of body) {
    bytes += chunk.length
    if (bytes > documentBytesMax) throw new Error(`the response has more than ${documentBytesMax} bytes`)
    yield chunk
  }
}

const retryToken = (count: number, leastMs = 0): RetryToken => ({
  getRetryCount: () => count,
  getRetryDelay: () => Math.max(leastMs, backoffMs(50, pauseMsMax, count, Math.random())),
})

/**
 * Retries server errors, throttling, a skewed clock and broken connections, and not before the time of a `Retry-After` header. A pause of
 * `retryMs` outlasts the request. The SDK's own strategies cannot retry until a request is aborted.
 */
const retryStrategyOf = ({ retryMs, attemptsMax = Infinity, transientCodes }: RetryRules): RetryStrategy => ({
  acquireInitialRetryToken: () => Promise.resolve(retryToken(0)),
  refreshRetryTokenForRetry: (token, { errorType, error, retryAfterHint }) => {
    const status = statusOf(error)
    const isTransient =
      errorType !== 'CLIENT_ERROR' || status === requestTimeoutStatus || transientCodes?.has(error?.name ?? '') === true
    const attempts = token.getRetryCount() + 1
    if (!isTransient || status === notImplementedStatus || attempts >= attemptsMax)
      return Promise.reject(new Error('not retried'))
    const askedMs = Math.min((retryAfterHint?.getTime() ?? 0) - Date.now(), retryMs, 2 ** 30)
    return Promise.resolve(retryToken(attempts, askedMs))
  },
  recordSuccess: () => {},
})

export function clientConfig({ endpoint, credentials, isOnBehalf }: AwsOptions, rules: RetryRules): SharedConfig {
  // Silence the SDK's warning about Node versions that its later releases will not support. This release is pinned.
  process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] ??= 'true'
  return {
    ...(endpoint !== undefined && { endpoint, useFipsEndpoint: false, useDualstackEndpoint: false }),
    ...(isOnBehalf === true && { ignoreConfiguredEndpointUrls: true }),
    // Without `ignoreCache`, the credential chain reads its files only once for the whole process.
    ...(credentials ? { credentials } : { ignoreCache: true }),
    retryStrategy: retryStrategyOf(rules),
    // The agents watch for silence.
    requestHandler: { socketTimeout: 0, httpAgent: awsAgent(false, rules), httpsAgent: awsAgent(true, rules) },
  }
}
