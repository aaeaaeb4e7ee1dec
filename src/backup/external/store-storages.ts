import { createDecipheriv, createHash } from 'node:crypto'
import { realpath, rm } from 'node:fs/promises'
import { isAbsolute } from 'node:path'
import { ignore } from '../../common/assert.js'
import { ExternalStorageError, type StorageLocation } from '../../meta/files/external-storage.js'
import type { KeyRing } from '../../engine/key-ring.js'
import type { LogCiphers, NamedKey } from '../../kvproto/backup/log-keys.js'
import type { Confirm, DownloadOptions, ExternalStorage, ExternalStorages } from '../../kvproto/backup/storage.js'
import type { BackupSettings } from '../../config/backup-fields.js'
import { StoreLogCiphers } from './log-ciphers.js'
import { defaultClusterSecretFile } from '../../security/cluster-secret.js'
import { openFile } from '../../runtime/files/open-file.js'
import { hostList } from '../../runtime/network/host-list.js'
import { ownLogFiles } from '../../runtime/process/log-output.js'
import { isBelow, parseAllowed, s3Url } from '../../config/allowed-locations.js'
import type { Backend } from './backend.js'
import { DirectoryBackend, type PathCheck } from './directory-backend.js'
import { loopShare } from './loop-share.js'
import { OwnPaths } from './own-paths.js'
import { S3Backend } from './s3-backend.js'

const nameBytesMax = 512
const suffixes = /\.(sst|token)$/
/** Other programs use these suffixes too, so such a file must also be where a log backup puts it. */
const logFiles = /^(v1\/.+\.(log|meta|ts)|log-[\d-]+\/\w+\/(\d+(-\d+)?\/)?[\w-]+\.(log|meta|json))$/
/** A store reads these, and never writes them, to recognize the location of a log backup. */
const locationFiles = ['backupmeta', 'location.json', 'v1_stream_trancate_safepoint.txt', 'v1/migrations/BASE']
const defaultRetryMs = 300_000

const noop: Backend = {
  describe: name => `noop://${name}`,
  write: () => Promise.resolve(),
  close: () => {},
  stream: name =>
    Promise.reject(new ExternalStorageError('missing', `cannot read noop://${name}: noop storage keeps no files`)),
}

type Settings = Pick<BackupSettings, 'allowedLocations' | 'usesNodeCredentials' | 'ownFiles'>
type TidbHosts = () => Promise<readonly string[]> | readonly string[]

/**
 * Opens the locations that requests name, and keeps them away from what they must not reach.
 * @param folder  the store's data folder; undefined if its data is in memory
 * @param tidbHosts  PD's `security.tidb-hosts`
 * @param keys  encrypt the files that are downloaded to the store's disk
 */
export const storeStorages = (
  settings: Settings,
  folder: string | undefined,
  tidbHosts: TidbHosts,
  keys?: KeyRing,
): ExternalStorages => new StoreStorages(settings, folder, tidbHosts, keys)

class StoreStorages implements ExternalStorages {
  readonly #settings: Settings
  readonly #keys: KeyRing | undefined
  readonly #ownPaths: OwnPaths
  readonly #allowed: readonly string[]
  readonly isTidbHost: (address: string) => Promise<boolean>
  readonly logCiphers: LogCiphers = new StoreLogCiphers(key => {
    this.#checkKey(key)
  })

  constructor(settings: Settings, folder: string | undefined, tidbHosts: TidbHosts, keys: KeyRing | undefined) {
    this.#keys = keys
    this.#settings = settings
    const secretFile = defaultClusterSecretFile(process.env['HOME'] ?? '')
    this.#ownPaths = new OwnPaths(folder, () => [...settings.ownFiles, secretFile, ...ownLogFiles()])
    this.#allowed = settings.allowedLocations.flatMap(entry => parseAllowed(entry) ?? [])
    this.isTidbHost = async address => hostList(await tidbHosts())(address)
  }

  async open(location: StorageLocation, retryMs = defaultRetryMs): Promise<ExternalStorage> {
    const { usesNodeCredentials } = this.#settings
    if (location.kind === 'noop') return new CheckedStorage(noop, this.#keys)
    if (location.kind === 'directory') {
      const refuseOwn = this.#ownPaths.checker()
      const check: PathCheck = (path, shown) => this.#checkPath(path, shown).then(() => refuseOwn(path, shown))
      return new CheckedStorage(await DirectoryBackend.open(location.path, check), this.#keys)
    }
    const check = (url: string): void => {
      this.#checkAllowed(url, url, this.#allowed)
    }
    const isRestricted = this.#settings.allowedLocations.length > 0
    return new CheckedStorage(
      await S3Backend.open(location, { check, isRestricted, usesNodeCredentials, retryMs }),
      this.#keys,
    )
  }

  /** KMS has the rules of S3. A key file needs none, because it must hold only a key, which never leaves the store. */
  #checkKey(key: NamedKey): void {
    if (key.type === 'file') return
    if (key.endpoint !== '') {
      const url = s3Url(key.endpoint, 'kms')
      this.#checkAllowed(url, url, this.#allowed)
    }
    if (key.credentials !== undefined || this.#settings.usesNodeCredentials) return
    throw new ExternalStorageError(
      'denied',
      `the KMS key ${key.keyId} has no credentials: send them, or set backup.use-node-credentials on every store`,
    )
  }

  async #checkPath(path: string, shown: string): Promise<void> {
    const folders = this.#allowed.filter(entry => isAbsolute(entry)).map(entry => realpath(entry).catch(() => entry))
    this.#checkAllowed(path, shown, await Promise.all(folders))
  }

  #checkAllowed(place: string, shown: string, tops: readonly string[]): void {
    const { allowedLocations } = this.#settings
    if (allowedLocations.length === 0 || tops.some(top => isBelow(place, top))) return
    throw new ExternalStorageError(
      'denied',
      `${shown} is outside backup.allowed-locations (${allowedLocations.join(', ')}): use one of those`,
    )
  }
}

