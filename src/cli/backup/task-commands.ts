/** `karst backup status`, `confirm` and `stop`, which work on the cluster's log backup task and need no location. */
import { Option, type Command } from 'commander'
import type { ClusterLink } from '../../backup/cluster-link.js'
import { confirmTask, stopTask, taskStatus, type TaskStatus } from '../../backup/continuous.js'
import { BackupError } from '../../backup/errors.js'
import type { BackupStorage } from '../../backup/storage/api.js'
import { DirectoryStorage } from '../../backup/storage/directory.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import type { StorageLocation } from '../../meta/files/external-storage.js'
import { CommandError, exitCodes } from '../../runtime/process/command-error.js'
import { durationOption } from '../arguments.js'
import { printJson, printLine } from '../output.js'
import { isClusterEncrypted, withKey } from './backup-key.js'
import { withLink, type LinkOptions } from './link.js'

interface Options extends LinkOptions {
  readonly json?: true
  readonly keyFile?: string
  readonly quick?: true
}

/** `status` is needed most while S3 is down, so it does not wait long for it. */
const s3RetryMsMax = 5_000

const plaintextLog =
  'the cluster is encrypted, but this log is plaintext: stop it, and start one with a key in a new location'

export const timeOf = (ts: string): string => new Date(physicalOf(BigInt(ts) as Ts)).toISOString()

/** @param connected  adds the options that locate the cluster */
export function addTaskCommands(backup: Command, connected: (command: Command) => Command): void {
  const add = (name: string, about: string, action: (link: ClusterLink, options: Options) => Promise<void>): Command =>
    connected(backup.command(name).description(about).option('--json', 'print JSON'))
      .addOption(
        new Option('--timeout <duration>', 'the time limit of one request with its retries')
          .argParser(durationOption)
          .default(60_000, '60s'),
      )
      .action((options: Options) =>
        withLink(options, link => action(link, options)).catch((error: unknown) => {
          throw error instanceof BackupError ? new CommandError(error.code, error.message, exitCodes.failed) : error
        }),
      )
  add(
    'status',
    "show the cluster's continuous backup, or its task of `br log`; exits with 1 if it does not advance, lacks a recent base or a file",
    status,
  )
    .option('--key-file <path>', "the key of an encrypted location, which is needed to check the base's files")
    .option('--quick', "ask only PD, and do not look for the location's files")
  add('confirm', "let that task go on after the cluster's folders were moved; never run it in a clone", confirm)
  add('stop', 'stop that task; its files stay', stop)
}

const describe = ({ kind, name, location }: TaskStatus): string =>
  `${kind === 'karst' ? 'the continuous backup' : `the task ${name} of br log`} to ${location}`

/** Opens the location as the stores do. If the task has no S3 credentials, this machine's own are used. */
async function openLocation(location: StorageLocation, timeoutMs: number): Promise<BackupStorage | undefined> {
  if (location.kind !== 's3') return location.kind === 'directory' ? new DirectoryStorage(location.path) : undefined
  const { bucket, prefix, endpoint, region, isPathStyle, accessKey, secretAccessKey, sessionToken } = location
  // The S3 client is large, so only a command that needs it loads it.
  const { S3Storage } = await import('../../backup/storage/s3.js')
  return new S3Storage({
    bucket,
    prefix,
    isPathStyle,
    endpoint: endpoint || undefined,
    region: region || undefined,
    retryMs: Math.min(timeoutMs, s3RetryMsMax),
    isOnBehalf: true,
    credentials:
      accessKey === '' ? undefined : { accessKeyId: accessKey, secretAccessKey, ...(sessionToken && { sessionToken }) },
    advice: {
      unavailable: 'Run the command again later',
      credentials: 'Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    },
  })
}

async function status(link: ClusterLink, options: Options): Promise<void> {
  const { task, problems } = await taskStatus(link.pd, async location => {
    if (options.quick) return undefined
    const storage = await openLocation(location, options.timeout)
    return storage && (await withKey(storage, options.keyFile))
  })
  if (problems.length > 0 || task?.state === 'failed' || task?.state === 'paused') process.exitCode = exitCodes.failed
  const isExposed = task?.isEncrypted === false && (await isClusterEncrypted(link).catch(() => undefined)) === true
  if (options.json)
    return printJson({
      task: task ?? null,
      ...(isExposed && { warnings: [plaintextLog] }),
      ...(task === undefined && problems.length > 0 && { problems }),
    })
  if (task === undefined)
    return printLine(problems.length === 0 ? 'the cluster has no log backup task' : `! ${problems.join('; ')}`)
  const { kind, state, checkpointTs, lagMs = 0, hasEnded, endCause, baseTs, baseUnchecked } = task
  printLine(`${describe(task)} ${state === 'failed' ? 'has' : 'is'} ${state}`)
  if (checkpointTs !== undefined)
    printLine(`its log reaches ${timeOf(checkpointTs)}, ${(lagMs / 1_000).toFixed(1)} s ago`)
  if (typeof baseTs === 'string') printLine(`its newest base is from ${timeOf(baseTs)}`)
  if (baseUnchecked !== undefined) printLine(`the base's files were not checked: ${baseUnchecked}`)
  if (isExposed) printLine(`! ${plaintextLog}`)
  for (const problem of problems) printLine(`! ${problem}`)
  if (hasEnded) {
    const commands =
      kind === 'karst'
        ? '`karst backup stop`, and then `karst backup create LOCATION --continuous`'
        : '`br log stop`, `br log start` with a new storage, and `br backup full`'
    printLine(`this log cannot be continued. To start a new one, run ${commands}`)
    // PD may have declared the rewind by itself, but it does not check that every store has learnt of that in time.
    // A stored end without a cause may be that of a copy too.
    if (endCause === 'copy' || endCause === undefined)
      printLine('if this cluster was started from a copy of its folders, also run `karst ctl declare-rewind --yes`')
  } else if (task.isUnconfirmed === undefined && (state === 'failed' || state === 'paused'))
    printLine(`to continue, run ${kind === 'karst' ? '`karst backup create --continuous` again' : '`br log resume`'}`)
}

async function confirm(link: ClusterLink, options: Options): Promise<void> {
  const task = await confirmTask(link)
  if (options.json) return printJson(task)
  printLine(`this cluster continues ${describe(task)}: see \`karst backup status\``)
}

async function stop(link: ClusterLink, options: Options): Promise<void> {
  const task = await stopTask(link)
  if (options.json) return printJson(task ?? { task: null })
  if (task === undefined) return printLine("the task that was lost with PD's data is no longer reported as a problem")
  const { checkpointTs, isComplete, problems } = task
  printLine(`stopped ${describe(task)}${checkpointTs === undefined ? '' : `: its log reaches ${timeOf(checkpointTs)}`}`)
  if (!isComplete) printLine('! the latest changes are not in the log')
  for (const problem of problems) printLine(`! ${problem}`)
}
