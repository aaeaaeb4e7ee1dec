/** Reads the files of a location, and finds those that are lost or damaged. It needs no cluster. */
import type { Ts } from '../common/ids.js'
import { logFolders } from '../logbackup/format/continuous.js'
import { chainOf, listBackups, problemsMax, summaryOf, verifyChain, type Backup, type Summary } from './catalog.js'
import { BackupError, isDamage } from './errors.js'
import {
  isRestorable,
  isUnlisted,
  logAt,
  logCheckFolder,
  logFoldersOf,
  readLogs,
  timeText,
  type Log,
  type RestorableLog,
} from './points/intervals.js'
import { storesAtOnce } from './log/log-folder.js'
import { plainBytesOf } from './log/replay.js'
import { piecesOf, totalOf } from './pieces.js'
import type { BackupStorage } from './storage/api.js'
import { Tasks, type WorkOptions } from './tasks.js'

export interface Verified {
  readonly summary: Summary
  /** The number of files of the backup and of those that it builds on. */
  readonly files: number
  /** The intervals that were checked. `files` counts the log's own. */
  readonly logs: readonly {
    readonly name: string
    readonly from: string
    readonly to: string
    readonly files: number
  }[]
  /** What the location holds and was not checked, because it restores nothing. */
  readonly warnings: readonly string[]
  readonly failures: readonly { readonly text: string; readonly problems: readonly BackupError[] }[]
}

/**
 * Checks a backup, and the points that the logs can restore, with their bases.
 * @param name  checks only that backup and the log after it. Default: the newest backup, and all logs.
 * @throws BackupError
 */
export async function verifyLocation(
  storage: BackupStorage,
  name: string | undefined,
  options: WorkOptions,
): Promise<Verified> {
  const failures: Verified['failures'][number][] = []
  const fail = (text: string, problems: readonly BackupError[]): void => {
    if (problems.length > 0) failures.push({ text, problems })
  }
  const checked = new Set<string>()
  const check = async (backups: readonly Backup[]): Promise<void> => {
    const unread = backups.filter(({ folder }) => !checked.has(folder.name))
    for (const { folder } of unread) checked.add(folder.name)
    fail(`backup ${backups.at(-1)!.folder.name} cannot be restored`, await verifyChain(unread, options))
  }
  const chain = await chainOf(storage, name)
  const summary = summaryOf(chain.at(-1)!)
  await check(chain)
  const files = totalOf(chain.flatMap(piecesOf), 'files')

  const backups =
    name !== undefined && (await logFoldersOf(storage)).length === 0 ? [summary] : await listBackups(storage)
  const found = await readLogs(storage, backups)
  const inScope = name === undefined ? backups : [summary]
  for (const problem of await lostLogs(storage, inScope, found))
    fail('no point after a backup can be restored', [problem])
  const warnings = inScope
    .filter(({ status }) => status === 'incomplete')
    .map(
      one => `backup ${one.name} has no manifest, so it was not checked. It is unfinished, or a part of it is missing`,
    )
  const logs: Verified['logs'][number][] = []
  for (const log of found) {
    const { folder, checkpoint } = log
    const text = `${folder.name} cannot restore all of its points`
    // A log that failed at its start has no checkpoint, and no such backup.
    const lastBeside = inScope.findLast(
      one => one.ts !== undefined && (one.log === undefined ? logAt(found, one.name) === log : one.log === folder.name),
    )
    const isLost = lastBeside !== undefined && checkpoint === undefined && log.problems.length === 0
    const damage = isLost ? [folder.missing('checkpoints*/*.json')] : log.problems
    // `create` waits until the location has the log up to the backup, and marks the backup if it gave up.
    const reached = inScope.findLast(one => one.log === folder.name && one.isAheadOfLog !== true)
    const isShort = checkpoint !== undefined && BigInt(reached?.ts ?? 0) > checkpoint.checkpointTs
    // A damaged checkpoint file is reported below, and explains it.
    if (reached !== undefined && isShort && log.problems.length === 0) {
      const checkpoints = checkpoint.number === undefined ? logFolders.checkpoints : logFolders.numbered
      const lack = `the newest file of ${folder.describe(checkpoints)} is missing: the log had reached backup ${reached.name}`
      fail(text, [new BackupError('FileMissing', `${lack}. Put it back`)])
    } else if (checkpoint !== undefined && BigInt(lastBeside?.ts ?? 0) > checkpoint.checkpointTs)
      warnings.push(
        `${folder.name} ends before backup ${lastBeside!.name}: it is behind, or a checkpoint file is missing`,
      )
    for (const one of inScope.filter(backup => isUnlisted(backup, log)))
      warnings.push(
        `backup ${one.name} is not a base, because the checkpoint of ${folder.name} does not list it: a checkpoint file is ` +
          'missing, or a copy of the cluster has written to the log. Put the file back, or take a new base',
      )
    if (name !== undefined && !log.bases.some(base => base.name === name)) {
      if (lastBeside !== undefined && checkpoint === undefined) fail(text, damage)
      continue
    }
    // A damaged backup is not among the bases, and its points may be lost with it.
    for (const { name: other, problem, isArchived } of name === undefined ? backups : [])
      if (problem !== undefined && !checked.has(other) && `log-${other}` >= folder.name) {
        checked.add(other)
        fail(`backup ${other} cannot be restored`, [
          new BackupError(isArchived ? 'FileArchived' : 'FileMissing', problem),
        ])
      }
    if (!isRestorable(log)) {
      fail(text, damage)
      if (
        checkpoint !== undefined &&
        log === found.at(-1) &&
        log.damaged.length === 0 &&
        BigInt(summary.ts!) < checkpoint.checkpointTs
      ) {
        const lack = `${folder.name} has no complete base. Put it back, or run \`karst backup create --continuous\``
        fail('the latest point cannot be restored', [new BackupError('BackupIncomplete', lack)])
      }
      warnings.push(
        `${folder.name} has no ${checkpoint ? 'complete base' : 'checkpoint'}, so it restores nothing and was not checked`,
      )
      continue
    }
    if (name === undefined) for (const base of log.bases) await check(await chainOf(storage, base.name))
    const fromTs = log.bases.find(base => (name ?? base.name) === base.name)!.ts
    const read = await verifyLog(log, fromTs, options)
    fail(text, read.problems)
    logs.push({
      name: folder.name,
      from: timeText(fromTs),
      to: timeText(log.checkpoint.checkpointTs),
      files: read.files,
    })
  }
  return { summary, files, logs, warnings, failures }
}

