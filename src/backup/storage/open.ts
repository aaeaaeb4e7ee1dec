import { BackupError } from '../errors.js'
import type { BackupStorage } from './api.js'
import { DirectoryStorage } from './directory.js'

export interface StorageOptions {
  readonly s3Endpoint?: string | undefined
  readonly s3Region?: string | undefined
  readonly retryMs: number
  /** Holds the AWS variables. Credentials come from nowhere else. */
  readonly environment: Readonly<Record<string, string | undefined>>
}

/** @param location  a directory, or `s3://BUCKET/PREFIX` @throws BackupError */
export async function openStorage(location: string, options: StorageOptions): Promise<BackupStorage> {
  const { s3Endpoint, s3Region, retryMs, environment } = options
  const invalid = (reason: string): BackupError => new BackupError('InvalidLocation', `cannot use "${location}": ${reason}`)
  if (location !== '' && !/^\w+:\/\//.test(location)) return new DirectoryStorage(location)
  const [, bucket, path = ''] = /^s3:\/\/([a-z0-9][a-z0-9.-]+)(?:\/([^?]*))?$/.exec(location) ?? []
  if (bucket === undefined) throw invalid('give a directory or s3://BUCKET/PREFIX')
  const variable = (name: string): string | undefined => environment[name] === '' ? undefined : environment[name]
  const [accessKeyId, secretAccessKey] = [variable('AWS_ACCESS_KEY_ID'), variable('AWS_SECRET_ACCESS_KEY')]
  if (accessKeyId === undefined || secretAccessKey === undefined) throw invalid('set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY')
  const endpoint = s3Endpoint ?? variable('AWS_ENDPOINT_URL_S3') ?? variable('AWS_ENDPOINT_URL')
  if (endpoint !== undefined && !(/^https?:\/\//.test(endpoint) && URL.canParse(endpoint))) {
    throw invalid(`the S3 endpoint "${endpoint}" is not an http:// or https:// URL`)
  }
  const { S3Storage } = await import('./s3.js')
  return new S3Storage({
    bucket, prefix: path.split('/').filter(part => part !== '').map(part => `${part}/`).join(''), endpoint, retryMs,
    region: s3Region ?? variable('AWS_REGION') ?? variable('AWS_DEFAULT_REGION') ?? 'us-east-1',
    accessKeyId, secretAccessKey, sessionToken: variable('AWS_SESSION_TOKEN'),
  })
}
