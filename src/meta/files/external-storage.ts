/** Directories and S3 buckets that a store reads and writes on behalf of a request. */

/** An empty string means that the request did not set the field. */
export interface S3Location {
  readonly kind: 's3'
  readonly bucket: string
  readonly prefix: string
  /** The S3 endpoint. Empty means AWS. */
  readonly endpoint: string
  readonly region: string
  readonly isPathStyle: boolean
  /** The S3 access key. If empty, the node uses its own credentials, provided that `backup.use-node-credentials` allows them. */
  readonly accessKey: string
  readonly secretAccessKey: string
  readonly sessionToken: string
  readonly storageClass: string
  readonly sse: string
  readonly sseKmsKeyId: string
  readonly acl: string
}

/** A part of a file. Both bounds are inclusive, as in HTTP. */
export interface ByteRange {
  readonly start: number
  readonly end: number
}

/** `noop` discards what is written to it. Never log a location: it may hold credentials. */
export type StorageLocation =
  { readonly kind: 'directory'; readonly path: string } | { readonly kind: 'noop' } | S3Location

/**
 * - `denied`: an access rule, the file system or S3 forbids it.
 * - `exists`: the file was to be new, and is not.
 * - `invalid`: the location or the name is malformed or not supported.
 * - `missing`: the directory or the file does not exist.
 * - `unavailable`: S3 did not respond, so a retry may succeed.
 */
export type ExternalStorageErrorCode = 'denied' | 'exists' | 'invalid' | 'missing' | 'unavailable' | 'failed'

/** A failure of external storage. Neither its message nor its cause contains credentials. */
export class ExternalStorageError extends Error {
  override readonly name = 'ExternalStorageError'
  constructor(
    readonly code: ExternalStorageErrorCode,
    message: string,
    /** S3 has denied access to an object, as it also does for a missing one if the client may not list the bucket. */
    readonly mayBeMissing = false,
    /** The object exists, in a storage class that cannot be read at once. */
    readonly isArchived = false,
  ) {
    super(message)
  }
}
