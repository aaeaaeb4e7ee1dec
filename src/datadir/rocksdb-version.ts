/**
 * Which RocksDB may open a store's folder.
 *
 * On every version from 7.8 to 11.8 the engine writes only what 7.8 reads, so such a folder moves freely between them, and back to
 * earlier releases of karst. Nothing is known about later versions. A folder that one of them has written gets a higher format
 * number, and no older RocksDB opens it.
 *
 * RocksDB itself records its version in an OPTIONS file, whenever it has opened a database.
 */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { isObject, parseJson } from '../common/encoding/json.js'
import type { StoreFormat } from '../runtime/files/data-version.js'
import { readFileIfThere, writeFileDurably } from '../runtime/files/files.js'
import { StartupError } from '../runtime/process/startup-error.js'

const newestPortable = '11.8'

/** Compares the major and minor version. A patch release changes no format. */
function isNewer(version: string, than: string): boolean {
  const [major = 0, minor = 0] = version.split('.').map(Number)
  const [otherMajor = 0, otherMinor = 0] = than.split('.').map(Number)
  return major === otherMajor ? minor > otherMinor : major > otherMajor
}

/** The version of the RocksDB that last opened the folder; undefined for a new one. */
function writerOf(folder: string): string | undefined {
  const db = join(folder, 'db')
  const names = existsSync(db) ? readdirSync(db).filter(name => /^OPTIONS-\d+$/.test(name)) : []
  const newest = names.sort(new Intl.Collator('en', { numeric: true }).compare).at(-1)
  const options = newest === undefined ? undefined : readFileIfThere(join(db, newest))
  return /^\s*rocksdb_version=(\d+\.\d+\.\d+)$/m.exec(options ?? '')?.[1]
}

/** Undefined if the file is missing or damaged. IdentityKeeper writes a missing one, and reports a damaged one. */
function readIdentity(path: string): Readonly<Record<string, unknown>> | undefined {
  const parsed = parseJson(readFileIfThere(path) ?? '')
  return parsed.ok && isObject(parsed.value) ? parsed.value : undefined
}

const refusal = (folder: string, writer: string, own: string, cause?: Error): StartupError =>
  new StartupError(
    'dataDirTooNew',
    `${folder} was written by RocksDB ${writer}, and this build of karst has RocksDB ${own}, which cannot read it. ` +
      'Keep the folder, and start this node with the build that last ran on it, or with a later one.',
    { cause },
  )

export interface RocksdbAdmission {
  /** For STORE.json. */
  readonly format: StoreFormat
  /** Set if a newer RocksDB wrote the folder. What this one cannot read is then no proof of damage, and is reported with this. */
  readonly tooNewError: ((cause: Error) => StartupError) | undefined
}

/**
 * Call it before the engine opens, while the folder is locked.
 * @param own  the version of this process's RocksDB
 * @throws StartupError('dataDirTooNew')
 */
export function admitRocksdb(folder: string, own: string): RocksdbAdmission {
  const writer = writerOf(folder) ?? own
  if (isNewer(writer, own) && isNewer(writer, newestPortable)) throw refusal(folder, writer, own)
  const format = isNewer(own, newestPortable) ? 2 : 1
  const path = join(folder, 'STORE.json')
  const identity = readIdentity(path)
  // RocksDB writes its MANIFEST before its OPTIONS file, so after a crash only the format number may show the newer version.
  if (identity?.['format'] === 2 && format === 1) throw refusal(folder, `later than ${newestPortable}`, own)
  if (identity?.['format'] === 1 && format === 2)
    writeFileDurably(path, `${JSON.stringify({ ...identity, format }, undefined, 2)}\n`)
  return { format, tooNewError: isNewer(writer, own) ? cause => refusal(folder, writer, own, cause) : undefined }
}
