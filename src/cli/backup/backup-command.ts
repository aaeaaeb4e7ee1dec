import { InvalidArgumentError, Option, type Command } from 'commander'
import { abandonRestore, forgetRestore, type Abandoned } from '../../backup/abandon.js'
import { listBackups } from '../../backup/catalog.js'
import type { ClusterLink } from '../../backup/cluster-link.js'
import { createContinuous } from '../../backup/continuous.js'
import { createBackup, type Created } from '../../backup/create.js'
import { BackupError } from '../../backup/errors.js'
import {
  abandonKeyspace,
  isFilledInPlace,
  restoreKeyspace,
  restoreToAbandon,
  type RestoredKeyspace,
} from '../../backup/keyspace/restore.js'
import { isNewestInLog } from '../../backup/points/default-point.js'
import { readLogs, summarizeLog, type LogSummary } from '../../backup/points/intervals.js'
import { prune as pruneLocation } from '../../backup/prune.js'
import type { AllowedGrant } from '../../backup/registry.js'
import { restoreBackup, type Restored, type RestoreOptions } from '../../backup/restore.js'
import { restorePoint } from '../../backup/restore-point.js'
import type { BackupStorage } from '../../backup/storage/api.js'
import { openStorage } from '../../backup/storage/open.js'
import type { Progress, WorkOptions } from '../../backup/tasks.js'
import { verifyLocation } from '../../backup/verify.js'
import { parseBytes } from '../../config/units.js'
import { rawChoices, type RawChoice } from '../../meta/keyspace-restores.js'
import { CommandError, exitCodes, usageError } from '../../runtime/process/command-error.js'
import { karstVersion } from '../../runtime/version.js'
import { addressesOption, durationOption, integerOption } from '../arguments.js'
import { printJson, printLine, printNote, printTable } from '../output.js'
import { checkPlaintext, withKey } from './backup-key.js'
import { approvePeriod, periodOption, type KeptPeriod } from './kept-period.js'
import type { LinkOptions } from './link.js'
import { parsePoint, zoneNameOf, type TypedPoint } from './point-text.js'
import { withRecordedLink } from './recorded.js'
import { sizeText, withProgressBar, type OnProgress } from './progress-bar.js'
import { addTaskCommands, timeOf } from './task-commands.js'

interface Options extends LinkOptions {
  readonly json?: true
  readonly s3Endpoint?: string
  readonly s3Region?: string
  readonly keyFile?: string
  readonly concurrency?: number
  readonly rate?: number
  readonly incremental?: true
  readonly continuous?: true
  readonly moved?: true
  readonly plaintext?: true
  readonly nodeCredentials?: true
  readonly hold?: number
  readonly metadata: boolean
  readonly direct: boolean
  readonly withdrawnGrants?: true
  readonly allowGrant?: readonly AllowedGrant[]
  readonly keyspace?: string
  readonly as?: string
  readonly replace?: true
  readonly again?: true
  readonly otherCluster?: true
  readonly raw?: RawChoice
  readonly keepData?: true
  readonly force?: true
  readonly to?: TypedPoint
  readonly keep: KeptPeriod
  readonly yes?: true
  readonly dryRun?: true
  readonly checkAll?: true
}

type Action = (storage: BackupStorage, options: Options, name: string | undefined) => Promise<void>

const defaults = { concurrency: 4, tasksPerStore: 2, createRate: '128MiB' } as const

const help = `
A location is a directory or s3://BUCKET/PREFIX, and holds the backups of one cluster. S3 credentials are found as by the AWS
CLI, starting with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. To resume an interrupted create or restore, run the same command again.

Examples:
  karst backup create /backups --hold 25h        take a full backup, and allow an incremental one for 25 hours
  karst backup create /backups --incremental     copy what has changed since the newest backup
  karst backup create /backups --continuous      take a backup, and have the stores log every later change
  karst backup list s3://bucket/karst            list backups
  karst backup verify /backups                   check every file of the newest backup
  karst backup restore /backups --pd new:2379    restore the newest point into an empty cluster
  karst backup restore /backups --to '10m ago'   restore a continuous backup to a point in time
  karst backup restore /backups --keyspace shop --to '10m ago' --replace
                                                 take one keyspace of a running cluster back in time
  karst backup prune /backups --keep 14d         delete what no point of the last 14 days needs
  karst backup abandon /backups --pd new:2379    delete the rows of an unfinished restore`

