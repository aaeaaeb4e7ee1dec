/** What `restore` takes if it gets neither a time nor the name of a backup. */
import { newestBackup } from '../catalog.js'
import { BackupError, isDamage } from '../errors.js'
import { checkOneCluster } from '../location.js'
import type { BackupStorage } from '../storage/api.js'
import { logFoldersOf } from './intervals.js'

/**
 * Whether the location's newest point may be in a log. Otherwise it is the newest finished backup. In doubt the answer is yes: the restore
 * of `latest` then fails with the reason, and never restores less than the location once had.
 * @throws BackupError
 */
export async function isNewestInLog(storage: BackupStorage): Promise<boolean> {
  const logs = await logFoldersOf(storage)
  const newest = await newestBackup(storage).catch((error: unknown) => {
    // An earlier base may lead to the same point.
    if (logs.length === 0 || !isDamage(error)) throw error
  })
  if (newest === undefined) return logs.length > 0
  await checkOneCluster(storage)
  const { folder, manifest } = newest
  const own = logs.find(({ name }) => name === manifest.log)
  if (typeof manifest.log === 'string' && (await own?.readCheckpoint())?.checkpoint === undefined)
    throw new BackupError(
      'FileMissing',
      `backup ${folder.name} was taken beside the log ${storage.describe(manifest.log)}, which is missing or has no intact checkpoint. ` +
        "Nothing was written. Put the log back, or accept the loss of all later changes by giving the backup's name after the location",
    )
  for (const log of logs) {
    const { checkpoint, problems } = await log.readCheckpoint()
    if (checkpoint !== undefined && checkpoint.checkpointTs > BigInt(manifest.ts)) return true
    // A backup with `log: null` was taken after every earlier log had ended.
    const mayHaveRunOn = manifest.log === undefined || log === own || log.name > `log-${folder.name}`
    if (problems.length > 0 && mayHaveRunOn) return true
  }
  return false
}
