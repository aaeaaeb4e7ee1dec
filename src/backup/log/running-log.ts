/**
 * Finds the log that a cluster writes to a location. A backup records it, for two reasons. The log's timestamps alone cannot tell a
 * backup of this cluster from one of a copy of it, which has the same id and must not become a base. And the location then shows that
 * it should have that log, even when all of the log's files are gone.
 */
import type { StorageLocation } from '../../meta/files/external-storage.js'
import type { Ts } from '../../common/ids.js'
import { laterTs, tsNext, tsZero } from '../../common/keys/ts-codec.js'
import { logCodec } from '../../engine/log-codec.js'
import { continuousTaskName } from '../../logbackup/etcd-keys.js'
import type { LogCodec } from '../../logbackup/format/codec.js'
import { mayBeBase } from '../../logbackup/format/continuous.js'
import { decodeTask, type TaskDefinition } from '../../logbackup/task-info.js'
import type { LogTask } from '../../wire/log-backup-messages.js'
import type { ClusterLink } from '../cluster-link.js'
import { BackupError } from '../errors.js'
import type { BackupStorage, SharedLocation } from '../storage/api.js'
import { LogFolder } from './log-folder.js'

/** How long a log may take to reach a backup, on top of the command's timeout. PD waits about as long for a store that is down. */
const catchUpMs = 30_000
const pollMs = 200

type WaitingLink = Pick<ClusterLink, 'pd' | 'timeoutMs'> & {
  readonly router: Pick<ClusterLink['router'], 'nowMs' | 'sleep'>
}

export function isAt(location: StorageLocation, { directory, s3 }: SharedLocation): boolean {
  if (location.kind === 'directory') return s3 === undefined && location.path === directory
  return (
    location.kind === 's3' &&
    (['endpoint', 'bucket', 'prefix'] as const).every(field => location[field] === s3?.[field])
  )
}

export function definitionOf({ name, info }: LogTask): TaskDefinition | undefined {
  try {
    return decodeTask(name, info)
  } catch {
    // The stores pause such a task, and their error has the reason.
    return undefined
  }
}

export async function continuousTask({ pd }: Pick<ClusterLink, 'pd'>): Promise<LogTask | undefined> {
  const { task } = await pd.controlLogBackup({})
  return task?.name === continuousTaskName ? task : undefined
}

/**
 * @returns the log's folder; null if the cluster has no log there that can go on
 * @throws BackupError if the cluster may be a copy of the one that writes that log, or if the log's folder is missing
 */
export async function runningLog(
  link: Pick<ClusterLink, 'pd'>,
  storage: BackupStorage,
  codec: LogCodec = storage.codec ?? logCodec,
): Promise<string | null> {
  const started = await continuousTask(link)
  const definition = started && definitionOf(started)
  if (started === undefined || definition === undefined) return null
  const { folder: name, location } = definition
  if (!(await storage.folders()).includes(name)) {
    const shared = await (storage.encryption?.inner ?? storage).location?.()
    if (shared === undefined || !isAt(location, shared) || started.endReason !== undefined) return null
    if (started.checkpointTs === tsZero) return name
    throw new BackupError(
      'FileMissing',
      `the cluster's log belongs in ${storage.describe(name)}, which is missing. Mount the location or put the log back. ` +
        'If it is lost, end the task with `karst backup stop`',
    )
  }
  const folder = new LogFolder(storage, name, codec)
  const { checkpoint } = await folder.readCheckpoint()
  const task = await continuousTask(link)
  if (task?.revision !== started.revision) return await runningLog(link, storage, codec)
  if ((checkpoint?.checkpointTs ?? tsZero) <= task.checkpointTs) {
    if (task.isUnconfirmed !== true) return task.endReason === undefined ? name : null
    throw new BackupError(
      'LocationMismatch',
      `this cluster may be a clone of the one that writes ${folder.describe('')}. Nothing was written. See \`karst backup status\``,
    )
  }
  // Only the operator knows whether that cluster is gone. A location that is quiet for a while does not show it.
  throw new BackupError(
    'LocationMismatch',
    `another cluster has continued ${folder.describe('')}: one of the two was started from a copy of the other's data folders. ` +
      'End the task here with `karst backup stop`. Then use this location only if the other cluster is gone for good',
  )
}

/**
 * Makes a backup a base: it has PD list the backup in the log's checkpoints, and waits until the location has one that covers it.
 *
 * Without the wait, the cluster could be put back from a copy that is older than the backup, find nothing in the log that is ahead of it,
 * and continue the log past a base with rows that it never had. The list is for a clone: the stores' checks of the location are no lock,
 * so a clone's checkpoint can replace this cluster's at any later time.
 * @returns false if the log is paused, has ended, or does not get there in time
 */
export async function joinLog(link: WaitingLink, folder: string, ts: Ts): Promise<boolean> {
  const { pd, router, timeoutMs } = link
  let revision = 0n
  /** The first checkpoint that covers the backup and lists it. */
  let wantedTs: Ts | undefined
  for (const untilMs = router.nowMs + timeoutMs + catchUpMs; ; await router.sleep(pollMs, undefined)) {
    const { task } = await pd.controlLogBackup({
      revision,
      baseTs: String(ts),
      isBasePending: true,
      wantedTs: wantedTs ?? ts,
    })
    if (task === undefined || definitionOf(task)?.folder !== folder) return false
    revision = task.revision
    wantedTs = mayBeBase(task.bases, ts) ? (wantedTs ?? laterTs(ts, tsNext(task.checkpointTs))) : undefined
    if (wantedTs !== undefined && task.storedTs >= wantedTs) return true
    if (task.isPaused || router.nowMs >= untilMs) return false
  }
}

/** Reports to PD that a backup which has joined the log has its manifest. Only then does PD count it as a base. */
export async function confirmBase(link: Pick<ClusterLink, 'pd'>, folder: string, ts: Ts): Promise<void> {
  const task = await continuousTask(link)
  if (task !== undefined && definitionOf(task)?.folder === folder)
    await link.pd.controlLogBackup({ revision: task.revision, baseTs: String(ts) })
}
