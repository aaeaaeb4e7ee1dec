/** The storage locations in BR's requests, and who may name one. */
import { ExternalStorageError } from '../../common/files/external-storage.js'
import type { S3Location, StorageLocation } from '../../common/files/external-storage.js'
import { isFromLoopback, isProxied } from '../../transport/auth/loopback.js'
import type { S3, StorageBackend } from '../generated/backup.js'
import type { CallContext } from '../grpc/call.js'
import type { ExternalStorage, ExternalStorages } from './storage.js'

type Client = Pick<CallContext, 'remote' | 'identity' | 'metadata'>

/** Checks that the client may name a location. @throws ExternalStorageError */
export async function admit(external: Pick<ExternalStorages, 'isTidbHost'>, client: Client): Promise<void> {
  const { identity, remote } = client
  const host = remote.substring(0, remote.lastIndexOf(':')).replace(/^\[|\]$/g, '')
  const hasHeader = (name: string): boolean => client.metadata(name) !== undefined
  if (identity !== undefined) {
    const denial = identity.denial('a call that names a storage location')
    if (denial !== undefined) throw new ExternalStorageError('denied', denial)
  } else if (isProxied(hasHeader)) {
    throw new ExternalStorageError(
      'denied',
      'without TLS, a forwarded call cannot name a storage location: call the store directly',
    )
  } else if (!isFromLoopback(host, hasHeader) && !(await external.isTidbHost(host))) {
    throw new ExternalStorageError(
      'denied',
      `${host} may not name a storage location: list it in security.tidb-hosts on every PD member`,
    )
  }
}

/** @throws ExternalStorageError */
export function locationOf(backend: StorageBackend | undefined): StorageLocation {
  const { local, s3, noop } = backend ?? {}
  if (local !== undefined) return { kind: 'directory', path: local.path }
  if (noop !== undefined) return { kind: 'noop' }
  if (s3 === undefined) {
    const others = { GCS: backend?.gcs, 'Azure Blob Storage': backend?.azureBlobStorage, HDFS: backend?.hdfs }
    const name = Object.entries(others).find(([, given]) => given !== undefined)?.[0] ?? 'this kind of storage'
    throw new ExternalStorageError(
      'invalid',
      `karst does not support ${name}: use a directory (local://) or S3 (s3://)`,
    )
  }
  return s3LocationOf(s3)
}

function s3LocationOf(s3: S3): S3Location {
  if (s3.roleArn !== '') {
    throw new ExternalStorageError(
      'invalid',
      "karst does not assume S3 roles: leave out role-arn, and send the role's credentials",
    )
  }
  if (s3.profile !== '' && s3.accessKey === '') {
    throw new ExternalStorageError(
      'invalid',
      "a request cannot choose the store's AWS profile: leave out profile, or send the profile's credentials",
    )
  }
  // Name each field. A decoded message inherits the defaults of its omitted fields, so a spread would lose them.
  const { bucket, prefix, endpoint, region, accessKey, secretAccessKey, sessionToken } = s3
  const { storageClass, sse, sseKmsKeyId, acl, forcePathStyle: isPathStyle } = s3
  const credentials = { accessKey, secretAccessKey, sessionToken }
  return {
    kind: 's3',
    bucket,
    prefix,
    endpoint,
    region,
    isPathStyle,
    ...credentials,
    storageClass,
    sse,
    sseKmsKeyId,
    acl,
  }
}

/** Checks that the client may name a location, and opens it. Close the result. @throws ExternalStorageError */
export async function openBackend(
  external: ExternalStorages,
  client: Client,
  backend: StorageBackend | undefined,
): Promise<ExternalStorage> {
  await admit(external, client)
  return await external.open(locationOf(backend))
}
