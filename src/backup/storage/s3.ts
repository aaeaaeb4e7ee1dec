import { createHash } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { AwsClient } from 'aws4fetch'
import { BackupError } from '../errors.js'
import type { BackupStorage } from './api.js'

export interface S3Options {
  readonly bucket: string
  /** Empty, or ending in `/`. */
  readonly prefix: string
  /** Of a server other than AWS. Its buckets are addressed by path. */
  readonly endpoint: string | undefined
  readonly region: string
  readonly accessKeyId: string
  readonly secretAccessKey: string
  readonly sessionToken: string | undefined
  /** How long a request is retried. */
  readonly retryMs: number
}

const requestMsMax = 120_000
const pauseMsMax = 4_000

const entities: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: '\'' }
const elements = (xml: string, tag: string): string[] =>
  [...xml.matchAll(new RegExp(`<${tag}>(.*?)</${tag}>`, 'gs'))].map(match => match[1]!)
const textOf = (xml: string, tag: string): string | undefined =>
  elements(xml, tag)[0]?.replace(/&(\w+);/g, (whole, name: string) => entities[name] ?? whole)
const lastName = (key = ''): string => key.split('/').findLast(part => part !== '') ?? ''

export class S3Storage implements BackupStorage {
  readonly #options: S3Options
  readonly #client: AwsClient
  readonly #url: string

  constructor(options: S3Options) {
    const { bucket, endpoint, region, accessKeyId, secretAccessKey, sessionToken } = this.#options = options
    this.#client = new AwsClient({ accessKeyId, secretAccessKey, service: 's3', region, retries: 0, ...(sessionToken && { sessionToken }) })
    // AWS's certificate does not cover a host name with a dot in the bucket's name.
    this.#url = endpoint !== undefined ? `${endpoint.replace(/\/+$/, '')}/${bucket}`
      : bucket.includes('.') ? `https://s3.${region}.amazonaws.com/${bucket}` : `https://${bucket}.s3.${region}.amazonaws.com`
  }

  describe(path: string): string { return `s3://${this.#options.bucket}/${this.#options.prefix}${path}` }

  async write(path: string, body: Uint8Array): Promise<void> {
    const headers = { 'content-md5': createHash('md5').update(body).digest('base64') }
    await this.#request('write', path, this.#objectUrl(path), { method: 'PUT', body, headers })
  }

  read(path: string): Promise<Buffer | undefined> { return this.#request('read', path, this.#objectUrl(path)) }

  async folders(): Promise<string[]> { return (await this.#list('', 'CommonPrefixes')).map(xml => lastName(textOf(xml, 'Prefix'))) }

  async sizes(folder: string): Promise<Map<string, number>> {
    return new Map((await this.#list(`${folder}/`, 'Contents')).map(xml => [lastName(textOf(xml, 'Key')), Number(textOf(xml, 'Size'))]))
  }

  #objectUrl(path: string): string { return `${this.#url}/${(this.#options.prefix + path).split('/').map(encodeURIComponent).join('/')}` }

  async #list(path: string, tag: string): Promise<string[]> {
    const found: string[] = []
    const first = `${this.#url}/?list-type=2&delimiter=%2F&prefix=${encodeURIComponent(this.#options.prefix + path)}`
    for (let url = first; ;) {
      const xml = String(await this.#request('list', path, url))
      if (!xml.includes('<ListBucketResult')) {
        throw new BackupError('StorageRefused', `cannot list ${this.describe(path)}: ${this.#url} is not S3; check the endpoint`)
      }
      found.push(...elements(xml, tag))
      if (textOf(xml, 'IsTruncated') !== 'true') return found
      url = `${first}&continuation-token=${encodeURIComponent(textOf(xml, 'NextContinuationToken') ?? '')}`
    }
  }

  /** Retries network errors and server errors. @returns undefined if the object does not exist */
  async #request(action: string, path: string, url: string, init: object = {}): Promise<Buffer | undefined> {
    const failed = `cannot ${action} ${this.describe(path)}`
    const untilMs = performance.now() + this.#options.retryMs
    for (let pauseMs = 100; ; pauseMs = Math.min(2 * pauseMs, pauseMsMax)) {
      const { status, body } = await this.#send(url, init)
      if (status >= 200 && status < 300) return body
      const code = textOf(String(body), 'Code')
      if (action === 'read' && status === 404 && code !== 'NoSuchBucket') return undefined
      const reason = status === 0 ? String(body)
        : `HTTP ${status} ${code ?? ''} ${textOf(String(body), 'Message') ?? ''}`.replace(/[ .]+$/, '')
      if (status > 0 && status < 500 && status !== 429 && code !== 'RequestTimeout') {
        throw new BackupError('StorageRefused', `${failed}: ${reason}. Check the bucket, the region and the credentials`)
      }
      if (performance.now() + pauseMs > untilMs) {
        throw new BackupError('StorageUnavailable', `${failed}: S3 at ${this.#url} is unavailable (${reason}). Run the command again later`)
      }
      await sleep(pauseMs)
    }
  }

  /** Status 0: there was no response, and the body says why. */
  async #send(url: string, init: object): Promise<{ readonly status: number; readonly body: Buffer }> {
    try {
      const response = await this.#client.fetch(url, { ...init, redirect: 'manual', signal: AbortSignal.timeout(requestMsMax) })
      return { status: response.status, body: Buffer.from(await response.arrayBuffer()) }
    } catch (error) {
      const { message, cause } = error as Error
      return { status: 0, body: Buffer.from(cause instanceof Error && cause.message !== '' ? cause.message : message) }
    }
  }
}
