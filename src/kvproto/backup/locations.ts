/** The storage locations in BR's requests and log backup tasks. */
import { ExternalStorageError, type S3Location, type StorageLocation } from '../../meta/files/external-storage.js'
import type { S3, StorageBackend } from '../generated/backup.js'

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
