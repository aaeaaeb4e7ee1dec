/** A location in memory, with backups at given seconds. */
import { manifestPath, nameOf } from '../../src/backup/catalog.js'
import { BackupError } from '../../src/backup/errors.js'
import { BackupFolder } from '../../src/backup/format.js'
import { sumDigests } from '../../src/backup/key-digest.js'
import type { BackupStorage } from '../../src/backup/storage/api.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { composeTs, type Ts } from '../../src/common/ids.js'

export const startMs = Date.UTC(2020, 0, 1)
/** The last timestamp of a second's first millisecond. */
export const at = (second: number): Ts => (composeTs(startMs + 1_000 * second + 1, 0) - 1n) as Ts

/** It keeps its paths sorted, so that a listing does not read them all. */
class Objects extends Map<string, Uint8Array> {
  #sorted: string[] | undefined

  override set(path: string, bytes: Uint8Array): this {
    this.#sorted = undefined
    return super.set(path, bytes)
  }

  below(prefix: string): string[] {
    const sorted = (this.#sorted ??= [...this.keys()].sort())
    const indexOf = (path: string): number => {
      let low = 0
      for (let high = sorted.length; low < high;) {
        const middle = (low + high) >> 1
        if (sorted[middle]! < path) low = middle + 1
        else high = middle
      }
      return low
    }
    return sorted.slice(indexOf(prefix), indexOf(`${prefix}\uffff`)).filter(path => this.has(path))
  }
}

/** It counts as S3 would: a listing request returns up to 1,000 entries, whether or not the caller reads them. */
export class MemoryStorage implements BackupStorage {
  readonly endpoint = ''
  readonly objects = new Objects()
  readonly listed = { requests: 0, entries: 0 }
  isLocked: (path: string) => boolean = () => false
  isArchived: (path: string) => boolean = () => false

  constructor(objects: Iterable<[string, Uint8Array]> = []) {
    for (const [path, bytes] of objects) this.objects.set(path, bytes)
  }

  without(pattern: RegExp): MemoryStorage {
    return new MemoryStorage([...this.objects].filter(([path]) => !pattern.test(path)))
  }

  #list(prefix: string, nameIn = (path: string): string => path): string[] {
    const paths = this.objects.below(prefix)
    const names = [...new Set(paths.map(path => nameIn(path.slice(prefix.length))))].sort()
    this.listed.requests += Math.max(1, Math.ceil(names.length / 1_000))
    this.listed.entries += names.length
    return names
  }

  describe(path: string): string {
    return path
  }
  async write(path: string, bytes: Uint8Array): Promise<void> {
    this.objects.set(path, bytes)
  }
  async read(path: string): Promise<Buffer | undefined> {
    const bytes = this.objects.get(path)
    if (bytes !== undefined && this.isArchived(path)) throw new BackupError('FileArchived', `${path} is archived`)
    return bytes && Buffer.from(bytes)
  }
  async folders(): Promise<string[]> {
    return this.#list('', path => path.split('/', 1)[0]!)
  }
  async sizes(folder: string): Promise<Map<string, number>> {
    return new Map(this.#list(`${folder}/`).map(name => [name, this.objects.get(`${folder}/${name}`)!.length]))
  }
  async *files(folder: string, isShallow = false): AsyncGenerator<string> {
    yield* this.#list(`${folder}/`, path => (isShallow ? path.replace(/\/.*/, '/') : path))
  }
  async delete(paths: readonly string[], onRefused?: (error: BackupError) => void): Promise<void> {
    for (const path of paths) {
      if (this.isLocked(path)) onRefused!(new BackupError('StorageRefused', `${path} is locked`))
      else this.objects.delete(path)
    }
  }
}

/** @param log  undefined: as release 0.5.0 writes it @param baseSecond  for an incremental backup */
export async function backUp(
  storage: BackupStorage,
  second: number,
  log?: string | null,
  baseSecond?: number,
): Promise<void> {
  const folder = new BackupFolder(storage, nameOf(at(second)))
  await folder.writeDocument(manifestPath, {
    ts: String(at(second)),
    clusterId: '1',
    karstVersion: 'test',
    keyView: '2',
    placement: '',
    digest: sumDigests([]),
    files: [await folder.writeData('put', [{ key: utf8('x\0\0\0k'), value: utf8('v') }])],
    ...(log !== undefined && { log }),
    ...(baseSecond !== undefined && { base: { name: nameOf(at(baseSecond)), ts: String(at(baseSecond)) } }),
  })
}
