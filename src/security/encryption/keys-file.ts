/** KEYS.json: a folder's data keys, sealed by the master key. It is only ever replaced as a whole. */
import { createHash } from 'node:crypto'
import { join } from 'node:path'
import { isObject, parseJson } from '../../common/encoding/json.js'
import { keysFileName } from '../../runtime/files/data-folder.js'
import { refuseNewerIdentity } from '../../runtime/files/data-version.js'
import { readFileIfThere, removeFile, syncFolder, writeFileDurably } from '../../runtime/files/files.js'
import { StartupError } from '../../runtime/process/startup-error.js'
import { describeKey, fingerprintOf, seal, type MasterKey, type Sealed } from './master-key.js'

export interface DataKey {
  readonly id: number
  readonly key: Buffer
  readonly createdAtMs: number
}

export interface KeysFile {
  readonly sealed: Sealed
  /** Where the master key was, as a hint for the operator. */
  readonly sealedBy: string
  /** Of a master key in a file. Releases up to 0.5.0 did not save it. */
  readonly fingerprint: string | undefined
  readonly text: string
}

const sha256Of = (value: unknown): string =>
  createHash('sha256')
    .update(JSON.stringify([value]))
    .digest('hex')

/** @returns undefined if there is none @throws StartupError */
export function readKeysFile(folder: string): KeysFile | undefined {
  const path = join(folder, keysFileName)
  const text = readFileIfThere(path)
  if (text === undefined) return undefined
  refuseNewerIdentity(text, path)
  const parsed = parseJson(text)
  const { sealed, sealedBy, fingerprint, sha256 } =
    parsed.ok && isObject(parsed.value) ? parsed.value : ({} as Record<string, unknown>)
  // The checksum tells a damaged file from a wrong master key.
  if (!isObject(sealed) || sha256 !== sha256Of(sealed)) {
    throw new StartupError(
      'encryptionKey',
      `${path} fails its checksum, so the data keys cannot be read. Restore the file from a copy, or replace this node`,
    )
  }
  const parts = Object.entries(sealed).map(([name, base64]) => [name, Buffer.from(String(base64), 'base64')])
  return {
    sealed: Object.fromEntries(parts) as Sealed,
    sealedBy: String(sealedBy),
    fingerprint: typeof fingerprint === 'string' ? fingerprint : undefined,
    text,
  }
}

/** @param keys  oldest first. Without any, the file is removed. @returns the file's text */
export function writeKeysFile(folder: string, masterKey: MasterKey, keys: readonly DataKey[]): string {
  const path = join(folder, keysFileName)
  if (keys.length === 0) {
    removeFile(path)
    syncFolder(folder)
    return ''
  }
  const plaintext = Buffer.from(JSON.stringify(keys.map(one => ({ ...one, key: one.key.toString('base64') }))))
  const parts = Object.entries(seal(masterKey, plaintext)) as [string, Buffer][]
  const sealed = Object.fromEntries(parts.map(([name, bytes]) => [name, bytes.toString('base64')]))
  const fingerprint = masterKey.source.type === 'file' ? fingerprintOf(masterKey.key) : undefined
  const file = { format: 1, sealedBy: describeKey(masterKey), fingerprint, sealed, sha256: sha256Of(sealed) }
  const text = `${JSON.stringify(file, undefined, 2)}\n`
  writeFileDurably(path, text, 0o600)
  return text
}

export const decodeKeys = (plaintext: Buffer): DataKey[] =>
  (JSON.parse(plaintext.toString()) as (Omit<DataKey, 'key'> & { readonly key: string })[]).map(one => ({
    ...one,
    key: Buffer.from(one.key, 'base64'),
  }))
