/** Has the stores write the files of a backup themselves, if they share its location with the command. */
import { randomUUID } from 'node:crypto'
import { compareBytes, emptyBytes, toHex } from '../common/bytes.js'
import type { ServerError } from '../common/errors.js'
import type { Ts } from '../common/ids.js'
import type { EngineRange } from '../common/key-codec.js'
import { rowHeaderBytes } from '../common/rows.js'
import { tsZero } from '../common/ts-codec.js'
import type { ExportTarget } from '../wire/bulk-messages.js'
import type { Requests, Responses, StoreMeta } from '../wire/messages.js'
import type { ClusterLink } from './cluster-link.js'
import type { Copy } from './copy-range.js'
import { fileBytes } from './format.js'
import type { BackupFolder, DataFile, FileKind, Part } from './format.js'
import { emptyDigest, sumDigests } from './key-digest.js'
import { internalRange } from './spaces.js'
import type { RowKind } from './spaces.js'

type Exported = Responses['Export']['files'][number]

/** @param keys  the file with the rows' keys @param values  the file with their long values, if they have any */
function dataFile(kind: FileKind, keys: Exported, values?: Exported): DataFile {
  const rows = keys.rows + (values?.rows ?? 0)
  return {
    kind, format: 'sst', sha256: toHex(keys.sha256), storedBytes: keys.storedBytes, firstKey: toHex(keys.firstKey),
    rows, bytes: rows * rowHeaderBytes + keys.rowBytes + (values?.rowBytes ?? 0),
    ...(values && { values: { sha256: toHex(values.sha256), storedBytes: values.storedBytes } }),
  }
}

function dataFiles(kind: RowKind, files: readonly Exported[]): DataFile[] {
  const [values, puts, deletes] = ['default', 'write', 'deletes'].map(name => files.find(({ part }) => part === name))
  if (kind === 'raw') return values === undefined ? [] : [dataFile('raw', values)]
  return [puts && dataFile('put', puts, values), deletes && dataFile('delete', deletes)].filter(file => file !== undefined)
}

const joined = (parts: readonly Part[]): Part => ({
  files: parts.flatMap(part => part.files).sort((left, right) => Number(left.kind === 'delete') - Number(right.kind === 'delete')),
  digest: sumDigests(parts.map(part => part.digest)), baseDigest: sumDigests(parts.map(part => part.baseDigest)),
})

const reasonOf = (error: ServerError): string =>
  error.kind === 'Unimplemented' ? 'it runs an older release' : 'reason' in error ? error.reason : error.kind

export class DirectExport {
  /** Why rows first had to pass through the command. undefined: none had to. */
  obstacle: string | undefined
  readonly #link: ClusterLink
  readonly #folder: BackupFolder
  readonly #token = { tokenPath: '', token: randomUUID() }
  #isUsable = false

  private constructor(link: ClusterLink, folder: BackupFolder) {
    this.#link = link
    this.#folder = folder
    this.#token.tokenPath = `${folder.name}/tokens/${randomUUID()}`
  }

  /** Checks that every store that responds can read and write the location. The others read the token before they write a file. */
  static async open(link: ClusterLink, folder: BackupFolder): Promise<DirectExport> {
    const direct = new DirectExport(link, folder)
    direct.obstacle = await direct.#check()
    direct.#isUsable = direct.obstacle === undefined
    return direct
  }

  /** @param stream  copies through the command what the stores cannot write @param sinceTs  of an incremental backup's base */
  async copy(
    { tasks, ts }: Copy, kind: RowKind, range: EngineRange, sinceTs: Ts | undefined, stream: (rest: EngineRange) => Promise<Part>,
  ): Promise<Part> {
    // Only the command knows which keys of the last raw keyspace belong into a backup.
    const hasInternal = compareBytes(range.start, internalRange.end) < 0 && compareBytes(range.end, internalRange.start) > 0
    const end = hasInternal ? internalRange.start : range.end
    const send = this.#link.exporter(ts)
    const parts: Part[] = []
    let from = range.start
    while (this.#isUsable && compareBytes(from, end) < 0) {
      const asked = { isRaw: kind === 'raw', start: from, end, sinceTs: sinceTs ?? tsZero, fileBytes }
      const { value: { failure, files, digests, resume }, route: { region } } = await send((await this.#target())!, asked)
      if (failure !== '') {
        this.obstacle ??= `the leader of region ${region.regionId} failed: ${failure}`
        break
      }
      const part = { files: dataFiles(kind, files), digest: digests[0] ?? emptyDigest(), baseDigest: digests[1] ?? emptyDigest() }
      parts.push(part)
      from = resume ?? (region.endKey.length > 0 && compareBytes(region.endKey, end) < 0 ? region.endKey : end)
      await tasks.pace(part.files.reduce((sum, file) => sum + file.bytes, 0))
    }
    if (compareBytes(from, range.end) < 0) parts.push(await stream({ start: from, end: range.end }))
    return joined(parts)
  }

  /** It is asked for each request, because credentials expire. */
  async #target(): Promise<ExportTarget | undefined> {
    const { storage, name } = this.#folder
    const location = await storage.location?.()
    return location && { ...location, ...this.#token, folder: `${name}/data` }
  }

  /** @returns why the stores cannot use the location */
  async #check(): Promise<string | undefined> {
    const { storage } = this.#folder
    const { tokenPath, token } = this.#token
    const stores = (await this.#link.pd.getStores()).filter(({ state }) => state !== 'tombstone')
    // This comes first, so that no credentials go to a cluster that has no use for them.
    const able = await this.#ask(stores, { target: undefined, range: undefined })
    if (typeof able === 'string') return able
    const target = await this.#target()
    if (target === undefined) return 'the S3 endpoint comes from a profile: pass it with --s3-endpoint'
    await storage.write(`${tokenPath}.token`, Buffer.from(token))
    const checked = await this.#ask(able, { target, range: undefined })
    if (typeof checked === 'string') return checked
    for (const { storeId } of checked) {
      const written = await storage.read(`${tokenPath}-${storeId}.token`).catch(() => emptyBytes)
      if (String(written) !== token) return `the command cannot read the files that store ${storeId} writes`
    }
    return undefined
  }

  /** @returns the stores that responded, or the first failure */
  async #ask(stores: readonly StoreMeta[], request: Requests['Export']): Promise<readonly StoreMeta[] | string> {
    const results = await Promise.all(stores.map(store => this.#link.callStore(store.address, 'Export', request)))
    for (const [at, result] of results.entries()) {
      const failure = result === undefined ? '' : result.ok ? result.value.failure : reasonOf(result.error)
      if (failure !== '') return `store ${stores[at]!.storeId}: ${failure}`
    }
    const responding = stores.filter((_store, at) => results[at] !== undefined)
    return responding.length > 0 ? responding : 'no store responded to the check of the location'
  }
}