function rateOption(text: string): number {
  const bytes = parseBytes(text)
  if (bytes === undefined) throw new InvalidArgumentError('Expected a size such as 64MiB, or 0 for no limit.')
  return bytes
}

const pointOption = (text: string): TypedPoint => parsePoint(text, Date.now(), zoneNameOf(process.env['TZ']))

/** A certificate's name may have a colon, and a keyspace's may not. */
function grantOption(text: string, before: readonly AllowedGrant[] = []): readonly AllowedGrant[] {
  const [, name, keyspace] = /^(.+):([\w-]+)$/.exec(text) ?? []
  if (name === undefined || keyspace === undefined)
    throw new InvalidArgumentError("Expected a certificate's name and a keyspace, such as shop-app:shop.")
  return [...before, { name, keyspace }]
}

function addCreateOptions(command: Command): void {
  command
    .option('--incremental', 'copy only the transactional changes since the newest backup, and all raw data')
    .addOption(
      new Option('--plaintext', 'let an encrypted cluster begin a location without a key').conflicts('keyFile'),
    )
    .option('--moved', "this cluster took the location's newest backup from other folders or hosts, and is no clone")
    .option('--hold <duration>', 'hold GC for this long, so that the next backup can be incremental', durationOption)
    .addOption(
      new Option('--continuous', 'also start a log of all later transactions, until `karst backup stop`').conflicts(
        'direct',
      ),
    )
    .addOption(
      new Option(
        '--node-credentials',
        'with --continuous: the stores write the log with their own S3 credentials',
      ).implies({ continuous: true }),
    )
}

function addRestoreOptions(command: Command): void {
  command
    .option('--no-metadata', 'leave out placement rules, grants and etcd keys')
    .option(
      '--allow-grant <name:keyspace>',
      'restore this grant, and accept it in the target, although it was withdrawn; may be repeated',
      grantOption,
    )
    .option('--withdrawn-grants', 'do the same for all withdrawn grants')
    .option('--keyspace <name>', 'restore only this keyspace, beside the others of a running cluster')
    .addOption(new Option('--as <name>', 'with --keyspace: restore a copy under this name').conflicts('replace'))
    .option('--replace', 'with --keyspace: take the place of the present keyspace, which is kept disabled')
    .option('--again', 'with --replace: go on although the same restore has already finished')
    .addOption(
      new Option('--raw <rows>', 'with --replace: the raw rows to keep, because they are not logged').choices(
        rawChoices,
      ),
    )
    .option('--other-cluster', "with --replace: accept another cluster's backup")
    .option(
      '--to <time>',
      "replay the log up to a time such as '2027-01-05 14:03:07+01:00' or '10m ago', or to latest (the default without a name)",
      pointOption,
    )
}

