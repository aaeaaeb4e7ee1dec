/**
 * Release 0.3.0 names a location's GC barriers after its path alone. The next backup replaces them with barriers of today's names.
 * Another location may have the same path, so a barrier counts only if its timestamp is that of a backup here.
 */
import { createHash } from 'node:crypto'
import type { Ts } from '../../common/ids.js'
import type { GcBarrier } from '../../wire/messages.js'
import { nameOf } from '../catalog.js'
import type { BackupStorage } from '../storage/api.js'

const pathOwnerOf = (storage: BackupStorage): string =>
  `backup-${createHash('sha256').update(storage.describe('')).digest('hex').slice(0, 12)}`

/** The barrier of an interrupted backup whose oldest timestamp is `ts`. */
export const findPathBarrier = (
  barriers: readonly GcBarrier[],
  storage: BackupStorage,
  ts: Ts,
): GcBarrier | undefined => barriers.find(barrier => barrier.owner === pathOwnerOf(storage) && barrier.ts === ts)

/** The barrier that keeps versions for the next incremental backup. */
export async function findPathHold(
  barriers: readonly GcBarrier[],
  storage: BackupStorage,
): Promise<GcBarrier | undefined> {
  const hold = barriers.find(({ owner }) => owner === `${pathOwnerOf(storage)}-hold`)
  return hold !== undefined && (await storage.folders()).includes(nameOf(hold.ts)) ? hold : undefined
}
