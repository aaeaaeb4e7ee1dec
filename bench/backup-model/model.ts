/**
 * A cluster and a location that `karst backup` can use at any size. The cluster has one TiDB table, and computes its regions and the
 * responses to `Export` from their numbers. The location is a real directory, except that data files are only listed, and that the
 * records for resuming are dropped.
 */
import { ClusterLink, type Page } from '../../src/backup/cluster-link.js'
import { sstFileBytes } from '../../src/backup/format.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { RawClient } from '../../src/client/raw-client.js'
import { compareBytes, emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedRows, rowHeaderBytes } from '../../src/common/encoding/rows.js'
import type { Env } from '../../src/common/env.js'
import { composeTs } from '../../src/common/ids.js'
import { isBeforeEnd } from '../../src/common/keys/key-range.js'
import { sharedSpace } from '../../src/common/keys/row-kinds.js'
import { ok } from '../../src/common/result.js'
import { Registry } from '../../src/meta/registry.js'
import type { PdClient } from '../../src/pd/api.js'
import { defaultPdConfig } from '../../src/pd/config.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import type { Requests, Responses, RpcName, RpcResult } from '../../src/wire/messages.js'

/** That makes 208 MiB, which is about the mean size of real regions. */
export const filesPerRegion = 13
export const rowsPerFile = 65_536

export interface ModelSize {
  readonly regions: number
  readonly stores: number
}

/** The key of the first row of table 100. The files' first keys differ from it in four bytes of the row id. */
const firstRow = Buffer.concat([sharedSpace, Buffer.from('7480000000000000645f728000000000000000', 'hex')])
const firstEngineKey = Buffer.from(encodeBytes(firstRow))
const numberAt = { wireKey: 17, engineKey: 19, hash: 0 }
/** A file's checksum is its number, followed by the rest of this. */
const someHash = Buffer.alloc(32, 'a checksum')
const nameEnd = `${someHash.toString('hex', 4)}.sst`

function numbered(template: Buffer, at: number, file: number): Buffer {
  const bytes = Buffer.allocUnsafe(template.length)
  bytes.set(template)
  bytes.writeUInt32BE(file, at)
  return bytes
}

const engineKeyOf = (file: number): Buffer => numbered(firstEngineKey, numberAt.engineKey, file)

/** The file that starts at a key. A shorter key is the bound of a space, and lies before or after the table. */
function fileAt(key: Uint8Array): number {
  if (key.length === firstEngineKey.length) return Buffer.prototype.readUInt32BE.call(key, numberAt.engineKey) as number
  return compareBytes(key, firstEngineKey) < 0 ? 0 : Infinity
}

export class ModelStorage extends DirectoryStorage {
  /** The numbers of the files that the stores have written to each folder. Those of one folder are consecutive. */
  readonly #written = new Map<string, { first: number; last: number; count: number }>()

  addDataFile(folder: string, file: number): void {
    const written = this.#written.get(folder) ?? { first: file, last: file, count: 0 }
    written.first = Math.min(written.first, file)
    written.last = Math.max(written.last, file)
    if (written.count++ === 0) this.#written.set(folder, written)
  }

  override async write(path: string, bytes: Uint8Array): Promise<void> {
    if (!path.includes('/parts/')) await super.write(path, bytes)
  }

  override async sizes(folder: string): Promise<Map<string, number>> {
    const written = this.#written.get(folder)
    if (written === undefined) return await super.sizes(folder)
    const { first, last, count } = written
    if (count !== last - first + 1) throw new Error(`${folder} has got ${count} of the files ${first} to ${last}`)
    const sizes = new Map<string, number>()
    for (let file = first; file <= last; file++) sizes.set(file.toString(16).padStart(8, '0') + nameEnd, sstFileBytes)
    return sizes
  }
}

