import type { BigIntStats } from 'node:fs'
import { lstat, readdir, realpath, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { ignore } from '../../common/assert.js'
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import { folderNames } from '../../runtime/files/data-folder.js'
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

/** A survey is renewed after this long, because keys, certificates and logs are replaced while a log backup has its location open. */
const surveyMsMax = 1_000

/** Whether a path leads into the files of a node, by what was found at one time. */
type Survey = (path: string) => Promise<boolean>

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

  /** Returns the check for the paths of one open location. */
  checker(): PathCheck {
    let last: Survey | undefined
    let next: Promise<Survey> | undefined
    let startedMs = 0
    const renew = (): Promise<Survey> => {
      startedMs = performance.now()
      return (next ??= this.#survey()
        .then(survey => (last = survey))
        .finally(() => (next = undefined)))
    }
    return async (path, shown) => {
      if (last !== undefined) {
        // Nothing waits for this, because a key may be on a mount that hangs.
        if (next === undefined && performance.now() - startedMs >= surveyMsMax)
          renew().catch((error: unknown) => ignore(error, 'the last survey stays in use'))
        if (!(await last(path))) return
      }
      // Only a new survey may refuse a path, because the file system gives the inode of a deleted key to a new file.
      const covers = await renew()
      if (!(await covers(path))) return
      throw new ExternalStorageError(
        'denied',
        `${shown} leads into the data or configuration of a karst node: use another directory`,
      )
    }
  }

  /**
   * A survey searches each folder for markers only once, because that takes most of its time. It recognizes a folder by its inode, so a
   * folder that is swapped in is searched too.
   */
  async #survey(): Promise<Survey> {
    const verdicts = new Map<string, Promise<boolean>>()
    // One at a time, so that a mount that hangs takes only one of Node's threads.
    for (const path of [...(await this.#dataPaths()), ...this.#files().filter(file => file !== '')]) {
      const stats = await statOf(path)
      if (stats !== undefined) verdicts.set(inodeOf(stats), Promise.resolve(true))
    }
    const isOwn = async (path: string): Promise<boolean> => {
      const stats = await statOf(path)
      if (stats === undefined) return false
      if (!verdicts.has(inodeOf(stats)) && stats.isDirectory()) verdicts.set(inodeOf(stats), hasMarkers(path))
      return (await verdicts.get(inodeOf(stats))) ?? false
    }
    return async path => (await Promise.all(lineage(path).map(isOwn))).includes(true)
  }

  /** The data folder, and where its links lead. */
  async #dataPaths(): Promise<string[]> {
    const folder = this.#folder
    if (folder === undefined) return []
    const entries = await readdir(folder, { withFileTypes: true }).catch((error: unknown) => {
      // With its own code, it would pass for an error of the location, such as a missing file.
      throw new ExternalStorageError('failed', `cannot list the store's data folder: ${(error as Error).message}`)
    })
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
