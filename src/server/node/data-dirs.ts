/** The data directories of a node: their locks, and their copies of the record. */
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, realpathSync } from 'node:fs'
import { dirname, join, resolve, sep } from 'node:path'
import { foreignNames, unusableFolder } from '../data/data-folder.js'
import { syncFolder, writeFileDurably } from '../data/files.js'
import { startupErrorOf } from '../data/folder-errors.js'
import { LockFile } from '../data/lock-file.js'
import { StartupError } from '../process/startup-error.js'
import { parseRecord, recordFile, recordText, slotPattern } from './record.js'
import type { NodeRecord, RecordCopy, StoreRecord } from './record.js'
import { hasStoreData } from './store-folder.js'

/** The name of a node's lock file. It differs from `LOCK`, which belongs to a store that was adopted in place. */
const lockName = 'NODE.lock'

interface DataDir {
  readonly path: string
  readonly disk: string
  /** The revision of the node's record in this directory; undefined if it has no record yet. */
  revision: number | undefined
}

export type Place = Pick<StoreRecord, 'disk' | 'folder'>

export const randomId = (): string => randomBytes(8).toString('hex')
const hasRecord = (path: string): boolean => existsSync(join(path, recordFile))
const refusal = (text: string): StartupError => new StartupError('dataDirForeign', text)

export class DataDirs {
  readonly #paths: readonly string[]
  readonly #dirs: DataDir[] = []
  readonly #locks: LockFile[] = []

  /** @throws StartupError('config') */
  constructor(paths: readonly string[]) {
    this.#paths = paths.map(path => resolve(path))
    const real = this.#paths.map(path => join(existsSync(path) ? realpathSync(path) : path, sep))
    for (const [at, path] of real.entries()) {
      const outer = real.findIndex((other, otherAt) => otherAt !== at && path.startsWith(other))
      if (outer < 0) continue
      const relation = real[outer] === path ? 'is the same directory as' : 'is inside'
      throw new StartupError(
        'config',
        `--data-dir ${paths[at]} ${relation} --data-dir ${paths[outer]}: give each disk once`,
      )
    }
  }

  /** The paths of the claimed directories, by id. */
  get disks(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.#dirs.map(({ disk, path }) => [disk, path]))
  }

  /** The path of a store's folder; undefined if its data directory was not given, or is not mounted. */
  pathOf({ disk, folder }: Place): string | undefined {
    const dir = this.#dirs.find(one => one.disk === disk)
    return dir && join(dir.path, folder)
  }

