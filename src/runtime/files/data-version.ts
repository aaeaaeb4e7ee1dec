/** Refuses data that a newer release wrote, by its format version, so that it is neither modified nor reported as damaged. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { ignore } from '../../common/assert.js'
import { NewerFormatError } from '../../common/encoding/byte-codec.js'
import { parseJson } from '../../common/encoding/json.js'
import { StartupError } from '../process/startup-error.js'

/** `format` in STORE.json and PD.json. A release raises it before it stores anything that older releases could misread. */
const folderFormat = 1
/** In STORE.json, 2 means that a RocksDB after 11.8 has written the folder (datadir/rocksdb-version.ts). */
export type StoreFormat = 1 | 2
export const storeFormatMax: StoreFormat = 2
/** The file starts with the magic and a u32 version (native/LAYOUT.md). The addon checks it too, but only after it has locked the log. */
const raftLogHeader = { path: 'raft/SECRET-KEY.seg', magic: 'KARSTLOG', format: 3 } as const

/** @throws StartupError('dataDirTooNew') */
function refuseAbove(newest: number, found: unknown, what: string): void {
  if (typeof found === 'number' && found > newest) throw tooNewError(new NewerFormatError(what, found, newest))
}

export const tooNewError = (cause: NewerFormatError): StartupError =>
  new StartupError(
    'dataDirTooNew',
    `${cause.message}. Keep the folder, and start this node with the newer release of karst that wrote it.`,
    { cause },
  )

/** @param text  the JSON of an identity file or record @throws StartupError('dataDirTooNew') */
export function refuseNewerIdentity(text: string, what: string, newest: number = folderFormat): void {
  const parsed = parseJson(text)
  if (parsed.ok) refuseAbove(newest, (parsed.value as { format?: unknown } | null)?.format, what)
}

function readOrEmpty(path: string): Buffer {
  try {
    return readFileSync(path)
  } catch (error) {
    ignore(error, 'a missing or unreadable file is reported by the code that opens it')
    return Buffer.alloc(0)
  }
}

/** Whether the log was last opened with encryption, or without it but with data keys, or without either. */
export function logEncryptionOf(folder: string): 'on' | 'off' | 'unused' {
  const header = readOrEmpty(join(folder, raftLogHeader.path))
  if (header.length < 40 || header.readUInt32LE(8) !== 3) return 'unused'
  return header.readUInt32LE(36) === 0xffff_ffff ? 'off' : 'on'
}

/** Checks the folder's format without writing. @throws StartupError('dataDirTooNew') */
export function refuseNewerFolder(folder: string, identityFile: string): void {
  const identityPath = join(folder, identityFile)
  const logPath = join(folder, raftLogHeader.path)
  const newest = identityFile === 'STORE.json' ? storeFormatMax : folderFormat
  refuseNewerIdentity(readOrEmpty(identityPath).toString(), identityPath, newest)
  const header = readOrEmpty(logPath)
  if (header.length < 12 || header.toString('latin1', 0, 8) !== raftLogHeader.magic) return
  refuseAbove(raftLogHeader.format, header.readUInt32LE(8), `the raft log in ${folder}`)
}
