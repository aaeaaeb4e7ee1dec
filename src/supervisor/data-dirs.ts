/** The data directories of a node: which disk each one is, and which copy of the record is the newest. */
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync } from 'node:fs'
import { dirname, join, resolve, sep } from 'node:path'
import { ignore } from '../common/assert.js'
import { foreignNames, unusableFolder } from '../runtime/files/data-folder.js'
import { makePrivateFolder } from '../runtime/files/private-files.js'
import { syncFolder } from '../runtime/files/files.js'
import { LockFile } from '../runtime/files/lock-file.js'
import { StartupError } from '../runtime/process/startup-error.js'
import { DataDir, newDiskFile } from './data-dir.js'
import { DiskIo } from './disk-io.js'
import {
  compareCopies,
  recordFile,
  recordText,
  slotPattern,
  type NodeRecord,
  type RecordCopy,
  type StoreRecord,
} from './record.js'
import { hasStoreData, identityIn } from './store-folder.js'

export type Place = Pick<StoreRecord, 'disk' | 'folder'>

/** This many directories use libuv's thread pool. Each further one has a thread of its own. */
const pooledDirsMax = 2

export const randomId = (): string => randomBytes(8).toString('hex')
const hasRecord = (path: string): boolean => existsSync(join(path, recordFile))
const refusal = (text: string): StartupError => new StartupError('dataDirForeign', text)

/** Calls of the asynchronous methods must not overlap. */
export class DataDirs {
  /** The failures of directories that no longer exist, and whose stores the operator has taken offline. */
  readonly #abandoned = new WeakSet<Error>()
  readonly all: readonly DataDir[]
  /** The newest copy that was read or saved. */
  #newest: RecordCopy | undefined

  constructor(paths: readonly string[], responseMsMax?: number) {
    this.all = paths.map((path, at) => new DataDir(resolve(path), new DiskIo(at >= pooledDirsMax), responseMsMax))
  }

