import { BackupError } from '../errors.js'
import type { BackupStorage } from './api.js'
import { DirectoryStorage } from './directory.js'

export interface StorageOptions {
  readonly s3Endpoint?: string | undefined
  readonly s3Region?: string | undefined
  /** How long a request is retried without progress. */
  readonly retryMs: number
  /** Holds the AWS variables. Without an access key there, the S3 client searches for credentials in its usual places. */
  readonly environment: Readonly<Record<string, string | undefined>>
}

/** S3 allows keys of 1,024 bytes. The longest path is that of a log's `.meta` file, which has fewer than 192. */
const prefixBytesMax = 1_024 - 192

/** Wider than AWS's rule for new buckets: its old ones and those of other servers may have capitals and underscores. */
export const isBucketName = (text: string): boolean => /^\w[\w.-]{0,254}$/.test(text)

export function isEndpoint(text: string): boolean {
  if (!/^https?:\/\//i.test(text) || !URL.canParse(text)) return false
  const { username, password, search, hash } = new URL(text)
  return username + password + search + hash === ''
}

/** @param location  a directory, or `s3://BUCKET/PREFIX` @throws BackupError */
export async function openStorage(location: string, options: StorageOptions): Promise<BackupStorage> {
  const { s3Endpoint, s3Region, retryMs, environment } = options
  const invalid = (reason: string): BackupError =>
    new BackupError('InvalidLocation', `cannot use "${location}": ${reason}`)
  if (location !== '' && !/^(\w+:\/\/|s3:)/.test(location)) return new DirectoryStorage(location)
  const [, bucket = '', path = ''] = /^s3:\/\/([^/]+)(?:\/([^?]*))?$/.exec(location) ?? []
  if (!isBucketName(bucket)) throw invalid('give a directory or s3://BUCKET/PREFIX')
  const parts = path.split('/').filter(part => part !== '')
  // Servers and proxies resolve these in the URL of an object, but not in the prefix of a listing.
  if (parts.some(part => part === '.' || part === '..'))
    throw invalid('an S3 prefix cannot have a part "." or "..". Give the plain path')
  const prefix = parts.map(part => `${part}/`).join('')
  const prefixBytes = Buffer.byteLength(prefix)
  // The backups that such a prefix already has stay readable.
  const writeRefusal =
    prefixBytes > prefixBytesMax
      ? invalid(
          `the prefix has ${prefixBytes} bytes, and at most ${prefixBytesMax} fit into S3's keys. Give a shorter one`,
        )
      : undefined
  const variable = (name: string): string | undefined => (environment[name] === '' ? undefined : environment[name])
  const accessKeyId = variable('AWS_ACCESS_KEY_ID')
  const secretAccessKey = variable('AWS_SECRET_ACCESS_KEY')
  if ((accessKeyId === undefined) !== (secretAccessKey === undefined)) {
    throw invalid('set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY together, or neither')
  }
  const endpoint = s3Endpoint ?? variable('AWS_ENDPOINT_URL_S3') ?? variable('AWS_ENDPOINT_URL')
  if (endpoint !== undefined && !isEndpoint(endpoint)) {
    throw invalid('the S3 endpoint must be an http:// or https:// URL without a user name or a query')
  }
  const sessionToken = variable('AWS_SESSION_TOKEN')
  // The S3 client is large, so only a command that needs it loads it.
  const { S3Storage } = await import('./s3.js')
  return new S3Storage({
    bucket,
    prefix,
    endpoint,
    retryMs,
    writeRefusal,
    region: s3Region ?? variable('AWS_REGION') ?? variable('AWS_DEFAULT_REGION'),
    credentials:
      accessKeyId === undefined || secretAccessKey === undefined
        ? undefined
        : { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) },
  })
}
