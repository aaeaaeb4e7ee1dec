import { NewerFormatError } from '../../common/encoding/byte-codec.js'
import { StorageError } from '../../common/errors.js'
import { DataDirError, StartupError } from '../process/startup-error.js'
import { tooNewError } from './data-version.js'
import { isNoSpace } from './files.js'

/** How the Raft log and RocksDB report a lock that is held. Anchored, because the paths in a message can contain any word. */
const lockHeld = /^raft log is in use by another opener|^(IO error: )?(While lock file: |lock hold by current process)/

const keyMissing = /^(IO error: )?data key [0-9a-f]+ is missing for /

const fileProblems: Readonly<Record<string, string>> = {
  EACCES: 'check its owner and permissions',
  EPERM: 'check its owner and permissions',
  EROFS: 'its file system is read-only',
  ENOENT: 'it is missing, or a link whose target is missing (is its volume mounted?)',
  EIO: 'the disk reports an error',
  EEXIST: 'it must be a folder',
  ENOTDIR: 'it must be a folder',
  EISDIR: 'it must be a file',
  ELOOP: 'its links form a loop',
}

/** Turns a failure to use a data folder into a message for the operator. Other errors are returned as they are. */
export function startupErrorOf(error: unknown, folder: string): unknown {
  const options = { cause: error }
  if (!(error instanceof StorageError)) {
    if (!(error instanceof Error) || !('syscall' in error)) return error
    const { code = '', path = folder, message } = error as NodeJS.ErrnoException
    if (isNoSpace(error)) return startupErrorOf(new StorageError('noSpace', message, options), folder)
    const problem = fileProblems[code]
    return problem === undefined
      ? error
      : new StartupError('dataDirDamaged', `${path} cannot be used: ${problem} (${message})`, options)
  }
  if (error instanceof NewerFormatError) return tooNewError(error)
  if (error.code === 'io' && lockHeld.test(error.message)) {
    return new DataDirError(
      'dataDirInUse',
      `${folder} is in use by another process (${error.message}).`,
      'Nodes cannot share a folder: give this node its own --data-dir.',
      options,
    )
  }
  if (error.code === 'io' && keyMissing.test(error.message)) {
    return new StartupError(
      'encryptionKey',
      `${error.message}: KEYS.json in ${folder} is missing, outdated or from another folder. Put the right one back. No data was changed`,
      options,
    )
  }
  if (error.code === 'corruption') {
    return new DataDirError(
      'dataDirDamaged',
      `${folder} is damaged: ${error.message}. This node may have lost acknowledged writes, so it must not rejoin.`,
      'Remove it from the cluster (`karst ctl store offline ID` for a store) and start it on an ' +
        'empty --data-dir: its replicas are rebuilt from the others.',
      options,
    )
  }
  if (error.code === 'noSpace') {
    return new StartupError(
      'dataDirFull',
      `the disk of ${folder} is full: ${error.message}. Free some space, then start again.`,
      options,
    )
  }
  return new StartupError('dataDirDamaged', `${folder} cannot be opened: ${error.message}`, options)
}
