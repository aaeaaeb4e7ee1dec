/** Whether the stores share a location with the command. Each proves it by reading a random token that the command wrote there. */
import { randomUUID } from 'node:crypto'
import { emptyBytes } from '../common/encoding/bytes.js'
import type { ServerError } from '../common/errors.js'
import type { ExportTarget } from '../wire/bulk-messages.js'
import type { StoreMeta } from '../wire/messages.js'
import type { ClusterLink } from './cluster-link.js'
import { BackupError } from './errors.js'
import type { BackupFolder } from './format.js'

/** The request that the stores are to serve. For `Export` they must also write a file that the command can read. */
type Use = 'Export' | 'StageBackup'

/**
 * How long a store may take for one set of files while it makes progress. The connection's pings detect a store that
 * has died.
 */
const transferWaitMs = 3_600_000

export const reasonOf = (error: ServerError): string => ('reason' in error ? error.reason : error.kind)

export class StoreAccess {
  /** The number of stores that have passed the check. 0: the stores cannot use the location. */
  stores = 0
  /** The first reason why the command had to transfer rows itself instead of the stores; undefined if it never had to. */
  obstacle: string | undefined
  readonly #link: ClusterLink
  readonly #use: Use
  readonly #token: Pick<ExportTarget, 'tokenPath' | 'token'>

  private constructor(link: ClusterLink, use: Use, { name }: BackupFolder) {
    this.#link = link
    this.#use = use
    this.#token = { tokenPath: `${name}/tokens/${randomUUID()}`, token: randomUUID() }
  }

  /** Checks every store that responds. The others read the token before they use a file, as all stores do. */
  static async open(link: ClusterLink, use: Use, folder: BackupFolder): Promise<StoreAccess> {
    const access = new StoreAccess(link, use, folder)
    const checked = await access.#check(folder)
    if (typeof checked === 'string') access.obstacle = checked
    else access.stores = checked.length
    return access
  }

  get warnings(): string[] {
    return this.obstacle === undefined ? [] : [`rows passed through this command, which is slower (${this.obstacle})`]
  }

  /**
   * The location for a store's request. Get it anew each time, because credentials expire.
   * @param folder  a backup in the location that was checked
   */
  async target({ storage, name, dataPath }: BackupFolder): Promise<ExportTarget | undefined> {
    const location = await storage.location?.()
    const waitMs = Math.max(transferWaitMs, this.#link.timeoutMs)
    if (location === undefined) return undefined
    const { tokenPath, token } = this.#token
    return { directory: location.directory, s3: location.s3, tokenPath, token, folder: `${name}/${dataPath}`, waitMs }
  }

  /** @returns the stores that responded, or why they cannot use the location */
  async #check(folder: BackupFolder): Promise<readonly StoreMeta[] | string> {
    const { storage } = folder
    const { tokenPath, token } = this.#token
    // This comes first, so that no credentials go to a cluster that has no use for them.
    const able = await this.#probe(
      (await this.#link.pd.getStores()).filter(({ state }) => state !== 'tombstone'),
      undefined,
    )
    if (typeof able === 'string') return able
    const target = await this.target(folder)
    if (target === undefined) return 'the S3 endpoint comes from a profile: pass it with --s3-endpoint'
    try {
      await storage.write(`${tokenPath}.token`, Buffer.from(token))
    } catch (error) {
      // A restore needs no write access.
      if (this.#use === 'StageBackup' && error instanceof BackupError)
        return `it cannot write a token for the stores: ${error.message}`
      throw error
    }
    const checked = await this.#probe(able, target)
    if (typeof checked === 'string' || this.#use === 'StageBackup') return checked
    for (const { storeId } of checked) {
      const written = await storage.read(`${tokenPath}-${storeId}.token`).catch(() => emptyBytes)
      if (String(written) !== token) return `the command cannot read the files that store ${storeId} writes`
    }
    return checked
  }

  /** @returns the stores that responded, or the first failure */
  async #probe(stores: readonly StoreMeta[], target: ExportTarget | undefined): Promise<readonly StoreMeta[] | string> {
    const results = await Promise.all(
      stores.map(store => this.#link.callStore(store, this.#use, { target, range: undefined })),
    )
    for (const [at, result] of results.entries()) {
      const failure = result === undefined ? '' : result.ok ? result.value.failure : reasonOf(result.error)
      if (failure !== '') return `store ${stores[at]!.storeId}: ${failure}`
    }
    const responding = stores.filter((_store, at) => results[at] !== undefined)
    return responding.length > 0 ? responding : 'no store responded to the check of the location'
  }
}
