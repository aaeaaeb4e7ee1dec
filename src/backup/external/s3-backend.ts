import type { BackupError } from '../errors.js'
import { isBucketName, isEndpoint } from '../storage/open.js'
import { credentialCodes } from '../storage/s3-errors.js'
import { statusOf } from '../../runtime/aws/status.js'
import type { S3Storage } from '../storage/s3.js'
import {
  ExternalStorageError,
  type ByteRange,
  type ExternalStorageErrorCode,
  type S3Location,
} from '../../meta/files/external-storage.js'
import { s3Url } from '../../config/allowed-locations.js'
import type { Backend, Consumer } from './backend.js'

export interface S3Policy {
  /** Rejects if a request may not use this URL. */
  readonly check: (url: string) => void
  /** Whether `check` rejects any URL. */
  readonly isRestricted: boolean
  readonly usesNodeCredentials: boolean
  /** How long a request is retried without progress. */
  readonly retryMs: number
}

const advice = {
  unavailable: 'Try again later',
  credentials: 'Send credentials with the request, or give the store some',
}

/** Validates the settings. The message quotes no value, because a mistyped URL may have credentials in any part. */
function mistakeOf(
  { bucket, prefix, endpoint, region, accessKey, secretAccessKey, isPathStyle }: S3Location,
  isRestricted: boolean,
): string | undefined {
  if (!isBucketName(bucket)) return 'the bucket name is malformed'
  if (prefix.split('/').some(part => part === '.' || part === '..')) return 'the prefix cannot have a part "." or ".."'
  if (endpoint !== '' && !isEndpoint(endpoint))
    return 'the endpoint must be an http:// or https:// URL without a user name or a query'
  // Refuse an endpoint with a path: the bucket would go into the host name, and the path would pass for a bucket of
  // `backup.allowed-locations`.
  if (isRestricted && endpoint !== '' && !isPathStyle && new URL(endpoint).pathname !== '/')
    return 'an endpoint with a path needs path-style addressing while backup.allowed-locations is set'
  // On AWS, the region becomes part of the host name.
  if (!(endpoint === '' ? /^[\w-]{0,64}$/ : /^[\w.:-]{0,64}$/).test(region)) return 'the region name is malformed'
  return (accessKey === '') === (secretAccessKey === '')
    ? undefined
    : 'give an access key and its secret together, or neither'
}

function codeOf({ code, cause }: BackupError): ExternalStorageErrorCode {
  if (code === 'StorageUnavailable') return 'unavailable'
  const status = statusOf(cause)
  if (status === 412) return 'exists'
  if (code === 'InvalidLocation' || status === 401 || status === 403) return 'denied'
  if (credentialCodes.includes((cause as Error | undefined)?.name ?? '')) return 'denied'
  return status === 404 ? 'missing' : 'failed'
}

/** Adapts the S3 client of `karst backup` to a store. */
export class S3Backend implements Backend {
  readonly #storage: S3Storage

  private constructor(storage: S3Storage) {
    this.#storage = storage
  }

  /** Validates the location and creates the backend, without sending a request to S3. */
  static async open(
    location: S3Location,
    { check, isRestricted, usesNodeCredentials, retryMs }: S3Policy,
  ): Promise<S3Backend> {
    const mistake = mistakeOf(location, isRestricted)
    if (mistake !== undefined) throw new ExternalStorageError('invalid', `cannot use the S3 location: ${mistake}`)
    const { bucket, endpoint, region, accessKey, secretAccessKey, sessionToken, isPathStyle } = location
    const { storageClass, sse, sseKmsKeyId, acl } = location
    const prefix = location.prefix
      .split('/')
      .filter(part => part !== '')
      .map(part => `${part}/`)
      .join('')
    check(s3Url(endpoint, `${bucket}/${prefix}`))
    if (accessKey === '' && !usesNodeCredentials) {
      throw new ExternalStorageError(
        'denied',
        `the request has no credentials for s3://${bucket}/${prefix}: send them, or set ` +
          'backup.use-node-credentials on every store',
      )
    }
    // The S3 client is large, so only a store that needs it loads it.
    const { S3Storage } = await import('../storage/s3.js')
    return new S3Backend(
      new S3Storage({
        bucket,
        prefix,
        retryMs,
        isPathStyle,
        advice,
        endpoint: endpoint || undefined,
        region: region || 'us-east-1',
        isOnBehalf: true,
        credentials:
          accessKey === ''
            ? undefined
            : { accessKeyId: accessKey, secretAccessKey, ...(sessionToken && { sessionToken }) },
        upload: { storageClass, sse, sseKmsKeyId, acl },
      }),
    )
  }

  describe(name: string): string {
    return this.#storage.describe(name)
  }

  write(name: string, bytes: Uint8Array, signal: AbortSignal, _confirm?: unknown, isNew?: boolean): Promise<void> {
    return translated(this.#storage.write(name, bytes, signal, isNew))
  }

  async stream(name: string, consume: Consumer, signal: AbortSignal, range?: ByteRange): Promise<void> {
    if (await translated(this.#storage.stream(name, consume, signal, range))) return
    throw new ExternalStorageError('missing', `cannot read ${this.describe(name)}: there is no such object`)
  }

  close(): void {
    this.#storage.close()
  }
}

/** Drops the cause, which holds the signed request and S3's whole response. */
const translated = <T>(request: Promise<T>): Promise<T> =>
  request.catch((error: BackupError) => {
    throw error.cause instanceof ExternalStorageError
      ? error.cause
      : new ExternalStorageError(
          codeOf(error),
          error.message,
          (error.cause as Error | undefined)?.name === 'AccessDenied',
          error.code === 'FileArchived',
        )
  })
