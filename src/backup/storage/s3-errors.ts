/** Classifies the errors of S3. */
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { statusOf } from '../../runtime/aws/status.js'

/** The transient errors that the AWS SDK does not retry by itself. */
export const transientCodes: ReadonlySet<string> = new Set([
  // Another request is changing the object or its bucket.
  'OperationAborted',
  'ConditionalRequestConflict',
  // The upload was damaged on its way.
  'IncompleteBody',
  'BadDigest',
  // DNS does not have a new bucket yet.
  'TemporaryRedirect',
  // The bucket's key service is throttling.
  'KMS.ThrottlingException',
])
/** The codes with which S3 refuses the credentials themselves, some of them with the status 400. */
export const credentialCodes: readonly string[] = [
  'InvalidAccessKeyId',
  'SignatureDoesNotMatch',
  'ExpiredToken',
  'InvalidToken',
]

interface SdkError {
  readonly $response?: { readonly headers?: Readonly<Record<string, string>> }
}

/** The bucket's region, if the request has failed because it went to another one or was signed for it. */
export function rightRegionOf(error: unknown): string | undefined {
  const { name, $response, Region: inBody } = error as Error & SdkError & { readonly Region?: string }
  if (statusOf(error) !== 301 && !['AuthorizationHeaderMalformed', 'IllegalLocationConstraintException'].includes(name))
    return undefined
  return /^[\w.:-]{1,64}$/.exec($response?.headers?.['x-amz-bucket-region'] ?? inBody ?? '')?.[0]
}

/** The usual status of the errors that no retry helps. Any other error in a successful response counts as a server error. */
const refusalStatuses: ReadonlyMap<string, number> = new Map([
  ['AccessDenied', 403],
  ['InvalidAccessKeyId', 403],
  ['SignatureDoesNotMatch', 403],
  ['NoSuchBucket', 404],
])

/**
 * S3 may send the status 200 before it has the result, and then report an error in the body, even after a part of a listing. This turns
 * such a response into an ordinary error response. It must not get an object, which may have any contents.
 */
export async function exposeError(response: { statusCode: number; body: Readable }): Promise<void> {
  if (response.statusCode >= 300) return
  const document = await buffer(response.body)
  // Names in a listing are escaped, so they cannot have this tag. The result of a deletion has it for each object that stays.
  const start = document.indexOf('<Error>')
  const end = document.lastIndexOf('</Error>')
  const isFailure = start >= 0 && end > start && !document.includes('</DeleteResult>')
  const error = isFailure ? document.subarray(start, end + '</Error>'.length) : undefined
  response.body = Readable.from([error ?? document])
  if (error !== undefined)
    response.statusCode = refusalStatuses.get(/<Code>(\w+)</.exec(error.toString())?.[1] ?? '') ?? 503
}
