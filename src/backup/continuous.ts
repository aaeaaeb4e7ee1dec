/** Starts, shows and stops the log backup task. src/logbackup writes its log. */
import { emptyBytes, equalBytes } from '../common/encoding/bytes.js'
import type { StorageLocation } from '../meta/files/external-storage.js'
import { physicalOf, type Ts } from '../common/ids.js'
import { laterTs, tsZero } from '../common/keys/ts-codec.js'
import { continuousTaskName } from '../logbackup/etcd-keys.js'
import { describeFailure, encodeContinuousTask } from '../logbackup/task-info.js'
import type { PdClient } from '../pd/api.js'
import type { LogTask } from '../wire/log-backup-messages.js'
import type { Responses } from '../wire/messages.js'
import { nameOf } from './catalog.js'
import { checkNotClone, homesOf } from './clone-check.js'
import type { ClusterLink } from './cluster-link.js'
import { checkNotRestoring, createBackup, type Created, type CreateOptions } from './create.js'
import { BackupError } from './errors.js'
import { BackupFolder } from './format.js'
import { checkOwner, writeIdentity } from './location.js'
import { checkBase, isBaseUnknown, type BaseCheck, type OpenLocation } from './points/base-check.js'
import { logCheckFolder } from './points/intervals.js'
import { definitionOf, isAt, runningLog } from './log/running-log.js'
import type { BackupStorage, SharedLocation } from './storage/api.js'
import { StoreAccess } from './store-access.js'

export interface ContinuousOptions extends CreateOptions {
  /** The stores write the log with their own S3 credentials, and the task has none. */
  readonly usesNodeCredentials: boolean
}

export interface TaskStatus extends BaseCheck {
  readonly name: string
  readonly kind: 'karst' | 'br'
  /** Without credentials. */
  readonly location: string
  readonly state: 'starting' | 'running' | 'paused' | 'failed'
  /** The newest point that the storage can restore, in decimal; undefined before the first. */
  readonly checkpointTs: string | undefined
  readonly lagMs: number | undefined
  readonly problems: readonly string[]
  /** The task has failed for good, and only a new log can follow it. */
  readonly hasEnded: boolean
  /** As in `LogTask`. */
  readonly endCause?: string
  /** The timestamp of the newest complete base, in decimal; null without one. Absent for `br log`, and if PD does not know it. */
  readonly baseTs?: string | null
  /** For `karst backup`: whether the log writes each file once. */
  readonly isWriteOnce?: boolean
  /** As in `LogTask`. */
  readonly isUnconfirmed?: true
  /** Whether the log has a key. Absent if the task cannot be read. */
  readonly isEncrypted?: boolean
}

type Control = Responses['ControlLogBackup']

const pollMs = 200
/** A store learns of a task with its next heartbeat, and PD waits for one that is down. */
const startMs = 30_000

/** Only a PD leader of 0.8.0 starts such a log. */
const notWriteOnce =
  "this log replaces its checkpoint files, because a node has not reported to PD's leader. " +
  'For a write-once log, run `karst backup stop` and this command when all nodes are up'

function describeLocation(location: StorageLocation): string {
  if (location.kind !== 's3') return location.kind === 'noop' ? 'noop://' : location.path
  const { bucket, prefix, endpoint } = location
  return `s3://${bucket}/${prefix}${endpoint && ` at ${URL.canParse(endpoint) ? new URL(endpoint).origin : 'a malformed endpoint'}`}`
}

const problemsOf = ({ task, problems, failures }: Control): string[] => [
  ...new Set([
    ...(task?.endReason === undefined ? [] : [task.endReason]),
    ...failures.map(describeFailure),
    ...problems,
  ]),
]

function statusOf(response: Control, task: LogTask, now: Ts): TaskStatus {
  const { name, isPaused, checkpointTs, storedTs, baseTs, endCause } = task
  const hasEnded = task.endReason !== undefined
  const definition = definitionOf(task)
  const runningState = checkpointTs === tsZero ? 'starting' : 'running'
  return {
    name,
    kind: name === continuousTaskName ? 'karst' : 'br',
    location: definition === undefined ? 'unknown' : describeLocation(definition.location),
    state: !isPaused ? runningState : hasEnded || response.failures.length > 0 ? 'failed' : 'paused',
    checkpointTs: storedTs === tsZero ? undefined : String(storedTs),
    lagMs: storedTs === tsZero ? undefined : Math.max(0, physicalOf(now) - physicalOf(storedTs)),
    problems: problemsOf(response),
    hasEnded,
    ...(endCause !== undefined && { endCause }),
    ...(task.isUnconfirmed === true && { isUnconfirmed: true }),
    ...(definition !== undefined && { isEncrypted: (definition.logKey ?? definition.keys) !== undefined }),
    ...(name === continuousTaskName && { isWriteOnce: task.publication !== undefined }),
    ...(name === continuousTaskName &&
      baseTs !== undefined &&
      !isBaseUnknown(task) && { baseTs: baseTs === tsZero ? null : String(baseTs) }),
  }
}

