/** What a store's log backup needs from its host, and offers to the gateway. */
import type { Env } from '../../common/env.js'
import type { StorageLocation } from '../../meta/files/external-storage.js'
import type { RegionId, Ts } from '../../common/ids.js'
import type { LogCiphers } from '../../kvproto/backup/log-keys.js'
import type { ExternalStorage } from '../../kvproto/backup/storage.js'
import type { CheckpointSpan } from '../../wire/log-backup-messages.js'
import type { LogCodec } from '../format/codec.js'

export interface LogBackupSettings {
  readonly isEnabled: boolean
  /** For `br log`: the store flushes after four fifths of it. */
  readonly maxFlushIntervalMs: number
  /** For `karst backup`. */
  readonly continuousFlushIntervalMs: number
  /** The uncompressed size at which the store flushes early. */
  readonly fileBytes: number
}

export interface LogStorage extends Pick<ExternalStorage, 'write' | 'close'> {
  read(...args: Parameters<ExternalStorage['read']>): Promise<Uint8Array>
}

export interface LogBackupHost {
  readonly settings: () => LogBackupSettings
  readonly codec: LogCodec
  /** Rejects with ExternalStorageError. */
  readonly openStorage: (location: StorageLocation, retryMs: number) => Promise<LogStorage>
  /** Called only for an encrypted task. */
  readonly ciphers: () => LogCiphers
  /** Whether TiDB's keys are in the V1 view. */
  readonly isV1: () => boolean
  /** Loads the code that runs a task. It needs the protobuf definitions, which an idle store does not load. */
  // eslint-disable-next-line @typescript-eslint/consistent-type-imports -- an import statement would be a cycle
  readonly load: () => Promise<Pick<typeof import('./task-run.js'), 'TaskRun'>>
}

export type RegionCheckpoint = { readonly ts: Ts } | { readonly error: 'notLeader' | 'epochNotMatch' }

/** A store's flushed checkpoints, for TiDB's advancer. */
export interface FlushedCheckpoints {
  /** The spans of the last flush; empty without a running task. */
  readonly spans: readonly CheckpointSpan[]
  checkpointOf(regionId: RegionId, version: number): RegionCheckpoint
  /** Calls the listener after each flush. @returns a function that ends that */
  onFlush(listener: () => void): () => void
  /** Flushes everything that is committed by now. @returns undefined if there is no task; `failure` is empty on success */
  flushNow(): Promise<{ readonly name: string; readonly failure: string } | undefined>
}

export const sleep = (env: Env, ms: number): Promise<void> =>
  new Promise(resolve => {
    env.setTimer(ms, resolve)
  })