  /**
   * Locks the directories that have a record, and leaves the others alone.
   * @returns the newest record; undefined at the first start @throws StartupError
   */
  claimRecorded(): NodeRecord | undefined {
    let newest: (RecordCopy & { readonly path: string }) | undefined
    for (const path of this.#paths.filter(hasRecord)) {
      const copy = this.#using(path, () => {
        this.#locks.push(LockFile.take(path, lockName))
        return parseRecord(readFileSync(join(path, recordFile), 'utf8'), join(path, recordFile))
      })
      if (newest !== undefined && newest.record.nodeId !== copy.record.nodeId) {
        throw refusal(
          `${newest.path} belongs to node ${newest.record.nodeId}, and ${path} to node ${copy.record.nodeId}: ` +
            'pass the directories of one node',
        )
      }
      const twin = this.#dirs.find(dir => dir.disk === copy.disk)
      if (twin !== undefined)
        throw refusal(`${path} and ${twin.path} are copies of one data directory: pass only the current one`)
      this.#dirs.push({ path, disk: copy.disk, revision: copy.revision })
      if (newest === undefined || copy.revision > newest.revision) newest = { ...copy, path }
    }
    return newest?.record
  }

  /** Creates and locks the directories without a record. @returns the existing stores in them @throws StartupError */
  claimNew(): readonly Place[] {
    return this.#paths
      .filter(path => !this.#dirs.some(dir => dir.path === path))
      .flatMap(path =>
        this.#using(path, () => {
          if (hasRecord(dirname(path)))
            throw refusal(`${path} is inside the folder of a node: pass --data-dir ${dirname(path)}`)
          mkdirSync(path, { recursive: true })
          const folders = storesIn(path)
          this.#locks.push(LockFile.take(path, lockName))
          if (hasRecord(path)) throw new StartupError('dataDirInUse', `another node has just started in ${path}`)
          // Take each store's lock briefly, which fails if `karst store` still runs there.
          for (const folder of folders) LockFile.take(join(path, folder)).release()
          const disk = randomId()
          this.#dirs.push({ path, disk, revision: undefined })
          return folders.map(folder => ({ disk, folder }))
        }),
      )
  }

  /** True if a new store could not use this folder, because something is in it. */
  isOccupied(place: Place): boolean {
    const path = this.pathOf(place)!
    return existsSync(path) && readdirSync(path).some(name => name !== 'lost+found')
  }

  /** @throws StartupError */
  createFolder(place: Place): void {
    const path = this.pathOf(place)!
    if (!hasRecord(dirname(path)))
      throw new StartupError('dataDirMissing', `${dirname(path)} has lost its ${recordFile}: is it mounted?`)
    this.#using(dirname(path), () => {
      mkdirSync(path, { recursive: true })
      syncFolder(dirname(path))
    })
  }

  /**
   * Writes the record to every directory. One failed disk must not stop the stores of the others, and the newest copy counts.
   * @returns why some copies were not written @throws StartupError if none was, or if a directory is left without any
   */
  save(record: NodeRecord): readonly string[] {
    const revision = 1 + Math.max(...this.#dirs.map(dir => dir.revision ?? 0))
    const failures: Error[] = []
    for (const dir of this.#dirs) {
      try {
        // If the record has vanished, the disk is not mounted. Do not write into the empty mount point.
        if (dir.revision !== undefined && !hasRecord(dir.path))
          throw new StartupError('dataDirMissing', `${dir.path} is not mounted`)
        writeFileDurably(join(dir.path, recordFile), recordText({ disk: dir.disk, revision, record }))
        dir.revision = revision
      } catch (error) {
        const failure = startupErrorOf(error, dir.path) as Error
        if (dir.revision === undefined || failures.push(failure) === this.#dirs.length) throw failure
      }
    }
    return failures.map(failure => failure.message)
  }

  close(): void {
    for (const lock of this.#locks.splice(0)) lock.release()
  }

  #using<T>(path: string, run: () => T): T {
    try {
      return run()
    } catch (error) {
      throw unusableFolder(path, error)
    }
  }
}

/** @returns the store folders in a directory without a record @throws StartupError if it belongs to something else */
function storesIn(path: string): readonly string[] {
  const names = readdirSync(path)
  if (names.includes('PD.json')) throw refusal(`${path} belongs to a PD member: give this node a --data-dir of its own`)
  const inner = names.filter(name => slotPattern.test(name))
  const folders = ['.', ...inner].filter(folder => existsSync(join(path, folder, 'STORE.json')))
  const nameless = ['.', ...inner].find(folder => !folders.includes(folder) && hasStoreData(join(path, folder)))
  if (nameless !== undefined) {
    throw refusal(
      `${join(path, nameless)} has data but no STORE.json. If it is a karst store, start it once with \`karst store\`; ` +
        'otherwise give this node an empty folder',
    )
  }
  const foreign =
    folders.length > 0
      ? []
      : foreignNames(
          path,
          names.filter(name => !inner.includes(name)),
        )
  if (foreign.length === 0) return folders
  throw refusal(
    `${path} contains other files (${foreign.slice(0, 3).join(', ')}${foreign.length > 3 ? ', …' : ''}) and no data of a node ` +
      'or a store: give it an empty folder, or a new path',
  )
}
