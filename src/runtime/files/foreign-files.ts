import { existsSync, lstatSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { ignore } from '../../common/assert.js'
import { StartupError } from '../process/startup-error.js'

/** Raft log files. The log is opened before the engine, so a folder that holds karst's data has such a file in `raft`. */
const raftLogFile = /^(SECRET-KEY|\d{10})\.seg$/
/** What `raft` and `db` may hold before the first start has finished. */
const harmlessFile = /^(LOCK|SECRET-KEY\.tmp|space-probe\.new|lost\+found)$/
/** The contents of karst's own LOCK file: a pid, or zeros after a crash. */
const lockText = /^[\d\s\0]*$/
const lockBytesMax = 4_096

/**
 * Refuses a data folder in which another program's files have names that karst would overwrite or delete. For example, RocksDB would
 * open the `db` of a TiKV data folder as its own.
 * @param identityFile  marks a folder as a node's own
 * @throws StartupError('dataDirForeign')
 */
export function refuseForeignFiles(folder: string, identityFile: string): void {
  let foreign: string | undefined
  try {
    foreign = findForeign(folder, identityFile)
  } catch (error) {
    ignore(error, 'claimFolder reports a folder that cannot be read')
  }
  if (foreign === undefined) return
  throw new StartupError(
    'dataDirForeign',
    `${join(folder, foreign)} does not belong to a karst node in this folder, and starting one here ` +
      'could overwrite or delete it: move it away, or use an empty --data-dir',
  )
}

function findForeign(folder: string, identityFile: string): string | undefined {
  const namesIn = (name: string): string[] => (existsSync(join(folder, name)) ? readdirSync(join(folder, name)) : [])
  const lock = lstatSync(join(folder, 'LOCK'), { throwIfNoEntry: false })
  if (lock?.isSymbolicLink() === true) return 'LOCK'
  if (existsSync(join(folder, identityFile)) || namesIn('raft').some(name => raftLogFile.test(name))) return undefined
  if (
    lock?.isFile() === true &&
    (lock.size > lockBytesMax || !lockText.test(readFileSync(join(folder, 'LOCK'), 'latin1')))
  )
    return 'LOCK'
  return ['raft', 'db'].flatMap(part =>
    namesIn(part)
      .filter(name => !harmlessFile.test(name))
      .map(name => join(part, name)),
  )[0]
}
