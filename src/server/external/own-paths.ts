import { lstat, readdir, realpath, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { ignore } from '../../common/assert.js'
import { ExternalStorageError } from '../../common/external-storage.js'
import { folderNames } from '../data/data-folder.js'

/**
 * A folder that has all files of one of these sets belongs to a store, a PD member or a `karst node`, or is a Raft log or a RocksDB
 * instance that was moved to another disk. This protects the other processes on the machine, whose paths a store does not know.
 */
const markers = [[folderNames.store[0]], [folderNames.pd[0]], ['NODE.json'], ['SECRET-KEY.seg'], ['CURRENT', 'IDENTITY']]

/** Stays the same through links and bind mounts. undefined: there is no such file. */
const inodeOf = (path: string): Promise<string | undefined> =>
  stat(path, { bigint: true }).then(({ dev, ino }) => `${dev}:${ino}`, () => undefined)

const exists = (path: string): Promise<boolean> => lstat(path).then(() => true, () => false)

/** A path and all folders above it. */
function lineage(path: string): string[] { return dirname(path) === path ? [path] : [path, ...lineage(dirname(path))] }

/** The files and folders of karst nodes, which no request may read or write. */
export class OwnPaths {
  readonly #folder: string | undefined
  readonly #files: () => readonly string[]

  /**
   * @param folder  the data folder; undefined if the data is in memory
   * @param files  the configuration, keys, secrets and logs
   */
  constructor(folder: string | undefined, files: () => readonly string[]) {
    this.#folder = folder
    this.#files = files
  }

  /** @param path  has no symbolic links @param shown  the path as the request named it @throws ExternalStorageError */
  async refuse(path: string, shown: string): Promise<void> {
    const own = new Set(await Promise.all([...await this.#dataPaths(), ...this.#files()].map(inodeOf)))
    own.delete(undefined)
    const isOwn = async (one: string): Promise<boolean> => own.has(await inodeOf(one))
      || (await Promise.all(markers.map(names => Promise.all(names.map(name => exists(join(one, name))))))).some(all => all.every(Boolean))
    if (!(await Promise.all(lineage(path).map(isOwn))).includes(true)) return
    throw new ExternalStorageError('denied', `${shown} leads into the data or configuration of a karst node: use another directory`)
  }

  /** The data folder, and where its links lead. */
  async #dataPaths(): Promise<string[]> {
    const folder = this.#folder
    if (folder === undefined) return []
    const entries = await readdir(folder, { withFileTypes: true })
    const targets = await Promise.all(entries.filter(entry => entry.isSymbolicLink()).map(({ name }) =>
      realpath(join(folder, name)).catch((error: unknown) => { ignore(error, 'a dangling link leads to no data') })))
    return [folder, ...targets.filter(target => target !== undefined)]
  }
}