export function register(program: Command): void {
  const backup = program
    .command('backup')
    .description('create, list, verify and restore backups')
    .addHelpText('after', help)
  const add = (name: string, about: string, action: Action): Command =>
    backup
      .command(name)
      .description(about)
      .argument('<location>', 'a directory or s3://BUCKET/PREFIX')
      .option('--json', 'print JSON')
      .option('--key-file <path>', 'a file with 64 hex digits, whose key encrypts the whole location')
      .option('--s3-endpoint <url>', 'an S3 server other than AWS (default: AWS_ENDPOINT_URL)')
      .option('--s3-region <name>', "the bucket's region (default: AWS_REGION, or us-east-1)")
      .addOption(
        new Option('--timeout <duration>', 'the time limit of one request with its retries')
          .argParser(durationOption)
          .default(60_000, '60s'),
      )
      .action((...args: unknown[]) => run(action, args.at(-1) as Command))
  const named = (command: Command, usual = 'the newest finished backup'): Command =>
    command.argument('[name]', `as \`list\` shows it (default: ${usual})`)
  const paced = (command: Command, rate = 'no limit'): Command =>
    command
      .option(
        '--concurrency <count>',
        `regions or files to work on at a time (default: ${defaults.concurrency}, and ` +
          `${defaults.tasksPerStore} for each store where stores do the work)`,
        integerOption(1, 64),
      )
      .option('--rate <size>', `uncompressed bytes per second; 0: no limit (default: ${rate})`, rateOption)
  const direct = (command: Command): Command =>
    command.option(
      '--no-direct',
      'pass all rows through this command, and send the stores neither the location nor its credentials',
    )
  const connected = (command: Command): Command =>
    command
      .addOption(
        new Option('--pd <addresses>', 'PD client addresses (host:port, comma-separated)')
          .argParser(addressesOption)
          .default(['127.0.0.1:2379'], '127.0.0.1:2379'),
      )
      .option(
        '--cluster-secret-file <path>',
        "the nodes' cluster secret; required without TLS unless all nodes are reached over loopback",
      )

  addCreateOptions(
    direct(
      connected(
        paced(
          add('create', 'back up a running cluster', create),
          `${defaults.createRate} for rows that the command reads`,
        ),
      ),
    ),
  )
  addTaskCommands(backup, connected)
  add('list', 'list the backups of a location, and the intervals that its logs can restore', list).option(
    '--check-all',
    "look for all files of the logs, and not only for the last two days'",
  )
  paced(named(add('verify', 'check every file of a backup, of those that it builds on, and of the logs', verify)))
  addRestoreOptions(
    direct(
      connected(
        paced(
          named(
            add('restore', 'restore a backup into an empty cluster, or one keyspace into any', restore),
            'the newest point, in a log or a backup',
          ),
        ),
      ),
    ),
  )
  add('prune', 'delete the backups and log files that no recent point needs', prune)
    .requiredOption(
      '--keep <duration>',
      'the period to keep, such as 36h, 14d, 26w, 6mo or 1y; m is minutes',
      periodOption,
    )
    .option('--yes', 'confirm a period under a day')
    .option('--dry-run', 'show what would be deleted, and delete nothing')
  connected(paced(add('abandon', 'end an unfinished restore, and delete the rows that it has written', abandon)))
    .option(
      '--keyspace <name>',
      'the name that the restore of a keyspace was to give it (default: the only such restore)',
    )
    .option('--force', "delete all rows of the backup's keyspaces, even if clients have written some of them")
    .addOption(
      new Option(
        '--keep-data',
        'delete nothing, and open the keyspaces with incomplete data; the location is not read',
      ).conflicts('force'),
    )
}

async function run(action: Action, command: Command): Promise<void> {
  const options = command.opts<Options>()
  const [location, name] = command.args
  try {
    const storage = await openStorage(location!, { ...options, retryMs: options.timeout, environment: process.env })
    const direct = options.direct && options.keyFile === undefined
    await action(await withKey(storage, options.keyFile), { ...options, direct }, name)
  } catch (error) {
    if (!(error instanceof BackupError)) throw error
    throw new CommandError(
      error.code,
      error.message,
      error.code === 'InvalidLocation' ? exitCodes.usage : exitCodes.failed,
    )
  }
}

type Work<T> = (options: WorkOptions & { readonly onProgress: OnProgress }) => Promise<T>

const working = <T>(unit: string, { concurrency, rate }: Options, work: Work<T>, usualRate = '0'): Promise<T> =>
  withProgressBar(unit, onProgress =>
    work({
      concurrency: concurrency ?? defaults.concurrency,
      tasksPerStore: concurrency === undefined ? defaults.tasksPerStore : undefined,
      bytesPerSecond: rate ?? rateOption(usualRate),
      isRateOfCommand: rate === undefined,
      onProgress,
    }),
  )