/**
 * Validates a file name. The required suffix keeps requests away from the machine's other files, such as the keys and configuration of
 * other programs.
 */
function checked(name: string): string {
  const isPlain = name.split('/').every(part => !['', '.', '..'].includes(part)) && !/[\\\p{Cc}]/u.test(name)
  if (isPlain && (suffixes.test(name) || logFiles.test(name)) && Buffer.byteLength(name) <= nameBytesMax) return name
  throw new ExternalStorageError(
    'invalid',
    `cannot use the file name ${JSON.stringify(name.substring(0, nameBytesMax))}: it must be a ` +
      `relative path of at most ${nameBytesMax} bytes, without "." or ".." parts, that ends in .sst or .log`,
  )
}

/** A wait on a node's timer never ends once the node has stopped, and its caller has files open. */
async function untilAborted(wait: Promise<void> | undefined, signal: AbortSignal): Promise<void> {
  const aborted = Promise.withResolvers<unknown>()
  signal.addEventListener('abort', aborted.resolve)
  await Promise.race([wait, aborted.promise]).finally(() => signal.removeEventListener('abort', aborted.resolve))
}

/** What all kinds of storage share. */
class CheckedStorage implements ExternalStorage {
  readonly #backend: Backend
  readonly #keys: KeyRing | undefined

  constructor(backend: Backend, keys: KeyRing | undefined) {
    this.#keys = keys
    this.#backend = backend
  }

  describe(name: string): string {
    return this.#backend.describe(name)
  }

  async write(name: string, bytes: Uint8Array, signal: AbortSignal, confirm?: Confirm, isNew?: boolean): Promise<void> {
    await this.#backend.write(
      checked(name),
      bytes,
      signal,
      confirm && (here => confirm(new CheckedStorage(here, this.#keys))),
      isNew,
    )
  }

  async read(name: string, bytesMax: number, signal: AbortSignal, offset?: number): Promise<Buffer> {
    const parts: Buffer[] = []
    await this.#backend.stream(
      locationFiles.includes(name) ? name : checked(name),
      async chunks => {
        parts.length = 0
        for await (const chunk of this.#limited(name, chunks, { signal, bytesMax })) parts.push(chunk)
      },
      signal,
      offset === undefined ? undefined : { start: offset, end: offset + bytesMax - 1 },
    )
    return Buffer.concat(parts)
  }

  async download(name: string, toPath: string, options: DownloadOptions): Promise<number> {
    const failLocally = (error: Error): never => {
      throw new ExternalStorageError(
        'failed',
        `cannot copy ${this.describe(name)} to the store's disk: ${error.message}`,
      )
    }
    let size = 0
    try {
      await this.#backend.stream(
        checked(name),
        async chunks => {
          const file = await openFile(toPath, 'w', 0o600).catch(failLocally)
          const cipher = this.#keys?.newFile()
          try {
            const { cipher: source } = options
            const decipher = source && createDecipheriv(`aes-${8 * source.key.length}-ctr`, source.key, source.iv)
            const hash = options.sha256 && createHash('sha256')
            size = 0
            for await (const chunk of this.#limited(name, chunks, options)) {
              await loopShare(chunk.length)
              const plain = decipher?.update(chunk) ?? chunk
              await file.writeFile(cipher?.encrypt(plain) ?? plain).catch(failLocally)
              hash?.update(chunk)
              size += chunk.length
            }
            if (hash?.digest().equals(options.sha256!) === false) {
              throw new ExternalStorageError(
                'invalid',
                `${this.describe(name)} is damaged: its checksum does not match`,
              )
            }
          } finally {
            cipher?.close()
            await file.close().catch(failLocally)
          }
        },
        options.signal,
      )
      return size
    } catch (error) {
      await rm(toPath, { force: true }).catch((second: unknown) => {
        ignore(second, 'the first error is reported')
      })
      throw error
    }
  }

  close(): void {
    this.#backend.close()
  }

  async *#limited(
    name: string,
    chunks: AsyncIterable<Buffer>,
    { signal, bytesMax, pace }: DownloadOptions,
  ): AsyncIterable<Buffer> {
    let bytes = 0
    for await (const chunk of chunks) {
      bytes += chunk.length
      if (bytes > bytesMax)
        throw new ExternalStorageError('invalid', `${this.describe(name)} has more than the limit of ${bytesMax} bytes`)
      if (pace !== undefined && !signal.aborted) await untilAborted(pace(chunk.length, bytes - chunk.length), signal)
      if (signal.aborted)
        throw new ExternalStorageError('failed', `cannot read ${this.describe(name)}: the request was cancelled`)
      yield chunk
    }
  }
}