/**
 * The cluster's task, if it has one, and why new changes are not backed up. A task that was lost with PD's data is such a problem.
 * @param open  if given, the files of the latest point are checked too
 */
export async function taskStatus(
  pd: PdClient,
  open?: OpenLocation,
): Promise<{ readonly task: TaskStatus | undefined; readonly problems: readonly string[] }> {
  const response = await pd.controlLogBackup({})
  const problems = [...problemsOf(response), ...(response.baseProblem === undefined ? [] : [response.baseProblem])]
  const { task } = response
  if (task === undefined) return { task, problems }
  const status = statusOf(response, task, await pd.tso(1))
  const check = open === undefined ? {} : await checkBase(task, open)
  if (check.restoreProblem !== undefined) problems.push(check.restoreProblem)
  if (check.baseDamage === undefined) return { task: { ...status, ...check, problems }, problems }
  problems.push(`${check.baseDamage}. \`karst backup create LOCATION --continuous\` takes a new one`)
  return { task: { ...status, ...check, problems, baseTs: null }, problems }
}

/** Polls until the condition holds, the task stops running, or the time is over. @param wantedTs  the stores flush at once up to it */
async function waitFor(
  link: ClusterLink,
  wantedTs: Ts,
  forMs: number,
  isDone: (task: LogTask) => boolean,
): Promise<Control> {
  for (const untilMs = link.router.nowMs + forMs; ; await link.router.sleep(pollMs, undefined)) {
    const response = await link.pd.controlLogBackup({ wantedTs })
    const { task } = response
    if (task === undefined || task.isPaused || isDone(task) || link.router.nowMs >= untilMs) return response
  }
}

/**
 * Stops the task of either kind, after it has stored what is committed by now, if it can do that in time.
 * @returns undefined if the task was lost with PD's data, which PD now stops reporting
 * @throws BackupError
 */
export async function stopTask(
  link: ClusterLink,
): Promise<(TaskStatus & { readonly isComplete: boolean }) | undefined> {
  const now = await link.pd.tso(1)
  const response = await waitFor(link, now, Math.min(link.timeoutMs, startMs), ({ storedTs }) => storedTs >= now)
  const { task } = response
  if (task === undefined && response.problems.length > 0) {
    await link.pd.controlLogBackup({ action: 'stop' })
    return undefined
  }
  if (task === undefined) throw new BackupError('NoTask', 'the cluster has no log backup task')
  if ((await link.pd.controlLogBackup({ action: 'stop', revision: task.revision })).task !== undefined)
    throw new BackupError('TaskExists', 'the task was changed meanwhile: check it with `karst backup status`')
  return { ...statusOf(response, task, now), isComplete: task.storedTs >= now }
}

/** Lets the task go on after the cluster's folders were moved. @throws BackupError */
export async function confirmTask({ pd }: ClusterLink): Promise<TaskStatus> {
  let response = await pd.controlLogBackup({})
  if (response.task?.isUnconfirmed === true)
    response = await pd.controlLogBackup({ action: 'confirm', revision: response.task.revision })
  const { task } = response
  if (task === undefined) throw new BackupError('NoTask', 'the cluster has no log backup task')
  if (task.endReason !== undefined) throw new BackupError('TaskFailed', `the log has ended: ${task.endReason}`)
  if (task.isUnconfirmed === true)
    throw new BackupError('TaskExists', 'the task was changed meanwhile: check it with `karst backup status`')
  return statusOf(response, task, await pd.tso(1))
}

/** Checks that all stores share the location with this command. @throws BackupError */
async function sharedLocation(link: ClusterLink, storage: BackupStorage): Promise<SharedLocation> {
  const { obstacle } = await StoreAccess.open(link, 'Export', new BackupFolder(storage, logCheckFolder))
  const location = obstacle === undefined ? await storage.location?.() : undefined
  if (location !== undefined) return location
  throw new BackupError(
    'StorageRefused',
    `the stores write a continuous backup themselves, and cannot use ${storage.describe('')}: ${obstacle ?? 'it is not shared'}`,
  )
}

function otherTask(task: LogTask): BackupError {
  const location = definitionOf(task)?.location
  return new BackupError(
    'TaskExists',
    `a cluster has one log backup task, and ${task.name} writes to ${location ? describeLocation(location) : 'another location'}. ` +
      'End it with `karst backup stop`',
  )
}

