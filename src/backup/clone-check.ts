/**
 * Keeps a clone's backups out of its original's location, where a restore would take them for the newest. A running log has its own check
 * (logbackup/pd/homes.ts). Without one, each manifest records the homes of PD's members, and the next backup compares them.
 */
import { haveAllMoved, type Homes } from '../logbackup/pd/homes.js'
import { newestBackup } from './catalog.js'
import type { ClusterLink } from './cluster-link.js'
import { BackupError, isArchived, isDamage } from './errors.js'
import { isOwnHistory } from './history-check.js'
import type { BackupStorage } from './storage/api.js'

export async function homesOf({ pd }: ClusterLink): Promise<Homes> {
  const { homes = [] } = await pd.controlLogBackup({})
  return Object.fromEntries(homes.map(entry => entry.split('=') as [string, string]))
}

/** A cluster that has declared a rewind since the newest backup has replaced its original. @throws BackupError */
export async function checkNotClone({ pd }: ClusterLink, storage: BackupStorage, homes: Homes): Promise<void> {
  const newest = await newestBackup(storage).catch((error: unknown) => {
    if (!isDamage(error) && !isArchived(error)) throw error
  })
  if (newest === undefined || !haveAllMoved(newest.manifest.homes ?? {}, homes)) return
  if (!(await isOwnHistory(pd, newest.manifest))) return
  throw new BackupError(
    'LocationMismatch',
    `this cluster may be a clone of the one that took ${newest.folder.describe('')}: all PD members have other folders or hosts. ` +
      'Nothing was written. Give a clone a location of its own. If the original has moved, run the command once with --moved',
  )
}
