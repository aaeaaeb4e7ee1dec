/** Checks that the location can restore the latest point of the cluster's log. PD only remembers that the files were written. */
import type { Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { continuousTaskName } from '../../logbackup/etcd-keys.js'
import type { TaskDefinition } from '../../logbackup/task-info.js'
import type { StorageLocation } from '../../meta/files/external-storage.js'
import type { LogTask } from '../../wire/log-backup-messages.js'
import { chainOf, listBackups, manifestPath, nameOf } from '../catalog.js'
import { BackupError, isDamage } from '../errors.js'
import { checkFiles, checkQuickly, piecesOf, totalOf } from '../pieces.js'
import type { BackupStorage } from '../storage/api.js'
import { chooseAmong } from './choose-point.js'
import { damageText, isRestorable, readLogs } from './intervals.js'
import { restorableOf } from '../log/restorable.js'
import { definitionOf } from '../log/running-log.js'

/** All are absent if the latest point has its files, or if there is no base to check. */
export interface BaseCheck {
  /** What the location lacks of the newest base, or of the log since. A new base ends that. */
  readonly baseDamage?: string
  /** Any other reason why `restore --to latest` would fail. */
  readonly restoreProblem?: string
  /** Why this process could not check the base, such as a missing right to read the location. */
  readonly baseUnchecked?: string
}

/** @returns undefined for a location without files @throws BackupError */
export type OpenLocation = (location: StorageLocation) => Promise<BackupStorage | undefined>

/** True if PD's stored progress had no list of bases. Until the next base, `baseTs` is only the checkpoint at which the list begins. */
export const isBaseUnknown = ({ baseTs, bases }: LogTask): boolean => baseTs !== tsZero && String(baseTs) === bases?.[0]

/** A larger base has only its pieces checked, because looking for every file would take minutes. */
const checkedFilesMax = 100_000

const damaged = (reason: string): BaseCheck => ({ baseDamage: `the newest base cannot be restored: ${reason}` })

/** The manifest of an encrypted base, which names its files, cannot be read without the location's key. */
const lacksKey = (storage: BackupStorage, { logKey }: TaskDefinition): boolean =>
  logKey !== undefined && storage.encryption === undefined
const withoutKey: BaseCheck = { baseUnchecked: 'the location is encrypted: give its key with --key-file' }

export async function checkBase(task: LogTask, open: OpenLocation): Promise<BaseCheck> {
  const { baseTs = tsZero } = task
  const definition = definitionOf(task)
  if (task.name !== continuousTaskName || baseTs === tsZero || definition === undefined) return {}
  try {
    const storage = await open(definition.location)
    if (storage === undefined) return {}
    const folders = await storage.folders()
    if (!folders.includes(definition.folder)) {
      const reason = `${storage.describe(definition.folder)} is missing`
      // The same path may be another directory on this machine than on the stores'.
      return definition.location.kind === 'directory' ? { baseUnchecked: `${reason} on this machine` } : damaged(reason)
    }
    const name = nameOf(baseTs)
    if (!isBaseUnknown(task) && !(await storage.sizes(name)).has(manifestPath))
      return damaged(`${storage.describe(`${name}/${manifestPath}`)} is missing`)
    if (lacksKey(storage, definition)) return withoutKey
    const base = await (isBaseUnknown(task) ? checkAnyBase(storage, definition) : checkChain(storage, baseTs))
    return base.baseDamage === undefined ? { ...base, ...(await checkLatest(storage)) } : base
  } catch (error) {
    if (isDamage(error)) return damaged(error.message)
    if (!(error instanceof BackupError)) throw error
    return { baseUnchecked: error.message }
  }
}

/** Chooses the point as a restore does, and looks for the log's files from its base on. It reads none of them. */
async function checkLatest(storage: BackupStorage): Promise<BaseCheck> {
  try {
    const { log, base } = await chooseAmong(await listBackups(storage, false), storage, undefined, { to: 'latest' })
    const { problem = (await log.folder.registryFiles(log.checkpoint, base.ts)).problems[0] } = await restorableOf({
      ...log,
      bases: [base],
    })
    return problem === undefined
      ? {}
      : { baseDamage: `the newest base does not lead to the latest point: ${problem.message}` }
  } catch (error) {
    if (!(error instanceof BackupError) || /^(Storage|InvalidLocation|WrongKey)/.test(error.code)) throw error
    return {
      restoreProblem: `\`restore --to latest\` would fail: ${error.message.replace(' Nothing was written.', '')}`,
    }
  }
}

async function checkChain(storage: BackupStorage, baseTs: Ts): Promise<BaseCheck> {
  const chain = await chainOf(storage, nameOf(baseTs))
  // If PD's stored progress had no `baseTs`, this is the last listed backup, which the log may not have reached in time.
  if (chain.at(-1)!.manifest.isAheadOfLog === true) return damaged(`the log had not reached backup ${nameOf(baseTs)}`)
  const files = totalOf(
    chain.flatMap(backup => piecesOf(backup)),
    'files',
  )
  const isTooLarge = files > checkedFilesMax
  for (const backup of chain) {
    const problem = await (isTooLarge ? checkQuickly(backup) : checkFiles(piecesOf(backup)))
    if (problem !== undefined) return damaged(problem.message)
  }
  if (!isTooLarge) return {}
  return { baseUnchecked: `it has ${files} files, more than ${checkedFilesMax}: run \`karst backup verify\`` }
}

/** For a log whose bases PD does not know. It finds them as a restore does. */
async function checkAnyBase(storage: BackupStorage, definition: TaskDefinition): Promise<BaseCheck> {
  const { folder } = definition
  const log = (await readLogs(storage, await listBackups(storage, 'quickly'))).find(one => one.folder.name === folder)
  const last = log?.damaged.at(-1)
  if (log !== undefined && isRestorable(log)) return {}
  return damaged(last === undefined ? `no complete backup lies in the interval of ${folder}` : damageText(last))
}