const create: Action = async (storage, options) => {
  const settings = {
    isIncremental: options.incremental === true,
    hasMoved: options.moved === true,
    holdMs: options.hold ?? 0,
    karstVersion: karstVersion(),
    isDirect: options.direct,
    usesNodeCredentials: options.nodeCredentials === true,
  }
  const begin = options.continuous ? createContinuous : createBackup
  const place = storage.describe('')
  const job = {
    what: `a backup to ${place}`,
    kind: 'backup-created',
    done: ({ name, base, rows }: Created) =>
      `created ${base === undefined ? 'full' : 'incremental'} backup ${name} in ${place}: ${rows} rows`,
  }
  const created: Created & { readonly checkpointTs?: string } = await withRecordedLink(options, job, async link => {
    const warnings = (options.keyFile ?? options.plaintext) === undefined ? await checkPlaintext(link, storage) : []
    const result = await working(
      'ranges',
      options,
      work => begin(link, storage, { ...work, ...settings }),
      defaults.createRate,
    )
    return { ...result, warnings: [...result.warnings, ...warnings] }
  })
  if (options.json) return printJson(created)
  const { name, base, rows, bytes = 0, storedBytes = 0, isResumed } = created
  const what = `${isResumed ? 'resumed and finished' : 'created'} ${base === undefined ? 'full' : 'incremental'} backup ${name}`
  printLine(`${what}: ${rows} rows, ${sizeText(bytes)} (${sizeText(storedBytes)} stored)`)
  if (created.checkpointTs !== undefined)
    printLine(
      `the stores log every later transaction, so far up to ${timeOf(created.checkpointTs)}: see \`karst backup status\``,
    )
  for (const warning of created.warnings) printLine(`! ${warning}`)
}

const list: Action = async (storage, options) => {
  const backups = await listBackups(storage, 'quickly')
  const logs: LogSummary[] = []
  for (const log of await readLogs(storage, backups)) logs.push(await summarizeLog(log, options.checkAll))
  if (options.json) return printJson({ backups, ...(logs.length > 0 && { logs }) })
  if (backups.length === 0) printLine(`no backups in ${storage.describe('')}`)
  else
    printTable(
      ['NAME', 'STATUS', 'BASE', 'ROWS', 'STORED', 'TIMESTAMP'],
      backups.map(({ name, status, base, rows, storedBytes, ts, isArchived }) => [
        name,
        isArchived ? 'archived' : status,
        base ?? '-',
        rows,
        storedBytes === undefined ? undefined : sizeText(storedBytes),
        ts,
      ]),
    )
  if (logs.length > 0) {
    printLine('')
    printTable(
      ['LOG', 'STATUS', 'FROM', 'TO'],
      logs.flatMap(
        ({ name, status, intervals }) =>
          intervals?.map(({ from, to }) => [name, status, from, to]) ?? [[name, status, '-', '-']],
      ),
    )
  }
  for (const { name, problem } of [...backups, ...logs]) if (problem !== undefined) printLine(`! ${name}: ${problem}`)
  const unchecked = backups.reduce((sum, { uncheckedFiles = 0 }) => sum + uncheckedFiles, 0)
  if (unchecked > 0) printLine(`${unchecked} data files of large backups were not checked: run \`karst backup verify\``)
  for (const { name, checkedFrom } of logs)
    if (checkedFrom !== undefined)
      printLine(`the files of ${name} before ${checkedFrom} were not checked: add --check-all`)
  for (const { name, status, to, toTs } of logs)
    if (status === 'damaged' && to !== undefined)
      printLine(`! ${name}: its newest restorable point is ${to} (--to ${toTs!})`)
}