  /** The paths of the claimed directories, by id. */
  get disks(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.all.flatMap(({ disk, path }) => (disk === undefined ? [] : [[disk, path]])))
  }

  /** Whether a directory has failed, other than one that no longer exists and that no store needs. */
  get hasFailure(): boolean {
    return this.all.some(({ failure }) => failure !== undefined && !this.#abandoned.has(failure))
  }

  /** The directory of a disk; undefined unless it is claimed and works. */
  working(disk: string): DataDir | undefined {
    return this.all.find(dir => dir.disk === disk && dir.failure === undefined)
  }

  /** The path of a store's folder; undefined if its data directory was not given, is not mounted or has failed. */
  pathOf({ disk, folder }: Place): string | undefined {
    const dir = this.working(disk)
    return dir && join(dir.path, folder)
  }

  /** The directories that respond, have no record and are not claimed. */
  get #blank(): readonly DataDir[] {
    return this.all.filter(dir => dir.failure === undefined && dir.copy === undefined && dir.disk === undefined)
  }

  /**
   * Checks every directory, and locks those that have a record.
   * @param isStart  an operator's mistake is thrown. Later it only fails the directory.
   * @returns the newest record, if it is newer than any that was known @throws StartupError
   */
  async claimRecorded(isStart: boolean): Promise<NodeRecord | undefined> {
    await Promise.all(this.all.map(dir => dir.inspect()))
    if (isStart) this.#refuseNested()
    const known = this.#newest
    for (const dir of this.all) {
      if (isStart && dir.failure?.code === 'dataDirTooNew') throw dir.failure
      const { copy } = dir
      if (copy === undefined || dir.disk !== undefined) continue
      this.#trying(dir, isStart, () => {
        this.#refuseMixed(dir, copy)
        if (dir.failure === undefined) dir.claim(copy.disk)
        // The copy on a read-only disk counts too.
        if (this.#newest === undefined || compareCopies(copy, this.#newest) > 0) this.#newest = copy
      })
    }
    const failure = this.all.find(dir => dir.failure !== undefined)?.failure
    const hasStores = (this.#newest?.record.nextNumber ?? 1) > 1 && this.all.some(dir => dir.disk !== undefined)
    if (isStart && failure !== undefined && !hasStores) throw failure
    return this.#newest === known ? undefined : this.#newest?.record
  }

  #refuseNested(): void {
    for (const dir of this.all) {
      const outer = this.all.find(
        other => other !== dir && join(dir.realPath, sep).startsWith(join(other.realPath, sep)),
      )
      if (outer === undefined) continue
      const relation = outer.realPath === dir.realPath ? 'is the same directory as' : 'is inside'
      throw new StartupError(
        'config',
        `--data-dir ${dir.path} ${relation} --data-dir ${outer.path}: give each disk once`,
      )
    }
  }

  #refuseMixed(dir: DataDir, { disk, record: { nodeId } }: RecordCopy): void {
    const own = this.#newest?.record.nodeId ?? nodeId
    if (own !== nodeId) {
      const other = this.all.find(one => one.copy?.record.nodeId === own)?.path ?? 'this process'
      throw refusal(
        `${other} belongs to node ${own}, and ${dir.path} to node ${nodeId}: pass the directories of one node`,
      )
    }
    const twin = this.all.find(other => other.disk === disk)
    if (twin !== undefined)
      throw refusal(`${dir.path} and ${twin.path} are copies of one data directory: pass only the current one`)
  }

  /** Claims the directories that have lost their record, and recognises them by their stores. */
  claimByStores({ stores, clusterId }: NodeRecord): void {
    for (const dir of this.#blank) {
      const holds = ({ folder, storeId }: StoreRecord): boolean => {
        try {
          const found = identityIn(join(dir.path, folder))
          return found?.storeId === storeId && found.clusterId === clusterId
        } catch (error) {
          ignore(error, 'another store may identify the directory')
          return false
        }
      }
      const own = stores.find(store => !(store.disk in this.disks) && holds(store))
      if (own === undefined) continue
      this.#trying(dir, false, () => {
        dir.claim(own.disk)
      })
    }
  }

  /**
   * Creates and locks the directories without a record, except those that may be the mount point of a missing disk.
   * @param lost  the stores that are still needed, and whose disk was not found
   * @returns the existing stores in them @throws StartupError, if `isStart`
   */
  claimNew(record: NodeRecord, lost: readonly StoreRecord[], isStart: boolean): readonly Place[] {
    const absent = Object.entries(record.disks).filter(([disk]) => record.nextNumber > 1 && !(disk in this.disks))
    const places: Place[] = []
    for (const dir of this.#blank) {
      const { path } = dir
      if (lost.length > 0 || (absent.some(([, known]) => known === path) && !existsSync(join(path, newDiskFile)))) {
        const first = lost.length > 0 ? 'take the missing stores offline and ' : ''
        dir.failure = new StartupError(
          'dataDirMissing',
          `${path} has no ${recordFile}: mount its disk. If that is a new disk, ${first}create the file ${join(path, newDiskFile)}`,
        )
        if (lost.length === 0 && !existsSync(path)) this.#abandoned.add(dir.failure)
        continue
      }
      this.#trying(dir, isStart, () => {
        if (hasRecord(dirname(path)))
          throw refusal(`${path} is inside the folder of a node: pass --data-dir ${dirname(path)}`)
        makePrivateFolder(path)
        const folders = storesIn(path)
        if (!isStart && folders.length > 0) throw refusal(`${path} holds other stores: restart the node to adopt them`)
        const disk = randomId()
        dir.claim(disk)
        if (hasRecord(path)) throw new StartupError('dataDirInUse', `another node has just started in ${path}`)
        // Take each store's lock briefly, which fails if `karst store` still runs there.
        for (const folder of folders) LockFile.take(join(path, folder)).release()
        places.push(...folders.map(folder => ({ disk, folder })))
      })
    }
    return places
  }

  /** True if a new store could not use this folder, because something is in it. */
  isOccupied(place: Place): boolean {
    const path = this.#pathOrThrow(place)
    return existsSync(path) && readdirSync(path).some(name => name !== 'lost+found')
  }

  /** @throws StartupError */
  createFolder(place: Place): void {
    const path = this.#pathOrThrow(place)
    if (!hasRecord(dirname(path)))
      throw new StartupError(
        'dataDirMissing',
        `${dirname(path)} has no ${recordFile}: is its disk full, or not mounted?`,
      )
    try {
      makePrivateFolder(path)
      syncFolder(dirname(path))
    } catch (error) {
      throw unusableFolder(dirname(path), error)
    }
  }

  #pathOrThrow(place: Place): string {
    const path = this.pathOf(place)
    if (path !== undefined) return path
    throw new StartupError('dataDirMissing', this.#problems || 'a data directory has just been replaced')
  }

  get #problems(): string {
    return this.all.flatMap(dir => dir.problem || []).join('; ')
  }

  /**
   * Writes the record to every working directory whose copy differs. One failed disk must not stop the stores of the others.
   * @param isAmendment  a disk that may have a newer copy is away
   * @throws StartupError if no directory has the record
   */
  async save(record: NodeRecord, isAmendment: boolean): Promise<void> {
    const { revision = 0, amendment = 0, record: before } = this.#newest ?? {}
    const highest = Math.max(revision, ...this.all.map(dir => dir.copy?.revision ?? 0))
    const version =
      JSON.stringify(record) === JSON.stringify(before)
        ? { revision, amendment }
        : isAmendment
          ? { revision, amendment: amendment + 1 }
          : { revision: highest + 1, amendment: 0 }
    let isSaved = false
    // New directories come first, so that no copy lists a directory that has never had one.
    for (const dir of this.all.toSorted((left, right) => Number(right.isUnwritten) - Number(left.isUnwritten))) {
      if (dir.disk === undefined || dir.failure !== undefined) continue
      const copy = { disk: dir.disk, ...version, record }
      if ((dir.copy === undefined || recordText(dir.copy) !== recordText(copy)) && !(await dir.write(copy))) continue
      this.#newest = copy
      isSaved = true
    }
    if (!isSaved) throw new StartupError('dataDirDamaged', `${recordFile} cannot be written: ${this.#problems}`)
  }

  close(): void {
    for (const dir of this.all) dir.close()
  }

  #trying(dir: DataDir, isThrown: boolean, run: () => void): void {
    try {
      run()
    } catch (error) {
      dir.release()
      dir.failure = unusableFolder(dir.path, error)
      if (isThrown) throw dir.failure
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
