/** A location holds the backups of one cluster. `location.json` names that cluster, and gives the location an id. */
import { randomUUID } from 'node:crypto'
import { identityPath } from '../logbackup/format/continuous.js'
import { backupFolders, manifestPath, planPath } from './catalog.js'
import { BackupError, isArchived, isDamage } from './errors.js'
import { readDocument, writeDocument, type LocationIdentity, type Manifest, type Plan } from './format.js'
import type { BackupStorage } from './storage/api.js'

/** The name of the newest finished backup of each cluster, by cluster id. @param onArchived  gets each archived manifest */
async function newestByCluster(
  storage: BackupStorage,
  onArchived?: (error: BackupError) => void,
): Promise<Map<string, string>> {
  const newest = new Map<string, string>()
  for (const folder of await backupFolders(storage)) {
    const header = await folder.readDocument<Manifest>(manifestPath).catch(async (error: unknown) => {
      if (!isDamage(error)) throw error
      if (isArchived(error)) onArchived?.(error)
      return await folder.readDocument<Plan>(planPath).catch((second: unknown) => {
        if (!isDamage(second)) throw second
      })
    })
    if (header && !newest.has(header.clusterId)) newest.set(header.clusterId, folder.name)
  }
  return newest
}

/** Several clusters may have written to a location without a `location.json`. Then the newest backup may be a new, empty cluster's. */
export async function checkOneCluster(storage: BackupStorage): Promise<void> {
  const newest = await newestByCluster(storage)
  if (newest.size <= 1) return
  const choices = [...newest].map(([clusterId, name]) => `${name} of cluster ${clusterId}`).join(', ')
  throw new BackupError(
    'LocationMismatch',
    `${storage.describe('')} holds backups of ${newest.size} clusters. Give the name of the backup ` +
      `after the location; the newest are ${choices}`,
  )
}

/**
 * Checks that a cluster may write to a location. One without an identity belongs to the clusters that have finished backups in it.
 * @returns undefined if it has no identity yet @throws BackupError
 */
export async function checkOwner(storage: BackupStorage, clusterId: string): Promise<LocationIdentity | undefined> {
  const path = storage.describe(identityPath)
  const archived: unknown[] = []
  const onArchived = (error: unknown): undefined => void archived.push(error)
  const identity = await readDocument<LocationIdentity>(storage, identityPath).catch((cause: unknown) => {
    if (isArchived(cause)) return onArchived(cause)
    if (!(cause instanceof BackupError && cause.code === 'ChecksumMismatch')) throw cause
    throw new BackupError(cause.code, `${path} is damaged. Delete it, and the next backup writes it again`, { cause })
  })
  const owners =
    identity === undefined ? [...(await newestByCluster(storage, onArchived)).keys()] : [identity.clusterId]
  if (owners.length === 0 && archived.length > 0)
    throw new BackupError(
      'FileArchived',
      `the files that name the cluster and the key of ${storage.describe('')} are archived. ` +
        `Restore ${identityPath} or a backup's ${manifestPath} in S3, or use a new location`,
      { cause: archived[0] },
    )
  if (owners.length === 0 || owners.includes(clusterId)) return identity
  throw new BackupError(
    'LocationMismatch',
    `${storage.describe('')} belongs to cluster ${owners[0]}, and this is cluster ${clusterId}. ` +
      'Check --pd, or give this cluster a location of its own',
  )
}

export async function writeIdentity(storage: BackupStorage, clusterId: string): Promise<LocationIdentity> {
  const identity = { id: randomUUID(), clusterId }
  await writeDocument(storage, identityPath, identity)
  return identity
}
