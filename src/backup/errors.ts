export type BackupErrorCode =
  | 'ChecksumMismatch'
  | 'FileMissing'
  | 'FileArchived'
  | 'DiskFull'
  | 'StorageUnavailable'
  | 'StorageRefused'
  | 'InvalidLocation'
  | 'UnsupportedFormat'
  | 'NoBackup'
  | 'BackupIncomplete'
  | 'BaseUnusable'
  | 'PointUnavailable'
  | 'TargetNotEmpty'
  | 'TargetMismatch'
  | 'LocationMismatch'
  | 'RestoreUnfinished'
  | 'NoRestore'
  | 'TaskExists'
  | 'TaskFailed'
  | 'NoTask'
  | 'WrongKey'

export class BackupError extends Error {
  override readonly name = 'BackupError'
  constructor(
    readonly code: BackupErrorCode,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options)
  }
}

/** Whether a file of a backup is unusable, as opposed to out of reach. */
export const isDamage = (error: unknown): error is BackupError =>
  error instanceof BackupError &&
  ['ChecksumMismatch', 'FileMissing', 'FileArchived', 'UnsupportedFormat'].includes(error.code)

/** Whether S3 has moved the file to a storage class that cannot be read at once. */
export const isArchived = (error: unknown): boolean => error instanceof BackupError && error.code === 'FileArchived'

/** For `catch`, where a document that is damaged counts as absent. */
export function undefinedIfDamaged(error: unknown): undefined {
  if (isArchived(error) || (error instanceof BackupError && error.code === 'ChecksumMismatch')) return undefined
  throw error
}
