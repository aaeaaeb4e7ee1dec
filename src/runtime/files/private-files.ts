/** Keeps data and logs from the machine's other users: folders have mode 700, and files 600. */
import { chmodSync, constants, mkdirSync, readdirSync, statSync } from 'node:fs'
import { mkdir, open, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { ignore } from '../../common/assert.js'

export const fileMode = 0o600
export const folderMode = 0o700
const bits = { group: 0o070, others: 0o007, groupWrite: 0o020, othersWrite: 0o002, setGroup: 0o2000, sticky: 0o1000 }
const sharedBits = bits.group | bits.others

/**
 * For a process that is only a server. RocksDB has no setting for the mode of its files, and child processes inherit the mask. In a program
 * that embeds a server, the mask is not karst's to change, and the data folder's own mode protects the files.
 */
export function createFilesPrivately(): void {
  process.umask(sharedBits)
}

/** Creates a folder and its missing parents. */
export function makePrivateFolder(path: string): void {
  mkdirSync(path, { recursive: true, mode: folderMode })
}

/** Closes a file or a folder to other users. It follows a link. */
export function tighten(path: string): void {
  try {
    const { mode } = statSync(path)
    if ((mode & sharedBits) !== 0) chmodSync(path, mode & 0o7777 & ~sharedBits)
  } catch (error) {
    ignore(error, 'a mount point may belong to root, and then the modes of what the server has in it protect the data')
  }
}

/** Like `tighten`, for a folder and all that it contains. It follows no link inside the folder. */
export function tightenAll(folder: string): void {
  tighten(folder)
  try {
    for (const entry of readdirSync(folder, { withFileTypes: true })) {
      if (entry.isDirectory()) tightenAll(join(folder, entry.name))
      else if (entry.isFile()) tighten(join(folder, entry.name))
    }
  } catch (error) {
    ignore(error, "the folder is missing, or it is another user's, such as lost+found")
  }
}

/**
 * Creates a folder of a backup, and its missing parents. Servers that run as different users may share a backup's directory. So a new
 * folder stays open to those who may write to its parent, and could replace it anyway, whatever this process's mask is.
 * @returns the topmost folder that is new; undefined if the folder existed
 */
export async function makeBackupFolder(path: string): Promise<string | undefined> {
  const parent = await stat(dirname(path)).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
  })
  const firstNew = parent === undefined ? await makeBackupFolder(dirname(path)) : undefined
  const { mode } = parent ?? (await stat(dirname(path)))
  try {
    await mkdir(path, { mode: folderMode })
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return firstNew
    throw error
  }
  const writers = (mode & bits.groupWrite ? bits.group : 0) | (mode & bits.othersWrite ? bits.others : 0)
  if (writers !== 0 && (mode & bits.sticky) === 0) {
    // Another writer could have put a link in the folder's place.
    const folder = await open(path, constants.O_DIRECTORY | constants.O_NOFOLLOW)
    await folder
      .chmod(folderMode | (mode & (writers | bits.setGroup)))
      .catch((error: unknown) => {
        ignore(error, 'some shared file systems have one mode for all folders')
      })
      .finally(() => folder.close())
  }
  return firstNew ?? path
}
