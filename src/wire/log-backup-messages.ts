import type { Ts } from '../common/ids.js'
import type { KeyRange } from '../common/keys/key-range.js'

/** The log holds every change of these engine keys up to `ts`. */
export interface CheckpointSpan extends KeyRange {
  readonly ts: Ts
}

/** A numbered checkpoint of a write-once log. PD fixes its contents until a store has written it. */
export interface LogPublication {
  /** Counts from 1; 0 before the first. */
  readonly number: number
  /** Random, so that a copy of the cluster has other ones. */
  readonly id: string
  readonly previousId: string
  readonly checkpointTs: Ts
  /** These three are as in `LogTask`. Only a store that writes the checkpoint gets the lists. */
  readonly heads: readonly string[]
  readonly bases: readonly string[]
  readonly registryTs?: Ts | undefined
}

/** What PD knows of the cluster's log backup task. */
export interface LogTask {
  /** The etcd revision of the task's definition. */
  readonly revision: bigint
  readonly name: string
  /** `brpb.StreamBackupTaskInfo`. Like `ranges`, it is empty for a store that has this revision. */
  readonly info: Uint8Array
  /** In the keys of TiDB. */
  readonly ranges: readonly KeyRange[]
  readonly isPaused: boolean
  /** The log holds every change up to here; 0 before the first checkpoint. */
  readonly checkpointTs: Ts
  /** From here on the log also holds every range destruction; 0 before the first checkpoint. */
  readonly fromTs: Ts
  /** The checkpoint that a store has last written to the storage, as far as this PD leader knows. */
  readonly storedTs: Ts
  /** The last `.meta` file of each store, as of the checkpoint. */
  readonly heads: readonly string[]
  /** Why the task has ended for good. It is then paused too, and stores do not get it. */
  readonly endReason?: string | undefined
  /** The timestamps of this cluster's backups beside the log, oldest first, in decimal. The list is complete after its first entry. */
  readonly bases?: readonly string[] | undefined
  /** The newest base whose manifest is written; 0 if there is none. */
  readonly baseTs?: Ts | undefined
  /** `recovery`, or `copy` if another cluster has continued the log. Absent: the task's record has no cause. */
  readonly endCause?: string | undefined
  /** The timestamp of the last logged change of keyspaces or grants, or 0. Absent: they are not logged. */
  readonly registryTs?: Ts | undefined
  /** For a store that writes the checkpoint: the changes up to `registryTs` that the storage may lack (meta/registry-journal.ts). */
  readonly registrySteps?: readonly string[] | undefined
  /** The newest numbered checkpoint. Absent unless the log is write-once. */
  readonly publication?: LogPublication | undefined
  /** The cluster may be a clone, so the task is paused until the operator confirms it. Stores only check the location. */
  readonly isUnconfirmed?: boolean | undefined
}

export interface LogBackupRequests {
  /** A store reports its progress, and gets the task. */
  SyncLogBackup: {
    readonly incarnation: number
    /** The revision of the task that the store runs, or 0. PD ignores the other fields unless it is the current one. */
    readonly revision: bigint
    readonly startTs: Ts
    /** Counts the store's flushes. 0: the request has no `spans`, and a `head` only with `packedFlush`. */
    readonly flush: number
    readonly spans: readonly CheckpointSpan[]
    readonly head: string
    readonly storedTs: Ts
    /** Asks all stores to flush as soon as they have reached this timestamp. */
    readonly wantedTs: Ts
    /** Why the store makes no progress now, or empty. */
    readonly problem: string
    /** `brpb.StreamBackupError`, if the store has given up. PD then pauses the task. */
    readonly failure: Uint8Array
    /** Why the log must never be continued. PD then ends the task. */
    readonly endReason?: string | undefined
    /** How often the store flushes this task. */
    readonly flushIntervalMs?: number | undefined
    /** The `registryTs` of the last checkpoint that this store has written. */
    readonly storedRegistryTs?: Ts | undefined
    /** These replace `flush` and `spans` if PD takes them (logbackup/packed-spans.ts). */
    readonly packedFlush?: number | undefined
    readonly packedSpans?: Uint8Array | undefined
    /** The store has this revision only to check the location of an unconfirmed task. */
    readonly isOnlyChecking?: boolean | undefined
  }
  /** Shows or changes the task. */
  ControlLogBackup: {
    /**
     * `status`, `start`, `resume`, which also replaces the task's `info`, `confirm`, `stop`, `recover` before an unsafe recovery, or
     * `rewind` after a start from a copy of the folders.
     */
    readonly action: string
    /** For `resume`, `confirm` and `stop`: the task's revision. */
    readonly revision: bigint
    readonly info: Uint8Array
    readonly startTs: Ts
    readonly wantedTs: Ts
    /** Adds a backup's timestamp to the task's `bases`, if the task still has this revision. */
    readonly baseTs?: string | undefined
    /** That backup has no manifest yet. The command sends `baseTs` again when it has. */
    readonly isBasePending?: boolean | undefined
    readonly restoreRun?: number | undefined
    /** For `start`: the command can read a write-once log. PD starts one if every node supports that. */
    readonly isWriteOnce?: boolean | undefined
  }
}

export interface LogBackupResponses {
  SyncLogBackup: {
    readonly task: LogTask | undefined
    /** The last flush that PD has a report of, and the `.meta` file after which the store continues. */
    readonly flush: number
    readonly head: string
    readonly wantedTs: Ts
    /** This store copies the checkpoint to the storage. */
    readonly writesCheckpoint: boolean
    /** `karst backup` is reading a snapshot. */
    readonly isBackingUp: boolean
    /** PD computes the next checkpoint only in several seconds, so the store should not report its flushes yet. */
    readonly defersSpans?: boolean | undefined
    readonly takesPackedSpans?: boolean | undefined
  }
  ControlLogBackup: {
    readonly task: LogTask | undefined
    /** Why the log does not advance. Without a task: that one was lost with PD's data. */
    readonly problems: readonly string[]
    /** The `brpb.StreamBackupError` of each store that has paused the task. */
    readonly failures: readonly Uint8Array[]
    /** PD's time of the last step of an unsafe recovery, or of the last declared rewind. */
    readonly recoveredMs?: number | undefined
    /** As in the response to StoreHeartbeat. */
    readonly tsoGapsMs?: readonly number[] | undefined
    readonly rewoundMs?: number | undefined
    /** That the log has no base, or only an old one. */
    readonly baseProblem?: string | undefined
    /** Where the folders of PD's running members lie: `MEMBER=DIGEST`. */
    readonly homes?: readonly string[] | undefined
  }
}
