/** The section `[encryption]` of the topology: the settings `security.encryption` of PD and the nodes at once, and the backups' key. */
import { posix } from 'node:path'
import type { TomlEntry } from '../config/toml.js'
import type { Expected, Reader } from './topology-reader.js'

export const encryptionPrefix = 'security.encryption.'

export interface EncryptionSection {
  /** For the settings of both services. */
  readonly entries: readonly TomlEntry[]
  /** The file on the PD hosts whose key encrypts the backups. */
  readonly backupKey: string | undefined
  readonly allowsPlaintextBackups: boolean
}

const isKeyPath = (value: unknown): value is string =>
  typeof value === 'string' && /^\/\P{Cc}+$/u.test(value) && posix.normalize(value) === value
const keyOrNone: Expected<string | false> = [
  'an absolute path on the hosts, or false',
  (value): value is string | false => value === false || isKeyPath(value),
]

/** Call it before `[pd]`, `[node]` and `[backup]` are read. The services' schemas check the entries later. */
export function readEncryption(reader: Reader): EncryptionSection {
  const chosen = reader.take('encryption.backup-key', keyOrNone)
  const values = new Map<string, Omit<TomlEntry, 'path'>>()
  for (const { path, value, place } of reader.settings('encryption', 'node')) {
    const key = path.join('.')
    const isShort = /^(previous-)?master-key$/.test(key)
    if ((isShort || key.endsWith('.path')) && !isKeyPath(value))
      reader.report(`${key} must be an absolute path on the hosts`, place)
    else if (isShort) values.set(`${key}.type`, { value: 'file', place }).set(`${key}.path`, { value, place })
    else values.set(key, { value, place })
  }
  const [first] = values.values()
  if (first !== undefined && !values.has('data-encryption-method'))
    values.set('data-encryption-method', { value: 'aes256-ctr', place: first.place })
  for (const table of first === undefined ? [] : ['pd', 'node'])
    if (reader.keysUnder(table).some(key => key.startsWith(encryptionPrefix)))
      reader.report(`[encryption] replaces the keys security.encryption of [${table}]: move them there`)
  // A location keeps its key for good, so it cannot follow the master key when that changes.
  const isChanging =
    values.has('previous-master-key.path') ||
    (values.has('master-key.path') &&
      (values.get('previous-master-key.type')?.value === 'kms' ||
        values.get('data-encryption-method')?.value === 'plaintext'))
  if (isChanging && chosen === undefined && reader.keysUnder('backup').length > 0)
    reader.report(
      "the backups keep their key when the data's encryption changes: set encryption.backup-key to that file, or to false",
    )
  const backupKey = chosen ?? values.get('master-key.path')?.value
  return {
    entries: [...values].map(([key, entry]) => ({ ...entry, path: `${encryptionPrefix}${key}`.split('.') })),
    backupKey: typeof backupKey === 'string' ? backupKey : undefined,
    allowsPlaintextBackups: chosen === false,
  }
}