const verify: Action = async (storage, options, name) => {
  const verified = await working('files', options, work => verifyLocation(storage, name, work))
  const { summary, files, logs, warnings, failures } = verified
  if (failures.length > 0) {
    const problems = failures.flatMap(failure => failure.problems)
    const lines = failures.flatMap(failure => [`${failure.text}:`, ...failure.problems.map(({ message }) => message)])
    throw new CommandError(problems[0]!.code, lines.join('\n'), exitCodes.failed, {
      problems: problems.map(({ message }) => message),
    })
  }
  if (options.json)
    return printJson({ ...summary, files, ...(logs.length > 0 && { logs }), ...(warnings.length > 0 && { warnings }) })
  printLine(`backup ${summary.name} is intact: checked ${files} files`)
  for (const log of logs) printLine(`${log.name} is intact from ${log.from} to ${log.to}: checked ${log.files} files`)
  for (const warning of warnings) printLine(`! ${warning}`)
}

function printKeyspace({ keyspace, replaced, keys, to, changes, logFiles, warnings }: RestoredKeyspace): void {
  if (logFiles > 0) printLine(`replayed ${changes} changes from ${logFiles} log files`)
  else printLine(`verified ${keys} keys and their values in the target`)
  printLine(`keyspace ${keyspace.name}, number ${keyspace.id}, has the ${keys} keys of ${to}`)
  if (replaced !== undefined) {
    printLine(`its previous rows are in the disabled keyspace ${replaced.name}, number ${replaced.id}`)
    printLine(`  to undo this:       karst ctl keyspace exchange ${keyspace.name} ${replaced.name}`)
    printLine(`  to free the space:  karst ctl keyspace remove ${replaced.name}`)
  }
  for (const warning of warnings) printLine(`! ${warning}`)
}

const newestPoint: TypedPoint = {
  wanted: 'latest',
  note: "restoring the log's newest point, as with --to latest. To restore only a backup, give its name after the location",
}

const restore: Action = async (storage, options, name) => {
  const { keyspace, as, replace } = options
  if (keyspace === undefined && (as !== undefined || replace)) throw usageError('--as and --replace need --keyspace')
  if (!replace && (options.again ?? options.otherCluster))
    throw usageError('--again and --other-cluster need --replace')
  if (!replace && options.raw !== undefined) throw usageError('--raw needs --replace')
  const to = options.to ?? (name === undefined && (await isNewestInLog(storage)) ? newestPoint : undefined)
  if (to?.note !== undefined) printNote(to.note)
  const place = storage.describe('')
  const job = {
    what: `a restore from ${place}`,
    kind: 'backup-restored',
    done: (restored: Restored & { readonly to?: string }) =>
      `restored backup ${restored.name} from ${place}${restored.to === undefined ? '' : `, up to ${restored.to}`}`,
  }
  const restoring = <T extends Restored>(
    run: (link: ClusterLink, settings: RestoreOptions, onProgress: OnProgress) => Promise<T>,
  ): Promise<T> =>
    withRecordedLink(options, job, link =>
      working('files', options, work => {
        const onCompareProgress = (progress: Progress): void => work.onProgress(progress, 'files compared')
        return run(
          link,
          {
            ...work,
            name,
            withMetadata: options.metadata,
            withWithdrawnGrants: options.withdrawnGrants === true,
            allowedGrants: options.allowGrant,
            keyspace: options.keyspace,
            isDirect: options.direct,
            onCompareProgress,
            onSplitProgress: progress => work.onProgress(progress, 'regions split'),
          },
          work.onProgress,
        )
      }),
    )
  const printBackup = ({ name: restoredName, rows, bytes, isResumed }: Restored): void =>
    printLine(
      `${isResumed ? 'resumed and finished the restore of' : 'restored'} backup ${restoredName}: ${rows} rows, ${sizeText(bytes)}`,
    )
  if (keyspace !== undefined || to === undefined) {
    const restored = await restoring<Restored | RestoredKeyspace>(async (link, settings, onProgress) => {
      if (keyspace === undefined || ((to ?? as ?? replace) === undefined && (await isFilledInPlace(link, keyspace))))
        return await restoreBackup(link, storage, settings)
      return await restoreKeyspace(link, storage, {
        ...settings,
        keyspace,
        as,
        replaces: replace === true,
        isAgain: options.again === true,
        raw: options.raw,
        allowsOtherCluster: options.otherCluster === true,
        isRelative: to?.isRelative === true,
        to: to?.wanted,
        onNote: printNote,
        onLogProgress: (progress, step) => onProgress(progress, `log files ${step}`),
      })
    })
    if (options.json) return printJson(restored)
    printBackup(restored)
    if ('keyspace' in restored) return printKeyspace(restored)
    printLine(`verified ${restored.keys} keys and their values in the target`)
    for (const warning of restored.warnings) printLine(`! ${warning}`)
    return
  }
  const restored = await restoring((link, settings, onProgress) =>
    restorePoint(link, storage, {
      ...settings,
      to: to.wanted,
      onLogProgress: (progress, step) => onProgress(progress, `log files ${step}`),
    }),
  )
  const unlogged = new Intl.ListFormat('en-GB').format([
    'raw keys',
    ...(restored.isRegistryLogged ? [] : ['keyspace names', ...(options.metadata ? ['grants'] : [])]),
    ...(options.metadata ? ['placement rules', 'etcd keys'] : []),
  ])
  const baseNote = `${unlogged} are not in the log: they are those of the base backup, from ${restored.baseTime}`
  if (options.json) return printJson({ ...restored, warnings: [baseNote, ...restored.warnings] })
  printBackup(restored)
  const seconds = (restored.replayMs / 1_000).toFixed(1)
  printLine(`replayed ${restored.changes} changes from ${restored.logFiles} log files in ${seconds} s`)
  printLine(`the target has the ${restored.keys} transactional keys of ${restored.to}`)
  for (const warning of [baseNote, ...restored.warnings]) printLine(`! ${warning}`)
}

