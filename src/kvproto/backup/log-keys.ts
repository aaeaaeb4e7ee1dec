/** The keys of an encrypted log backup, as a task or an Apply request names them. */
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import type { StreamBackupTaskSecurityConfig } from '../generated/backup.js'
import type { FileEncryptionInfo, MasterKey } from '../generated/encryptionpb.js'
import type { Sent } from '../proto-codec.js'
import { cipherKeyOf, keyBytesOf } from './cipher.js'

/** A master key in a file on the store's machine, or in AWS KMS. */
export type NamedKey =
  | { readonly type: 'file'; readonly path: string }
  | {
      readonly type: 'kms'
      readonly keyId: string
      readonly region: string
      readonly endpoint: string
      readonly credentials: { readonly accessKeyId: string; readonly secretAccessKey: string } | undefined
    }

/** One data key for the whole log, or a master key that seals a new data key for each file. */
export type WritingKeys = { readonly dataKey: Uint8Array } | { readonly masterKey: NamedKey; readonly keyBytes: number }

export interface ReadingKeys {
  readonly dataKey: Uint8Array | undefined
  /** Each is tried in turn. */
  readonly masterKeys: readonly NamedKey[]
}

export type EncryptPart = (
  compressed: Uint8Array,
) => Promise<{ readonly bytes: Uint8Array; readonly info: Sent<FileEncryptionInfo> }>

/** The cryptography of log backup. Methods reject with ExternalStorageError if a key cannot be used. */
export interface LogCiphers {
  /** For `br log`. It gets the master key once. @returns a function that begins a file */
  encrypter(keys: WritingKeys): Promise<() => EncryptPart>
  /** Decrypts a part of BR's format. It cannot tell whether a data key of the request is the right one. */
  decrypt(stored: Uint8Array, info: FileEncryptionInfo, keys: ReadingKeys): Promise<Uint8Array>
  /** For `karst backup`: encrypts a whole file of a log. */
  sealFile(logKey: Uint8Array, path: string, bytes: Uint8Array): Promise<Uint8Array>
  /** The reverse. @returns undefined if the file is damaged */
  openFile(logKey: Uint8Array, path: string, stored: Uint8Array): Promise<Uint8Array | undefined>
}

const masterKeysMax = 16
const invalid = (reason: string): ExternalStorageError => new ExternalStorageError('invalid', reason)

/** The messages quote no URL, because a mistyped one may have credentials. */
function namedKeyOf({ file, kms }: MasterKey): NamedKey {
  if (file !== undefined) {
    if (file.path.startsWith('/')) return { type: 'file', path: file.path }
    throw invalid('the path of a master key must be absolute')
  }
  if (kms === undefined || !['', 'aws'].includes(kms.vendor))
    throw invalid('karst supports a master key in a file (local://) or in AWS KMS (aws-kms://): use one of those')
  const { keyId, region, endpoint, awsKms } = kms
  const { accessKey: accessKeyId = '', secretAccessKey = '' } = awsKms ?? {}
  // The region becomes part of a host name.
  if (keyId === '' || !/^[\w-]{1,64}$/.test(region)) throw invalid('a KMS key needs an id and a valid REGION')
  if (endpoint !== '' && !(/^https?:\/\/[^@?#]+$/i.test(endpoint) && URL.canParse(endpoint)))
    throw invalid('the ENDPOINT of a KMS key must be an http:// or https:// URL without a user name or a query')
  if ((accessKeyId === '') !== (secretAccessKey === ''))
    throw invalid('give a KMS key an access key and its secret together, or neither')
  const credentials = accessKeyId === '' ? undefined : { accessKeyId, secretAccessKey }
  return { type: 'kms', keyId, region, endpoint, credentials }
}

/** @throws ExternalStorageError */
export function masterKeysOf(keys: readonly MasterKey[]): NamedKey[] {
  if (keys.length > masterKeysMax)
    throw invalid(`there are ${keys.length} master keys, and the limit is ${masterKeysMax}`)
  return keys.map(namedKeyOf)
}

/**
 * BR always sends a security config, which is empty for a plaintext log. One that is incomplete is refused, so that a log
 * is never plaintext by mistake.
 * @throws ExternalStorageError
 */
export function writingKeysOf(config: StreamBackupTaskSecurityConfig | undefined): WritingKeys | undefined {
  const { plaintextDataKey, masterKeyConfig } = config ?? {}
  if (plaintextDataKey !== undefined) {
    const dataKey = cipherKeyOf(plaintextDataKey)
    if (dataKey !== undefined) return { dataKey }
    throw invalid('the data key of the task has no cipher: set --log.crypter.method')
  }
  if (masterKeyConfig === undefined) return undefined
  const [masterKey] = masterKeysOf(masterKeyConfig.masterKeys)
  if (masterKey === undefined) throw invalid('the task has no master key: set --master-key')
  return { masterKey, keyBytes: keyBytesOf(masterKeyConfig.encryptionType) }
}
