/** Configures the AWS SDK's client so that it reaches the servers that BR's client reaches. */
import { S3Client, type S3ServiceException } from '@aws-sdk/client-s3'
import { clientConfig, type AwsOptions } from '../../runtime/aws/client-config.js'
import { transientCodes } from './s3-errors.js'

export interface ClientOptions extends AwsOptions {
  /** Whether buckets are addressed by path. Default: only with `endpoint`. */
  readonly isPathStyle?: boolean
  /**
   * The AWS region. Default: us-east-1, unless the credential chain is used and its profile or instance has a region.
   */
  readonly region: string | undefined
  /** How long a request is retried without progress. */
  readonly retryMs: number
}

const defaultRegion = 'us-east-1'
const awsRegion = /^(?!.*fips)[a-z]+(-[a-z]+)+-\d+$/
/**
 * A connection that is silent for a third of the time limit, and at least for this long, is closed and its request is
 * sent again.
 */
const silenceMsMin = 10_000

/** While requests are refused, the credential chain starts again at most this often. It may have to call STS or the instance's metadata. */
const chainMsMin = 60_000

export function openClient(options: ClientOptions): S3Client {
  const { endpoint, region, credentials, retryMs, isPathStyle = endpoint !== undefined } = options
  const silenceMs = Math.ceil(Math.min(Math.max(silenceMsMin, retryMs / 3), 2 ** 30))
  let found: Promise<string> | undefined
  const findRegion = (): Promise<string> => (found ??= new S3Client().config.region().catch(() => defaultRegion))
  // The SDK refuses or rewrites region names that AWS does not have. Other servers need the name only in the signature.
  // A name like AWS's stays the client's region, because the credential chain assumes roles there.
  const isOnlySigned = endpoint !== undefined && region !== undefined && !awsRegion.test(region)
  const client = new S3Client({
    ...clientConfig(options, { retryMs, silenceMs, transientCodes }),
    forcePathStyle: isPathStyle,
    region: isOnlySigned ? defaultRegion : (region ?? (credentials === undefined ? findRegion : defaultRegion)),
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
