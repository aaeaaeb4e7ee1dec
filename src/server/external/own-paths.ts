import type { BigIntStats } from 'node:fs'
import { lstat, readdir, realpath, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { ignore } from '../../common/assert.js'
import { ExternalStorageError } from '../../common/files/external-storage.js'
import { folderNames } from '../data/data-folder.js'
import type { PathCheck } from './directory-backend.js'

/**
 * A folder that has all files of one of these sets belongs to a store, a PD member or a `karst node`, or is a Raft log or a RocksDB
 * instance that was moved to another disk. This protects the other processes on the machine, whose paths a store does not know.
 */
const markers = [
  [folderNames.store[0]],
  [folderNames.pd[0]],
  ['NODE.json'],
  ['SECRET-KEY.seg'],
  ['CURRENT', 'IDENTITY'],
]

/** A file's metadata; undefined if there is no such file. */
const statOf = (path: string): Promise<BigIntStats | undefined> => stat(path, { bigint: true }).catch(() => undefined)
/** A file's device and inode, which stay the same through links and bind mounts. */
const inodeOf = ({ dev, ino }: BigIntStats): string => `${dev}:${ino}`

const exists = (path: string): Promise<boolean> =>
  lstat(path).then(
    () => true,
    () => false,
  )
const hasMarkers = async (folder: string): Promise<boolean> =>
  (await Promise.all(markers.map(names => Promise.all(names.map(name => exists(join(folder, name))))))).some(all =>
    all.every(Boolean),
  )

/** A path and all folders above it. */
function lineage(path: string): string[] {
  return dirname(path) === path ? [path] : [path, ...lineage(dirname(path))]
}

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

  /**
   * Returns the check for the paths of one request. It searches each folder for markers only once, because that takes most of its time.
   * It recognizes a folder by its inode, so a folder that is swapped in is searched too.
   */
  async checker(): Promise<PathCheck> {
    const found = await Promise.all(
      [...(await this.#dataPaths()), ...this.#files().filter(path => path !== '')].map(statOf),
    )
    const verdicts = new Map(found.filter(one => one !== undefined).map(one => [inodeOf(one), Promise.resolve(true)]))
    const isOwn = async (path: string): Promise<boolean> => {
      const stats = await statOf(path)
      if (stats === undefined) return false
      if (!verdicts.has(inodeOf(stats)) && stats.isDirectory()) verdicts.set(inodeOf(stats), hasMarkers(path))
      return (await verdicts.get(inodeOf(stats))) ?? false
    }
    return async (path, shown) => {
      if (!(await Promise.all(lineage(path).map(isOwn))).includes(true)) return
      throw new ExternalStorageError(
        'denied',
        `${shown} leads into the data or configuration of a karst node: use another directory`,
      )
    }
  }

  /** The data folder, and where its links lead. */
  async #dataPaths(): Promise<string[]> {
    const folder = this.#folder
    if (folder === undefined) return []
    const entries = await readdir(folder, { withFileTypes: true })
    const targets = await Promise.all(
      entries
        .filter(entry => entry.isSymbolicLink())
        .map(({ name }) =>
          realpath(join(folder, name)).catch((error: unknown) => {
            ignore(error, 'a dangling link leads to no data')
          }),
        ),
    )
    return [folder, ...targets.filter(target => target !== undefined)]
  }
}
