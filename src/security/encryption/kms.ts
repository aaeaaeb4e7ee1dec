/** The two calls to AWS KMS. */
import { DecryptCommand, GenerateDataKeyCommand, KMSClient } from '@aws-sdk/client-kms'
import type { KmsKey } from '../../config/encryption-fields.js'
import { MasterKeyError } from './master-key.js'
import type { MasterKey } from './master-key.js'

const keyBytes = 32
const attemptsMax = 4
/** For a call with all its attempts, and the search for credentials. */
const callMsMax = 20_000

const problems: Readonly<Record<string, string>> = {
  IncorrectKeyException: 'it is the wrong key',
  InvalidCiphertextException: 'it is the wrong key',
  AccessDeniedException: 'it is the wrong key, or this AWS identity may not use it',
  NotFoundException: 'KMS has no such key in this region',
  DisabledException: 'the key is disabled in KMS',
  KMSInvalidStateException: 'the key is not usable in KMS, and may be pending deletion',
  CredentialsProviderError: 'the node has no AWS credentials',
}

function failureOf(thrown: unknown): MasterKeyError {
  const { name, message, code, $fault } = thrown as NodeJS.ErrnoException & { readonly $fault?: string }
  const isUnreachable = code !== undefined || $fault === 'server' || name === 'TimeoutError' || name === 'AbortError'
  const problem = problems[name] ?? (isUnreachable ? 'KMS is unreachable' : 'the request to KMS failed')
  return new MasterKeyError(`${problem} (${code ?? name}: ${message})`, {
    cause: thrown,
    isTransient: isUnreachable || name === 'ThrottlingException',
  })
}

async function withClient<T>(
  { region, endpoint, credentials, isFromRequest }: KmsKey,
  call: (client: KMSClient, options: { readonly abortSignal: AbortSignal }) => Promise<T>,
): Promise<T> {
  // Silence the SDK's warning about Node versions that its later releases will not support. This release is pinned.
  process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] ??= 'true'
  const client = new KMSClient({
    ...(region !== '' && { region }),
    ...(endpoint !== '' && { endpoint }),
    // The SDK adds a field to the object that it gets. Without `ignoreCache`, it would miss new credentials in a profile's file.
    ...(credentials ? { credentials: { ...credentials } } : { ignoreCache: true }),
    ...(isFromRequest && { ignoreConfiguredEndpointUrls: true }),
    maxAttempts: attemptsMax,
  })
  const abortSignal = AbortSignal.timeout(callMsMax)
  // The signal does not end the search for credentials.
  const timeout = new Promise<never>((_resolve, reject) => {
    abortSignal.addEventListener('abort', () => {
      reject(Object.assign(new Error(`no response within ${callMsMax / 1_000} s`), { name: 'TimeoutError' }))
    })
  })
  try {
    return await Promise.race([call(client, { abortSignal }), timeout])
  } catch (error) {
    throw failureOf(error)
  } finally {
    client.destroy()
  }
}

function checkedKey(key: Uint8Array | undefined): Buffer {
  if (key?.length !== keyBytes)
    throw new MasterKeyError(`KMS returned a key of ${key?.length ?? 0} bytes, not ${keyBytes}`)
  return Buffer.from(key)
}

/** @throws MasterKeyError */
export async function decryptKey(source: KmsKey, ciphertext: Uint8Array): Promise<Pick<MasterKey, 'key' | 'arn'>> {
  const command = new DecryptCommand({ KeyId: source.keyId, CiphertextBlob: ciphertext })
  const { Plaintext, KeyId: arn } = await withClient(source, (client, options) => client.send(command, options))
  return { key: checkedKey(Plaintext), arn }
}

/** It also decrypts the new key, because a node that may generate keys but not decrypt them could never restart. @throws MasterKeyError */
export async function generateKey(source: KmsKey): Promise<Omit<MasterKey, 'source'>> {
  const command = new GenerateDataKeyCommand({ KeyId: source.keyId, KeySpec: 'AES_256' })
  const { Plaintext, CiphertextBlob = new Uint8Array() } = await withClient(source, (client, options) =>
    client.send(command, options),
  )
  const key = checkedKey(Plaintext)
  const { key: decrypted, arn } = await decryptKey(source, CiphertextBlob)
  if (!key.equals(decrypted)) throw new MasterKeyError('KMS decrypted its new key to another one')
  return { key, arn, kmsCiphertext: Buffer.from(CiphertextBlob) }
}
