/** The key that seals a node's data keys with AES-256-GCM. It is read from a file, or AWS KMS generates it and keeps it sealed. */
import { createCipheriv, createDecipheriv, createHash, randomBytes } from 'node:crypto'
import { open, readFile, realpath, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { ignore } from '../../common/assert.js'
import type { MasterKeySource } from '../../config/encryption-fields.js'
import { keyExposureAt } from '../../runtime/files/secret-mode.js'

/** A master key cannot be used. The message says why, and never has key material. */
export class MasterKeyError extends Error {
  override readonly name = 'MasterKeyError'
  /** KMS was out of reach, so a later attempt may succeed. */
  readonly isTransient: boolean

  constructor(message: string, options?: ErrorOptions & { readonly isTransient?: boolean }) {
    super(message, options)
    this.isTransient = options?.isTransient === true
  }
}

export interface MasterKey {
  readonly source: MasterKeySource
  readonly key: Buffer
  /** For KMS: `key` as KMS has encrypted it. It is saved beside what the key seals. */
  readonly kmsCiphertext?: Buffer
  /** For KMS: the key that has encrypted it. An alias in `source` may later name another one. */
  readonly arn?: string | undefined
}

export interface Sealed {
  readonly iv: Buffer
  readonly tag: Buffer
  readonly ciphertext: Buffer
  readonly kmsCiphertext?: Buffer
}

const keyFileBytesMax = 128
const ivBytes = 12
const authTagLength = 16

export const describeSource = (source: MasterKeySource): string =>
  source.type === 'file' ? `the file ${source.path}` : `the KMS key ${source.keyId}`

export const describeKey = ({ source, arn }: Pick<MasterKey, 'source' | 'arn'>): string =>
  arn === undefined ? describeSource(source) : `the KMS key ${arn}`

/** Names a key without revealing it. `sha256sum` begins with the same digits for a file that `openssl rand -hex 32` has written. */
export const fingerprintOf = (key: Buffer): string =>
  createHash('sha256')
    .update(`${key.toString('hex')}\n`)
    .digest('hex')
    .substring(0, 16)

/** Reads a file with a 256-bit key in hex, which other users cannot read. @throws MasterKeyError */
export async function readKeyFile(path: string): Promise<Buffer> {
  let text = ''
  try {
    const info = await stat(path)
    if (info.isFile() && info.size <= keyFileBytesMax) text = await readFile(path, 'latin1')
  } catch (error) {
    throw new MasterKeyError(`the key file cannot be read (${(error as Error).message})`, { cause: error })
  }
  if (!/^[0-9a-f]{64}\r?\n?$/i.test(text))
    throw new MasterKeyError(`${path} must hold 64 hex digits and a newline, as \`openssl rand -hex 32\` prints them`)
  const exposure = keyExposureAt(path)
  if (exposure !== undefined) throw new MasterKeyError(`${path} ${exposure}`)
  return Buffer.from(text.substring(0, 64), 'hex')
}

/**
 * Makes a key file durable. A file that an operator has just written is only in the page cache, so a power failure could keep KEYS.json
 * and lose the key that seals it.
 * @throws MasterKeyError
 */
export async function syncKeyFile(path: string): Promise<void> {
  try {
    const target = await realpath(path)
    for (const one of new Set([target, dirname(target), dirname(path)])) {
      const handle = await open(one, 'r')
      await handle.sync().finally(() => handle.close())
    }
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException
    if (['EIO', 'ENOSPC', 'EDQUOT'].includes(code))
      throw new MasterKeyError(`the key file cannot be synced to its disk (${message})`, { cause: error })
    ignore(error, 'some mounts of secrets cannot be synced, and the folder may not be readable')
  }
}

/** A key for sealing. @throws MasterKeyError */
export async function newMasterKey(source: MasterKeySource): Promise<MasterKey> {
  if (source.type === 'file') return { source, key: await readKeyFile(source.path) }
  // The AWS SDK is large, so only a node that uses KMS loads it.
  return { source, ...(await (await import('./kms.js')).generateKey(source)) }
}

export function seal({ key, kmsCiphertext }: MasterKey, plaintext: Buffer): Sealed {
  const iv = randomBytes(ivBytes)
  const cipher = createCipheriv('aes-256-gcm', key, iv)
  const ciphertext = Buffer.concat([cipher.update(plaintext), cipher.final()])
  return { iv, tag: cipher.getAuthTag(), ciphertext, ...(kmsCiphertext && { kmsCiphertext }) }
}

/** Gets the key for `unsealWith`. @throws MasterKeyError */
export async function masterKeyFor(source: MasterKeySource, { kmsCiphertext }: Sealed): Promise<MasterKey> {
  if (source.type === 'file' && kmsCiphertext === undefined) return await newMasterKey(source)
  if (source.type === 'kms' && kmsCiphertext !== undefined)
    return { source, kmsCiphertext, ...(await (await import('./kms.js')).decryptKey(source, kmsCiphertext)) }
  throw new MasterKeyError(`it is the wrong key: the right one is ${source.type === 'file' ? 'in KMS' : 'in a file'}`)
}

/** @throws MasterKeyError for a wrong key */
export function unsealWith({ key }: MasterKey, { iv, tag, ciphertext }: Sealed): Buffer {
  try {
    const decipher = createDecipheriv('aes-256-gcm', key, iv, { authTagLength }).setAuthTag(tag)
    return Buffer.concat([decipher.update(ciphertext), decipher.final()])
  } catch (error) {
    ignore(error, 'a tag that does not match means another key')
    throw new MasterKeyError('it is the wrong key')
  }
}
