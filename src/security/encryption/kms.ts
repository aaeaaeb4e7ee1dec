/** The two calls to AWS KMS. */
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { DecryptCommand, GenerateDataKeyCommand, KMSClient, KMSServiceException } from '@aws-sdk/client-kms'
import type { KmsKey } from '../../config/encryption-fields.js'
import { clientConfig, limitedDocument, viaHeaders } from '../../runtime/aws/client-config.js'
import { requestTimeoutStatus, statusOf } from '../../runtime/aws/status.js'
import { MasterKeyError, type MasterKey } from './master-key.js'

const keyBytes = 32
const attemptsMax = 4
/** For a call with all its attempts, and the search for credentials. */
const callMsMax = 20_000
/** A connection that is silent for this long is closed, and its request is sent again. */
const silenceMs = 6_000

const problems: Readonly<Record<string, string>> = {
  IncorrectKeyException: 'it is the wrong key',
  InvalidCiphertextException: 'it is the wrong key',
  AccessDeniedException: 'it is the wrong key, or this AWS identity may not use it',
  NotFoundException: 'KMS has no such key in this region',
  DisabledException: 'the key is disabled in KMS',
  KMSInvalidStateException: 'the key is not usable in KMS, and may be pending deletion',
  CredentialsProviderError: 'the node has no AWS credentials',
}
/** KMS throttles with the status 400. */
const throttlingCodes = ['ThrottlingException', 'LimitExceededException']
const reasonCharsMax = 500

/** Only a refusal in KMS's own format says something about the key. Any other response may come from a proxy or a load balancer. */
function failureOf(thrown: unknown): MasterKeyError {
  const { name, message, code } = thrown as NodeJS.ErrnoException
  const status = statusOf(thrown)
  const isFromKms = thrown instanceof KMSServiceException && !name.startsWith('Unknown')
  const isUnreachable =
    status === undefined
      ? code !== undefined || ['Error', 'TimeoutError', 'AbortError'].includes(name)
      : !isFromKms || status >= 500 || status === requestTimeoutStatus
  const problem = problems[name] ?? (isUnreachable ? 'KMS is unreachable' : 'the request to KMS failed')
  const reason =
    status === undefined || isFromKms
      ? `${code ?? name}: ${message.split('\n', 1)[0]!.substring(0, reasonCharsMax)}`
      : `HTTP ${status}, in a response that is not KMS's`
  return new MasterKeyError(`${problem} (${reason})`, {
    cause: thrown,
    isTransient: isUnreachable || status === 429 || throttlingCodes.includes(name),
  })
}

function openClient({ region, endpoint, credentials, isFromRequest: isOnBehalf }: KmsKey): KMSClient {
  // The SDK adds a field to the credentials that it gets.
  const options = { endpoint: endpoint || undefined, credentials: credentials && { ...credentials }, isOnBehalf }
  const client = new KMSClient({
    ...clientConfig(options, { attemptsMax, silenceMs, retryMs: callMsMax }),
    ...(region !== '' && { region }),
  })
  client.middlewareStack.add(
    next => async args => {
      Object.assign((args.request as { headers: object }).headers, viaHeaders(options))
      const result = await next(args)
      const response = result.response as { body: Readable }
      response.body = Readable.from([await buffer(limitedDocument(response.body))])
      return result
    },
    { step: 'deserialize', priority: 'low' },
  )
  return client
}

async function withClient<T>(
  source: KmsKey,
  call: (client: KMSClient, options: { readonly abortSignal: AbortSignal }) => Promise<T>,
): Promise<T> {
  const client = openClient(source)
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
    throw new MasterKeyError(`KMS returned a key of ${key?.length ?? 0} bytes, not ${keyBytes}`, { isTransient: true })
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
