/** A task's definition and its errors, as BR keeps them in etcd. */
import { ExternalStorageError } from '../common/files/external-storage.js'
import type { StorageLocation } from '../common/files/external-storage.js'
import type { Ts } from '../common/ids.js'
import { locationOf } from '../gateway/backup/locations.js'
import { CompressionType } from '../gateway/generated/backup.js'
import type { StorageBackend, StreamBackupError, StreamBackupTaskInfo } from '../gateway/generated/backup.js'
import { codecOf } from '../gateway/grpc/proto-codec.js'
import type { Sent } from '../gateway/grpc/proto-codec.js'
import { continuousTaskName } from './etcd-keys.js'
import { isLogFolder } from './format/continuous.js'

const infoCodec = codecOf<StreamBackupTaskInfo>('backup.StreamBackupTaskInfo')
const errorCodec = codecOf<StreamBackupError>('backup.StreamBackupError')

export interface TaskDefinition {
  readonly location: StorageLocation
  /** The log holds the commits after this timestamp. */
  readonly startTs: Ts
  /** For `karst backup`: the log's folder in the location. */
  readonly folder: string
}

const invalid = (reason: string): ExternalStorageError => new ExternalStorageError('invalid', reason)

/** @throws ExternalStorageError if karst cannot run the task */
export function decodeTask(name: string, bytes: Uint8Array): TaskDefinition {
  let info: StreamBackupTaskInfo
  try {
    info = infoCodec.decode(bytes)
  } catch {
    throw invalid('the task is not a valid StreamBackupTaskInfo message')
  }
  const { storage, startTs, securityConfig, karstFolder: folder } = info
  // BR always sends a security config, which is empty for a plaintext log.
  if ((securityConfig?.plaintextDataKey ?? securityConfig?.masterKeyConfig) !== undefined) {
    throw invalid(
      "karst does not encrypt log backups: leave out --log.crypter.method and --master-key, and use S3's " +
        'server-side encryption or an encrypted file system',
    )
  }
  if (startTs === 0n) throw invalid('the task has no start timestamp')
  if (name === continuousTaskName && !isLogFolder(folder))
    throw invalid(`the task name ${name} is reserved for \`karst backup\`: choose another`)
  return { location: locationOf(storage), startTs: startTs as Ts, folder }
}

/** The `end_ts` that BR gives a task without an end. */
const noEndTs = 999_999_999_999_999_999n

export const encodeContinuousTask = (storage: Sent<StorageBackend>, startTs: Ts, folder: string): Uint8Array =>
  infoCodec.encode({
    name: continuousTaskName,
    storage,
    startTs,
    endTs: noEndTs,
    compressionType: CompressionType.ZSTD,
    karstFolder: folder,
  })

export interface TaskFailure {
  readonly storeId: number
  readonly atMs: number
  readonly code: string
  readonly reason: string
}

export const encodeFailure = ({ storeId, atMs, code, reason }: TaskFailure): Uint8Array =>
  errorCodec.encode({ storeId: BigInt(storeId), happenAt: BigInt(atMs), errorCode: code, errorMessage: reason })

export function describeFailure(bytes: Uint8Array): string {
  try {
    const { storeId, errorMessage } = errorCodec.decode(bytes)
    return `store ${storeId}: ${errorMessage}`
  } catch {
    return 'a store has left an error that cannot be read'
  }
}