/** Starts the task, or gives the one that writes to this location the current credentials. @returns whether it is new */
async function ensureTask(
  link: ClusterLink,
  storage: BackupStorage,
  { usesNodeCredentials, hasMoved = false }: ContinuousOptions,
  warnings: string[],
): Promise<boolean> {
  const { pd } = link
  let { task } = await pd.controlLogBackup({})
  if (task !== undefined && task.name !== continuousTaskName) throw otherTask(task)
  const clusterId = String(pd.clusterId)
  const identity = await checkOwner(storage, clusterId)
  if ((task === undefined || task.endReason !== undefined) && !hasMoved)
    await checkNotClone(link, storage, await homesOf(link))
  const shared = await sharedLocation(link, storage.encryption?.inner ?? storage)
  if (task?.endReason !== undefined) {
    await pd.controlLogBackup({ action: 'stop', revision: task.revision })
    warnings.push(
      `the previous log had ended (${task.endReason}), so a new one was started. The time between them cannot be restored`,
    )
    task = undefined
  }
  let running = task && definitionOf(task)
  if (task !== undefined && (running === undefined || !isAt(running.location, shared))) throw otherTask(task)
  const logKeyOf = (folder: string): Uint8Array | undefined => storage.encryption?.logKeyOf(folder)
  if (running !== undefined && !equalBytes(running.logKey ?? emptyBytes, logKeyOf(running.folder) ?? emptyBytes))
    throw new BackupError(
      'WrongKey',
      `the running log ${running.folder} has ${running.logKey ? 'another' : 'no'} key. ` +
        'Repeat the --key-file that it was started with, if any, or end it with `karst backup stop`',
    )
  if (identity === undefined) await writeIdentity(storage, clusterId)
  if (task?.isPaused === true && (await pd.getGcStatus()).safePoint > laterTs(task.checkpointTs, running!.startTs)) {
    await pd.controlLogBackup({ action: 'stop', revision: task.revision })
    warnings.push(
      `GC had passed the log ${running!.folder}, so a new one was started. The time between them cannot be restored`,
    )
    ;[task, running] = [undefined, undefined]
  }
  const { directory, s3 } = shared
  if (s3?.sessionToken && !usesNodeCredentials)
    warnings.push('these S3 credentials expire. Run this command again before then, or use --node-credentials')
  const { accessKey, secretAccessKey, sessionToken, ...place } = s3 ?? {}
  const credentials = usesNodeCredentials ? {} : { accessKey, secretAccessKey, sessionToken }
  const backend =
    s3 === undefined
      ? { local: { path: directory } }
      : { s3: { ...place, ...credentials, forcePathStyle: s3.endpoint !== '' } }
  const startTs = running?.startTs ?? (await pd.tso(1))
  const folder = running?.folder ?? `log-${nameOf(startTs)}`
  const info = encodeContinuousTask(backend, startTs, folder, logKeyOf(folder))
  const changed = await pd.controlLogBackup({
    action: task ? 'resume' : 'start',
    revision: task?.revision ?? 0n,
    info,
    startTs,
    isWriteOnce: true,
  })
  if (changed.task !== undefined && definitionOf(changed.task)?.startTs !== startTs) throw otherTask(changed.task)
  if (task === undefined && changed.task?.publication === undefined) warnings.push(notWriteOnce)
  return task === undefined
}

/** Waits until the storage has a checkpoint at or after the timestamp. @throws BackupError */
async function storedPast(link: ClusterLink, ts: Ts, advice: string): Promise<LogTask> {
  const forMs = link.timeoutMs + startMs
  const response = await waitFor(link, ts, forMs, ({ storedTs }) => storedTs >= ts)
  const { task } = response
  if (task !== undefined && task.storedTs >= ts) return task
  const silence =
    task === undefined
      ? 'its task was stopped'
      : `it has not advanced in ${forMs} ms. Check the cluster with \`karst ctl status\``
  throw new BackupError(
    'TaskFailed',
    `the log cannot be written: ${problemsOf(response).join('; ') || silence}. ${advice}`,
  )
}

/**
 * Starts the log, and takes a backup that it continues. Repeating it adds a base to the same log.
 * @throws BackupError, KarstError, PdUnavailableError, PdRefusedError
 */
export async function createContinuous(
  link: ClusterLink,
  storage: BackupStorage,
  options: ContinuousOptions,
): Promise<Created & { readonly log: string; readonly checkpointTs: string }> {
  const { pd } = link
  await checkNotRestoring(link)
  const warnings: string[] = []
  // A copy of a cluster must not start a second log beside the one that the original is writing.
  await runningLog(link, storage)
  const isNew = await ensureTask(link, storage, options, warnings)
  const stillRuns = 'The task goes on trying: run this command again, or end it with `karst backup stop`'
  const { fromTs } = await storedPast(link, await pd.tso(1), isNew ? 'The task was removed' : stillRuns).catch(
    async (error: unknown) => {
      const { task } = await pd.controlLogBackup({})
      if (isNew && task?.name === continuousTaskName)
        await pd.controlLogBackup({ action: 'stop', revision: task.revision })
      throw error
    },
  )
  let base: Created
  // An interrupted backup is finished first, and may be older than the log.
  do base = await createBackup(link, storage, options)
  while (BigInt(base.ts!) < fromTs)
  const task = await storedPast(link, BigInt(base.ts!) as Ts, stillRuns)
  if (base.isAheadOfLog === true)
    throw new BackupError(
      'TaskFailed',
      `the log was too far behind for backup ${base.name} to be its base. ${stillRuns}`,
    )
  if (task.fromTs !== fromTs)
    throw new BackupError('TaskFailed', 'the task was replaced during the backup: run this command again')
  return {
    ...base,
    warnings: [...warnings, ...base.warnings],
    log: definitionOf(task)!.folder,
    checkpointTs: String(task.storedTs),
  }
}