/** The logs of which the location has no file left, although its backups show that it had them. */
async function lostLogs(
  storage: BackupStorage,
  backups: readonly Summary[],
  logs: readonly Log[],
): Promise<BackupError[]> {
  const lost = new Map(backups.flatMap(({ name, log }) => (typeof log === 'string' ? [[log, name] as const] : [])))
  for (const { folder } of logs) lost.delete(folder.name)
  const texts = [...lost].map(
    ([log, name]) => `${storage.describe(log)} is missing, and backup ${name} was taken beside that log. Put it back`,
  )
  const newest = backups.findLast(({ ts }) => ts !== undefined)
  // A manifest without the field `log` may have been written beside one, and `prune` never deletes the newest one.
  if (logs.length === 0 && newest?.log === undefined && (await storage.folders()).includes(logCheckFolder))
    texts.push(
      `${storage.describe('log-*')} is missing, although a continuous backup was started here. Put it back. If that start had ` +
        `failed, delete ${storage.describe(logCheckFolder)}`,
    )
  return texts.map(text => new BackupError('FileMissing', text))
}

/**
 * Reads every file that a restore from a base at or after `fromTs` may need. It works from one base to the next, so its
 * memory follows the number of files that `storesAtOnce` stores have written between two bases.
 */
async function verifyLog(
  { folder, checkpoint, bases, problems: known }: RestorableLog,
  fromTs: Ts,
  options: WorkOptions,
): Promise<{ readonly files: number; readonly problems: readonly BackupError[] }> {
  const problems = new Map(known.map(problem => [problem.message, problem]))
  const report = (problem: BackupError): void => {
    if (problems.size < problemsMax) problems.set(problem.message, problem)
  }
  const registry = await folder.readSteps(checkpoint, fromTs)
  registry.problems.forEach(report)
  let count = registry.steps.length
  const starts = bases.map(({ ts }) => ts).filter(ts => ts >= fromTs)
  for (let first = 0; first < checkpoint.heads.length; first += storesAtOnce) {
    const ofSome = { ...checkpoint, heads: checkpoint.heads.slice(first, first + storesAtOnce) }
    let checked = new Set<string>()
    for (const [at, baseTs] of starts.entries()) {
      const selected = await folder.select(ofSome, baseTs, starts[at + 1] ?? checkpoint.checkpointTs)
      selected.missing.forEach(report)
      const files = [...selected.files]
      const unread = files.filter(({ name }) => !checked.has(name))
      checked = new Set(files.map(({ name }) => name))
      const tasks = new Tasks(options, unread.length)
      await tasks.run(unread, async file => {
        try {
          const { fileGroups } = await folder.readMeta(file)
          count += 1 + fileGroups.length
          for (const group of fileGroups) {
            await folder.readChanges(group, () => {})
            await tasks.pace(plainBytesOf(group))
          }
        } catch (error) {
          if (!isDamage(error)) throw error
          report(error)
        }
      })
    }
  }
  return { files: count, problems: [...problems.values()] }
}
