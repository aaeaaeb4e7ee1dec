/** A task's definition and its errors, as BR keeps them in etcd. */
import { fromHex, toHex } from '../common/encoding/bytes.js'
import { ExternalStorageError, type StorageLocation } from '../meta/files/external-storage.js'
import type { Ts } from '../common/ids.js'
import { locationOf } from '../kvproto/backup/locations.js'
import { writingKeysOf, type WritingKeys } from '../kvproto/backup/log-keys.js'
import {
  CompressionType,
  type StorageBackend,
  type StreamBackupError,
  type StreamBackupTaskInfo,
  type StreamBackupTaskSecurityConfig,
} from '../kvproto/generated/backup.js'
import { codecOf, type Sent } from '../kvproto/proto-codec.js'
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
  /** For an encrypted `br log`. */
  readonly keys?: WritingKeys | undefined
  /** For an encrypted `karst backup`: the key of this log's files. */
  readonly logKey?: Uint8Array | undefined
}

const invalid = (reason: string): ExternalStorageError => new ExternalStorageError('invalid', reason)

/**
 * TiDB writes every task to its log, and leaves out only storage credentials. So the key of a
 * continuous backup is kept in a field named `secret_access_key`.
 */
const securityConfigOf = (logKey: Uint8Array): Sent<StreamBackupTaskSecurityConfig> => ({
  masterKeyConfig: { masterKeys: [{ kms: { vendor: 'karst', awsKms: { secretAccessKey: toHex(logKey) } } }] },
})

function logKeyOf(config: StreamBackupTaskSecurityConfig | undefined): Uint8Array | undefined {
  if (config === undefined) return undefined
  const key = fromHex(config.masterKeyConfig?.masterKeys[0]?.kms?.awsKms?.secretAccessKey ?? '')
  if (key?.length !== 32) throw invalid('the task has a security config that is not that of `karst backup`')
  return key
}

/** @throws ExternalStorageError if karst cannot run the task */
export function decodeTask(name: string, bytes: Uint8Array): TaskDefinition {
  let info: StreamBackupTaskInfo
  try {
    info = infoCodec.decode(bytes)
  } catch {
    throw invalid('the task is not a valid StreamBackupTaskInfo message')
  }
  const { storage, startTs, securityConfig, karstFolder: folder } = info
  if (startTs === 0n) throw invalid('the task has no start timestamp')
  if (name === continuousTaskName && !isLogFolder(folder))
    throw invalid(`the task name ${name} is reserved for \`karst backup\`: choose another`)
  const keys =
    name === continuousTaskName ? { logKey: logKeyOf(securityConfig) } : { keys: writingKeysOf(securityConfig) }
  return { location: locationOf(storage), startTs: startTs as Ts, folder, ...keys }
}

/** The `end_ts` that BR gives a task without an end. */
const noEndTs = 999_999_999_999_999_999n

export const encodeContinuousTask = (
  storage: Sent<StorageBackend>,
  startTs: Ts,
  folder: string,
  logKey?: Uint8Array,
): Uint8Array =>
  infoCodec.encode({
    name: continuousTaskName,
    storage,
    startTs,
    endTs: noEndTs,
    compressionType: CompressionType.ZSTD,
    karstFolder: folder,
    ...(logKey && { securityConfig: securityConfigOf(logKey) }),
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
    return storeId === 0n ? errorMessage : `store ${storeId}: ${errorMessage}`
  } catch {
    return 'a store has left an error that cannot be read'
  }
}
