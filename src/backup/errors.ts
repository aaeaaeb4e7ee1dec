export type BackupErrorCode =
  | 'ChecksumMismatch' | 'FileMissing' | 'DiskFull' | 'StorageUnavailable' | 'StorageRefused' | 'InvalidLocation' | 'UnsupportedFormat'
  | 'NoBackup' | 'BackupIncomplete' | 'BaseUnusable' | 'TargetNotEmpty' | 'TargetMismatch'

export class BackupError extends Error {
  override readonly name = 'BackupError'
  constructor(readonly code: BackupErrorCode, message: string, options?: ErrorOptions) { super(message, options) }
}