/** The requests that a backup, and the checks of a restore, send to PD. */
function modelPd({ regions, stores }: ModelSize, env: Env): PdClient {
  const storeIds = Array.from({ length: stores }, (_none, at) => at + 1)
  const boundOf = (region: number): Uint8Array =>
    region === 0 || region === regions ? emptyBytes : engineKeyOf(region * filesPerRegion)
  const scanRegions = (start: Uint8Array, end: Uint8Array, limit: number): object[] => {
    const routes: object[] = []
    const first = Math.min(regions - 1, Math.floor(fileAt(start) / filesPerRegion))
    for (let at = first; at < regions && routes.length < (limit || defaultPdConfig.scanRegionsMax); at++) {
      const region = { startKey: boundOf(at), endKey: boundOf(at + 1) }
      if (!isBeforeEnd(region.startKey, end)) break
      routes.push({ region, leader: { storeId: storeIds[at % stores] } })
    }
    return routes
  }
  const { regionSplitBytes, regionSplitKeys } = defaultStoreConfig
  let logical = 0
  const handlers = {
    scanRegions,
    tso: () => composeTs(Math.floor(env.clock.wallMs()), logical++),
    getStores: () => storeIds.map(storeId => ({ storeId, address: String(storeId), state: 'up' })),
    getHealth: () => ({ stores: storeIds.map(() => ({ stats: { regionSplitBytes, regionSplitKeys } })) }),
    getPlacement: () => '[]',
    controlLogBackup: () => ({}),
    setGcBarrier: () => ({ barriers: [] }),
    dropGcBarrier: () => ({ barriers: [] }),
  }
  const calls = Object.entries(handlers).map(([name, handle]) => [
    name,
    (...args: Parameters<typeof scanRegions>) => Promise.resolve(handle(...args)),
  ])
  return { clusterId: 1n, ...Object.fromEntries(calls) } as PdClient
}

/** It replaces the requests to the stores, so the client's routing, its cache of regions and the transport do not run. */
export class ModelLink extends ClusterLink {
  override readonly metadata = Object.assign(Object.create(RawClient.prototype) as RawClient, {
    get: () => Promise.resolve(undefined),
    scan: () => [],
  })

  constructor(
    env: Env,
    readonly size: ModelSize,
    readonly storage: ModelStorage,
  ) {
    super({
      env,
      pd: modelPd(size, env),
      timeoutMs: 60_000,
      openChannel: address => {
        throw new Error(`the model has no connection to ${address}`)
      },
    })
  }

  override keyView(): Promise<string> {
    return Promise.resolve('1')
  }

  override callPd<N extends RpcName>(name: N): Promise<Responses[N]> {
    const responses: Partial<Responses> = {
      PdExport: { rows: PackedRows.of([]) },
      GetRegistry: { registry: new Registry().encode() },
    }
    const response = responses[name]
    return response === undefined ? Promise.reject(new Error(`the model lacks ${name}`)) : Promise.resolve(response)
  }

  /** The check of the location. A store's address is its id. */
  override async callStore<N extends RpcName>(
    { address }: { readonly address: string },
    _name: N,
    request: Requests[N],
  ): Promise<RpcResult<N>> {
    const { target } = request as Requests['Export']
    if (target !== undefined) await this.storage.write(`${target.tokenPath}-${address}.token`, utf8(target.token))
    return ok({ failure: '' }) as RpcResult<N>
  }

  /** The search for late index entries, which finds no ingest. */
  override call(name: RpcName): Promise<never> {
    if (name !== 'KvCheckReads') return Promise.reject(new Error(`the model lacks ${name}`))
    return Promise.resolve({ value: { errors: [] }, route: { region: { endKey: emptyBytes } } } as never)
  }

  override async *rawPages(): AsyncGenerator<Page, void> {}

  override exporter(): ReturnType<ClusterLink['exporter']> {
    const route = { region: { endKey: emptyBytes } }
    const rows = { keys: rowsPerFile, sum: 3_000_000_000 }
    const digests = [rows, { keys: 0, sum: 0 }, rows, rows, { keys: 0, sum: 0 }]
    const filesEnd = this.size.regions * filesPerRegion
    const send = (folder: string, { isRaw, start, end }: { isRaw: boolean; start: Uint8Array; end: Uint8Array }) => {
      const file = fileAt(start)
      const endFile = Math.min(filesEnd, fileAt(end))
      if (isRaw || file >= endFile) return { failure: '', files: [], digests: [], resume: undefined }
      this.storage.addDataFile(folder, file)
      const written = {
        part: 'write',
        sha256: numbered(someHash, numberAt.hash, file),
        firstKey: numbered(firstRow, numberAt.wireKey, file),
        storedBytes: sstFileBytes,
        rows: rowsPerFile,
        rowBytes: sstFileBytes - rowsPerFile * rowHeaderBytes,
      }
      return { failure: '', files: [written], digests, resume: file + 1 < endFile ? engineKeyOf(file + 1) : undefined }
    }
    return (target, range) => Promise.resolve({ value: send(target!.folder, range), route } as never)
  }
}
