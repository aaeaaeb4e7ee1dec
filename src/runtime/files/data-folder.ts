import { existsSync, readdirSync, realpathSync } from 'node:fs'
import { join, relative, resolve, sep } from 'node:path'
import { refuseNewerFolder } from './data-version.js'
import { isNoSpace } from './files.js'
import { startupErrorOf } from './folder-errors.js'
import { LockFile } from './lock-file.js'
import { makePrivateFolder, tighten, tightenAll } from './private-files.js'
import { ownLogFiles } from '../process/log-output.js'
import { StartupError } from '../process/startup-error.js'

/** The entries in each kind of node's folder. The first is the identity file, which marks the folder's kind. */
export const folderNames = {
  store: ['STORE.json', 'raft', 'db', 'snapshots'],
  pd: ['PD.json', 'raft'],
} as const
/** The data keys of an encrypted folder. */
export const keysFileName = 'KEYS.json'
export type FolderKind = keyof typeof folderNames

/** The file that exists while a store or PD member runs (events/run-marker.ts). */
export const runMarkerName = 'RUNNING'

/** The file that says that a store or PD member has used an access list (security/access-list.ts). */
export const accessMarkerName = 'ACCESS-LIST'

/** Files that do not make a folder foreign, such as those that an interrupted first start leaves. */
const anybodys = /^(LOCK|RUNNING|ACCESS-LIST|NODE\.lock|space_placeholder_file|lost\+found|.*\.(log|new))$/

/**
 * Creates the folder if needed, locks it, and closes it to other users. Refuses a folder of another program or of the other kind of node.
 * @throws StartupError('dataDirForeign' | 'dataDirInUse' | 'dataDirTooNew')
 */
export function claimFolder(kind: FolderKind, path: string): LockFile {
  const folder = resolve(path)
  try {
    makePrivateFolder(folder)
    refuseForeign(kind, folder, readdirSync(folder))
    refuseNewerFolder(folder, folderNames[kind][0])
    const lock = LockFile.take(folder)
    tighten(folder)
    // The node's subfolders may be links to other volumes. Any other one is the operator's, and may be a mount that others use.
    for (const entry of readdirSync(folder, { withFileTypes: true })) {
      if (entry.isFile()) tighten(join(folder, entry.name))
      else if (folderNames[kind].slice(1).some(name => name === entry.name)) tightenAll(join(folder, entry.name))
    }
    return lock
  } catch (error) {
    throw unusableFolder(folder, error)
  }
}

/** Explains why a data folder cannot be created, read or locked. */
export function unusableFolder(folder: string, error: unknown): StartupError {
  if (error instanceof StartupError) return error
  if (isNoSpace(error)) return startupErrorOf(error, folder) as StartupError
  const { code, message } = error as NodeJS.ErrnoException
  const why =
    code === 'EACCES' || code === 'EPERM'
      ? `user ${process.getuid?.() ?? ''} may not write there`
      : code === 'ENOTDIR' || code === 'EEXIST'
        ? 'it is not a folder'
        : code === 'EROFS'
          ? 'its file system is read-only'
          : message
  return new StartupError('dataDirForeign', `--data-dir ${folder} cannot be used: ${why}`, { cause: error })
}

/** The entries that show that a folder without data belongs to something else. */
export const foreignNames = (folder: string, names: readonly string[]): readonly string[] =>
  names.filter(name => !anybodys.test(name) && !isOwnLog(folder, name))

/** The node opens its log first. The log file, its rotated copies and the folder that contains it are therefore not foreign. */
function isOwnLog(folder: string, name: string): boolean {
  return ownLogFiles().some(file => {
    const [top, ...below] = relative(realpathSync(folder), file).split(sep)
    if (name === top || (below.length === 0 && [`${top}.`, `${top}-`].some(rotated => name.startsWith(rotated))))
      return true
    const path = join(folder, name)
    // The entry may also be a link to a log folder on another volume.
    return existsSync(path) && `${file}${sep}`.startsWith(`${realpathSync(path)}${sep}`)
  })
}

function refuseForeign(kind: FolderKind, folder: string, names: readonly string[]): void {
  const own: readonly string[] = folderNames[kind]
  const other = kind === 'store' ? 'pd' : 'store'
  if (names.includes(folderNames[other][0])) {
    const whose = other === 'pd' ? 'a PD member' : 'a store'
    throw new StartupError('dataDirForeign', `${folder} belongs to ${whose}: give this ${kind} a --data-dir of its own`)
  }
  if (names.some(name => own.includes(name))) return
  if (names.includes('NODE.json')) {
    throw new StartupError(
      'dataDirForeign',
      `${folder} belongs to a node: start it with \`karst node\`, or give this ${kind} a ` + '--data-dir of its own',
    )
  }
  const foreign = foreignNames(folder, names)
  if (foreign.length === 0) return
  throw new StartupError(
    'dataDirForeign',
    `${folder} contains other files (${foreign.slice(0, 3).join(', ')}${
      foreign.length > 3 ? ', …' : ''
    }) and no data of a ${kind}: give it an empty folder, or a new path`,
  )
}
