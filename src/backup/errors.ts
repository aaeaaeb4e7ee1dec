export type BackupErrorCode =
  | 'ChecksumMismatch'
  | 'FileMissing'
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
  error instanceof BackupError && ['ChecksumMismatch', 'FileMissing', 'UnsupportedFormat'].includes(error.code)

/** For `catch`, where a document that is damaged counts as absent. */
export function undefinedIfDamaged(error: unknown): undefined {
  if (error instanceof BackupError && error.code === 'ChecksumMismatch') return undefined
  throw error
}