const prune: Action = async (storage, options) => {
  await approvePeriod(options.keep, (options.yes ?? options.dryRun) === true)
  const pruned = await pruneLocation(storage, { keepMs: options.keep.ms, isDryRun: options.dryRun === true })
  if (options.json) return printJson(pruned)
  const { keptFrom, newest, backups, logs, files, isDryRun } = pruned
  const verb = isDryRun ? 'would delete' : 'deleted'
  printLine(`keeping every restorable point from ${keptFrom} to the newest, ${newest}`)
  for (const name of [...backups.map(one => `backup ${one}`), ...logs]) printLine(`${verb} ${name}`)
  printLine(`${verb} ${files} files${backups.length + logs.length > 0 ? ' in all' : ''}`)
  for (const warning of pruned.warnings) printLine(`! ${warning}`)
}

const abandon: Action = async (storage, options) => {
  const job = {
    what: 'abandoning a restore',
    kind: 'backup-abandoned',
    done: ({ name }: Abandoned) => `abandoned the restore of backup ${name}`,
  }
  const abandoned = await withRecordedLink<Abandoned>(options, job, async link => {
    const own = await restoreToAbandon(link, storage, options.keyspace)
    if (own !== undefined && options.keepData)
      throw usageError(
        `keyspace ${own.name} is never opened with some of its rows: finish its restore, or leave out --keep-data`,
      )
    if (own !== undefined)
      return { name: own.job.backup, emptied: [`keyspace ${own.id}`], warnings: await abandonKeyspace(link, own) }
    if (options.keepData) return await forgetRestore(link)
    return await working('files compared', options, work =>
      abandonRestore(link, storage, { ...work, isForced: options.force === true }),
    )
  })
  if (options.json) return printJson(abandoned)
  const outcome = options.keepData
    ? 'its rows are kept, and may be incomplete'
    : `emptied ${abandoned.emptied.join(', ') || 'nothing'}`
  printLine(`abandoned the restore of backup ${abandoned.name}: ${outcome}`)
  for (const warning of abandoned.warnings ?? []) printLine(`! ${warning}`)
}
